//! Hands the leadership over if the leader cannot store its log. Raft does not notice that, because the other servers commit without it.
//! If their disks are as slow, they commit nothing, and it stays.
//!
//! A leader whose disk is nearly full hands over too, but only once: the other disks may be as full.

use std::time::Duration;

use lictor_base::{tasks::Tasks, ticks::next_tick};
use tokio::time::Instant;

use crate::raft::RaftNode;

const INTERVAL: Duration = Duration::from_secs(1);
/// How long an entry may be committed before the leader has stored it. Writes wait no longer for a full queue, so it is below their limits.
const LIMIT: Duration = Duration::from_secs(4);

pub fn start(raft: RaftNode, tasks: &Tasks) {
    tasks.spawn_cancellable(async move {
        let mut unstored = None;
        let mut since = Instant::now();
        let mut handed_over_for = None;
        loop {
            next_tick(INTERVAL).await;
            let shortage = raft.disk_nearly_full_since();
            if shortage.is_some() && shortage != handed_over_for && raft.is_leader() {
                handed_over_for = shortage;
                // A single server has no successor.
                drop(raft.transfer_leadership(None).await);
            }

            let former = std::mem::replace(&mut unstored, raft.first_unstored_commit());
            if unstored.is_none() || unstored != former {
                since = Instant::now();
            } else if since.elapsed() >= LIMIT && raft.is_leader() {
                tracing::warn!("this leader cannot store its log; handing over");
                // The server learns of its successor only when it can store that vote.
                drop(raft.transfer_leadership(None).await);
                since = Instant::now();
            }
        }
    });
}
