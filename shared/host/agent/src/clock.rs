//! Timers of checks: TTLs that expire, and services that are deregistered after being critical for too long.

use std::time::Duration;

use lictor_base::time::Time;
use lictor_net::shortages::STALL;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::Agent;

/// Minimum interval between two passes, so that one pass handles deadlines that are close together.
const SPACING: Duration = Duration::from_millis(50);
/// Maximum interval between two passes.
const SLEEP_MAX: Duration = Duration::from_hours(1);

/// The time in which the agent reads the reports that have arrived while it did not run.
const CATCH_UP: Duration = Duration::from_secs(1);

/// One reading of both clocks. Timers use the monotonic one, and only the wall clock means something to the next process.
#[derive(Clone, Copy)]
pub(super) struct Moment {
    pub(super) instant: Instant,
    pub(super) time: Time,
}

impl Moment {
    pub(super) fn now() -> Self {
        Self { instant: Instant::now(), time: Time::now() }
    }

    /// Converts a deadline. One in the past becomes this moment.
    pub(super) fn time_of(self, deadline: Instant) -> Time {
        let left = deadline.saturating_duration_since(self.instant).as_millis();
        Time(self.time.0.saturating_add(left.try_into().unwrap_or(u64::MAX)))
    }

    /// The reverse of [`Moment::time_of`]; `None` if the deadline is too far away.
    pub(super) fn instant_of(self, deadline: Time) -> Option<Instant> {
        self.instant.checked_add(Duration::from_millis(deadline.0.saturating_sub(self.time.0)))
    }
}

/// Runs until the agent stops.
pub(super) async fn run(agent: Agent, stopping: CancellationToken) -> Result<(), !> {
    loop {
        let now = Instant::now();
        let ticked = agent.inner.local().tick(now);
        for service in &ticked.reaped {
            tracing::info!(%service, "deregistered service: check critical for too long");
        }
        agent.inner.changed.notify_one();

        let next = ticked.next.unwrap_or(now + SLEEP_MAX).clamp(now + SPACING, now + SLEEP_MAX);
        tokio::select! {
            () = stopping.cancelled() => return Ok(()),
            () = tokio::time::sleep_until(next) => {}
            () = agent.inner.deadlines.notified() => tokio::time::sleep(SPACING).await,
        }
        if next.elapsed() > STALL {
            tokio::time::sleep(CATCH_UP).await;
        }
    }
}
