//! Errors of a Raft node. openraft's own errors are converted here.

use std::{fmt::Display, io, path::PathBuf, time::Duration};

use lictor_backend::upgrade::Progress;
use lictor_registry::{level::ClusterLevel, model::NodeName};
use openraft::errors::{
    ChangeMembershipError, ClientWriteError, Fatal, ForwardToLeader, InitializeError, LinearizableReadError, RaftError,
};

use crate::raft::{RecoveryError, ServerAddress, StoreError, TypeConfig};

/// Why a Raft node did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The log's file or directory cannot be used.
    #[error("Raft log {path}: {reason}", path = path.display())]
    Log { path: PathBuf, reason: io::Error },
    /// The stored state cannot be used.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The operator requested a recovery that is not possible.
    #[error(transparent)]
    Recovery(#[from] RecoveryError),
    /// The log and the stored state do not match, or cannot be read.
    #[error("Raft: {0}")]
    Storage(String),
    /// The settings are inconsistent.
    #[error("Raft settings: {0}")]
    Settings(String),
}

/// Why a running node ends the process.
#[derive(Debug, thiserror::Error)]
pub(super) enum MonitorError {
    #[error(transparent)]
    Raft(Fatal<TypeConfig>),
    #[error(transparent)]
    StoreClusterId(io::Error),
}

/// Why a command was not written, or may not have been written.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// Nothing was written: this server is not the leader.
    #[error("not the leader")]
    NotLeader {
        /// The leader, if known.
        leader: Option<ServerAddress>,
    },
    /// The command was not applied in time. It may or may not be applied later.
    #[error("not applied within {0:?}; the write may or may not have happened")]
    TimedOut(Duration),
    /// Another server became the leader before the command was committed. It may or may not have been applied.
    #[error("the leadership was lost before the write was committed; it may or may not have happened")]
    LeadershipLost {
        /// The new leader, if known.
        leader: Option<ServerAddress>,
    },
    /// Nothing was written: the command is larger than [`MAX_PROPOSAL_BYTES`](crate::raft::MAX_PROPOSAL_BYTES).
    #[error("a write of {0} bytes is too large")]
    TooLarge(usize),
    /// Nothing was written: the leader keeps the rest of its disk for commands that add no data.
    #[error("the leader's disk is nearly full ({free_mib} MiB free); delete keys, or free some space on it")]
    DiskFull { free_mib: u64 },
    /// Nothing was written: no majority of the servers has room.
    #[error(
        "the disks of the followers are nearly full ({free_mib} MiB free); delete keys, or free some space on them"
    )]
    FollowersFull { free_mib: u64 },
    /// Nothing was written: a server could not apply the command.
    #[error("this write needs a cluster of {needed}, but {progress}")]
    NotUpgraded { needed: ClusterLevel, progress: Progress },
    /// This node is stopping, or its storage failed.
    #[error("Raft has stopped: {0}")]
    Stopped(String),
}

/// Why a read index could not be obtained.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// This server is not the leader.
    #[error("not the leader")]
    NotLeader {
        /// The leader, if known.
        leader: Option<ServerAddress>,
    },
    /// No majority confirmed this leader in time.
    #[error("no quorum confirms the leader")]
    NoQuorum,
    /// This node is stopping, or its storage failed.
    #[error("Raft has stopped: {0}")]
    Stopped(String),
}

/// Why a cluster was not formed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BootstrapError {
    /// This server is already a member of a cluster.
    #[error("this server is already a member of a cluster")]
    AlreadyInitialized,
    /// This server is not among the members.
    #[error("this server is not among the cluster's first members")]
    NotAMember,
    /// This node is stopping, or its storage failed.
    #[error("Raft has stopped: {0}")]
    Stopped(String),
}

/// Why the set of servers could not be changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MembershipError {
    /// This server is not the leader.
    #[error("not the leader")]
    NotLeader {
        /// The leader, if known.
        leader: Option<ServerAddress>,
    },
    /// Another change is in progress: try again later.
    #[error("another change of the set of servers is in progress")]
    InProgress,
    /// The new server did not catch up, or no majority agreed, in time. A new server remains a non-voter.
    #[error("the change of the set of servers was not completed within {0:?}")]
    TimedOut(Duration),
    /// The change is not possible, for example because it removes the last voter.
    #[error("invalid change of the set of servers: {0}")]
    Refused(String),
    /// This node is stopping, or its storage failed.
    #[error("Raft has stopped: {0}")]
    Stopped(String),
}

