//! The data of requests to the servers and of their responses.

use std::{
    fmt,
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream, stream::BoxStream};
use http::HeaderMap;
use lictor_acl::Credential;
use lictor_base::time::Time;
use lictor_net::limits::{Claimant, Duty};
use lictor_registry::{
    level::{ClusterLevel, LevelRise},
    lineage::Position,
    model::{Index, NodeName, timeline::Sender},
    view::Contact,
};
use uuid::Uuid;

use crate::{BackendError, upgrade::LevelSupport};

/// The servers, as their leader sees them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServersReport {
    /// All servers, voting or not.
    pub servers: Vec<ServerReport>,
    /// The index of the last entry in the leader's log.
    pub last_index: Index,
    /// The cluster's level.
    pub level: LevelRise,
}

impl Default for ServersReport {
    fn default() -> Self {
        Self { servers: Vec::new(), last_index: Index(0), level: LevelRise::without_archive(ClusterLevel::SUPPORTED) }
    }
}

/// One server, as the leader sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServerReport {
    /// The node's name.
    pub name: NodeName,
    pub node_id: Uuid,
    /// Its RPC address, `ip:port`.
    pub address: String,
    pub voter: bool,
    pub leader: bool,
    /// Time since the server last answered the leader, or the age of its log if that lags. Zero for the leader, `None` if it never answered.
    pub last_contact: Option<Duration>,
    /// The term of the last log entry that the server is known to have.
    pub last_term: u64,
    /// The index of that entry.
    pub last_index: Index,
    /// When the server became reachable or unreachable; its state has not changed since.
    pub stable_since: Time,
    /// `None` if the server does not answer.
    pub support: Option<LevelSupport>,
}

/// An HTTP request that a server answers on behalf of this node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Fetch {
    pub method: String,
    /// The request target as received, still percent-encoded.
    pub path_and_query: String,
    /// The complete body.
    pub body: Bytes,
    /// The caller's credential.
    pub token: Credential,
    /// Whether any server may answer, with possibly stale data.
    pub any_server: bool,
    /// Time limit for the response.
    pub limit: Duration,
    /// The datacenter whose servers answer; empty for the local one.
    pub datacenter: String,
    /// Whether the request must be executed at most once. It is then retried only if it certainly did not arrive.
    pub once: bool,
    /// Whether the request came from another datacenter. It is then not forwarded to a third one.
    pub crossed: bool,
    /// Where a write has entered the cluster.
    pub sender: Option<Sender>,
    /// The party against whose share the request counts, at every node on its way.
    pub claimant: Claimant,
    /// A position of `datacenter` that the response must include. Each node on the way raises it to what it has seen.
    pub seen: Position,
    /// In a request for tokens: the same for the primary datacenter, from which the server has them.
    pub seen_of_primary: Position,
}

impl Fetch {
    /// Whether it is a report or a probe by which the agent monitors itself. The claimant marks these requests.
    pub(crate) fn is_self_monitoring(&self) -> bool {
        self.claimant == Claimant::AGENT.on(Duty::Health)
    }

    /// Whether it is a blocking query, which a working server may hold for minutes.
    pub fn is_blocking(&self) -> bool {
        let mut parameters = self.path_and_query.split(['?', '&']).skip(1);
        parameters.any(|parameter| parameter.strip_prefix("index=").is_some_and(|index| index != "0"))
    }
}

/// How current a server's data was, according to the headers of its response.
pub fn contact_of(headers: &HeaderMap) -> Contact {
    let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
    let last_ms = text("x-consul-lastcontact").and_then(|text| text.parse().ok()).unwrap_or_default();
    Contact::new(text("x-consul-knownleader") != Some("false"), Duration::from_millis(last_ms))
}

/// The response to a [`Fetch`].
#[derive(Debug, Default)]
pub struct Fetched {
    pub status: u16,
    pub headers: HeaderMap,
    /// The complete body, or its first part.
    pub body: Bytes,
    /// The remaining body, if it is streamed.
    pub rest: Option<ByteStream>,
    /// The length of `rest` in bytes.
    pub rest_bytes: u64,
    /// The last change of access control at the server that has answered. Later requests name it in [`Fetch::seen`].
    pub position: Option<Position>,
    /// The same for [`Fetch::seen_of_primary`].
    pub primary_position: Option<Position>,
}

