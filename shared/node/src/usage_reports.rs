//! Sends this agent's counters of lookups and costs to the leader.

use std::{sync::Arc, time::Duration};

use lictor_acl::Authority;
use lictor_backend::{Backend, Fetch, LocalInterface};
use lictor_base::{backoff::Backoff, tasks::Tasks};
use lictor_usage::{REPORT_PATH, Receipt, Report, SILENCE, Usage};
use tokio::time::{Instant, sleep};

/// The interval until the leader names one, and the shortest that it may name.
const FIRST_INTERVAL: Duration = Duration::from_secs(2);
/// The time for the response to a report.
const RESPONSE_LIMIT: Duration = Duration::from_secs(5);

/// The parts of a node that reports need.
pub(super) struct Reporter {
    pub node: String,
    pub usage: Arc<Usage>,
    /// Without the rate limit and the metrics of clients' requests.
    pub backend: Arc<dyn Backend>,
    pub authority: Arc<Authority>,
    /// The HTTP interface of a server, which passes the report on unless it leads.
    pub interface: Option<LocalInterface>,
}

impl Reporter {
    pub fn start(self, tasks: &Tasks) {
        let stopping = tasks.stopping();
        tasks.spawn("usage reports", async move {
            stopping.run_until_cancelled(self.run()).await;
            Ok::<(), String>(())
        });
    }

    async fn run(self) {
        let (mut interval, mut failures, mut due) = (FIRST_INTERVAL, 0, Instant::now());
        // The ledger that has all earlier lookups, and whether its last report of this agent is empty.
        let (mut ledger, mut is_whole, mut was_empty) = (None, true, true);
        let mut leader = None;
        loop {
            // With jitter, so that agents that start together do not report together.
            sleep(interval.mul_f64(rand::random_range(0.9..1.0))).await;
            let now = Instant::now();
            if std::mem::replace(&mut leader, self.backend.leader()) != leader {
                (is_whole, due) = (true, now);
            }
            // Also while nothing is sent, because it makes room in the counters.
            let report = self.usage.report(&self.node, is_whole, now.into_std());
            let has_news = failures == 0 && (is_whole || !was_empty || !report.is_empty());
            if !has_news && now < due {
                continue;
            }
            match self.send(&report).await {
                Ok(receipt) => {
                    is_whole = ledger.replace(receipt.ledger) != Some(receipt.ledger) && !is_whole;
                    interval = Duration::from_millis(receipt.interval_ms.into()).clamp(FIRST_INTERVAL, SILENCE);
                    (failures, due, was_empty) = (0, now + SILENCE - interval, report.is_empty());
                }
                Err(error) => {
                    tracing::debug!(error, "cannot report usage");
                    (failures, is_whole) = (failures + 1, true);
                    due = now + Backoff::new(FIRST_INTERVAL / 2, SILENCE / 2).after(failures);
                }
            }
        }
    }

    async fn send(&self, report: &Report) -> Result<Receipt, String> {
        let fetch = Fetch {
            method: "POST".into(),
            path_and_query: REPORT_PATH.into(),
            body: serde_json::to_vec(report).map_err(|error| error.to_string())?.into(),
            token: self.authority.own_credential(),
            limit: RESPONSE_LIMIT,
            ..Fetch::default()
        };
        let fetched = match &self.interface {
            Some(interface) => interface.answer(fetch).await.ok_or("this server is not ready")?,
            None => self.backend.fetch(fetch).await.map_err(|error| error.to_string())?,
        };
        let (status, body) = (fetched.status, fetched.whole(1 << 16).await.map_err(|error| error.to_string())?);
        serde_json::from_slice(&body).map_err(|_| format!("status {status}: {}", String::from_utf8_lossy(&body)))
    }
}
