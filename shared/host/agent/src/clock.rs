//! Timers of checks: TTLs that expire, and services that are deregistered after being critical for too long.

use std::time::Duration;

use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::Agent;

/// Minimum interval between two passes, so that one pass handles deadlines that are close together.
const SPACING: Duration = Duration::from_millis(50);
/// Maximum interval between two passes.
const REST: Duration = Duration::from_secs(3600);

/// Runs until the agent stops.
pub(super) async fn run(agent: Agent, stopping: CancellationToken) -> Result<(), String> {
    loop {
        let now = Instant::now();
        let ticked = agent.inner.local().tick(now);
        for service in &ticked.reaped {
            tracing::info!(%service, "deregistered service: check critical for too long");
        }
        agent.inner.changed.notify_one();
        let next = ticked.next.unwrap_or(now + REST).clamp(now + SPACING, now + REST);
        tokio::select! {
            () = stopping.cancelled() => return Ok(()),
            () = tokio::time::sleep_until(next) => {}
            () = agent.inner.deadlines.notified() => tokio::time::sleep(SPACING).await,
        }
    }
}
