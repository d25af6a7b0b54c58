//! Waits until the leader has removed a server that has left the pool. The server must run until then: the removal may need
//! its vote.

use std::time::Duration;

use lictor_acl::Credential;
use lictor_proto::client::Client;
use lictor_registry::command::Command;
use tokio::time::{sleep, timeout};
use uuid::Uuid;

use crate::raft::RaftNode;

/// The time limit, which includes an election.
const LIMIT: Duration = Duration::from_secs(8);
/// The time limit of one request.
const ANSWER_LIMIT: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_millis(50);

#[derive(Debug, thiserror::Error)]
#[error(
    "this server has left the pool and stops, but no leader has confirmed its removal within {LIMIT:?}: if the \
     others have no leader, start it again; otherwise check `operator raft list-peers`"
)]
pub struct UnconfirmedRemoval;

/// Returns once the removal of this server is committed, or immediately if there is no other voter.
pub async fn wait_for_removal(
    raft: &RaftNode,
    node_id: Uuid,
    client: &Client,
    by: &Credential,
) -> Result<(), UnconfirmedRemoval> {
    let others = raft.other_voters();
    let removed = async {
        // The leader is among them, unless this server still leads.
        for server in others.iter().cycle() {
            if raft.is_leader() {
                drop(raft.transfer_leadership(None).await);
            }
            if timeout(ANSWER_LIMIT, is_removed(server, node_id, client, by)).await == Ok(true) {
                return;
            }
            sleep(PAUSE).await;
        }
    };
    timeout(LIMIT, removed).await.map_err(|_| UnconfirmedRemoval)
}

/// Whether `server` leads, and has committed a set of servers without this one.
async fn is_removed(server: &str, node_id: Uuid, client: &Client, by: &Credential) -> bool {
    let report = client.servers(server, false, by).await;
    // The report shows a change before its commit. A later write is committed after it.
    report.is_ok_and(|report| report.servers.iter().all(|server| server.node_id != node_id))
        && client.write(server, &Command::UpdateCoordinates(Vec::new()), by).await.is_ok()
}
