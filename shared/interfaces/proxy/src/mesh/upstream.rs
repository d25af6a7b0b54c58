//! Follows the instances of a service that the application calls, and passes the connections of a local port to them.

use std::{collections::HashSet, sync::Arc, time::Duration};

use lictor_base::{path_names::target_of, query::encode};
use lictor_local_mesh::plan::UpstreamName;
use lictor_reads::destination::{Destination, Target};
use lictor_telemetry::{
    log_interval::LogInterval,
    metrics::proxy::{ErrorSource, ServiceMetrics},
};
use parking_lot::Mutex;
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};
use tokio_util::sync::CancellationToken;

use super::{
    api::{ApiError, Reply},
    documents::{Instance, QueryResult},
    service::Service,
    tls::{Connector, REVOKED, Tls},
};
use crate::{
    BoxError, Socket,
    balancer::{Balancer, Turns},
    endpoint::{Endpoint, Endpoints},
    relay,
};

/// The most instances that one connection tries.
const MAX_ATTEMPTS: usize = 5;

/// Why a connection reaches no instance.
#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error("this service has no valid certificate")]
    NoCertificate,
    #[error("the agent has not listed the instances")]
    Unknown,
    #[error("it has no healthy instance in the mesh that the token may read")]
    NoInstance,
    #[error("{0}")]
    Unreachable(String),
}

pub(super) struct Upstream {
    service: Arc<Service>,
    pub name: UpstreamName,
    /// `None` until the agent has answered.
    instances: watch::Sender<Option<Arc<Instances>>>,
    endpoints: Endpoints,
    turns: Turns,
    connector: Mutex<Option<CachedConnector>>,
    metrics: Arc<ServiceMetrics>,
}

struct Instances {
    server: ServerName,
    balancer: Balancer,
}

/// The identity that the instances must prove.
#[derive(Clone, PartialEq, Eq)]
struct ServerName {
    service: String,
    /// Empty for the local one.
    datacenter: String,
}

/// A connector keeps its sessions, so it is replaced only with its inputs.
struct CachedConnector {
    tls: Arc<Tls>,
    server: ServerName,
    connector: Arc<Connector>,
}

impl Upstream {
    pub fn new(service: Arc<Service>, name: UpstreamName) -> Self {
        let label = match name.datacenter.as_str() {
            "" => name.name.clone(),
            datacenter => format!("{}@{datacenter}", name.name),
        };
        Self {
            service,
            name,
            instances: watch::Sender::new(None),
            endpoints: Endpoints::default(),
            turns: Turns::default(),
            connector: Mutex::default(),
            metrics: ServiceMetrics::of(Some(label)),
        }
    }

    /// Keeps the instances current, or the last ones while the agent cannot tell. Never returns.
    pub async fn follow(self: Arc<Self>) {
        let mut follower = self.service.follower(&self.path(), format!("the instances of {}", self.name.name));
        loop {
            if let Ok((server, rows)) = follower.next(|reply| self.parse(reply)).await {
                self.set_instances(server, &rows);
            }
        }
    }

    fn path(&self) -> String {
        let UpstreamName { is_query, name, datacenter } = &self.name;
        let path = match is_query {
            true => format!("/v1/query/{}/execute?connect=true", encode(name)),
            false => {
                let path = target_of("/v1/health/connect/", name);
                format!("{path}{}passing", if path.contains('?') { '&' } else { '?' })
            }
        };
        if datacenter.is_empty() { path } else { format!("{path}&dc={}", encode(datacenter)) }
    }

    fn parse(&self, reply: &Reply) -> Result<(ServerName, Vec<Instance>), ApiError> {
        let named = ServerName { service: self.name.name.clone(), datacenter: self.name.datacenter.clone() };
        if !self.name.is_query {
            return Ok((named, reply.parse::<Option<_>>()?.unwrap_or_default()));
        }
        // A deleted query leads nowhere.
        if !reply.found {
            return Ok((named, Vec::new()));
        }
        let QueryResult { service, datacenter, nodes } = reply.parse()?;
        Ok((ServerName { service, datacenter }, nodes))
    }

    fn set_instances(&self, server: ServerName, rows: &[Instance]) {
        let destination = Destination { targets: rows.iter().filter_map(target).collect(), ..Destination::default() };
        let balancer = Balancer::new(&destination, &self.endpoints);
        self.instances.send_replace(Some(Arc::new(Instances { server, balancer })));

        // The watchdog ends the connections to a vanished host sooner if its instance is no longer listed.
        self.endpoints.sweep(Duration::ZERO);
        let listed: HashSet<_> = destination.targets.iter().map(|target| (&target.host, target.port)).collect();
        for endpoint in self.endpoints.all() {
            endpoint.set_failed(!listed.contains(&(&endpoint.host, endpoint.port)));
        }
    }

