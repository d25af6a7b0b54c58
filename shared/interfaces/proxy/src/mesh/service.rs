//! The proxy of one service: follows its registration and its config entries, and keeps its ports in step with them.

use std::{fmt::Display, net::SocketAddr, sync::Arc};

use lictor_base::{path_names::target_of, query::encode, tasks::run_with_grace};
use lictor_local_mesh::plan::{Plan, Refusal, Role, Settings};
use lictor_mesh::proxy::{ProxyDefaults, Registration, ServiceDefaults};
use lictor_net::{
    outbound::{LookupError, dial, literal_ip},
    resolve,
};
use serde::de::DeserializeOwned;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::{
    Engine,
    api::{Agent, ApiError, Reply},
    credentials,
    decisions::Decisions,
    follower::Follower,
    inbound::OpenConnections,
    ports::Ports,
    problems::{ProblemKind, Reporter},
    tls::Tls,
};
use crate::{BoxError, Socket};

/// What the ports and the connections of one service share.
pub(super) struct Service {
    pub name: String,
    pub engine: Arc<Engine>,
    /// `None` without a valid leaf.
    pub tls: watch::Sender<Option<Arc<Tls>>>,
    pub decisions: Decisions,
    pub open_connections: OpenConnections,
    agent: Agent,
    /// Cancelled when the proxy stops. Its connections must end too, because nothing reviews them any more.
    stopping: CancellationToken,
}

impl Service {
    /// `subject` names the content in a problem.
    pub fn follower(&self, path: &str, subject: impl Display) -> Follower {
        Follower::new(&self.agent, path, self.reporter(format!("cannot follow {subject}")))
    }

    pub fn reporter(&self, subject: impl Display) -> Reporter {
        self.engine.problems.reporter(&self.name, subject)
    }

    pub fn valid_tls(&self) -> Option<Arc<Tls>> {
        self.tls.borrow().clone().filter(|tls| !tls.has_expired())
    }

    pub fn spawn_connection(&self, connection: impl Future<Output = ()> + Send + 'static) {
        let stopping = self.stopping.child_token();
        let connection = Box::pin(connection);
        self.engine.tasks.spawn_short(async move { run_with_grace(&stopping, connection).await.unwrap_or_default() });
    }

    /// The caller limits the time.
    pub async fn dial(&self, host: &str, port: u16) -> Result<Socket, BoxError> {
        let ips = match literal_ip(host) {
            Some(ip) => vec![ip],
            None => {
                let host = host.to_owned();
                let lookup = async move {
                    resolve::lookup(&host).await.map_err(|cause| LookupError { host: host.clone(), cause })
                };
                self.engine.control_threads.spawn(lookup).await??
            }
        };
        let addresses: Vec<_> = ips.into_iter().map(|ip| SocketAddr::new(ip, port)).collect();
        Ok(Socket::new(dial(&addresses).await?)?)
    }

    async fn follow_entry<T: DeserializeOwned + Default + PartialEq>(
        &self,
        kind: &str,
        name: &str,
        entry: &watch::Sender<Option<T>>,
    ) {
        let mut follower = self.follower(&format!("/v1/config/{kind}/{}", encode(name)), kind);
        loop {
            match follower.next(|reply| if reply.found { reply.parse() } else { Ok(T::default()) }).await {
                Ok(new) => publish(entry, new),
                // The ports wait only for the first attempt.
                Err(_) if entry.borrow().is_none() => publish(entry, T::default()),
                Err(_) => {}
            }
        }
    }
}

/// Wakes the receivers only for a different value.
pub(super) fn publish<T: PartialEq>(sender: &watch::Sender<Option<T>>, value: T) {
    sender.send_if_modified(|present| {
        let is_new = present.as_ref() != Some(&value);
        *present = Some(value);
        is_new
    });
}

