//! The agent as the proxy of the services in `mesh.proxy_for`: one proxy for each of their `sidecar_service`s.
//!
//! A proxy calls the HTTP interface within this process, with the present token of its registration. So it has no right that
//! `lictor connect proxy` would lack.

use std::{collections::BTreeMap, io, sync::Arc, time::Duration};

use async_trait::async_trait;
use bytes::Bytes;
use lictor_backend::Fetch;
use lictor_base::{
    tasks::{Tasks, background_threads},
    threads::Threads,
    ticks::sleep_about,
};
use lictor_doctor::{Notices, Symptom, SymptomKind};
use lictor_http::{Context, HttpInterface};
use lictor_proxy::mesh::{Api, ApiError, Engine, ProblemKind, Reply, RunningProxy, Source};
use lictor_registry::{
    model::{Key, Service},
    state::Topic,
};
use smol_str::SmolStr;

use crate::service_proxy::IS_BUILT;

/// How often the problems become findings, and how long each must have lasted.
const REPORT_INTERVAL: Duration = Duration::from_secs(2);
const MAX_RESPONSE_BYTES: usize = 64 << 20;

#[derive(Debug, thiserror::Error)]
#[error("mesh.proxy_for: cannot start its threads: {0}")]
pub(crate) struct NoThreads(io::Error);

/// Does nothing without `names`.
pub(crate) fn start(names: &[SmolStr], http: &Arc<Context>, notices: &Notices, tasks: &Tasks) -> Result<(), NoThreads> {
    if !IS_BUILT || names.is_empty() {
        return Ok(());
    }

    let stopping = tasks.stopping();
    let access = Access { context: http.clone(), interface: HttpInterface::new(http.clone(), stopping.clone()) };
    let mut proxies = Proxies {
        names: names.iter().map(|name| Key::new(name)).collect(),
        access: Arc::new(access),
        engine: Engine::new(lictor_proxy::max_connections(true), http.settings.access.sources.clone()),
        running: BTreeMap::new(),
        notices: notices.clone(),
        threads: Threads::start("mesh", background_threads()).map_err(NoThreads)?,
    };
    tasks.spawn("the proxies of the mesh", async move {
        stopping.run_until_cancelled(proxies.run()).await;
        proxies.running.clear();
        proxies.engine.shutdown().await;
        drop(proxies);
        Ok::<(), !>(())
    });
    Ok(())
}

struct Access {
    context: Arc<Context>,
    interface: HttpInterface,
}

struct Proxies {
    names: Vec<Key>,
    access: Arc<Access>,
    engine: Arc<Engine>,
    /// By the ID of their registration.
    running: BTreeMap<Key, RunningProxy>,
    notices: Notices,
    threads: Threads,
}

impl Proxies {
    async fn run(&mut self) {
        let entered = self.threads.enter();
        self.engine.start_watchdog();
        drop(entered);

        // Every change of a registration shows in the view of this node, also without servers.
        let context = self.access.context.clone();
        let changes = context.reader.wait_for(&Topic::Node(context.agent.node().name.key()));
        loop {
            let change = changes.next();
            let proxies = context.agent.own_proxies();
            self.follow(&proxies);
            self.report(&proxies);
            tokio::select! {
                () = change => {}
                () = sleep_about(REPORT_INTERVAL) => {}
            }
        }
    }

    fn follow(&mut self, proxies: &[Arc<Service>]) {
        let wanted: Vec<Key> = proxies.iter().map(|proxy| proxy.id.key()).collect();
        self.running.retain(|id, _| wanted.contains(id));

        let _entered = self.threads.enter();
        for id in wanted {
            self.running.entry(id).or_insert_with_key(|id| {
                let api = LocalApi { access: self.access.clone(), id: id.clone() };
                self.engine.start(Arc::new(api), Source::Registered(id.as_str().into()))
            });
        }
    }

    fn report(&self, proxies: &[Arc<Service>]) {
        let mut symptoms = Vec::new();
        let problems = self.engine.problems(REPORT_INTERVAL);
        for kind in ProblemKind::ALL {
            let mut texts = problems.iter().filter(|problem| problem.kind == kind).map(|problem| &problem.text);
            let Some(first) = texts.next() else { continue };
            let detail = match texts.count() {
                0 => first.clone(),
                others => format!("{first} (and {others} more)"),
            };
            symptoms.push(symptom(kind).with(detail));
        }

        let has_proxy = |name: &Key| proxies.iter().any(|proxy| proxy.mesh.destination.key() == *name);
        let services = self.access.context.agent.services();
        let mut listed = services.iter().filter(|service| self.names.contains(&service.name.key()));
        if let Some(service) = listed.find(|service| !has_proxy(&service.name.key())) {
            let summary = "Services in mesh.proxy_for are registered without a proxy";
            let remedy = "Add connect { sidecar_service {} } to their registrations";
            symptoms.push(Symptom::warning(SymptomKind::MeshProxy, summary, remedy).with(service.id.as_str()));
        }
        self.notices.set(SymptomKind::MeshProxy, symptoms);
    }
}

fn symptom(kind: ProblemKind) -> Symptom {
    let error = |summary, remedy| Symptom::error(SymptomKind::MeshProxy, summary, remedy);
    match kind {
        ProblemKind::Port => error(
            "Proxies of the mesh cannot open a port",
            "Stop the program that has the port, or register another one; the agent keeps trying",
        ),
        ProblemKind::Certificate => error(
            "Proxies of the mesh have no valid certificate",
            "Check that the servers run, and that the token of the registration has service:write",
        ),
        ProblemKind::Setting => {
            error("Proxies of the mesh leave a port out", "Correct the registration of the service")
        }
        ProblemKind::Query => Symptom::warning(
            SymptomKind::MeshProxy,
            "Proxies of the mesh cannot read what they need",
            "Remove that cause. If the token lacks a permission, or was lost with the data directory, register the service again",
        ),
    }
}

/// The HTTP interface for the proxy with this ID.
struct LocalApi {
    access: Arc<Access>,
    id: Key,
}

#[async_trait]
impl Api for LocalApi {
    async fn send(&self, path: &str, body: Option<Bytes>) -> Result<Reply, ApiError> {
        let agent = &self.access.context.agent;
        let token = agent.registration_token(self.id.as_str()).filter(|_| agent.is_own_proxy(&self.id));
        let fetch = Fetch {
            method: if body.is_some() { "POST" } else { "GET" }.into(),
            path_and_query: path.into(),
            body: body.unwrap_or_default(),
            token: token.ok_or_else(|| ApiError::NoResponse("the proxy is no longer registered".into()))?,
            ..Fetch::default()
        };

        let fetched = self.access.interface.call(fetch).await;
        let mut fetched = fetched.ok_or_else(|| ApiError::Invalid("it has no length".into()))?;
        let status = fetched.status;
        let headers = std::mem::take(&mut fetched.headers);
        let body = fetched.whole(MAX_RESPONSE_BYTES).await.map_err(|error| ApiError::NoResponse(error.to_string()))?;
        match status {
            200 | 404 => Ok(Reply { found: status == 200, headers, body }),
            _ => Err(ApiError::Status { status, reason: String::from_utf8_lossy(&body).trim().into() }),
        }
    }
}
