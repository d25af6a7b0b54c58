//! Decides whether a stream may continue from the state that its watcher has.
//!
//! A server that lags cannot tell a position in its future from one in another lineage. It first catches up with its
//! leader, which has everything that a watcher of the same lineage can have seen. Without a leader it refuses the stream, so
//! a server that the cluster has left behind never replaces a watcher's state.

use std::time::Duration;

use lictor_proto::internal::{Resumption, WatchRequest};
use lictor_registry::{
    lineage::{Continuity, Position},
    model::Index,
};
use tokio::time::timeout;
use tonic::Status;

use super::Inner;

/// How long this server may take to catch up. Shorter than the watcher's time limit.
const CATCH_UP_LIMIT: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug)]
pub(super) struct StreamStart {
    pub resumption: Resumption,
    /// The lowest index that the stream may send a state for.
    pub floor: Index,
}

impl StreamStart {
    /// Whether the indexes of the watcher's data mean the same here.
    pub fn trusts_indexes(self) -> bool {
        self.resumption == Resumption::Continued
    }
}

impl Inner {
    /// Compares the watcher's position with this server's lineage.
    pub(super) async fn begin(&self, request: &WatchRequest) -> Result<StreamStart, Status> {
        let index = Index(request.position.map_or(request.resume_index, |position| position.index));
        let resumption = match self.resumption(request, index) {
            Some(resumption) => resumption,
            None if self.catch_up().await => self.resumption(request, index).unwrap_or(Resumption::Diverged),
            None => {
                return Err(Status::unavailable(
                    "this server cannot compare the watcher's state: it lags, or has no leader",
                ));
            }
        };
        Ok(StreamStart { resumption, floor: if resumption == Resumption::Diverged { Index(0) } else { index } })
    }

    /// `None` if the position is not in this server's lineage so far.
    fn resumption(&self, request: &WatchRequest, index: Index) -> Option<Resumption> {
        if index == Index(0) {
            return Some(Resumption::Continued);
        }
        let lineage = self.reader.load().lineage();
        let ours = self.executor.consensus.server_ids();
        let has_common_server = ours.iter().any(|id| request.server_ids.contains(id));
        // A server without epochs may only lag: it can have some once it has the watcher's index.
        let is_comparable =
            |position: &Position| !lineage.epochs.is_empty() || (position.epoch.is_some() && index > lineage.index);
        // Without epochs on one side, the servers stand for the lineage, and the stream waits until it has the index.
        let Some(position) = request.position.map(Position::from).filter(is_comparable) else {
            let resumption = if has_common_server { Resumption::Continued } else { Resumption::Diverged };
            return (!ours.is_empty()).then_some(resumption);
        };
        match lineage.continuity(position) {
            // After a restore, the indexes of all topics have grown, and the ring has no earlier changes.
            Continuity::Continues | Continuity::Restored => Some(Resumption::Continued),
            Continuity::Unknown => has_common_server.then_some(Resumption::Unverified),
            Continuity::Ahead | Continuity::Diverged => None,
        }
    }

    /// Waits until this server has everything that its leader has committed. Returns false without a leader, or if it lags.
    pub(super) async fn catch_up(&self) -> bool {
        let caught_up = async {
            let Ok(committed) = self.backend.barrier().await else { return false };
            self.reader.reach(committed).await;
            true
        };
        timeout(CATCH_UP_LIMIT, caught_up).await.unwrap_or(false)
    }
}