impl Fetched {
    /// The length of the complete body.
    pub fn body_bytes(&self) -> usize {
        usize::try_from(self.rest_bytes).unwrap_or(usize::MAX).saturating_add(self.body.len())
    }

    /// Collects the complete body.
    ///
    /// # Errors
    /// The stream fails, or the body exceeds `limit` bytes.
    pub async fn whole(self, limit: usize) -> Result<Bytes, BackendError> {
        let too_long = || BackendError::Failed(format!("the response exceeds {limit} bytes"));
        let announced = self.body_bytes();
        let Some(mut rest) = self.rest else { return Ok(self.body) };
        if announced > limit {
            return Err(too_long());
        }

        let mut whole = Vec::with_capacity(announced);
        whole.extend_from_slice(&self.body);
        while let Some(piece) = rest.next().await {
            whole.extend_from_slice(&piece?);
            if whole.len() > limit {
                return Err(too_long());
            }
        }
        Ok(whole.into())
    }
}

/// A stream of bytes. The data is complete only if the stream ends without an error.
pub struct ByteStream(BoxStream<'static, Result<Bytes, BackendError>>);

impl ByteStream {
    pub fn new(pieces: impl Stream<Item = Result<Bytes, BackendError>> + Send + 'static) -> Self {
        Self(pieces.boxed())
    }
}

impl Default for ByteStream {
    /// Creates an empty stream.
    fn default() -> Self {
        Self::new(stream::empty())
    }
}

impl fmt::Debug for ByteStream {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("pieces")
    }
}

impl Stream for ByteStream {
    type Item = Result<Bytes, BackendError>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.poll_next_unpin(context)
    }
}

/// How the registry is saved.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SaveOptions {
    /// Whether any server may respond, from its own state, even if it is not the leader.
    pub any_server: bool,
    /// Whether the file is for Consul. It then contains the secrets of tokens.
    pub for_consul: bool,
}

/// The whole registry as a file, for backups.
pub struct Archive {
    /// The index of the archived state.
    pub index: Index,
    /// How current the archived state is.
    pub contact: Contact,
    /// What the file lacks, as sentences for the operator.
    pub warnings: Vec<String>,
    /// The content of the file.
    pub pieces: ByteStream,
}

impl fmt::Debug for Archive {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Archive").field("index", &self.index).finish_non_exhaustive()
    }
}

/// How to restore an archive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RestoreOptions {
    /// Whether the leader accepts a file that seems to be the wrong one.
    pub is_forced: bool,
    /// Whether the tokens and calls that were revoked since the archive work again.
    pub undoes_revocations: bool,
}

/// The result of a restore.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Restored {
    /// The registry's index after the restore.
    pub index: Index,
    /// Signs that it was the wrong archive, as sentences for the operator.
    pub warnings: Vec<String>,
    /// `None` if the leader has no data directory.
    pub previous: Option<PreviousArchive>,
}

/// The location of the archive of the state that a restore has replaced.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PreviousArchive {
    /// The node name of the server that has the file.
    pub server: String,
    /// The file's path on that server.
    pub path: String,
}

impl fmt::Display for PreviousArchive {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} on the server {}", self.path, self.server)
    }
}

/// A server, as an operator identifies it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ServerName {
    /// The node's ID, as text.
    Id(String),
    /// Its RPC address, `ip:port`.
    Address(String),
}

impl fmt::Display for ServerName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Id(id) => write!(f, "id {id:?}"),
            Self::Address(address) => write!(f, "address {address:?}"),
        }
    }
}

/// A change to the set of servers, requested by an operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ServersChange {
    /// Transfer the leadership to this server, or to the most suitable one.
    TransferLeader(Option<ServerName>),
    /// Remove this server from the cluster.
    Remove(ServerName),
    /// Change nothing, but fail as `Remove` does if the others have no quorum without this server. It may be the leader.
    CheckRemoval(ServerName),
}
