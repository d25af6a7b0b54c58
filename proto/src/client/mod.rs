//! A client for the servers' internal Registry service that uses the types of a node.
//!
//! The client keeps one connection per server, more for many blocking queries, and reconnects as needed.
//! It does not know the leader and does not retry:
//! `lictor_backend::forward` does both. `requests` sends the requests of a node's backend, `writes` sends its batched
//! writes, `fetch` reads long responses, and `connect` establishes connections with and
//! without TLS, and `preamble` lets a server begin them with its proof. `progress` keeps them open on a narrow link. `series` puts frequent calls on a stream, and `sparse_view`
//! remembers the write that stale reads must show.

mod connect;
mod fetch;
pub mod preamble;
pub mod probe;
mod progress;
mod requests;
mod series;
mod sparse_view;
mod writes;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures_util::Stream;
use lictor_acl::{Credential, SeenPosition};
use lictor_backend::{forward::AskError, handshake_backoff::HandshakeBackoff, write_batches::WriteBatches};
use lictor_net::tls::Tls;
use lictor_registry::model::{Key, NodeName};
use parking_lot::Mutex;
use tokio_util::task::AbortOnDropHandle;
use tonic::{Request, Streaming, transport::Channel};

pub use self::{connect::Connector, progress::Progress, sparse_view::SparseView};
use self::{preamble::Preamble, series::Series, writes::Server};
use crate::{
    connection::pinging_endpoint,
    errors::{from_status, missing},
    internal::{
        BarrierRequest, DescribeRequest, EnrollRequest, Heartbeat, ProveAuthoritiesReply, ProveAuthoritiesRequest,
        SubscribeEvent, SubscribeRequest, WatchEvent, WatchRequest, WatchingRequest, enroll_reply,
        registry_client::RegistryClient,
    },
    origin::{Origin, OriginChannel},
    trace_spans::TracedChannel,
};

/// The largest message between servers and sidecars, in bytes. Larger than any command or batch of changes.
pub const MAX_MESSAGE_BYTES: usize = 16 << 20;
/// The value of `WatchRequest.protocol_version`.
pub const PROTOCOL_VERSION: u32 = 1;

/// The most cached connections. A client talks to a handful of servers in a handful of
/// datacenters, so beyond this number most connections are to former addresses.
const MAX_CONNECTIONS: usize = 128;
/// The most HTTP requests on one connection: half of what a server accepts, so that other calls never wait for a stream.
const FETCHES_PER_CONNECTION: usize = 1024;
/// For a connection with open calls. Only the server pings on an idle one.
const PING_INTERVAL: Duration = Duration::from_secs(5);
/// A connection is closed if the server neither sends nor takes anything for this long. The system notices a lost host sooner,
/// and the router a frozen server.
const SILENCE_LIMIT: Duration = Duration::from_secs(15);
/// The data of a call that may be on its way. A narrow link queues all of it, ahead of gossip and other calls.
const STREAM_WINDOW_BYTES: u32 = 512 << 10;

/// The metadata key for the secret of the caller's token.
pub const TOKEN: &str = "x-consul-token";
/// The metadata key for the name of a node that sends a request on its own behalf.
pub const NODE: &str = "x-lictor-node";
/// The metadata key that a forced restore has, with any value.
pub const FORCED: &str = "x-lictor-forced";
/// Likewise, for a restore that undoes revocations.
pub const UNDO_REVOCATIONS: &str = "x-lictor-undo-revocations";

/// Returns the node's own token.
type TokenProvider = Arc<dyn Fn() -> Credential + Send + Sync>;

/// A client with one connection per server.
#[derive(Default)]
pub struct Client {
    connections: Mutex<BTreeMap<String, Vec<Arc<Connection>>>>,
    /// The name of this node, and its token.
    own: Option<(NodeName, TokenProvider)>,
    origin: Option<Origin>,
    /// By datacenter. Only a response adds one.
    seen: Mutex<BTreeMap<Key, SeenPosition>>,
    wants_relay: bool,
    sparse_view: Option<SparseView>,
    backoff: Option<Arc<HandshakeBackoff>>,
    preamble: Option<Arc<dyn Preamble>>,
    tls: Arc<Tls>,
    /// The datacenter of the servers.
    datacenter: String,
}

/// The channel to a server.
type ServerChannel = OriginChannel<TracedChannel<Channel>>;