    /// Serves a connection of the application. Only the log can explain a failure.
    pub async fn serve(&self, client: Socket, connect_timeout: Duration) {
        static INTERVAL: LogInterval = LogInterval::seconds(10);

        let client = relay::raw(client);
        let began = Instant::now();
        self.metrics.requests.increment();
        // Boxed, because an open connection would keep the memory of this large future.
        match Box::pin(self.connect(connect_timeout)).await {
            Ok((instance, _endpoint, revocation)) => {
                self.metrics.latency.observe(began.elapsed());
                tokio::select! {
                    biased;
                    () = revocation.cancelled() => tracing::info!(
                        service = self.service.name,
                        upstream = self.name.name,
                        reason = REVOKED,
                        "closing a connection that the mesh now denies"
                    ),
                    _ = relay::copy(client, instance) => {}
                }
            }
            Err(failure) => {
                self.metrics.count_error(ErrorSource::Proxy);
                if INTERVAL.is_over() {
                    let reason = failure.to_string();
                    tracing::warn!(
                        service = self.service.name,
                        upstream = self.name.name,
                        reason,
                        "cannot reach an upstream"
                    );
                }
            }
        }
    }

    async fn connect(&self, limit: Duration) -> Result<(relay::Side, Arc<Endpoint>, CancellationToken), Failure> {
        // A proxy that has just started gets both within a moment.
        let instances = first_value(&self.instances, limit).await.ok_or(Failure::Unknown)?;
        first_value(&self.service.tls, limit).await;

        let mut tried = Vec::new();
        let mut reasons = Vec::new();
        while tried.len() < MAX_ATTEMPTS {
            let Some(endpoint) = instances.balancer.choose(&self.turns, &tried) else {
                return Err(Failure::NoInstance);
            };
            if tried.iter().any(|other| Arc::ptr_eq(other, &endpoint)) {
                break;
            }
            if !tried.is_empty() {
                self.metrics.retries.increment();
            }

            let connector = self.connector(&instances.server)?;
            let too_slow = || "no connection in time (connect_timeout_ms)".into();
            match endpoint.attempt(limit, self.open(&endpoint, &connector), too_slow).await {
                Ok(stream) => return Ok((stream, endpoint, connector.revocation.clone())),
                Err(error) => reasons.push(format!("{endpoint}: {error}")),
            }
            tried.push(endpoint);
        }
        Err(Failure::Unreachable(reasons.join("; ")))
    }

    async fn open(&self, endpoint: &Arc<Endpoint>, connector: &Connector) -> Result<relay::Side, BoxError> {
        let socket = self.service.dial(&endpoint.host, endpoint.port).await?;
        self.service.engine.watchdog.watch(&socket, Arc::downgrade(endpoint));
        Ok(connector.connect(socket, (&endpoint.host, endpoint.port)).await?)
    }

    fn connector(&self, server: &ServerName) -> Result<Arc<Connector>, Failure> {
        let tls = self.service.valid_tls().ok_or(Failure::NoCertificate)?;
        let mut cached = self.connector.lock();
        if let Some(cached) =
            cached.as_ref().filter(|cached| Arc::ptr_eq(&cached.tls, &tls) && cached.server == *server)
        {
            return Ok(cached.connector.clone());
        }

        let datacenter = if server.datacenter.is_empty() { &tls.datacenter } else { &server.datacenter };
        let connector = Arc::new(tls.connector(&server.service, datacenter));
        *cached = Some(CachedConnector { tls, server: server.clone(), connector: connector.clone() });
        Ok(connector)
    }
}

/// The present value, or the first one within `limit`.
async fn first_value<T: Clone>(values: &watch::Sender<Option<T>>, limit: Duration) -> Option<T> {
    let mut values = values.subscribe();
    timeout(limit, values.wait_for(Option::is_some)).await.ok()?.ok()?.clone()
}

/// `None` for an instance that gets no calls.
fn target(instance: &Instance) -> Option<Target> {
    let Instance { node, service, checks } = instance;
    let has_warning = checks.iter().any(|check| check.status == "warning");
    let weight = service.weights.map_or(1, |weights| if has_warning { weights.warning } else { weights.passing });
    let host = if service.address.is_empty() { &node.address } else { &service.address };
    (weight > 0 && service.port > 0).then(|| Target { host: host.clone(), port: service.port, weight, rank: 0 })
}
