//! The service proxy: programs on this host call a service by its name, over HTTP or at a forwarded TCP port.
//!
//! - `ports` accepts connections, and `client` serves those with HTTP. In a `client_stream`, `framing` finds ambiguous
//!   requests, and each `target` that hyper would refuse.
//! - `headers` admits a request, and rewrites the headers of both directions. `browsers` refuses other sites.
//! - `routes` keeps the instances of each name current, and `balancer` chooses one. A connection keeps its `last_route`.
//! - `call` makes the attempts of one request or connection, and counts them. `exchange` decides whether a request
//!   may be repeated. `upload` passes the `client_body` on, after any `expectation`, and `download` the response.
//! - `tunnel` opens raw connections, and `relay` copies their bytes.
//! - `endpoint` connects to an instance, `pool` keeps these connections, and `early_response` reads them to their end.
//! - Each connection is a `socket`, which the `watchdog` ends when its peer has vanished.
//! - `failure` has the proxy's own responses, with the reasons from `why`.
//! - [`mesh`] is the proxy of the service mesh, which shares the sockets, the relay and the balancer.
//!
//! Traffic runs on separate threads, at most half of the processors, so that lookups and checks never queue behind it.
//! Only the resolution of names runs on the node's threads, about once a second for each name in use.

mod balancer;
mod browsers;
mod call;
mod client;
mod client_body;
mod client_stream;
mod download;
mod early_response;
mod endpoint;
mod exchange;
mod expectation;
mod failure;
mod framing;
mod headers;
mod last_route;
pub mod mesh;
mod pool;
mod ports;
pub mod relay;
mod routes;
mod socket;
mod target;
#[cfg(test)]
mod tests;
mod tunnel;
mod upload;
mod watchdog;
mod why;

use std::sync::Arc;

use arc_swap::ArcSwap;
use lictor_acl::Credential;
use lictor_backend::FetchHandler;
use lictor_base::tasks::Tasks;
use lictor_config::service_proxy::ServiceProxy;
use lictor_net::limits::{Acceptor, Capacity, Connections, Port, share};
use lictor_reads::{Reads, destination::Resolver};
use lictor_telemetry::metrics::ExceededLimit;
use tokio::runtime::Handle;

use self::{endpoint::Endpoints, routes::Routes, watchdog::Watchdog};
pub use self::{
    headers::LISTENER,
    ports::{Bound, PortError, Proxy, bind},
    socket::Socket,
};

/// The most connections of clients, and the most to instances.
const MAX_CONNECTIONS: usize = 16_384;
/// The largest head of a message, and the buffer of an HTTP/1 connection in each direction.
const BUFFER_BYTES: usize = 128 << 10;
/// What a connection to an instance counts in the memory budget.
const CONNECTION_BYTES: usize = 64 << 10;
/// The budget counts a request this many times, because its buffers fill while a peer stalls.
const STALLED_FACTOR: usize = 4;
/// For the small DATA frames that wait in an HTTP/2 connection. h2 counts up to 256 bytes for each, and ends the connection beyond it.
const SMALL_FRAMES_BYTES: u32 = 256 << 20;

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// What the proxy uses of its node.
pub struct Node {
    pub reads: Arc<Reads>,
    pub resolver: Arc<dyn Resolver>,
    /// The HTTP interface, which explains why a name has no instance.
    pub http: Box<dyn FetchHandler>,
    pub tasks: Tasks,
    /// For open requests, in bytes.
    pub memory_per_client: usize,
    /// See [`max_connections`].
    pub max_connections: usize,
}

/// The most connections of clients that a node gives to this proxy. If it also has proxies of the mesh, those get as many.
pub fn max_connections(has_mesh_proxies: bool) -> usize {
    let all = share(Port::Proxy, usize::MAX);
    MAX_CONNECTIONS.min(if has_mesh_proxies { all / 2 } else { all })
}

/// The state that all connections share.
struct Shared {
    node: Node,
    /// Everything that may ask a server runs here, so that no connection of the node depends on the proxy's threads.
    node_threads: Handle,
    settings: ArcSwap<ServiceProxy>,
    routes: Routes,
    endpoints: Endpoints,
    watchdog: Watchdog,
    acceptor: Acceptor,
    connections_to_instances: Capacity,
    memory: Capacity,
}

impl Shared {
    fn new(node: Node) -> Self {
        let connections = node.max_connections;
        Self {
            node_threads: Handle::current(),
            settings: ArcSwap::default(),
            routes: Routes::default(),
            endpoints: Endpoints::default(),
            watchdog: Watchdog::default(),
            acceptor: Acceptor::new(Port::Proxy, connections, Connections::default()),
            connections_to_instances: Capacity::new(ExceededLimit::ProxyConnections, connections, connections)
                .weighing(CONNECTION_BYTES),
            memory: Capacity::memory(ExceededLimit::ProxyMemory, node.memory_per_client).weighing(STALLED_FACTOR),
            node,
        }
    }

    fn token(&self) -> Credential {
        self.settings.load().token.or(&self.node.reads.authority.dns_credential())
    }
}