struct Connection {
    channel: ServerChannel,
    writes: Arc<WriteBatches<Server>>,
    barriers: Series<BarrierRequest>,
    /// [`Tls::renewals`] before it was opened. A server knows a peer only by the certificate of the handshake.
    renewals: u64,
    /// Has a clone for each open HTTP request.
    users: Arc<()>,
    progress: Arc<Progress>,
    _reports: AbortOnDropHandle<()>,
}

impl Client {
    /// Creates a client that connects without TLS.
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates a client for the servers of this datacenter. It uses TLS if this node is configured for it.
    pub fn secured(tls: Arc<Tls>, datacenter: &str) -> Self {
        Self { tls, datacenter: datacenter.to_owned(), ..Self::default() }
    }

    /// Sets the node's name and its token, which are used for requests on the node's own behalf.
    #[must_use]
    pub fn of_node(self, node: NodeName, token: impl Fn() -> Credential + Send + Sync + 'static) -> Self {
        Self { own: Some((node, Arc::new(token))), ..self }
    }

    /// Sets the node's cluster and view. Servers of another cluster or lineage then refuse its requests.
    #[must_use]
    pub fn with_origin(self, origin: Origin) -> Self {
        Self { origin: Some(origin), ..self }
    }

    /// Pauses new connections to a server at which handshakes keep failing.
    #[must_use]
    pub fn with_backoff(self, backoff: Arc<HandshakeBackoff>) -> Self {
        Self { backoff: Some(backoff), ..self }
    }

    /// Begins every connection with this preamble.
    #[must_use]
    pub fn with_preamble(self, preamble: Arc<dyn Preamble>) -> Self {
        Self { preamble: Some(preamble), ..self }
    }

    /// Sends no position, so that servers with another lineage answer, too.
    #[must_use]
    pub fn without_position(self) -> Self {
        Self { origin: self.origin.map(|origin| Origin { view: None, ..origin }), ..self }
    }

    /// Lets followers pass requests on to the leader, instead of naming it.
    #[must_use]
    pub fn relayed(self) -> Self {
        Self { wants_relay: true, ..self }
    }

    /// Lets writes and barriers return the lower index that is sufficient for a view without keys.
    #[must_use]
    pub fn with_sparse_view(self, view: SparseView) -> Self {
        Self { sparse_view: Some(view), ..self }
    }

    /// A request on this node's own behalf.
    fn own_request<T>(&self, message: T) -> Request<T> {
        let Some((node, token)) = &self.own else { return Request::new(message) };
        let mut request = request_with_token(message, &token());
        // A name that is not a valid header value cannot belong to an admitted node.
        if let Ok(node) = node.as_str().parse() {
            request.metadata_mut().insert(NODE, node);
        }
        request
    }

    /// Returns those of `nodes` that have a watch stream on `server`.
    pub async fn watching(&self, server: &str, nodes: Vec<String>) -> Result<Vec<String>, AskError> {
        let reply =
            self.registry(server)?.watching(self.own_request(WatchingRequest { nodes })).await.map_err(from_status)?;
        Ok(reply.into_inner().nodes)
    }

    /// Requests a heartbeat of `server`, which needs no permission.
    pub async fn describe(&self, server: &str) -> Result<Heartbeat, AskError> {
        Ok(self.registry(server)?.describe(DescribeRequest {}).await.map_err(from_status)?.into_inner())
    }

    /// Requests a certificate from `server`.
    ///
    /// # Errors
    /// [`AskError`]. `Denied` if the server does not issue one to this node.
    pub async fn enroll(&self, server: &str, request: EnrollRequest) -> Result<enroll_reply::Reply, AskError> {
        let reply = self.registry(server)?.enroll(self.own_request(request)).await.map_err(from_status)?;
        reply.into_inner().reply.ok_or_else(|| missing("EnrollReply.reply"))
    }

    /// Requests the servers' CAs from `server`, without a token.
    pub async fn prove_authorities(
        &self,
        server: &str,
        request: ProveAuthoritiesRequest,
    ) -> Result<ProveAuthoritiesReply, AskError> {
        Ok(self.registry(server)?.prove_authorities(request).await.map_err(from_status)?.into_inner())
    }

