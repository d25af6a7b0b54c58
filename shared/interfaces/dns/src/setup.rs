//! Everything that follows from one version of the settings, and the answers for names outside our domains. A reload replaces it as a whole.

use std::{net::SocketAddr, sync::Arc};

use lictor_base::tasks::Tasks;
use lictor_config::dns::{Recursor, Settings};
use lictor_net::resolve::{DNS_PORT, is_served_by};

use crate::{
    LoadedSettings,
    access_limits::QueryLimiter,
    client::Client,
    handler::{Forward, Reply, Step, Wait},
    recursor::Recursors,
};

pub(crate) struct Setup {
    pub loaded: LoadedSettings,
    /// With the recursors of the file.
    pub settings: Arc<Settings>,
    pub limiter: QueryLimiter,
    pub recursors: Arc<Recursors>,
}

impl Setup {
    /// Keeps the cache and the connections of `former`, unless the recursors have changed. `own` are the addresses of this interface.
    pub fn new(mut loaded: LoadedSettings, former: Option<&Self>, own: &[SocketAddr], tasks: &Tasks) -> Self {
        loaded.name_servers.retain(|ip| !ip.is_unspecified() && !is_served_by(SocketAddr::new(*ip, DNS_PORT), own));
        if let Some(path) = loaded.settings.recursors_file.as_ref().filter(|_| loaded.name_servers.is_empty()) {
            tracing::warn!(file = %path.display(), "DNS: the file names no recursor");
            // A DHCP client empties the file while the network is down, which is when the cache is needed.
            let of_same_file = former.filter(|former| former.settings.recursors_file.as_ref() == Some(path));
            loaded.name_servers = of_same_file.map(|former| former.loaded.name_servers.clone()).unwrap_or_default();
        }

        let mut settings = loaded.settings.clone();
        for recursor in loaded.name_servers.iter().map(|ip| Recursor::from(SocketAddr::new(*ip, DNS_PORT))) {
            if !settings.recursors.contains(&recursor) {
                settings.recursors.push(recursor);
            }
        }

        let recursors = match former {
            Some(former) if Recursors::are_same(&former.settings, &settings) => former.recursors.clone(),
            _ => Recursors::new(&settings, tasks),
        };
        Self { loaded, limiter: QueryLimiter::new(&settings), recursors, settings: Arc::new(settings) }
    }

    /// Takes a query for another name as far as it gets without the network: to a refusal, a local name, or the cache.
    pub fn advance(&self, step: Step, client: Client) -> Option<Step> {
        let Step::Wait(Wait::Forward(forward)) = step else { return Some(step) };
        if !self.limiter.recurses_for(client.address) {
            return forward.refuse().map(Reply::uncached);
        }

        let recursor_labels = self.recursors.domain_labels(&forward.upstream_query);
        if let Some(answer) = self.loaded.local.answer(forward.query()?, recursor_labels.unwrap_or(0)) {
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