/// Why the cluster's level has not risen.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RaiseError {
    /// A server has stopped answering, or has returned to an older release.
    #[error("the server {0} has not confirmed the new level; nothing was changed")]
    Unconfirmed(NodeName),
    /// A server has not confirmed the level after other data directories have stored it.
    #[error(
        "the level has begun to rise, which cannot be undone; the leader completes that when the server {0} answers"
    )]
    Interrupted(NodeName),
    #[error("a server has upgrade.hold")]
    Held,
    #[error(transparent)]
    Membership(#[from] MembershipError),
    #[error(transparent)]
    Propose(#[from] ProposeError),
}

impl RaiseError {
    /// Whether a data directory may have got the new level.
    pub fn has_begun(&self) -> bool {
        match self {
            Self::Unconfirmed(_) | Self::Held | Self::Membership(_) => false,
            Self::Interrupted(_) | Self::Propose(_) => true,
        }
    }
}

/// Why leadership could not be transferred.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransferError {
    /// This server is not the leader.
    #[error("not the leader")]
    NotLeader,
    /// There is no other voter, or the requested target is not a voter.
    #[error("no such voter to take over the leadership")]
    NoTarget,
    /// The target did not take over in time.
    #[error("the leadership was not transferred within {0:?}")]
    TimedOut(Duration),
    /// This node is stopping, or its storage failed.
    #[error("Raft has stopped: {0}")]
    Stopped(String),
}

/// The reason for [`ProposeError::Stopped`] and its counterparts.
pub(super) fn stopped(error: impl Display) -> String {
    error.to_string()
}

type Forward = ForwardToLeader<TypeConfig>;

impl From<RaftError<TypeConfig, ClientWriteError<TypeConfig>>> for ProposeError {
    fn from(error: RaftError<TypeConfig, ClientWriteError<TypeConfig>>) -> Self {
        match error {
            RaftError::APIError(ClientWriteError::ForwardToLeader(Forward { leader_node, .. })) => {
                Self::NotLeader { leader: leader_node }
            }
            RaftError::APIError(ClientWriteError::LogEntryDiscarded(Forward { leader_node, .. })) => {
                Self::LeadershipLost { leader: leader_node }
            }
            error => Self::Stopped(stopped(error)),
        }
    }
}

impl From<RaftError<TypeConfig, LinearizableReadError<TypeConfig>>> for ReadError {
    fn from(error: RaftError<TypeConfig, LinearizableReadError<TypeConfig>>) -> Self {
        match error {
            RaftError::APIError(LinearizableReadError::ForwardToLeader(Forward { leader_node, .. })) => {
                Self::NotLeader { leader: leader_node }
            }
            RaftError::APIError(LinearizableReadError::QuorumNotEnough(_)) => Self::NoQuorum,
            RaftError::Fatal(error) => Self::Stopped(stopped(error)),
        }
    }
}

impl From<RaftError<TypeConfig, LinearizableReadError<TypeConfig>>> for MembershipError {
    fn from(error: RaftError<TypeConfig, LinearizableReadError<TypeConfig>>) -> Self {
        match ReadError::from(error) {
            ReadError::NotLeader { leader } => Self::NotLeader { leader },
            ReadError::NoQuorum => Self::NotLeader { leader: None },
            ReadError::Stopped(reason) => Self::Stopped(reason),
        }
    }
}

impl From<ReadError> for ProposeError {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::NotLeader { leader } => Self::NotLeader { leader },
            ReadError::NoQuorum | ReadError::Stopped(_) => Self::NotLeader { leader: None },
        }
    }
}

impl From<RaftError<TypeConfig, InitializeError<TypeConfig>>> for BootstrapError {
    fn from(error: RaftError<TypeConfig, InitializeError<TypeConfig>>) -> Self {
        match error {
            RaftError::APIError(InitializeError::NotAllowed(_)) => Self::AlreadyInitialized,
            RaftError::APIError(InitializeError::NotInMembers(_)) => Self::NotAMember,
            error => Self::Stopped(stopped(error)),
        }
    }
}

impl From<RaftError<TypeConfig, ClientWriteError<TypeConfig>>> for MembershipError {
    fn from(error: RaftError<TypeConfig, ClientWriteError<TypeConfig>>) -> Self {
        match error {
            RaftError::APIError(
                ClientWriteError::ForwardToLeader(Forward { leader_node, .. })
                | ClientWriteError::LogEntryDiscarded(Forward { leader_node, .. }),
            ) => Self::NotLeader { leader: leader_node },
            RaftError::APIError(ClientWriteError::ChangeMembershipError(error)) => match error {
                ChangeMembershipError::InProgress(_) | ChangeMembershipError::UncommittedLeaderLog(_) => {
                    Self::InProgress
                }
                error => Self::Refused(error.to_string()),
            },
            RaftError::APIError(error @ ClientWriteError::PreconditionFailed(_)) => Self::Refused(error.to_string()),
            RaftError::Fatal(error) => Self::Stopped(stopped(error)),
        }
    }
}
