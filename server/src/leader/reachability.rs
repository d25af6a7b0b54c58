//! Hands the leadership over if no other server can connect to the leader. Raft does not notice that, because the leader
//! opens its connections, but no other node could send it a write.

use std::time::Duration;

use futures_util::future::join_all;
use lictor_backend::forward::AskError;
use lictor_base::{tasks::Tasks, ticks::sleep_about};
use lictor_proto::client::Client;
use tokio::time::timeout;

use crate::raft::RaftNode;

/// The time between two checks, after each number of failures in a row. The second one comes early to confirm the first.
const PAUSES: [Duration; 3] = [Duration::from_secs(3), Duration::from_secs(1), Duration::from_secs(2)];
/// The time for a request that a follower relays back to the leader.
const RELAY_LIMIT: Duration = Duration::from_secs(2);
/// Servers are slow if no follower answers a request within this time that it need not relay.
const SLOW_RESPONSE: Duration = Duration::from_millis(200);
/// The leadership is handed over after this many failed checks in a row.
const MAX_FAILURES: u32 = 2;
/// Replaces [`MAX_FAILURES`] while the servers are slow. That may be the only reason for the failures, and a new leader
/// would add to their work.
const MAX_FAILURES_WHEN_SLOW: u32 = 20;

/// Starts the task. `client` must ask followers to relay its requests to the leader.
pub fn start(raft: RaftNode, client: Client, tasks: &Tasks) {
    tasks.spawn_cancellable(async move {
        let mut failures: u32 = 0;
        let mut quick_failures = 0;
        loop {
            sleep_about(PAUSES[(failures as usize).min(PAUSES.len() - 1)]).await;
            if !raft.is_leader() {
                failures = 0;
                quick_failures = 0;
                continue;
            }

            let followers = raft.other_voters();
            let has_failed = !is_reachable(&followers, &client).await && raft.is_leader();
            failures = if has_failed { failures + 1 } else { 0 };
            quick_failures = if has_failed && is_quick(&followers, &client).await { quick_failures + 1 } else { 0 };

            if quick_failures >= MAX_FAILURES || failures >= MAX_FAILURES_WHEN_SLOW {
                let error = raft.transfer_leadership(None).await.err().map(tracing::field::display);
                tracing::warn!(error, "no other server can connect to this leader; handing over");
                failures = 0;
                quick_failures = 0;
            }
        }
    });
}

/// Whether a follower responds quickly. Raft's own requests are no measure: they do not wait behind those of sidecars.
async fn is_quick(followers: &[String], client: &Client) -> bool {
    let answers = join_all(followers.iter().map(|follower| timeout(SLOW_RESPONSE, client.describe(follower)))).await;
    answers.iter().any(|answer| matches!(answer, Ok(Ok(_))))
}

/// Whether there is no follower, or one can send this server a request.
async fn is_reachable(followers: &[String], client: &Client) -> bool {
    for follower in followers {
        if let Ok(Ok(_) | Err(AskError::Denied(..))) = timeout(RELAY_LIMIT, client.barrier(follower)).await {
            return true;
        }
    }
    followers.is_empty()
}
