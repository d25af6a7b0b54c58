//! Decides which reads are large enough to run as [scans](lictor_reads::scans), and paces filters with patterns.

use std::sync::LazyLock;

use lictor_base::tasks::background_threads;
use lictor_net::limits::Turns;
pub(super) use lictor_reads::scans::{run, run_if};
use lictor_registry::{
    model::EntryKind,
    state::{StateWithKeys, Topic},
};
use tokio::task::yield_now;

use crate::route::Request;

/// A table with more rows is large. A scan of this many takes some milliseconds.
pub(super) const LARGE_ROWS: usize = 20_000;
/// More keys and values than this many bytes are large, because they are read from a disk.
const LARGE_KEY_BYTES: usize = 128 << 10;
/// The bytes that are counted for a key in addition to its name and value.
pub(super) const KEY_ROW_BYTES: usize = 256;

/// Whether a read of this topic scans a large table.
pub(super) fn is_large(state: &StateWithKeys, topic: &Topic) -> bool {
    let rows = match topic {
        Topic::Nodes | Topic::Coordinates => state.node_count(),
        Topic::Services | Topic::Checks | Topic::Status(_) => state.instance_count(),
        Topic::Prefix(prefix) => return is_large_tree(state, prefix),
        Topic::Timeline => return true,
        Topic::Mesh => return are_entries_large(state),
        _ => 0,
    };
    rows > LARGE_ROWS
}

/// Each read of a config entry parses it.
fn are_entries_large(state: &StateWithKeys) -> bool {
    let mut bytes = 0;
    EntryKind::ALL.into_iter().flat_map(|kind| state.config_entries(kind)).any(|entry| {
        bytes += KEY_ROW_BYTES + entry.content.len();
        bytes > LARGE_KEY_BYTES
    })
}

/// Whether reading the keys with this prefix is a scan. Reads only as many of them as a small read would.
pub(super) fn is_large_tree(state: &StateWithKeys, prefix: &str) -> bool {
    let mut bytes = 0;
    state.keys_below(prefix).any(|row| {
        bytes += KEY_ROW_BYTES + row.key.len() + row.value.len();
        bytes > LARGE_KEY_BYTES
    })
}

/// Lets other tasks run between the requests with regular expressions, which can take milliseconds to compile.
pub(super) async fn pace_patterns(request: &Request) {
    static PATTERNS: LazyLock<Turns> = LazyLock::new(|| Turns::new(background_threads(), 1));

    if request.query.filled("filter").is_some_and(|filter| filter.contains("matches")) {
        let _turn = Box::pin(PATTERNS.wait(request.claimant)).await;
        yield_now().await;
    }
}

/// Keeps all scans waiting until the result is dropped.
#[cfg(test)]
pub(super) async fn pause() -> impl Sized {
    use lictor_net::limits::Claimant;
    use lictor_reads::scans::turn;

    // Two tests with some of the turns each would wait for each other.
    static PAUSING: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

    let _alone = PAUSING.lock().await;
    futures_util::future::join_all((0..background_threads()).map(|_| turn(Claimant::AGENT))).await
}
