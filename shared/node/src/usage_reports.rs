//! Sends this agent's counters of lookups and costs to the leader.

use std::{sync::Arc, time::Duration};

use lictor_backend::json_call::USAGE_REPORT;
use lictor_base::{backoff::Backoff, tasks::Tasks, ticks::sleep_about};
use lictor_usage::{MAX_REPORT_INTERVAL, Sequence, Usage};
use tokio::time::Instant;

use super::leader_link::LeaderLink;

/// The interval until the leader names one, and the shortest that it may name.
const FIRST_INTERVAL: Duration = Duration::from_secs(2);

/// The parts of a node that reports need.
pub(super) struct Reporter {
    pub node: String,
    pub usage: Arc<Usage>,
    pub link: LeaderLink,
}

impl Reporter {
    pub fn start(self, tasks: &Tasks) {
        tasks.spawn_loop("usage reports", self.run());
    }

    async fn run(self) {
        let mut interval = FIRST_INTERVAL;
        let mut failures = 0;
        let mut due = Instant::now();
        let mut sequence = Sequence::default();
        let mut last_was_empty = true;
        let mut leader = None;

        loop {
            // With jitter, so that agents that start together do not report together.
            sleep_about(interval.mul_f64(rand::random_range(0.9..1.0))).await;
            let now = Instant::now();
            let current_leader = self.link.backend.leader();
            if current_leader != leader {
                leader = current_leader;
                sequence.restart();
                due = now;
            }

            // Take the report even if it is not sent, because that makes room in the counters.
            let report = sequence.next_report(&self.usage, &self.node, now.into_std());
            let has_changes = failures == 0 && (sequence.is_at_start() || !last_was_empty || !report.is_empty());
            if !has_changes && now < due {
                continue;
            }

            match self.link.post(USAGE_REPORT, &report).await {
                Ok(receipt) => {
                    sequence.record(receipt);
                    interval =
                        Duration::from_millis(receipt.interval_ms.into()).clamp(FIRST_INTERVAL, MAX_REPORT_INTERVAL);
                    failures = 0;
                    due = now + self.usage.max_report_interval().saturating_sub(interval);
                    last_was_empty = report.is_empty();
                }
                Err(error) => {
                    tracing::debug!(%error, "cannot report usage");
                    failures += 1;
                    sequence.restart();
                    due = now + Backoff::new(FIRST_INTERVAL / 2, MAX_REPORT_INTERVAL / 2).after(failures);
                }
            }
        }
    }
}