    /// Opens a watch stream at `server`. The caller must treat prolonged silence as a dead stream.
    ///
    /// # Errors
    /// [`AskError`]. `Rejected` if the server does not accept this watcher, for example because of its datacenter.
    pub async fn watch(&self, server: &str, request: WatchRequest) -> Result<Streaming<WatchEvent>, AskError> {
        let stream = self.registry(server)?.watch(self.own_request(request)).await.map_err(from_status)?;
        Ok(stream.into_inner())
    }

    /// Opens a stream of changes of some services and nodes at `server`. The caller must treat prolonged silence as a dead
    /// stream.
    ///
    /// # Errors
    /// [`AskError`], as for [`Self::watch`].
    pub async fn subscribe(
        &self,
        server: &str,
        requests: impl Stream<Item = SubscribeRequest> + Send + 'static,
    ) -> Result<Streaming<SubscribeEvent>, AskError> {
        let stream = self.registry(server)?.subscribe(self.own_request(requests)).await.map_err(from_status)?;
        Ok(stream.into_inner())
    }

    /// What arrives on the connection that streams at `server` use.
    pub fn progress(&self, server: &str) -> Arc<Progress> {
        self.connection(server).map_or_default(|connection| connection.progress.clone())
    }

    /// Closes the connections to all other servers, after their open calls.
    pub fn close_all_except(&self, server: &str) {
        self.connections.lock().retain(|other, _| other == server);
    }

    fn registry(&self, server: &str) -> Result<RegistryClient<ServerChannel>, AskError> {
        Ok(registry(self.connection(server)?.channel.clone()))
    }

    fn connection(&self, server: &str) -> Result<Arc<Connection>, AskError> {
        self.connection_with_fewer(usize::MAX, server)
    }

    /// The first connection with fewer than this many users.
    fn connection_with_fewer(&self, users: usize, server: &str) -> Result<Arc<Connection>, AskError> {
        let mut connections = self.connections.lock();
        let renewals = self.tls.renewals();
        if let Some(open) = connections.get_mut(server) {
            open.retain(|connection| connection.renewals == renewals);
            if let Some(free) = open.iter().find(|connection| Arc::strong_count(&connection.users) <= users) {
                return Ok(free.clone());
            }
        }

        if connections.len() >= MAX_CONNECTIONS {
            // Requests in progress keep their connections. Current servers are connected again.
            connections.clear();
        }
        let connection = Arc::new(self.connect(server, renewals)?);
        connections.entry(server.to_owned()).or_default().push(connection.clone());
        Ok(connection)
    }

    fn connect(&self, server: &str, renewals: u64) -> Result<Connection, AskError> {
        let endpoint = pinging_endpoint(server, PING_INTERVAL)
            .map_err(|error| AskError::Unsent(format!("invalid server address {server:?}: {error}")))?
            .initial_stream_window_size(STREAM_WINDOW_BYTES);
        let connector = Connector::new(self.tls.clone(), &self.datacenter, SILENCE_LIMIT)
            .with_preamble(self.preamble.clone())
            .limited(self.backoff.clone());
        let progress = connector.progress.clone();
        let channel = connector.into_channel(&endpoint);
        let service = TracedChannel::new(channel, server);
        let origin = self.origin.clone();
        let channel = OriginChannel { service, origin, wants_relay: self.wants_relay, server: server.into() };
        Ok(Connection {
            writes: WriteBatches::new(Server {
                calls: Series::new(channel.clone()),
                sparse_view: self.sparse_view.clone(),
            }),
            barriers: Series::new(channel.clone()),
            _reports: AbortOnDropHandle::new(tokio::spawn(progress.clone().report(channel.clone()))),
            channel,
            renewals,
            users: Arc::default(),
            progress,
        })
    }
}

/// A request with the credential's token.
fn request_with_token<T>(message: T, credential: &Credential) -> Request<T> {
    let mut request = Request::new(message);
    // A secret that is not a valid header value cannot belong to a token.
    if !credential.is_none()
        && let Ok(token) = credential.expose().parse()
    {
        request.metadata_mut().insert(TOKEN, token);
    }
    request
}

fn registry(channel: ServerChannel) -> RegistryClient<ServerChannel> {
    let client = RegistryClient::new(channel);
    client.max_decoding_message_size(MAX_MESSAGE_BYTES).max_encoding_message_size(MAX_MESSAGE_BYTES)
}
