//! All requests to the servers, and the rules for sending each of them.
//!
//! `CONTRIBUTING.md` describes how to add a request.

use std::{collections::BTreeSet, time::Duration};

use lictor_acl::Credential;
use lictor_registry::{
    command::{Command, Written},
    model::Index,
};
use uuid::Uuid;

use crate::{
    Archive, Backend, BackendError, ByteStream, Fetch, Fetched, RestoreOptions, Restored, SaveOptions, ServersChange,
    ServersReport, backups::BackupList,
};

/// Timeout of a change of the servers: the leader may have to wait for an election or for a quorum.
const CHANGE_LIMIT: Duration = Duration::from_secs(30);
/// Timeout of [`Request::FinishUpgrade`]: the leader first writes an archive of the whole registry.
const FINISH_LIMIT: Duration = Duration::from_mins(10);

/// A request to the servers. The methods of `dyn Backend` below describe each one.
#[derive(Debug)]
pub enum Request {
    /// Propose a command. The response is [`Response::Written`].
    Write(Command),
    /// As `Write`, without waiting for this node's view.
    Commit(Command),
    /// Determine the index that a read must reach. The response is [`Response::Index`].
    Barrier,
    /// List the servers. The response is [`Response::Servers`].
    Servers {
        /// Whether a server that does not lead may answer.
        any_server: bool,
    },
    /// Answer an HTTP request. The response is [`Response::Fetched`].
    Fetch(Fetch),
    /// Restart the time to live of a session. The response is [`Response::Renewed`].
    Renew(Uuid),
    /// Save the registry as a file. The response is [`Response::Archive`].
    SaveArchive(SaveOptions),
    /// Replace the registry with the content of a file. The response is [`Response::Restored`].
    RestoreArchive {
        /// The content of the file.
        pieces: ByteStream,
        options: RestoreOptions,
    },
    /// List backups. The response is [`Response::Backups`].
    ListBackups {
        /// The RPC addresses that a backend asks. A server that gets the request lists only its own files.
        servers: BTreeSet<String>,
    },
    /// Change the set of servers. The response is [`Response::Changed`].
    ChangeServers(ServersChange),
    /// Raise the cluster's level although servers hold it. The response is [`Response::Changed`].
    FinishUpgrade,
}

/// The response to a [`Request`].
#[derive(Debug)]
pub enum Response {
    /// The command's result.
    Written(Written),
    /// The index that a read must reach.
    Index(Index),
    /// The set of servers.
    Servers(ServersReport),
    /// The HTTP response.
    Fetched(Fetched),
    /// Whether the session exists.
    Renewed(bool),
    /// The registry as a file.
    Archive(Archive),
    /// The registry was replaced.
    Restored(Restored),
    /// The backups.
    Backups(BackupList),
    /// The set of servers or their level was changed.
    Changed(()),
}

/// Which server receives a request, and whether the request is sent again if that server fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Delivery {
    /// To the leader. Without a leader, the request waits for the next one, up to `Timeouts::hold`. After an unknown
    /// outcome, it is sent again with the same ID.
    Write,
    /// As a read from the leader, for at most `forward::BARRIER_HOLD`: the caller may answer from its own view.
    Barrier,
    /// To the leader or, with `any_server`, to the servers in turn. The request is sent again after any failure, up to
    /// `Timeouts::hold`. It fails immediately if no server is reachable.
    Read {
        /// Whether a server that does not lead may answer.
        any_server: bool,
    },
    /// Once, to the leader, after a quorum has confirmed that it leads.
    Once {
        /// Time limit for the response.
        limit: Duration,
    },
    /// To the HTTP interface of a server: the leader or, with `any_server`, the servers in turn.
    Http {
        /// Whether a server that does not lead may answer.
        any_server: bool,
        /// Whether the request is sent again only if it certainly did not arrive.
        once: bool,
        /// Time limit for the response, over all attempts.
        limit: Duration,
    },
}

impl Delivery {
    /// Whether a server that does not lead may answer.
    #[must_use]
    pub fn is_for_any_server(self) -> bool {
        matches!(self, Self::Read { any_server: true } | Self::Http { any_server: true, .. })
    }

    /// Whether the request may be sent again after an unknown outcome.
    #[must_use]
    pub fn is_repeatable(self) -> bool {
        match self {
            Self::Write | Self::Barrier | Self::Read { .. } => true,
            Self::Once { .. } => false,
            Self::Http { once, .. } => !once,
        }
    }
}

impl Request {
    /// Returns how the request is sent.
    pub fn delivery(&self) -> Delivery {
        match self {
            Self::Write(_) | Self::Commit(_) => Delivery::Write,
            Self::Barrier => Delivery::Barrier,
            Self::Renew(_) => Delivery::Read { any_server: false },
            Self::Servers { any_server } => Delivery::Read { any_server: *any_server },
            Self::SaveArchive(options) => Delivery::Read { any_server: options.any_server },
            Self::ListBackups { .. } => Delivery::Read { any_server: true },
            // An upload cannot be sent twice, and may take any time.
            Self::RestoreArchive { .. } => Delivery::Once { limit: Duration::MAX },
            // A change may succeed although its response is lost.
            Self::ChangeServers(_) => Delivery::Once { limit: CHANGE_LIMIT },
            Self::FinishUpgrade => Delivery::Once { limit: FINISH_LIMIT },
            Self::Fetch(fetch) => Delivery::Http { any_server: fetch.any_server, once: fetch.once, limit: fetch.limit },
        }
    }

