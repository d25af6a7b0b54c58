//! Logs when this node starts to answer without a leader, and when there is a leader again.

use std::{sync::Arc, time::Duration};

use lictor_backend::Backend;
use lictor_base::{tasks::Tasks, ticks::next_tick};
use lictor_telemetry::metrics;
use tokio::time::Instant;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long there must be no leader before this is logged; an election takes less.
const GRACE_PERIOD: Duration = Duration::from_secs(3);

/// Starts the task. Until a leader is known for the first time, `GRACE_PERIOD` counts from now.
pub(super) fn start(backend: Arc<dyn Backend>, tasks: &Tasks) {
    tasks.spawn_loop("leader watch", watch(backend));
}

async fn watch(backend: Arc<dyn Backend>) {
    let mut lost_at: Option<Instant> = None;
    let mut is_reported = false;
    loop {
        let contact = backend.contact();
        if contact.known_leader {
            let since = lost_at.take();
            if is_reported {
                let without_leader = since.map(|since| since.elapsed()).unwrap_or_default();
                tracing::info!(?without_leader, "a leader is known again");
            }
        } else {
            lost_at.get_or_insert_with(Instant::now);
        }

        let leaderless = lost_at.is_some_and(|since| since.elapsed() >= GRACE_PERIOD);
        if leaderless && !is_reported {
            tracing::warn!(
                last_contact = ?contact.age.reported(),
                "no leader is known: lookups use this node's copy, registrations wait"
            );
        }
        metrics::set_leaderless(leaderless);
        is_reported = leaderless;
        next_tick(POLL_INTERVAL).await;
    }
}
