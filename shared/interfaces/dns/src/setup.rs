//! Everything that follows from one version of the settings, and the answers for names outside our domains. A reload replaces it as a whole.

use std::{net::SocketAddr, path::PathBuf, sync::Arc};

use lictor_base::tasks::Tasks;
use lictor_config::dns::{Recursor, Settings};
use lictor_net::resolve::{ScopedAddress, is_served_by};

use crate::{
    FileEffect, LoadedSettings,
    access_limits::QueryLimiter,
    client::Client,
    handler::{Forward, Reply, Step, Wait},
    local::LocalNames,
    recursor::Recursors,
};

pub(crate) struct Setup {
    pub loaded: LoadedSettings,
    local: LocalNames,
    /// The last recursors that `recursors_file` has named.
    name_servers: Vec<ScopedAddress>,
    /// That file, if it names none now.
    pub empty_file: Option<PathBuf>,
    /// With the recursors of the file.
    pub settings: Arc<Settings>,
    pub limiter: QueryLimiter,
    pub recursors: Arc<Recursors>,
}

impl Setup {
    /// Keeps the cache and the connections of `former`, unless the recursors have changed. `own` are the addresses of this interface.
    pub fn new(loaded: LoadedSettings, former: Option<&Self>, own: &[SocketAddr], tasks: &Tasks) -> Self {
        log_new_problems(&loaded, former);
        let listed = loaded.name_servers.as_ref().and_then(|file| file.content.as_deref());
        let mut name_servers = listed.cloned().unwrap_or_default();
        name_servers.retain(|server| {
            let is_own = server.destination().is_ok_and(|address| is_served_by(address, own));
            !is_own && !server.address.ip().is_unspecified()
        });

        let empty_file = loaded.settings.recursors_file.clone().filter(|_| listed.is_some() && name_servers.is_empty());
        if let Some(path) = &empty_file {
            if former.is_none_or(|former| former.empty_file != empty_file) {
                tracing::warn!(file = %path.display(), "DNS: the file names no recursor");
            }
            // A DHCP client empties the file while the network is down, which is when the cache is needed.
            let of_same_file = former.filter(|former| former.settings.recursors_file == empty_file);
            name_servers = of_same_file.map_or_default(|former| former.name_servers.clone());
        }

        let mut settings = loaded.settings.clone();
        for recursor in name_servers.iter().cloned().map(Recursor::from) {
            if !settings.recursors.contains(&recursor) {
                settings.recursors.push(recursor);
            }
        }

        let recursors = match former {
            Some(former) if Recursors::are_same(&former.settings, &settings) => former.recursors.clone(),
            _ => Recursors::new(&settings, tasks),
        };
        Self {
            local: loaded.local_names(),
            loaded,
            name_servers,
            empty_file,
            limiter: QueryLimiter::new(&settings),
            recursors,
            settings: Arc::new(settings),
        }
    }

    /// Takes a query for another name as far as it gets without the network: to a refusal, a local name, or the cache.
    pub fn advance(&self, step: Step, client: Client) -> Option<Step> {
        let Step::Wait(Wait::Forward(forward)) = step else { return Some(step) };
        if !self.limiter.recurses_for(client.address) {
            return forward.refuse().map(Reply::uncached);
        }

        let recursor_labels = self.recursors.domain_labels(&forward.upstream_query);
        if let Some(answer) = self.local.answer(forward.query()?, recursor_labels.unwrap_or(0)) {
            return forward.answer_locally(answer);
        }
        if recursor_labels.is_none() {
            return forward.refuse().map(Reply::uncached);
        }

        Some(match self.recursors.cached(&forward.upstream_query) {
            Some(cached) => forward.answer_with(cached),
            None => Step::Wait(Wait::Forward(forward)),
        })
    }

    /// Returns the response of the recursors, within their time limit.
    pub async fn forward(&self, forward: Box<Forward>, client: Client) -> Option<Vec<u8>> {
        match self.recursors.resolve(&forward.upstream_query, client).await {
            Some(cached) => Some(forward.pass_on(cached.reply(&forward.upstream_query, forward.limit))),
            None => forward.fail(),
        }
    }
}

fn log_new_problems(loaded: &LoadedSettings, former: Option<&Setup>) {
    for problem in loaded.problems() {
        if former.is_some_and(|former| former.loaded.problems().any(|known| known == problem)) {
            continue;
        }
        let error = &problem.message;
        match problem.effect {
            FileEffect::FormerContent => tracing::warn!(%error, "DNS: keeping the former content of a file"),
            FileEffect::SkippedLines => tracing::warn!(%error, "DNS: skipping lines of a file"),
            // The node logs all parts that are left out.
            FileEffect::LeftOut => {}
        }
    }
}