    /// Whether the request may take long or transfer much data. A sidecar sends such requests over separate
    /// connections, so that they do not use up the streams for writes.
    pub fn is_long(&self) -> bool {
        match self {
            // The agent's own reports and probes are few and short, so an idle host needs no connection for them.
            Self::Fetch(fetch) => !fetch.is_self_monitoring(),
            Self::SaveArchive(_) | Self::RestoreArchive { .. } | Self::ListBackups { .. } => true,
            Self::Write(_)
            | Self::Commit(_)
            | Self::Barrier
            | Self::Servers { .. }
            | Self::Renew(_)
            | Self::ChangeServers(_)
            | Self::FinishUpgrade => false,
        }
    }
}

/// Returns the content of the expected variant of [`Response`].
macro_rules! content {
    ($response:expr, $variant:ident) => {
        match $response {
            Response::$variant(content) => Ok(content),
            _ => Err(BackendError::Failed("the response does not match the request".into())),
        }
    };
}
pub(crate) use content;

/// One method for each [`Request`].
impl dyn Backend + '_ {
    /// Proposes `command` and waits until it is committed, applied, and visible in this node's own
    /// view, so that a later read sees it.
    ///
    /// # Errors
    /// [`BackendError`]. After `TimedOut` the outcome is unknown.
    pub async fn write(&self, command: Command, by: &Credential) -> Result<Written, BackendError> {
        content!(self.send(Request::Write(command), by).await?, Written)
    }

    /// As `write`, but returns as soon as the leader has applied the command. This node's view may lag for any time.
    pub async fn commit(&self, command: Command, by: &Credential) -> Result<Written, BackendError> {
        content!(self.send(Request::Commit(command), by).await?, Written)
    }

    /// Returns the index that this node's view must reach to have every acknowledged write. A quorum confirms it.
    ///
    /// # Errors
    /// [`BackendError`] if there is no leader to ask.
    pub async fn barrier(&self) -> Result<Index, BackendError> {
        content!(self.send(Request::Barrier, &Credential::none()).await?, Index)
    }

    /// Returns the set of servers as the leader sees it. With `any_server`, any server may answer, but it knows the
    /// replication progress of itself only.
    ///
    /// # Errors
    /// [`BackendError`] if there is no leader to ask, or no server.
    pub async fn servers(&self, any_server: bool, by: &Credential) -> Result<ServersReport, BackendError> {
        content!(self.send(Request::Servers { any_server }, by).await?, Servers)
    }

    /// Lets a server answer a request for data that this node does not hold. Dropping the future
    /// cancels the request, on the server too.
    pub async fn fetch(&self, fetch: Fetch) -> Result<Fetched, BackendError> {
        content!(self.send(Request::Fetch(fetch), &Credential::none()).await?, Fetched)
    }

    /// Restarts the time to live of a session. Returns whether the session exists.
    ///
    /// # Errors
    /// [`BackendError`] if there is no leader to ask.
    pub async fn renew(&self, session: Uuid, by: &Credential) -> Result<bool, BackendError> {
        content!(self.send(Request::Renew(session), by).await?, Renewed)
    }

    /// Returns the whole registry as a file: from the leader or, with `any_server`, from any server, possibly stale.
    pub async fn save_archive(&self, options: SaveOptions, by: &Credential) -> Result<Archive, BackendError> {
        content!(self.send(Request::SaveArchive(options), by).await?, Archive)
    }

    /// Replaces the registry with the content of an archive and waits until this
    /// node's view shows it.
    ///
    /// # Errors
    /// [`BackendError`]. Nothing was changed, except after `TimedOut`, when the outcome is unknown.
    pub async fn restore_archive(
        &self,
        pieces: ByteStream,
        options: RestoreOptions,
        by: &Credential,
    ) -> Result<Restored, BackendError> {
        content!(self.send(Request::RestoreArchive { pieces, options }, by).await?, Restored)
    }

    /// Lists the backups of these servers, also without a leader. The list names the servers that did not respond.
    pub async fn list_backups(&self, servers: BTreeSet<String>, by: &Credential) -> Result<BackupList, BackendError> {
        content!(self.send(Request::ListBackups { servers }, by).await?, Backups)
    }

    /// Asks the leader to change the set of servers.
    ///
    /// # Errors
    /// [`BackendError`]. Nothing was changed, except after `TimedOut`, when the outcome is unknown.
    pub async fn change_servers(&self, change: ServersChange, by: &Credential) -> Result<(), BackendError> {
        content!(self.send(Request::ChangeServers(change), by).await?, Changed)
    }

    /// Asks the leader to raise the cluster's level to that of its servers.
    ///
    /// # Errors
    /// [`BackendError`]. The leader may still complete a rise that it has begun.
    pub async fn finish_upgrade(&self, by: &Credential) -> Result<(), BackendError> {
        content!(self.send(Request::FinishUpgrade, by).await?, Changed)
    }
}
