//! Hands the leadership over if the leader cannot store its log. Raft does not notice that, because the other servers commit without it.
//! If their disks are as slow, they commit nothing, and it stays.
//!
//! A leader whose disk is nearly full hands over too, if the others have room.

use std::time::Duration;

use lictor_base::{tasks::Tasks, ticks::next_tick};
use tokio::time::Instant;

use crate::raft::RaftNode;

const INTERVAL: Duration = Duration::from_secs(1);
/// How long an entry may be committed before the leader has stored it. Writes wait no longer for a full queue, so it is below their limits.
const LIMIT: Duration = Duration::from_secs(4);
/// The least time between two attempts to hand over because of a full disk.
const FULL_DISK_PAUSE: Duration = Duration::from_mins(1);

pub fn start(raft: RaftNode, tasks: &Tasks) {
    tasks.spawn_cancellable(async move {
        let mut unstored = None;
        let mut since = Instant::now();
        let mut next_attempt = Instant::now();
        loop {
            next_tick(INTERVAL).await;
            if raft.is_disk_nearly_full()
                && raft.is_leader()
                && Instant::now() >= next_attempt
                && let Some(successor) = raft.successor_with_room()
            {
                next_attempt = Instant::now() + FULL_DISK_PAUSE;
                drop(raft.transfer_leadership(Some(successor)).await);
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
