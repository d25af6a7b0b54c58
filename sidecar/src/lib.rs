//! The sidecar: keeps a live copy of the catalog over one watch stream, and forwards requests to the leader.
//!
//! [`Sidecar::start`] returns the node's [`Backend`] and keeps its view up to date. `stream` follows
//! one server at a time and switches to another when it falls silent, or `better_servers` says so. `round` orders the servers, and `adaptive_limits`
//! gives overloaded ones more time. `stream_decoder` applies the messages to the view, `contact` stores the heartbeats,
//! and `backend` sends requests to the leader.
//!
//! In a large registry, the view has only the services and nodes that this host uses: `copy_policy` selects them, and
//! `subscriptions` follows their changes, with a `subscription_state` for each stream. `dropped_rows` returns the memory of the rest.
//!
//! `refusal` keeps a sidecar useful if the servers do not accept its token.
//!
//! `command_line` keeps the secrets in the arguments of both programs from other users.
//!
//! `enrollment` requests the node's certificate and settings if the servers issue them.
//!
//! A sidecar takes no part in Raft and never clears its view: when all servers are gone, lookups
//! are answered from the last state, and [`Backend::contact`] returns its age. With a data
//! directory, `state_saver` also stores that state in a file (`last_good`), from which a sidecar
//! answers if it starts while no server is reachable. `write_ahead` adds each revocation to it before the view shows that.
//!
//! **Another lineage.** Each stream begins with the view's position, which the server compares with its lineage. If the
//! servers were rebuilt or have lost the end of their log, their whole state replaces the view, whatever its index, but
//! only if no other server continues it. The index that readers see continues to increase (`lictor_registry::view`).

mod adaptive_limits;
mod backend;
mod better_servers;
pub mod command_line;
mod contact;
mod copy_policy;
mod dropped_rows;
mod enrollment;
mod identity;
pub mod last_good;
mod refusal;
mod role;
mod round;
mod state_saver;
mod stream;
pub mod stream_decoder;
#[cfg(test)]
mod stream_decoder_tests;
mod subscription_state;
mod subscriptions;
mod write_ahead;

use std::{net::SocketAddr, sync::Arc, time::Duration};

use lictor_acl::Authority;
use lictor_backend::{
    Backend, PoolSize,
    forward::{Forward, Timeouts},
};
use lictor_base::{cluster::OwnCluster, tasks::Tasks};
use lictor_config::CatalogCopy;
use lictor_proto::client::Client;
use lictor_registry::{
    model::{Index, NodeName},
    view::Writer,
};
use tokio::sync::watch;
use uuid::Uuid;

pub use self::enrollment::load_config;
use self::{
    backend::KnownServers,
    contact::ServerContact,
    copy_policy::{CopyPolicy, LastUses},
    state_saver::{ServerIds, StateSaver, StateSources},
    stream::{StreamParts, StreamTask},
    stream_decoder::StreamDecoder,
};
pub use self::{
    copy_policy::CopyLimits, enrollment::Announcement, role::SidecarRole, state_saver::LastKnown,
    write_ahead::WriteAhead,
};

#[derive(Clone)]
pub struct SidecarSettings {
    /// The node's name.
    pub node: NodeName,
    pub node_id: Option<Uuid>,
    /// The node's datacenter. Servers of another one reject the stream.
    pub datacenter: String,
    /// The node's cluster. If unset, it becomes the cluster of the followed server.
    pub cluster: OwnCluster,
    /// The size of the LAN pool. It decides how much the node slows down for slow servers.
    pub pool_size: PoolSize,
    /// Receives what the followed server says about its CAs.
    pub announcement: watch::Sender<Option<Announcement>>,
    /// How long requests to the servers wait.
    pub timeouts: Timeouts,
    /// How long a server may take to open the stream.
    pub open_limit: Duration,
    /// How long a server may be silent before the sidecar switches to another. Heartbeats arrive every 1 to 1.5 s.
    pub silence_limit: Duration,
    /// How long a server's state may be older than the view before the sidecar switches to another server. Half
    /// of it is also the time after which the sidecar looks for a leader that its server does not know.
    pub behind_limit: Duration,
    /// The longest delay between attempts when no server can be followed.
    pub max_backoff: Duration,
    /// The file for the last good state. `None` disables it.
    pub file: Option<Arc<WriteAhead>>,
    /// The state that an earlier process of this node has stored.
    pub last_known: Option<LastKnown>,
    /// How much of the catalog to copy.
    pub copy: CatalogCopy,
    /// Limits on the copies, if only a part of the catalog is copied.
    pub copy_limits: CopyLimits,
}

