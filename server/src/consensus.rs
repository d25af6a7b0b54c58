//! The interface to Raft for a server's gRPC service and backend.
//!
//! Implemented by `raft::RaftNode`, and by a single-node mock in tests of streams and forwarding.

use async_trait::async_trait;
use futures_util::stream::{self, BoxStream, StreamExt};
use lictor_backend::{ServersChange, ServersReport, forward::AskError};
use lictor_registry::{
    command::{Command, Written},
    level::LevelRise,
    model::Index,
    view::Contact,
};
use tokio_stream::wrappers::WatchStream;

use crate::raft::{
    AwaitedAt, DiskFault, Initiator, MembershipError, ProposeError, RaftNode, RaiseError, ReadError, ServerAddress,
};

/// A member of the Raft cluster.
#[async_trait]
pub trait Consensus: Send + Sync + 'static {
    /// Proposes commands. Returns one outcome for each once they are applied here, or
    /// [`AskError::NotLeader`] if this server is not the leader.
    async fn propose_all(&self, commands: Vec<Command>, awaited_at: AwaitedAt) -> Vec<Result<Written, AskError>>;

    /// Proposes a command. Returns once it is applied here.
    ///
    /// # Errors
    /// [`AskError`]: `NotLeader` if this server is not the leader.
    async fn propose(&self, command: Command) -> Result<Written, AskError> {
        let outcome = self.propose_all(vec![command], AwaitedAt::AnyServer).await.pop();
        outcome.unwrap_or_else(|| Err(AskError::Unknown("a command without an outcome".into())))
    }

    /// The index that a view must have reached to have every acknowledged write. A quorum confirms it.
    ///
    /// # Errors
    /// [`AskError`]: `NotLeader` if this server is not the leader.
    async fn read_index(&self) -> Result<Index, AskError>;

    /// The leader's RPC address, `ip:port`, if known.
    fn leader(&self) -> Option<String>;

    /// Yields when [`Self::leader`] may have changed.
    fn leader_changes(&self) -> BoxStream<'static, ()> {
        stream::pending().boxed()
    }

    /// The RPC addresses of all voters.
    fn servers(&self) -> Vec<String>;

    /// The Raft IDs of all voters, which are unique across clusters. Empty if the server is in no cluster.
    fn server_ids(&self) -> Vec<u64>;

    /// Whether a leader is known, and the age of this server's view.
    fn contact(&self) -> Contact;

    /// Whether this server's disk hangs. It then cannot store a vote, and learns of no new leader.
    fn is_stuck(&self) -> bool {
        false
    }

    /// The leader's report on all servers. With `any`, this server's own report, whether or not it is the leader.
    ///
    /// # Errors
    /// `NotLeader` if this server is not the leader.
    fn report(&self, any: bool) -> Result<ServersReport, AskError>;

    fn term(&self) -> u64 {
        0
    }

    /// Transfers leadership or changes the set of servers.
    ///
    /// # Errors
    /// [`AskError`]: `NotLeader` if this server is not the leader.
    async fn change_servers(&self, _: &ServersChange) -> Result<(), AskError> {
        Err(AskError::Rejected("the set of servers cannot be changed here".into()))
    }

    /// Raises the cluster's level.
    async fn raise_level(&self, _: LevelRise, _: Initiator) -> Result<(), RaiseError> {
        Err(MembershipError::Refused("the level cannot be changed here".into()).into())
    }
}

#[async_trait]
impl Consensus for RaftNode {
    async fn propose_all(&self, commands: Vec<Command>, awaited_at: AwaitedAt) -> Vec<Result<Written, AskError>> {
        let outcomes = RaftNode::propose_all(self, commands, awaited_at).await;
        outcomes.into_iter().map(|outcome| outcome.map_err(AskError::from)).collect()
    }

    async fn read_index(&self) -> Result<Index, AskError> {
        Ok(RaftNode::read_index(self).await?)
    }

    fn leader(&self) -> Option<String> {
        RaftNode::leader(self).map(|(_, address)| address.rpc)
    }

    fn leader_changes(&self) -> BoxStream<'static, ()> {
        WatchStream::new(self.leadership()).map(drop).boxed()
    }

    fn servers(&self) -> Vec<String> {
        let voters = RaftNode::servers(self).into_iter().filter(|server| server.voter);
        voters.map(|server| server.address.rpc).collect()
    }

    fn server_ids(&self) -> Vec<u64> {
        let voters = RaftNode::servers(self).into_iter().filter(|server| server.voter);
        voters.map(|server| server.raft_id).collect()
    }

    fn contact(&self) -> Contact {
        RaftNode::contact(self)
    }

    fn is_stuck(&self) -> bool {
        self.disk_fault() == Some(DiskFault::Hanging)
    }

    fn report(&self, any: bool) -> Result<ServersReport, AskError> {
        let report = if any { Some(RaftNode::local_report(self)) } else { RaftNode::report(self) };
        let report = report.map(|report| self.for_operators(report));
        report.ok_or_else(|| AskError::NotLeader { leader: Consensus::leader(self) })
    }

    fn term(&self) -> u64 {
        RaftNode::term(self)
    }

    async fn change_servers(&self, change: &ServersChange) -> Result<(), AskError> {
        crate::leader::servers::change(self, change).await
    }

    async fn raise_level(&self, rise: LevelRise, initiator: Initiator) -> Result<(), RaiseError> {
        RaftNode::raise_level(self, rise, initiator).await
    }
}

fn rpc(leader: Option<ServerAddress>) -> Option<String> {
    leader.map(|address| address.rpc)
}

impl From<RaiseError> for AskError {
    fn from(error: RaiseError) -> Self {
        match error {
            RaiseError::Propose(error) => error.into(),
            error => Self::Rejected(error.to_string()),
        }
    }
}

impl From<ProposeError> for AskError {
    fn from(error: ProposeError) -> Self {
        match error {
            ProposeError::NotLeader { leader } => Self::NotLeader { leader: rpc(leader) },
            ProposeError::TooLarge(_)
            | ProposeError::DiskFull { .. }
            | ProposeError::FollowersFull { .. }
            | ProposeError::NotUpgraded { .. } => Self::Rejected(error.to_string()),
            ProposeError::TimedOut(_) | ProposeError::LeadershipLost { .. } | ProposeError::Stopped(_) => {
                Self::Unknown(error.to_string())
            }
        }
    }
}

impl From<ReadError> for AskError {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::NotLeader { leader } => Self::NotLeader { leader: rpc(leader) },
            ReadError::NoQuorum | ReadError::Stopped(_) => Self::Unknown(error.to_string()),
        }
    }
}
