//! Every write to the registry, and its outcome.
//!
//! A handler validates a [`Command`], the leader proposes it, and only `state::apply` interprets it. Fields that
//! only `apply` can know (indexes, a check's service name) are empty in a command.

mod access;
mod coordination;
mod drains;
mod hosts;
mod mesh;
mod premises;
mod queries;
mod restore;
pub mod sizes;
mod timeline;

use std::sync::Arc;

use lictor_base::{
    cluster::ClusterId,
    error_phrases::{ALREADY_BOOTSTRAPPED, INVALID_SESSION, PERMISSION_DENIED},
};
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;
use uuid::Uuid;

pub use self::{
    access::{AccessCommand, Named, Presence},
    coordination::{
        CatalogName, CatalogRow, Condition, KeyCommand, KeyEntry, Operation, OperationError, OperationResult,
        SessionCommand,
    },
    drains::{DrainCommand, NewDrain},
    hosts::{Applicant, HostClaim, HostCommand},
    mesh::MeshCommand,
    premises::{OwnedRow, Premise},
    queries::QueryCommand,
    restore::RestoreCommand,
    timeline::TimelineCommand,
};
use crate::{
    level::LevelRise,
    model::{
        Autopilot, Check, CheckId, Index, Node, NodeCoordinate, NodeName, Service, ServiceId,
        timeline::{Author, Cause},
    },
};

/// A write to the registry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Register a node, optionally with a service and checks. Atomic.
    Register(Box<Registration>),
    /// Remove a node, a service or a check. It need not exist.
    Deregister(Deregistration),
    /// Set the coordinates of nodes; unknown nodes are skipped.
    UpdateCoordinates(Vec<NodeCoordinate>),
    /// Set the autopilot configuration.
    SetAutopilot {
        /// The new configuration; its indexes are ignored.
        autopilot: Box<Autopilot>,
        /// Apply only if the current configuration has this modify index (0: there is no configuration).
        expected: Option<Index>,
    },
    /// Write a key.
    Key(KeyCommand),
    /// Create or destroy a session.
    Session(SessionCommand),
    /// Write a prepared query.
    Query(QueryCommand),
    /// Execute all operations in order, or none.
    Transaction(Vec<Operation>),
    /// Replace the whole state.
    Restore(RestoreCommand),
    /// Write a token, a policy, a role, or an auth method.
    Access(AccessCommand),
    /// Begin an epoch. A cluster without an ID gets this one, and with it level 2. Only a leader proposes it.
    Identify(ClusterId),
    /// Raise the cluster's level. Only a leader proposes it.
    RaiseLevel(Arc<LevelRise>),
    /// Execute another command, unless a write with this ID has been executed: then return its outcome.
    Once(WriteId, Box<Command>),
    /// Execute another command, and name this author in the timeline. Without it, the author is the leader.
    By(Author, Box<Command>),
    /// Execute another command if these premises of its authorization still hold. Only a leader adds them, outside of a [`WriteId`].
    Assuming(Vec<Premise>, Box<Command>),
    /// Configure the timeline, or remove entries from it.
    Timeline(TimelineCommand),
    /// Begin or end drains.
    Drain(DrainCommand),
    /// Admit or end a host.
    Host(HostCommand),
    /// Write a config entry, or the mesh's CA.
    Mesh(MeshCommand),
}

/// Identifies a write in all of its attempts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteId {
    /// A random number. A writer begins a write only when it has finished or given up the previous one.
    pub writer: u64,
    /// Increases with each write of the writer.
    pub sequence: u64,
    /// An index that the registry had reached before the first attempt.
    pub after: Index,
}

/// The content of [`Command::Register`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Registration {
    /// The node. With `skip_node_update`, only its name is used.
    pub node: Node,
    /// Do not change the row of an existing node.
    pub skip_node_update: bool,
    /// A service instance on this node.
    pub service: Option<Service>,
    /// Checks of the node or of its services.
    pub checks: Vec<Check>,
}

/// The content of [`Command::Deregister`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Deregistration {
    /// The node with all its services and checks.
    Node(NodeName),
    /// A service instance with its checks.
    Service(NodeName, ServiceId),
    Check(NodeName, CheckId),
}

impl Command {
    /// The command without its [`WriteId`], its author and its premises.
    pub fn plain(&self) -> &Self {
        match self {
            Self::Once(_, command) | Self::By(_, command) | Self::Assuming(_, command) => command.plain(),
            _ => self,
        }
    }

    /// Adds the author.
    #[must_use]
    pub fn by(self, author: impl Into<Author>) -> Self {
        Self::By(author.into(), Box::new(self))
    }

    /// Adds the premises, if there are any.
    #[must_use]
    pub fn assuming(self, premises: Vec<Premise>) -> Self {
        if premises.is_empty() { self } else { Self::Assuming(premises, Box::new(self)) }
    }