/// Runs a proxy, with the registration `id` if there is one. The last registration stays in use while there is none. Never returns.
pub(super) async fn follow_registration(
    engine: Arc<Engine>,
    agent: Agent,
    id: Option<String>,
    registrations: watch::Sender<Option<Registration>>,
) {
    let following = async {
        let Some(id) = id else { return };
        let reporter = engine.problems.reporter(&id, "cannot follow its registration");
        let mut follower = Follower::new(&agent, &target_of("/v1/agent/service/", &id), reporter);
        loop {
            if let Ok(new) = follower.next(parse_registration).await {
                publish(&registrations, new);
            }
        }
    };

    let serving = async {
        let mut changes = registrations.subscribe();
        let mut name = String::new();
        loop {
            let is_other = |new: &Option<Registration>| service_name(new) != name;
            let renamed = async { changes.wait_for(is_other).await.map(|new| service_name(&new).to_owned()) };
            name = tokio::select! {
                biased;
                Ok(new) = renamed => new,
                () = run(&engine, &agent, &name, registrations.subscribe()), if !name.is_empty() => return,
            };
        }
    };
    tokio::join!(following, serving);
}

fn service_name(registration: &Option<Registration>) -> &str {
    registration.as_ref().map_or("", |registration| &registration.proxy.destination_service_name)
}

fn parse_registration(reply: &Reply) -> Result<Registration, ApiError> {
    let registration: Registration = reply.parse()?;
    if registration.proxy.destination_service_name.is_empty() {
        return Err(ApiError::Invalid("it is not registered as a connect-proxy".into()));
    }
    Ok(registration)
}

async fn run(engine: &Arc<Engine>, agent: &Agent, name: &str, registrations: watch::Receiver<Option<Registration>>) {
    let service = Arc::new(Service {
        name: name.into(),
        engine: engine.clone(),
        tls: watch::Sender::new(None),
        decisions: Decisions::new(agent, name),
        open_connections: OpenConnections::default(),
        agent: agent.clone(),
        stopping: CancellationToken::new(),
    });
    let _stops_connections = service.stopping.clone().drop_guard();

    let service_defaults = watch::Sender::new(None);
    let proxy_defaults = watch::Sender::new(None);
    let inputs = Inputs {
        registration: registrations,
        service_defaults: service_defaults.subscribe(),
        proxy_defaults: proxy_defaults.subscribe(),
        tls: service.tls.subscribe(),
    };
    tokio::join!(
        credentials::follow(&service),
        service.decisions.follow(service.follower(&service.decisions.path(), "its intentions")),
        service.follow_entry("service-defaults", name, &service_defaults),
        service.follow_entry("proxy-defaults", "global", &proxy_defaults),
        keep_ports(&service, inputs),
    );
}

/// What the ports depend on.
struct Inputs {
    registration: watch::Receiver<Option<Registration>>,
    service_defaults: watch::Receiver<Option<ServiceDefaults>>,
    proxy_defaults: watch::Receiver<Option<ProxyDefaults>>,
    tls: watch::Receiver<Option<Arc<Tls>>>,
}

impl Inputs {
    /// `None` until all settings are known.
    fn plan(&mut self) -> Option<Plan> {
        let has_certificate = self.tls.borrow_and_update().is_some();
        let registration = self.registration.borrow_and_update();
        let service_defaults = self.service_defaults.borrow_and_update();
        let proxy_defaults = self.proxy_defaults.borrow_and_update();
        let settings = Settings {
            registration: registration.as_ref()?,
            service_defaults: service_defaults.as_ref()?,
            proxy_defaults: proxy_defaults.as_ref()?,
        };

        let mut plan = settings.plan();
        // With a closed port, the proxy's check fails, and callers choose other instances.
        plan.ports.retain(|_, role| has_certificate || !matches!(role, Role::Public(_)));
        Some(plan)
    }

    async fn changed(&mut self) {
        tokio::select! {
            _ = self.registration.changed() => {}
            _ = self.service_defaults.changed() => {}
            _ = self.proxy_defaults.changed() => {}
            _ = self.tls.changed() => {}
        }
    }
}

async fn keep_ports(service: &Arc<Service>, mut inputs: Inputs) {
    let reporter = service.reporter("a port is left out");
    let mut ports = Ports::new(service.clone());
    loop {
        if let Some(plan) = inputs.plan() {
            let refusals = Vec::from_iter(ports.apply(plan).await.iter().map(Refusal::to_string));
            if refusals.is_empty() {
                reporter.clear();
            } else {
                reporter.set(ProblemKind::Setting, refusals.join("; "));
            }
        }
        inputs.changed().await;
    }
}
