//! The set of servers, and changes to it while the cluster runs.
//!
//! Every change holds the [`MembershipLock`], so that its checks stay valid. A change of voters may have two steps, and a leader may
//! leave the second to its successor.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use openraft::{ChangeMembers, RaftMetrics, ReadPolicy, async_runtime::WatchReceiver};
use tokio::{sync::MutexGuard, time::timeout};

use super::{MembershipError, RaftNode, report::matched};
use crate::raft::{ServerAddress, TypeConfig};

/// The time limit for a new server to catch up, and for a majority to agree on a change.
const CHANGE_LIMIT: Duration = Duration::from_mins(1);
/// A new server has caught up when it lacks at most this many entries, and this many bytes of the log at the start of the wait.
const CAUGHT_UP_ENTRIES: u64 = 256;
const CAUGHT_UP_BYTES: u64 = 64 << 10;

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

/// The exclusive right to change the set of servers. A check of that set remains valid while the caller holds it.
#[derive(Debug)]
pub struct MembershipLock<'a> {
    node: &'a RaftNode,
    _guard: MutexGuard<'a, ()>,
}

impl MembershipLock<'_> {
    /// Removes a voter or non-voter, whether it is reachable or not. Does nothing if the server is not a member.
    pub async fn remove(&self, id: u64) -> Result<(), MembershipError> {
        match self.node.servers().into_iter().find(|server| server.raft_id == id) {
            None => Ok(()),
            Some(server) if server.voter => self.change(ChangeMembers::RemoveVoters([id].into())).await,
            Some(_) => self.change(ChangeMembers::RemoveNodes([id].into())).await,
        }
    }

    pub(in crate::raft) async fn change(
        &self,
        change: ChangeMembers<u64, ServerAddress>,
    ) -> Result<(), MembershipError> {
        let keep_as_non_voters = false;
        within_limit(self.node.inner.raft.change_membership(change, keep_as_non_voters)).await??;
        Ok(())
    }
}

impl RaftNode {
    /// All servers, ordered by Raft ID. Empty before the cluster is formed.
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

    /// The RPC addresses of all voters except this server.
    pub fn other_voters(&self) -> Vec<String> {
        let others = self.servers().into_iter().filter(|server| server.voter && server.raft_id != self.id());
        others.map(|server| server.address.rpc).collect()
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
        within_limit(self.caught_up(id)).await??;
        self.lock_membership().await?.change(ChangeMembers::AddVoterIds([id].into())).await
    }

    /// Updates the address of a server, for example after it restarted elsewhere. An unknown
    /// server is added as a non-voter.
    pub async fn update_server(&self, id: u64, address: ServerAddress) -> Result<(), MembershipError> {
        let membership = self.lock_membership().await?;
        if self.servers().iter().all(|server| server.raft_id != id) {
            self.check_level_of(id, &address.rpc).await.map_err(|error| MembershipError::Refused(error.to_string()))?;
        }
        membership.change(ChangeMembers::SetNodes(BTreeMap::from([(id, address)]))).await
    }

    /// [`MembershipLock::remove`], for a server that can no longer vote, so that no quorum depends on it.
    pub async fn remove_server(&self, id: u64) -> Result<(), MembershipError> {
        self.lock_membership().await?.remove(id).await
    }

    /// Completes a change of the voters that a timeout or a new leader has interrupted after its first step. Until then, every
    /// commit needs a majority of both the former and the new voters.
    pub async fn complete_change(&self) -> Result<(), MembershipError> {
        if self.pending_voters().is_some() {
            self.lock_membership().await?;
        }
        Ok(())
    }

    /// Waits for all earlier changes, and completes an interrupted one.
    pub async fn lock_membership(&self) -> Result<MembershipLock<'_>, MembershipError> {
        let lock = MembershipLock { node: self, _guard: within_limit(self.inner.membership_lock.lock()).await? };
        within_limit(self.membership_committed()).await??;
        if let Some(voters) = self.pending_voters() {
            lock.change(ChangeMembers::ReplaceAllVoters(voters)).await?;
            // Raft answers before its metrics have the new set, which the holder is about to check.
            within_limit(self.membership_committed()).await??;
        }
        Ok(lock)
    }

    /// The new voters of a change that lacks its second step.
    fn pending_voters(&self) -> Option<BTreeSet<u64>> {
        let membership = self.inner.raft.server_metrics().borrow_watched().membership_config.clone();
        membership.membership().get_joint_config().get(1).cloned()
    }

    async fn membership_committed(&self) -> Result<(), MembershipError> {
        // A new leader does not know the commit index before its first own entry is committed.
        self.inner.raft.ensure_linearizable(ReadPolicy::ReadIndex).await?;
        // The metrics may still lack the last step of a caller that has given up.
        let latest = self.inner.raft.with_raft_state(|state| *state.membership_state.effective().log_id()).await;
        let latest = latest.map_err(|error| MembershipError::Stopped(error.to_string()))?;
        self.wait_as_leader(|now| *now.committed_membership_config.log_id() >= latest).await
    }

    async fn caught_up(&self, id: u64) -> Result<(), MembershipError> {
        let by_bytes = self.inner.log.last_beyond(CAUGHT_UP_BYTES).unwrap_or(0);
        self.wait_as_leader(|now| {
            let wanted = now.last_log_index.unwrap_or(0).saturating_sub(CAUGHT_UP_ENTRIES).max(by_bytes);
            matched(now.replication.as_ref(), id).is_some_and(|matched| matched.index >= wanted)
        })
        .await
    }

    async fn wait_as_leader(&self, holds: impl Fn(&RaftMetrics<TypeConfig>) -> bool) -> Result<(), MembershipError> {
        let mut metrics = self.inner.raft.metrics();
        loop {
            let now = metrics.borrow_watched().clone();
            if now.replication.is_none() {
                return Err(MembershipError::NotLeader { leader: self.leader().map(|(_, address)| address) });
            }
            if holds(&now) {
                return Ok(());
            }
            metrics.changed().await.map_err(|_| MembershipError::Stopped("it is stopping".into()))?;
        }
    }
}

async fn within_limit<T>(step: impl Future<Output = T>) -> Result<T, MembershipError> {
    timeout(CHANGE_LIMIT, step).await.map_err(|_| MembershipError::TimedOut(CHANGE_LIMIT))
}