    /// Names the token that has authorized the command, whatever its sender has claimed.
    pub fn set_token(&mut self, token: Option<Uuid>) {
        match self {
            Self::Once(_, command) | Self::Assuming(_, command) => command.set_token(token),
            Self::By(author, _) => author.token = token,
            _ => {
                // The empty update is only a placeholder while the command is moved.
                let command = std::mem::replace(self, Self::UpdateCoordinates(Vec::new()));
                *self = command.by(Author { token, ..Cause::Request.into() });
            }
        }
    }

    /// Whether the command is refused unless the node `name` is registered.
    pub fn needs_node(&self, name: &str) -> bool {
        match self {
            Self::Session(SessionCommand::Create(session)) => session.node.eq_ignore_ascii_case(name),
            Self::Transaction(operations) => operations.iter().any(|operation| match operation {
                Operation::Put(CatalogRow::Service(service), _) => service.node.eq_ignore_ascii_case(name),
                Operation::Put(CatalogRow::Check(check), _) => check.node.eq_ignore_ascii_case(name),
                _ => false,
            }),
            _ => false,
        }
    }
}

/// The result of a command, identical on every server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// The command succeeded, possibly without changing anything.
    Done,
    /// A precondition was not met; nothing was changed.
    Mismatch,
    /// The command was refused and nothing was changed, with the reason.
    Refused(Refusal),
    /// The transaction was committed, with the results of its operations in order.
    Committed(Vec<OperationResult>),
    /// The transaction was aborted without any change, with the reasons.
    Aborted(Vec<OperationError>),
}

impl Outcome {
    pub fn is_done(&self) -> bool {
        matches!(self, Self::Done | Self::Committed(_))
    }
}

/// Why `apply` refused a command. `Display` gives the message that clients see.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Refusal {
    /// A check refers to a service that its node does not have.
    #[error("Missing service registration")]
    MissingService,
    /// The name belongs to a live node with another ID.
    #[error("Node name {name} is reserved by node {holder} with name {name} ({address})")]
    NameTaken {
        /// The requested name.
        name: NodeName,
        /// The ID of the node that has this name.
        holder: String,
        /// That node's address.
        address: String,
    },
    /// The session does not exist.
    #[error("{INVALID_SESSION} \"{0}\"")]
    NoSession(Uuid),
    /// The node to bind a session to does not exist.
    #[error("Missing node registration")]
    MissingNode,
    /// The check to bind a session to does not exist.
    #[error("Missing check '{0}' registration")]
    MissingCheck(CheckId),
    /// A session cannot be bound to a check that would end it.
    #[error("Check '{0}' is in critical state")]
    CriticalCheck(CheckId),
    /// No prepared query has this ID.
    #[error("Cannot modify non-existent prepared query: '{0}'")]
    NoQuery(Uuid),
    /// Another prepared query has this name.
    #[error("name '{0}' aliases an existing query name")]
    QueryNameTaken(SmolStr),
    /// The name equals the ID of another prepared query.
    #[error("name '{0}' aliases an existing query ID")]
    QueryNameIsId(SmolStr),
    /// A template that matches all names already exists.
    #[error("a query template with an empty name already exists")]
    TemplateForAllTaken,
    /// The limit on the number of prepared queries is reached.
    #[error("the limit of {0} prepared queries is reached (delete some)")]
    TooManyQueries(u32),
    /// A write of a token, policy, role, auth method or host was refused, with the reason.
    #[error("{0}")]
    Access(String),
    /// A drain was not begun or ended, with the reason.
    #[error("{0}")]
    Drain(String),
    /// The ACL system was already bootstrapped.
    #[error("{PERMISSION_DENIED}: ACL {ALREADY_BOOTSTRAPPED} (reset index: {0})")]
    Bootstrapped(Index),
    /// A part of a restore that is not in progress.
    #[error("the restore {0} is no longer in progress: another one has started, or it took too long")]
    NotRestoring(Uuid),
    /// The write may have been applied before, but its outcome is not known any more.
    #[error("the outcome of the write is not known any more")]
    Forgotten,
    /// A [`Premise`] no longer holds. The leader then authorizes the command again.
    #[error("other writes keep changing the rows on which the permission depends")]
    FalsePremise,
    /// A check in the catalog has a tag or expectations, and nothing would run it.
    #[error(
        "Invalid check \"{0}\": Tag, ExpectStatus and ExpectBody need a node whose checks Lictor runs (give it the \
         metadata external-node = \"true\", or register the service at its agent)"
    )]
    UncheckedNode(CheckId),
}

/// The result of a committed and applied command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Written {
    /// The registry's index after this command. A sidecar may get a lower one, if no row of its view has changed in between.
    pub index: Index,
    pub outcome: Outcome,
}
