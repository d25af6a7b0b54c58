//! Replaces a leader whose process has ended, without waiting for its lease.
//!
//! A server that has acknowledged a leader votes for no other one for the length of the lease, so that a short stall causes no
//! election. Two observations together suggest that waiting is useless:
//!
//! 1. The connection on which the leader replicates to this server was closed. The leader opened it.
//! 2. The leader's host refuses a new connection: no process listens on the leader's port.
//!
//! A server with this evidence ends the lease that it has granted, and becomes a candidate in its turn. It decides for
//! itself only. A new leader needs the votes of a majority, and therefore a majority with the same evidence.
//!
//! These cases are no evidence, so the ordinary timeouts apply:
//!
//! - a lost host, a partition, or a stopped process: nothing is closed, or nothing is refused;
//! - a leader that connects again: its port accepts the connection;
//! - a leader that stops in an orderly way: it closes its connections after Raft has stopped, and then leads no more.
//!
//! A proxy or a firewall can produce the same evidence for a leader that runs. That costs an election and nothing else, because
//! a quorum confirms every read. openraft grants no further lease in that term, so if the leader connects again, this server
//! denies pre-votes itself ([`LatestConnection::has_returned`]).

use std::{io::ErrorKind, time::Duration};

use openraft::{async_runtime::WatchReceiver, errors::Fatal, raft::TransferLeaderRequest};
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};
use tokio_util::sync::CancellationToken;

use super::RaftNode;
use crate::raft::{TypeConfig, Vote, environment};

/// Pauses in milliseconds before each attempt to connect to the leader: its connections may close a moment before its port does.
const PROBES_MS: [u64; 5] = [0, 5, 10, 20, 40];
/// The time limit of an attempt. A host that runs answers much faster.
const PROBE_LIMIT: Duration = Duration::from_millis(100);
/// Each server is a candidate this many times at most. Then the ordinary timeouts apply.
const ROUNDS: usize = 3;

/// The connection on which a leader replicates to this server.
#[derive(Clone, Debug)]
pub(in crate::raft) struct LeaderConnection {
    leader: Vote,
    closed: CancellationToken,
    /// Whether an earlier connection of this leader was closed.
    is_repeated: bool,
}

/// The latest connection of a leader.
#[derive(Debug)]
pub(in crate::raft) struct LatestConnection(watch::Sender<Option<LeaderConnection>>);

impl LatestConnection {
    /// No leader has connected yet.
    pub fn none() -> Self {
        Self(watch::Sender::new(None))
    }

    /// Notes a request of `leader` on a connection.
    pub fn used(&self, leader: &Vote, closed: &CancellationToken) {
        let is_known = |latest: &LeaderConnection| latest.leader == *leader && !latest.closed.is_cancelled();
        if !self.0.borrow().as_ref().is_some_and(is_known) {
            self.0.send_modify(|latest| {
                let is_repeated = latest.as_ref().is_some_and(|former| former.leader == *leader);
                *latest = Some(LeaderConnection { leader: *leader, closed: closed.clone(), is_repeated });
            });
        }
    }

    /// Whether `leader` is connected again, after this server may have taken it for dead.
    pub fn has_returned(&self, leader: &Vote) -> bool {
        let latest = self.0.borrow();
        latest
            .as_ref()
            .is_some_and(|latest| latest.leader == *leader && latest.is_repeated && !latest.closed.is_cancelled())
    }
}

impl RaftNode {
    /// Watches the leader's connection until the node stops.
    pub(super) async fn replace_dead_leaders(self, stopping: CancellationToken) {
        let mut connections = self.inner.leader_connection.0.subscribe();
        while let Some(Some(leader)) = stopping.run_until_cancelled(self.next_death(&mut connections)).await {
            let replaced = stopping.run_until_cancelled(self.replace(leader)).await;
            if let Some(Err(error)) = replaced {
                return tracing::debug!(%error, "Raft has stopped");
            }
        }
    }

    /// Waits for evidence that a leader's process has ended. `None` if there will be no other connection.
    async fn next_death(&self, connections: &mut watch::Receiver<Option<LeaderConnection>>) -> Option<Vote> {
        loop {
            let latest = connections.borrow_and_update().clone();
            if let Some(LeaderConnection { leader, closed, .. }) = latest {
                let has_ended = async {
                    closed.cancelled().await;
                    self.is_refused_by(leader.leader_id.node_id).await
                };
                tokio::select! {
                    changed = connections.changed() => {
                        changed.ok()?;
                        continue;
                    }
                    has_ended = has_ended => if has_ended { return Some(leader) },
                }
            }
            connections.changed().await.ok()?;
        }
    }

    /// Whether no process listens on this server's port, although its host answers.
    async fn is_refused_by(&self, server: u64) -> bool {
        let metrics = self.inner.raft.server_metrics();
        let member = metrics.borrow_watched().membership_config.get_node(&server).map(|node| node.rpc.clone());
        let Some(address) = self.inner.peers.address(server).or(member) else { return false };
        for pause in PROBES_MS {
            sleep(Duration::from_millis(pause)).await;
            match timeout(PROBE_LIMIT, environment::connect(&address)).await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => return error.kind() == ErrorKind::ConnectionRefused,
                Err(_) => return false,
            }
        }
        false
    }

    /// Ends the lease of a dead leader. Then the other voters become candidates one after the other, until one is
    /// elected.
    async fn replace(&self, dead: Vote) -> Result<(), Fatal<TypeConfig>> {
        let raft = &self.inner.raft;
        let leader = dead.leader_id.node_id;
        // openraft ends a lease when the leader gives up its leadership. Naming the dead leader as its own successor
        // does nothing else.
        let _ = raft.handle_transfer_leader(TransferLeaderRequest::new(dead, leader, None)).await?;

        let voters = {
            let metrics = raft.server_metrics();
            let metrics = metrics.borrow_watched();
            metrics.membership_config.voter_ids().filter(|id| *id != leader).collect::<Vec<_>>()
        };

        let step = self.inner.settings.step();
        // Give the others time to notice, too.
        sleep(step / 5).await;
        for candidate in voters.iter().cycle().take(voters.len() * ROUNDS) {
            if raft.with_raft_state(move |state| *state.vote_ref() != dead).await? {
                return Ok(());
            }
            if *candidate == self.id() {
                tracing::info!(leader, "the leader's process has ended: requesting votes");
                raft.trigger().elect(true).await?;
            }
            sleep(step).await;
        }
        Ok(())
    }
}
