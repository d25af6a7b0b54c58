//! Limits the time for which the view denies no name of its former cluster.

use std::time::Duration;

use lictor_base::{tasks::Tasks, ticks::next_tick};
use lictor_registry::view::Reader;

const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// `limit` is `discovery_max_stale`.
pub(super) fn forget_after(limit: Duration, reader: Reader, tasks: &Tasks) {
    tasks.spawn_loop("former cluster", async move {
        loop {
            next_tick(POLL_INTERVAL).await;
            if reader.load().awaits_former_names_since().is_some_and(|since| since.elapsed() >= limit) {
                reader.forget_former_cluster();
            }
        }
    });
}