impl SidecarSettings {
    /// The default settings for a node in a datacenter.
    pub fn new(node: &str, datacenter: &str) -> Self {
        Self {
            node: node.into(),
            node_id: None,
            datacenter: datacenter.to_owned(),
            cluster: OwnCluster::default(),
            pool_size: PoolSize::default(),
            announcement: watch::Sender::default(),
            timeouts: Timeouts::default(),
            open_limit: Duration::from_secs(3),
            silence_limit: Duration::from_secs(4),
            behind_limit: Duration::from_secs(4),
            max_backoff: Duration::from_secs(2),
            file: None,
            last_known: None,
            copy: CatalogCopy::default(),
            copy_limits: CopyLimits::default(),
        }
    }
}

/// Creates a client that authenticates as this node.
pub type Connect = dyn Fn() -> Client + Send + Sync;

/// Starts the tasks of a sidecar.
pub struct Sidecar;

impl Sidecar {
    /// Follows the servers whose RPC addresses are in `servers` and updates the view of `writer`, which contains
    /// the stored state on return. Returns the backend that forwards to the leader. Runs until `tasks` stop.
    pub fn start(
        mut settings: SidecarSettings,
        servers: watch::Receiver<Vec<SocketAddr>>,
        writer: Writer,
        connect: &Connect,
        authority: Arc<Authority>,
        tasks: &Tasks,
    ) -> Arc<dyn Backend> {
        let contact = Arc::new(ServerContact::new(writer.reader(), settings.silence_limit));
        let server_ids = Arc::new(ServerIds::default());
        let last_uses = LastUses::default();
        let policy = CopyPolicy::new(&settings.node, &settings.copy, settings.copy_limits, last_uses.clone());
        let mut decoder = StreamDecoder::new(writer);
        if policy.needs_uses() {
            decoder.writer.record_uses();
        }

        if let Some(last_known) = settings.last_known.take() {
            if last_known.state.index() > Index(0) {
                contact.set_initial_age(last_known.age);
                decoder.writer.replace(last_known.state);
            }
            server_ids.set(last_known.server_ids);
            last_uses.load(last_known.last_uses);
            last_known.access.into_iter().for_each(|access| refusal::follow_settings(&authority, access));
            last_known.primary.into_iter().for_each(|position| authority.set_primary_position(position));
            last_known.floor.into_iter().for_each(|floor| decoder.writer.set_floor(floor));
            decoder.needs_reload = last_known.needs_reload;
        }

        let known = KnownServers::new(servers.clone(), contact.clone(), settings.pool_size.clone(), connect);
        let reader = decoder.writer.reader();
        if let Some(file) = settings.file.clone() {
            let sources = StateSources {
                reader: reader.clone(),
                authority: authority.clone(),
                contact: contact.clone(),
                server_ids: server_ids.clone(),
                last_uses,
            };
            decoder.file = Some(file.clone());
            tasks.spawn_loop("revocations in the stored state", file.clone().follow_authority());
            let saver = StateSaver::new(file, &settings, sources);
            tasks.spawn("last good state", saver.run(tasks.stopping()));
        }

        let backend = Forward::new(known, settings.timeouts, reader, tasks);
        decoder.dropped_rows.start(tasks);
        let stream = StreamTask::new(StreamParts {
            settings,
            servers,
            decoder,
            contact,
            server_ids,
            authority,
            router: backend.router(),
            client: connect().without_position(),
            policy,
        });
        tasks.spawn_loop("watch stream", stream.run());
        Arc::new(backend)
    }
}
