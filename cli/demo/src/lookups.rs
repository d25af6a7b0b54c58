//! Continuous lookups in the background, with statistics.

use std::{
    net::SocketAddr,
    time::{Duration, Instant},
};

use hickory_proto::rr::RecordType;
use tokio::{
    sync::watch,
    time::{MissedTickBehavior, interval},
};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

use super::{dns::DnsClient, failure::ConditionPending, plan::Host};

/// Interval between two queries at each agent.
const QUERY_INTERVAL: Duration = Duration::from_millis(5);

/// Statistics of the queries.
#[derive(Clone, Debug, Default)]
pub struct Counts {
    /// Number of queries.
    pub total: u64,
    /// Number of queries without a usable response.
    pub failed: u64,
    /// The longest response time.
    pub slowest: Duration,
    pub first_failure: Option<ConditionPending>,
}

/// The running lookups, stopped when dropped.
pub struct Lookups {
    counts: watch::Sender<Counts>,
    stop: CancellationToken,
    tasks: Vec<AbortOnDropHandle<()>>,
}

impl Lookups {
    /// Queries the SRV records of `name` at each of `hosts`, one query after the other.
    pub fn start<'plan>(hosts: impl IntoIterator<Item = &'plan Host>, name: &str) -> Self {
        let counts = watch::Sender::new(Counts::default());
        let stop = CancellationToken::new();
        let spawn = |host: &Host| {
            tokio::spawn(query_until_stopped(
                host.name.clone(),
                host.dns(),
                name.to_string(),
                counts.clone(),
                stop.clone(),
            ))
        };
        let tasks = hosts.into_iter().map(|host| AbortOnDropHandle::new(spawn(host))).collect();
        Self { counts, stop, tasks }
    }

    /// The statistics so far.
    pub fn counts(&self) -> Counts {
        self.counts.borrow().clone()
    }

    /// Stops the lookups, waits for pending responses and returns the statistics.
    pub async fn finish(self) -> Counts {
        self.stop.cancel();
        for task in self.tasks {
            // If a task panicked, its queries so far are still counted.
            let _ = task.await;
        }
        self.counts.borrow().clone()
    }
}

async fn query_until_stopped(
    host: String,
    server: SocketAddr,
    name: String,
    counts: watch::Sender<Counts>,
    stop: CancellationToken,
) {
    let client = DnsClient::new(server).await;
    let mut ticks = interval(QUERY_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);

    while !stop.is_cancelled() {
        ticks.tick().await;
        let started = Instant::now();
        let answer = match &client {
            Ok(client) => client.query(&name, RecordType::SRV).await.map(drop).map_err(|error| error.to_string()),
            Err(error) => Err(error.to_string()),
        };
        let latency = started.elapsed();

        counts.send_modify(|counts| {
            counts.total += 1;
            counts.slowest = counts.slowest.max(latency);
            if let Err(reason) = answer {
                counts.failed += 1;
                counts.first_failure.get_or_insert_with(|| ConditionPending::new(&host, reason));
            }
        });
    }
}
