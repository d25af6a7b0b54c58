//! The address of an instance, with what the proxy knows about it. All routes to an address share its endpoint.
//!
//! An endpoint whose connection has failed is avoided for a growing time. Then one request tries it again.

use std::{
    collections::HashMap,
    fmt, io,
    net::{IpAddr, SocketAddr, UdpSocket},
    ops::Deref,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use lictor_base::backoff::Backoff;
use lictor_net::{
    limits::{Claimant, Exhausted, Lease},
    outbound::{DialError, LookupError, dial},
    resolve,
};
use parking_lot::Mutex;
use rustix::net::sockopt;
use smol_str::SmolStr;
use tokio::{
    net::TcpStream,
    time::{Instant, timeout_at},
};

use crate::{Shared, pool::Pool};

const FIRST_AVOIDANCE: Duration = Duration::from_secs(1);
const LONGEST_AVOIDANCE: Duration = Duration::from_secs(8);
/// The time until a silent connection is probed, and between its probes. Three unanswered ones end it.
const KEEPALIVE: Duration = Duration::from_secs(15);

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
    Handshake(#[from] hyper::Error),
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

    /// Drops the endpoints that no plan and no request uses, and the idle connections of the others.
    pub fn sweep(&self) {
        let mut endpoints = self.0.lock();
        endpoints.retain(|_, endpoint| Arc::strong_count(endpoint) > 1);
        endpoints.values().for_each(|endpoint| endpoint.pool.sweep());
    }
}

#[derive(Default)]
pub(crate) struct Endpoint {
    host: SmolStr,
    port: u16,
    pub pool: Pool,
    /// The open requests and tunnels.
    load: AtomicU64,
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
    pub deadline: Instant,
    /// A further address that leads back to the proxy.
    pub listener: Option<SocketAddr>,
}

impl Endpoint {
    pub fn load(&self) -> u64 {
        self.load.load(Relaxed)
    }

    pub fn begin_use(self: Arc<Self>) -> UsedEndpoint {
        self.load.fetch_add(1, Relaxed);
        UsedEndpoint(self)
    }

    pub fn is_avoided(&self) -> bool {
        self.outage.lock().is_some_and(|outage| outage.avoided_until > Instant::now())
    }

    /// Opens a connection, which counts against the limit until the lease is dropped.
    pub async fn connect(&self, dialer: Dialer<'_>) -> Result<(TcpStream, Lease), ConnectError> {
        let claimant = Claimant::client(None).part((&self.host, self.port));
        let lease = dialer.shared.connections_to_instances.take(claimant, 1)?;

        // Other requests keep avoiding it during this trial.
        let failures = self.outage.lock().as_mut().map_or(0, |outage| {
            outage.avoided_until = outage.avoided_until.max(dialer.deadline);
            outage.failures
        });

        let stream = timeout_at(dialer.deadline, self.dial(dialer)).await;
        let stream = stream.unwrap_or_else(|_| Err(ConnectError::Timeout(self.to_string())));
        *self.outage.lock() = stream.is_err().then(|| {
            let failures = failures.saturating_add(1);
            Outage {
                failures,
                avoided_until: Instant::now() + Backoff::new(FIRST_AVOIDANCE, LONGEST_AVOIDANCE).after(failures),
            }
        });
        Ok((stream?, lease))
    }

    async fn dial(&self, dialer: Dialer<'_>) -> Result<TcpStream, ConnectError> {
        let ips = self.ips(dialer.shared).await?;
        let addresses: Vec<_> = ips.into_iter().map(|ip| SocketAddr::new(ip, self.port)).collect();

        let settings = dialer.shared.settings.load_full();
        let is_own =
            |address: &&SocketAddr| settings.ports.keys().chain(&dialer.listener).any(|own| reaches(**address, *own));
        if let Some(own) = addresses.iter().find(is_own) {
            return Err(ConnectError::Loop(*own));
        }

        let stream = dial(&addresses).await?;
        configure(&stream)?;
        Ok(stream)
    }

    async fn ips(&self, shared: &Shared) -> Result<Vec<IpAddr>, ConnectError> {
        if let Ok(ip) = self.host.parse() {
            return Ok(vec![ip]);
        }
        let host = self.host.to_string();
        let lookup = async move { resolve::lookup(&host).await.map_err(|cause| LookupError { host, cause }) };
        Ok(shared.node_threads.spawn(lookup).await.map_err(io::Error::from)??)
    }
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

/// Lets a connection send without delay, and end when its peer has vanished.
pub(crate) fn configure(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    sockopt::set_tcp_keepidle(stream, KEEPALIVE)?;
    sockopt::set_tcp_keepintvl(stream, KEEPALIVE)?;
    sockopt::set_tcp_keepcnt(stream, 3)?;
    Ok(sockopt::set_socket_keepalive(stream, true)?)
}

/// Counts in the load of its endpoint.
pub(crate) struct UsedEndpoint(Arc<Endpoint>);

impl Deref for UsedEndpoint {
    type Target = Arc<Endpoint>;

    fn deref(&self) -> &Arc<Endpoint> {
        &self.0
    }
}

impl Drop for UsedEndpoint {
    fn drop(&mut self) {
        self.0.load.fetch_sub(1, Relaxed);
    }
}
