//! The set of servers, and changes to it while the cluster runs.

use std::{collections::BTreeMap, time::Duration};

use openraft::{ChangeMembers, ReadPolicy, async_runtime::WatchReceiver};
use tokio::time::timeout;

use super::{MembershipError, RaftNode};
use crate::raft::ServerAddress;

/// The time limit for a new server to catch up, and for a majority to agree on a change.
const CHANGE_LIMIT: Duration = Duration::from_secs(60);
/// A new server has caught up when it lacks at most this many entries.
const CAUGHT_UP_ENTRIES: u64 = 256;

/// A server of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServerInfo {
    pub raft_id: u64,
    /// The server's address, node ID and name.
    pub address: ServerAddress,
    pub voter: bool,
    /// Whether it is the leader, as far as this server knows.
    pub leader: bool,
}

impl RaftNode {
    /// All servers, ordered by Raft ID. Empty before the cluster is formed.
    #[must_use]
    pub fn servers(&self) -> Vec<ServerInfo> {
        let leader = self.leader().map(|(id, _)| id);
        let metrics = self.inner.raft.server_metrics();
        let membership = metrics.borrow_watched().membership_config.clone();
        let info = |(id, address): (&u64, &ServerAddress)| ServerInfo {
            raft_id: *id,
            address: address.clone(),
            voter: membership.voter_ids().any(|voter| voter == *id),
            leader: leader == Some(*id),
        };
        membership.nodes().map(info).collect()
    }

    /// Adds a server, or updates the address of a known one. A new voter first catches up as a
    /// non-voter, so the cluster does not have to wait for it.
    ///
    /// # Errors
    /// [`MembershipError`]. After [`MembershipError::TimedOut`] the server may have been added
    /// as a non-voter; calling this again continues from there.
    pub async fn add_server(&self, id: u64, address: ServerAddress, voter: bool) -> Result<(), MembershipError> {
        let known = self.servers().into_iter().find(|server| server.raft_id == id);
        if known.as_ref().is_none_or(|known| known.address != address) {
            self.update_server(id, address).await?;
        }
        if !voter || known.is_some_and(|known| known.voter) {
            return Ok(());
        }
        let caught_up = timeout(CHANGE_LIMIT, self.caught_up(id)).await;
        caught_up.map_err(|_| MembershipError::TimedOut(CHANGE_LIMIT))??;
        self.change(ChangeMembers::AddVoterIds([id].into()), true).await
    }

    /// Updates the address of a server, for example after it restarted elsewhere. An unknown
    /// server is added as a non-voter.
    pub async fn update_server(&self, id: u64, address: ServerAddress) -> Result<(), MembershipError> {
        self.change(ChangeMembers::SetNodes(BTreeMap::from([(id, address)])), true).await
    }

    /// Removes a voter or non-voter, whether it is reachable or not. Does nothing if the server is not a member.
    pub async fn remove_server(&self, id: u64) -> Result<(), MembershipError> {
        match self.servers().into_iter().find(|server| server.raft_id == id) {
            None => Ok(()),
            Some(server) if server.voter => self.change(ChangeMembers::RemoveVoters([id].into()), false).await,
            Some(_) => self.change(ChangeMembers::RemoveNodes([id].into()), false).await,
        }
    }

    /// Completes a change of the voters that a timeout or a new leader has interrupted after its first step. Until then, every
    /// commit needs a majority of both the former and the new voters.
    pub async fn complete_change(&self) -> Result<(), MembershipError> {
        let membership = self.inner.raft.server_metrics().borrow_watched().membership_config.clone();
        match membership.membership().get_joint_config().as_slice() {
            [_, new] => self.change(ChangeMembers::ReplaceAllVoters(new.clone()), false).await,
            _ => Ok(()),
        }
    }

    async fn change(&self, change: ChangeMembers<u64, ServerAddress>, retain: bool) -> Result<(), MembershipError> {
        let raft = &self.inner.raft;
        let changed = async {
            // A new leader does not know the commit index before its first own entry is committed.
            // Until then it would treat the current membership as a change in progress.
            raft.ensure_linearizable(ReadPolicy::ReadIndex).await?;
            Ok::<_, MembershipError>(raft.change_membership(change, retain).await?)
        };
        timeout(CHANGE_LIMIT, changed).await.map_err(|_| MembershipError::TimedOut(CHANGE_LIMIT))?.map(drop)
    }

    async fn caught_up(&self, id: u64) -> Result<(), MembershipError> {
        let mut metrics = self.inner.raft.metrics();
        loop {
            let now = metrics.borrow_watched().clone();
            let Some(replication) = &now.replication else {
                return Err(MembershipError::NotLeader { leader: self.leader().map(|(_, address)| address) });
            };
            let matched = replication.get(&id).copied().flatten().map(|id| id.index);
            let wanted = now.last_log_index.unwrap_or(0).saturating_sub(CAUGHT_UP_ENTRIES);
            if matched.is_some_and(|matched| matched >= wanted) {
                return Ok(());
            }
            metrics.changed().await.map_err(|_| MembershipError::Stopped("it is stopping".into()))?;
        }
    }
}
