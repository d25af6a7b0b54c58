//! Logs what a leader notices about the other servers, once for each change.

use std::collections::HashMap;

use lictor_telemetry::log_interval::LogInterval;
use openraft::{
    errors::{RPCError, StreamingError},
    raft::{AppendError, AppendResult},
};
use parking_lot::Mutex;

use crate::raft::{LogId, TypeConfig, Vote};

#[derive(Default)]
pub(super) struct PeerLog(Mutex<PeerStates>);

#[derive(Default)]
struct PeerStates {
    /// The vote with which this server leads. A new one resets `peers`.
    leadership: Option<Vote>,
    /// By Raft ID.
    peers: HashMap<u64, PeerState>,
}

#[derive(Default)]
struct PeerState {
    is_failing: bool,
    /// Whether the last transfer of a snapshot has failed.
    is_transfer_failing: bool,
    /// The last entry that the server has confirmed.
    confirmed: Option<LogId>,
}

impl PeerLog {
    /// Records the result of sending a snapshot.
    pub fn sent_snapshot(&self, id: u64, server: &str, error: Option<&StreamingError<TypeConfig>>) {
        let mut log = self.0.lock();
        let peer = log.peers.entry(id).or_default();
        if let (Some(error), false) = (error, std::mem::replace(&mut peer.is_transfer_failing, error.is_some())) {
            tracing::warn!(server, %error, "cannot send a snapshot to server; retrying");
        }
    }

    /// Records that a server has refused entries. It still takes heartbeats, so its state would change with each request.
    pub fn lacks_room(&self, server: &str, error: &RPCError<TypeConfig>) {
        static WARNINGS: LogInterval = LogInterval::seconds(60);
        if WARNINGS.is_over() {
            tracing::warn!(server, %error, "cannot replicate to server; retrying");
        }
    }

    /// Records the result of a request of `leader` to append entries after `previous`.
    pub fn appended(
        &self,
        id: u64,
        server: &str,
        leader: Vote,
        previous: Option<LogId>,
        result: &Result<AppendResult<TypeConfig>, RPCError<TypeConfig>>,
    ) {
        let mut log = self.0.lock();
        let PeerStates { leadership, peers } = &mut *log;
        if leadership.replace(leader) != Some(leader) {
            peers.clear();
        }

        let peer = peers.entry(id).or_default();
        match (result, std::mem::replace(&mut peer.is_failing, result.is_err())) {
            (Err(error), false) => tracing::warn!(server, %error, "cannot replicate to server; retrying"),
            (Ok(_), true) => {
                tracing::info!(server, "replication to server works again");
                // The next failure of a transfer has another reason.
                peer.is_transfer_failing = false;
            }
            _ => {}
        }

        match result {
            Ok(Ok(_)) => peer.confirmed = peer.confirmed.max(previous),
            Ok(Err(AppendError::Conflict { .. })) if previous <= peer.confirmed && peer.confirmed.take().is_some() => {
                tracing::warn!(server, "server has lost log entries that it had confirmed; sending them again");
            }
            _ => {}
        }
    }
}
