//! The address of an instance, with what the proxy knows about it. All routes to an address share its endpoint.
//!
//! An endpoint whose connection has failed is avoided for a growing time. Then one request tries it again.

use std::{
    collections::HashMap,
    fmt, io,
    net::{IpAddr, SocketAddr, UdpSocket},
    ops::Deref,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use lictor_base::backoff::Backoff;
use lictor_net::{
    limits::{Claimant, Exhausted, Lease},
    outbound::{DialError, LookupError, dial},
    resolve,
};
use lictor_reads::destination::Resolver;
use parking_lot::Mutex;
use smol_str::SmolStr;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::{BoxError, Shared, Socket, pool::Pool, routes::Route, watchdog};

const FIRST_AVOIDANCE: Duration = Duration::from_secs(1);
const LONGEST_AVOIDANCE: Duration = Duration::from_secs(8);
/// The time for the tasks of closed connections to end.
const CLOSING_TIME: Duration = Duration::from_millis(50);

/// Why there is no connection to an instance. It has received nothing.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ConnectError {
    #[error(transparent)]
    Lookup(#[from] LookupError),
    #[error(transparent)]
    Dial(#[from] DialError),
    #[error("{0} has accepted no connection in time (proxy-connect-timeout)")]
    Timeout(String),
    #[error("{0} is a port of the proxy itself")]
    Loop(SocketAddr),
    #[error(transparent)]
    Socket(#[from] io::Error),
    #[error(transparent)]
    Http1(#[from] hyper::Error),
    #[error("{0} has not accepted HTTP/2: {1}")]
    Http2(String, BoxError),
    #[error(transparent)]
    Limit(#[from] Exhausted),
}

#[derive(Default)]
pub(crate) struct Endpoints(Mutex<HashMap<(SmolStr, u16), Arc<Endpoint>>>);

impl Endpoints {
    pub fn get(&self, host: &SmolStr, port: u16) -> Arc<Endpoint> {
        let new = || Arc::new(Endpoint { host: host.clone(), port, ..Endpoint::default() });
        self.0.lock().entry((host.clone(), port)).or_insert_with(new).clone()
    }

    pub fn all(&self) -> Vec<Arc<Endpoint>> {
        self.0.lock().values().cloned().collect()
    }

    /// Drops the endpoints that no plan and no request uses, and the idle connections of the others.
    pub fn sweep(&self, max_idle: Duration) {
        let mut endpoints = self.0.lock();
        endpoints.retain(|_, endpoint| Arc::strong_count(endpoint) > 1);
        endpoints.values().for_each(|endpoint| endpoint.pool.sweep(max_idle));
    }
}

#[derive(Default)]
pub(crate) struct Endpoint {
    pub host: SmolStr,
    pub port: u16,
    pub pool: Pool,
    /// The open requests and tunnels.
    load: AtomicU64,
    /// The routes that have used it since it was last found without load.
    routes: Mutex<Vec<Weak<Route>>>,
    has_failed: AtomicBool,
    /// `None` if the last connection has succeeded.
    outage: Mutex<Option<Outage>>,
}

#[derive(Clone, Copy)]
struct Outage {
    failures: u32,
    avoided_until: Instant,
}

/// How a call connects.
#[derive(Clone, Copy)]
pub(crate) struct Dialer<'a> {
    pub shared: &'a Shared,
    pub timeout: Duration,
    /// A further address that leads back to the proxy.
    pub listener: Option<SocketAddr>,
}

impl Endpoint {
    pub fn load(&self) -> u64 {
        self.load.load(Relaxed)
    }

    pub fn begin_use(self: Arc<Self>, route: Arc<Route>) -> UsedEndpoint {
        let mut routes = self.routes.lock();
        self.load.fetch_add(1, Relaxed);
        if routes.iter().all(|known| known.as_ptr() != Arc::as_ptr(&route)) {
            routes.push(Arc::downgrade(&route));
        }
        drop(routes);
        UsedEndpoint { endpoint: self, _route: route }
    }

    /// Whether it is in use, and the registry had it as failed or gone at the last [`Self::consult_registry`].
    pub fn has_failed(&self) -> bool {
        self.has_failed.load(Relaxed)
    }

    /// Returns once it [has failed](Self::has_failed), but not immediately: it may be a last resort.
    pub async fn failure(&self) {
        loop {
            sleep(watchdog::INTERVAL).await;
            if self.has_failed() {
                return;
            }
        }
    }

    pub fn consult_registry(&self, shared: &Arc<Shared>) {
        let routes: Vec<_> = {
            let mut routes = self.routes.lock();
            routes.retain(|route| self.load() > 0 && route.strong_count() > 0);
            routes.iter().filter_map(Weak::upgrade).collect()
        };
        let address = (self.host.clone(), self.port);
        let mut plans = routes.iter().filter_map(|route| route.follow(shared));
        let is_missing = plans.any(|plan| plan.destination.running.as_ref().is_some_and(|all| !all.contains(&address)));
        self.set_failed(is_missing);
    }

    pub fn set_failed(&self, has_failed: bool) {
        self.has_failed.store(has_failed, Relaxed);
    }

    /// Avoids it as after this many failed connections in a row.
    pub fn avoid(&self, failures: u32) {
        let avoided_until = Instant::now() + Backoff::new(FIRST_AVOIDANCE, LONGEST_AVOIDANCE).after(failures);
        *self.outage.lock() = Some(Outage { failures, avoided_until });
    }

    pub fn is_avoided(&self) -> bool {
        self.outage.lock().is_some_and(|outage| outage.avoided_until > Instant::now())
    }

    /// Opens a connection, which counts against the limit until the lease is dropped.
    pub async fn connect(self: &Arc<Self>, dialer: Dialer<'_>) -> Result<(Socket, Lease), ConnectError> {
        let lease = self.lease(dialer.shared).await?;
        let too_slow = || ConnectError::Timeout(self.to_string());
        let socket = self.attempt(dialer.timeout, self.dial(dialer), too_slow).await?;
        dialer.shared.watchdog.watch(&socket, Arc::downgrade(self));
        Ok((socket, lease))
    }

    /// Waits for a new connection, whose result decides whether this endpoint is avoided.
    pub async fn attempt<T, E>(
        &self,
        limit: Duration,
        connecting: impl Future<Output = Result<T, E>>,
        too_slow: impl FnOnce() -> E,
    ) -> Result<T, E> {
        let deadline = Instant::now() + limit;

        // Other requests keep avoiding it during this trial.
        let failures = self.outage.lock().as_mut().map_or(0, |outage| {
            outage.avoided_until = outage.avoided_until.max(deadline);
            outage.failures
        });

        let connected = timeout_at(deadline, connecting).await.unwrap_or_else(|_| Err(too_slow()));
        let connection = connected.inspect_err(|_| self.avoid(failures.saturating_add(1)))?;
        *self.outage.lock() = None;
        Ok(connection)
    }

    /// At the limit, all idle connections give way.
    async fn lease(&self, shared: &Shared) -> Result<Lease, Exhausted> {
        let claimant = Claimant::client(None).part((&self.host, self.port));
        if let Ok(lease) = shared.connections_to_instances.take(claimant, 1) {
            return Ok(lease);
        }
        shared.endpoints.sweep(Duration::ZERO);
        sleep(CLOSING_TIME).await;
        shared.connections_to_instances.take(claimant, 1)
    }

    async fn dial(&self, dialer: Dialer<'_>) -> Result<Socket, ConnectError> {
        let ips = self.ips(dialer).await?;
        let addresses: Vec<_> = ips.into_iter().map(|ip| SocketAddr::new(ip, self.port)).collect();

        let settings = dialer.shared.settings.load_full();
        let is_own =
            |address: &&SocketAddr| settings.ports.keys().chain(&dialer.listener).any(|own| reaches(**address, *own));
        if let Some(own) = addresses.iter().find(is_own) {
            return Err(ConnectError::Loop(*own));
        }

        Ok(Socket::new(dial(&addresses).await?)?)
    }

    async fn ips(&self, dialer: Dialer<'_>) -> Result<Vec<IpAddr>, ConnectError> {
        if let Ok(ip) = self.host.parse() {
            return Ok(vec![ip]);
        }
        let lookup = look_up(dialer.shared.node.resolver.clone(), self.host.to_string(), dialer.timeout / 2);
        Ok(dialer.shared.node_threads.spawn(lookup).await.map_err(io::Error::from)??)
    }
}

/// Asks the agent's DNS. If that has no address, or needs longer than `patience`, it also asks as other programs on this host do.
async fn look_up(resolver: Arc<dyn Resolver>, host: String, patience: Duration) -> Result<Vec<IpAddr>, LookupError> {
    let mut of_agent = resolver.addresses(&host);
    let mut of_system = resolve::lookup(&host);
    let found = match timeout(patience, &mut of_agent).await {
        Ok(found) => found,
        Err(_) => tokio::select! {
            found = &mut of_agent => found,
            result = &mut of_system => {
                if let Ok(found) = result {
                    return Ok(found);
                }
                of_system = Box::pin(std::future::ready(result));
                of_agent.await
            }
        },
    };
    if !found.is_empty() {
        return Ok(found);
    }
    of_system.await.map_err(|cause| LookupError { host: host.clone(), cause })
}

impl fmt::Display for Endpoint {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port, .. } = self;
        if host.contains(':') { write!(formatter, "[{host}]:{port}") } else { write!(formatter, "{host}:{port}") }
    }
}

/// Whether a connection to `address` may arrive at a socket of this host that listens at `listener`.
fn reaches(address: SocketAddr, listener: SocketAddr) -> bool {
    let ip = address.ip().to_canonical();
    let is_local = || UdpSocket::bind((ip, 0)).is_ok();
    address.port() == listener.port()
        && (ip == listener.ip().to_canonical() || ip.is_unspecified() || (listener.ip().is_unspecified() && is_local()))
}

/// Counts in the load of its endpoint.
pub(crate) struct UsedEndpoint {
    endpoint: Arc<Endpoint>,
    /// It tells when the instance has failed.
    _route: Arc<Route>,
}

impl Deref for UsedEndpoint {
    type Target = Arc<Endpoint>;

    fn deref(&self) -> &Arc<Endpoint> {
        &self.endpoint
    }
}

impl Drop for UsedEndpoint {
    fn drop(&mut self) {
        self.endpoint.load.fetch_sub(1, Relaxed);
    }
}
