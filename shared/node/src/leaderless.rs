//! Logs when this node starts to answer without a leader or from a view that lags, and when that ends.

use std::{sync::Arc, time::Duration};

use lictor_backend::Backend;
use lictor_base::{tasks::Tasks, ticks::next_tick};
use lictor_registry::view::Contact;
use lictor_telemetry::metrics;
use tokio::time::Instant;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long there must be no leader before this is logged; an election takes less.
const GRACE_PERIOD: Duration = Duration::from_secs(3);
/// A shorter lag usually ends by a change of the server.
const REPORTED_LAG: Duration = Duration::from_secs(10);

/// Whether the operator should know of a lag.
pub(crate) fn lags_for_long(contact: Contact) -> bool {
    contact.lags() && contact.age.assumed() >= REPORTED_LAG
}

/// Starts the task. Until a leader is known for the first time, `GRACE_PERIOD` counts from now.
pub(super) fn start(backend: Arc<dyn Backend>, tasks: &Tasks) {
    tasks.spawn_loop("leader watch", watch(backend));
}

async fn watch(backend: Arc<dyn Backend>) {
    let mut lost_at: Option<Instant> = None;
    let mut is_reported = false;
    let mut lags = false;
    loop {
        let contact = backend.contact();
        if contact.known_leader {
            let since = lost_at.take();
            if is_reported {
                let without_leader = since.map_or_default(|since| since.elapsed());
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

        lags = log_lag(contact, lags);
        next_tick(POLL_INTERVAL).await;
    }
}

/// Returns whether the last message is about a lag.
fn log_lag(contact: Contact, lagged: bool) -> bool {
    if !lagged && lags_for_long(contact) {
        tracing::warn!(age = ?contact.age.assumed(), "this node's copy lags behind the leader");
        return true;
    }
    if lagged && contact.is_current() {
        tracing::info!("this node's copy has caught up");
        return false;
    }
    lagged
}
