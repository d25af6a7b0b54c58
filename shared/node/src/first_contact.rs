//! Delays the first answers of a restarted node until it has tried its servers.
//!
//! The stored state may lack the last changes that clients have seen. A client that got it from a node whose servers are
//! up would drop instances that exist. The sockets are already bound, so requests wait and are not refused.

use std::time::Duration;

use lictor_backend::forward::RETRY_PAUSE;
use lictor_reads::Reads;
use lictor_registry::model::Index;
use tokio::time::{sleep, timeout};

/// The longest delay. It is shorter than the time that a resolver waits for an answer.
const LIMIT: Duration = Duration::from_secs(1);
/// The longest delay for an empty view, from which every query would fail.
const EMPTY_LIMIT: Duration = Duration::from_secs(3);

/// Returns when the view has every acknowledged write, or after a limit. An empty view is delayed only if the node has inherited
/// its sockets, whose clients had answers until now.
pub(super) async fn wait(reads: &Reads, has_inherited_sockets: bool) {
    let is_empty = reads.reader.load().index() == Index(0);
    if is_empty && !has_inherited_sockets {
        return;
    }

    let catch_up = async {
        while reads.catch_up().await.is_err() {
            sleep(RETRY_PAUSE).await;
        }
    };
    if timeout(if is_empty { EMPTY_LIMIT } else { LIMIT }, catch_up).await.is_err() && !is_empty {
        tracing::info!("no current state from a leader yet; answering from the stored state");
    }
}
