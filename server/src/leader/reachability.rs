//! Hands the leadership over if no other server can connect to the leader. Raft does not notice that, because the leader
//! opens its connections, but no other node could send it a write.

use std::time::Duration;

use lictor_backend::forward::AskError;
use lictor_base::tasks::Tasks;
use lictor_proto::client::Client;
use tokio::time::{sleep, timeout};

use crate::raft::RaftNode;

/// The time between two checks.
const INTERVAL: Duration = Duration::from_secs(2);
/// The time for a request that a follower relays back to the leader.
const LIMIT: Duration = Duration::from_secs(2);
/// The leadership is handed over after this many failed checks in a row.
const FAILURES: u32 = 2;
/// The same while the servers are slow, which may be the only reason for the failures.
const FAILURES_WHEN_SLOW: u32 = 20;

/// Starts the task. `client` asks for relays.
pub fn start(raft: RaftNode, client: Client, tasks: &Tasks) {
    tasks.spawn_cancellable(async move {
        let mut failures = 0;
        loop {
            sleep(INTERVAL).await;
            let has_failed = raft.is_leader() && !is_reachable(&raft, &client).await && raft.is_leader();
            failures = if has_failed { failures + 1 } else { 0 };
            if failures >= FAILURES_WHEN_SLOW || (failures >= FAILURES && is_quick(&raft).await) {
                let error = raft.transfer_leadership(None).await.err().map(tracing::field::display);
                tracing::warn!(error, "no other server can connect to this leader; handing over");
                failures = 0;
            }
        }
    });
}

/// Whether a quorum confirms this leader at once. If not, a new leader would add to the work of slow servers.
async fn is_quick(raft: &RaftNode) -> bool {
    matches!(timeout(LIMIT / 4, raft.read_index()).await, Ok(Ok(_)))
}

/// Whether there is no other voter, or one can send this server a request.
async fn is_reachable(raft: &RaftNode, client: &Client) -> bool {
    let mut others = raft.servers();
    others.retain(|server| server.voter && server.raft_id != raft.id());
    for other in &others {
        // A server of 0.1.0 does not relay, and names the leader.
        if let Ok(Ok(_) | Err(AskError::NotLeader { leader: Some(_) } | AskError::Denied(_))) =
            timeout(LIMIT, client.barrier(&other.address.rpc)).await
        {
            return true;
        }
    }
    others.is_empty()
}
