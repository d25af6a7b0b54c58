//! Sends metrics under Consul's names to statsd, statsite and DogStatsD.
//!
//! One task reads the metrics periodically and sends the changes. No request waits for it. While a sink cannot be
//! reached, its metrics are lost. This is logged once and shown in `lictor_unreachable_metric_sinks`, and the task tries
//! to connect again after a pause.

mod connection;
mod lines;

use std::{io, time::Duration};

use lictor_telemetry::metrics::{Series, UNREACHABLE_SINKS, consul::Naming};
use tokio::time::{Instant, MissedTickBehavior, interval};

pub use self::{connection::Address, lines::Dialect};
use self::{connection::Connection, lines::Changes};

/// The times in use, except in tests.
const PACE: Pace = Pace { interval: Duration::from_secs(5), retry: Duration::from_secs(15) };
/// The number of successive reports after which a lost sink counts as reachable. UDP reports a closed port only when the
/// next packet is sent.
const REPORTS_TO_RECOVER: u32 = 2;

/// A server that receives metrics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sink {
    /// Its name in the log.
    pub name: &'static str,
    pub address: Address,
    /// Its text format.
    pub dialect: Dialect,
}

#[derive(Clone, Copy)]
struct Pace {
    /// The time between two reports.
    interval: Duration,
    /// The time between two attempts to reach a lost sink.
    retry: Duration,
}

/// Reports the metrics of `read`, which have Consul's names, to the sinks. Never returns.
pub async fn report(sinks: Vec<Sink>, naming: Naming, read: impl Fn() -> Vec<Series> + Send) -> ! {
    report_at(PACE, sinks, naming, read).await
}

async fn report_at(pace: Pace, sinks: Vec<Sink>, naming: Naming, read: impl Fn() -> Vec<Series> + Send) -> ! {
    let mut links: Vec<Link> = sinks.into_iter().map(Link::new).collect();
    let mut changes = Changes::default();
    let mut ticks = interval(pace.interval);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let series = read();
        let changed = changes.since_last(&series);
        for link in &mut links {
            if Instant::now() < link.retry_at {
                continue;
            }
            let sent = link.send(&lines::packets(&changed, &link.sink.dialect, &naming)).await;
            link.record_result(sent, pace.retry);
        }
        UNREACHABLE_SINKS.set(links.iter().filter(|link| link.is_unreachable).count());
    }
}

/// The connection to a sink, and whether it works.
struct Link {
    sink: Sink,
    connection: Option<Connection>,
    is_unreachable: bool,
    /// Successive reports without an error.
    successes: u32,
    /// When to connect again after an error.
    retry_at: Instant,
}

impl Link {
    fn new(sink: Sink) -> Self {
        Self { sink, connection: None, is_unreachable: false, successes: 0, retry_at: Instant::now() }
    }

    async fn send(&mut self, packets: &[String]) -> io::Result<()> {
        let connection = match &mut self.connection {
            Some(connection) => connection,
            none => none.insert(Connection::open(&self.sink.address).await?),
        };
        connection.send(packets).await
    }

    /// Records the result of a report, and logs the beginning and the end of an outage.
    fn record_result(&mut self, sent: io::Result<()>, retry: Duration) {
        let sink = self.sink.name;
        let address = &self.sink.address;
        match sent {
            Ok(()) => {
                self.successes += 1;
                if self.is_unreachable && self.successes >= REPORTS_TO_RECOVER {
                    self.is_unreachable = false;
                    tracing::info!(sink, %address, "metrics are sent again");
                }
            }
            Err(error) => {
                if !self.is_unreachable {
                    tracing::warn!(sink, %address, %error, "cannot send metrics; retrying");
                }
                self.connection = None;
                self.is_unreachable = true;
                self.successes = 0;
                self.retry_at = Instant::now() + retry;
            }
        }
    }
}

#[cfg(test)]
mod tests;
