//! Sends this agent's counters of lookups and costs to the leader.

use std::{sync::Arc, time::Duration};

use lictor_base::{backoff::Backoff, tasks::Tasks};
use lictor_usage::{REPORT_PATH, Receipt, SILENCE, Usage};
use tokio::time::{Instant, sleep};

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
        // The ledger that has all earlier lookups, and whether its last report of this agent is empty.
        let mut ledger = None;
        let mut is_whole = true;
        let mut was_empty = true;
        let mut leader = None;
        loop {
            // With jitter, so that agents that start together do not report together.
            sleep(interval.mul_f64(rand::random_range(0.9..1.0))).await;
            let now = Instant::now();
            if std::mem::replace(&mut leader, self.link.backend.leader()) != leader {
                is_whole = true;
                due = now;
            }
            // Also while nothing is sent, because it makes room in the counters.
            let report = self.usage.report(&self.node, is_whole, now.into_std());
            let has_news = failures == 0 && (is_whole || !was_empty || !report.is_empty());
            if !has_news && now < due {
                continue;
            }
            match self.link.post::<Receipt>(REPORT_PATH, &report).await {
                Ok(receipt) => {
                    is_whole = ledger.replace(receipt.ledger) != Some(receipt.ledger) && !is_whole;
                    interval = Duration::from_millis(receipt.interval_ms.into()).clamp(FIRST_INTERVAL, SILENCE);
                    failures = 0;
                    due = now + SILENCE - interval;
                    was_empty = report.is_empty();
                }
                Err(error) => {
                    tracing::debug!(error, "cannot report usage");
                    failures += 1;
                    is_whole = true;
                    due = now + Backoff::new(FIRST_INTERVAL / 2, SILENCE / 2).after(failures);
                }
            }
        }
    }
}
