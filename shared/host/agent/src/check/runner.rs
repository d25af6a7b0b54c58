//! The task of a check: runs it at each interval and records the results, from its registration until it is removed.

use std::{ops::Range, time::Duration};

use lictor_base::tasks::Tasks;
use lictor_net::{outbound::Outbound, shortages};
use lictor_registry::model::{CheckDefinition, Key, Status};
use lictor_telemetry::{log_interval::LogInterval, metrics::CHECK_RUNS};
use tokio::{
    sync::{Semaphore, SemaphorePermit},
    time::{Instant, Interval, MissedTickBehavior},
};

use crate::{Agent, local_table::LocalTable, proof};

/// Default timeout of a request, as in Consul.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Default timeout of a command, as in Consul.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(30);
/// Minimum interval between two runs.
const INTERVAL_MIN: Duration = Duration::from_millis(10);
/// When a check with a longer interval first runs. Its service gets some time to start, because a failure lasts for a whole interval.
const FIRST_RUN: Range<Duration> = Duration::from_secs(10)..Duration::from_mins(1);
/// The time in which this process opens the port of a proxy, also at a start without servers. An earlier run would fail the proxy at
/// each restart, and other hosts would keep that result if the servers were then lost.
const OWN_PROXY_DELAY: Duration = Duration::from_secs(4);

/// The pause before a run is repeated that has had no result.
const SHORTAGE_PAUSE: Duration = Duration::from_secs(1);

/// Starts a runner for every check that needs one. A runner ends when its check is replaced or deregistered.
pub(crate) fn start(agent: &Agent, tasks: &Tasks, local: &mut LocalTable) {
    for key in local.take_to_start() {
        let is_of_own_port = local.checks_own_port(&key);
        let Some(check) = local.checks.get_mut(&key) else { continue };
        let (Some(kind), Some(definition)) = (check.kind, check.definition().map(proof::without_proof)) else {
            continue;
        };

        let cancelled = tasks.stopping().child_token();
        check.runner = Some(cancelled.clone().drop_guard());
        let runner = Runner {
            agent: agent.without_caller(),
            key,
            run: check.run,
            runs_immediately: check.runs_immediately || is_of_own_port,
            definition,
        };
        tasks.spawn_short(async move {
            let run = async {
                if is_of_own_port {
                    tokio::time::sleep(OWN_PROXY_DELAY).await;
                }
                kind.run(&runner).await;
            };
            tokio::select! {
                () = cancelled.cancelled() => {}
                () = run => {}
            }
        });
    }
}

/// A registered check, as its kind sees it.
///
/// Its methods take a probe: a function that does one run and returns the status and the output. The
/// probe enforces the timeout, because the output includes the data received until then.
pub(crate) struct Runner {
    pub(super) agent: Agent,
    pub(super) key: Key,
    run: u64,
    runs_immediately: bool,
    pub(super) definition: CheckDefinition,
}

impl Runner {
    /// Calls `probe` at each interval. Its last argument opens connections.
    pub(super) async fn repeat_request(
        &self,
        probe: impl AsyncFn(&CheckDefinition, Duration, &Outbound) -> (Status, String),
    ) {
        let inner = &self.agent.inner;
        let mut schedule = self.schedule();
        while let Some(permit) = schedule.next_with(&inner.request_permits).await {
            let run = Box::pin(probe(&self.definition, time_limit(&self.definition, REQUEST_TIMEOUT), &inner.outbound));
            let result = schedule.result_of(run).await;
            self.finish(permit, result);
        }
    }

    /// Calls `probe`, which starts a process on this host or in a container, at each interval. It gets the
    /// definition, the timeout and an `L`, in which it remembers the processes that it could not stop.
    pub(super) async fn repeat_command<L: Default + Send>(
        &self,
        probe: impl AsyncFn(&CheckDefinition, Duration, &mut L) -> (Status, String),
    ) {
        let mut schedule = self.schedule();
        let mut leftover = L::default();
        while let Some(permit) = schedule.next_with(&self.agent.inner.process_permits).await {
            let run = Box::pin(probe(&self.definition, time_limit(&self.definition, COMMAND_TIMEOUT), &mut leftover));
            let result = schedule.result_of(run).await;
            self.finish(permit, result);
        }
    }

    /// Whether the labels or variables of a container declare this check.
    pub(super) fn is_from_container(&self) -> bool {
        let service = self.key.as_str().strip_prefix("service:");
        service.is_some_and(|service| self.agent.inner.local().is_from_container(&Key::new(service)))
    }

    /// Records a result.
    pub(super) fn record(&self, status: Status, output: &str) {
        self.agent.record(&self.key, self.run, status, output);
    }

    fn finish(&self, permit: SemaphorePermit<'_>, result: Option<(Status, String)>) {
        drop(permit);
        if let Some((status, output)) = result {
            CHECK_RUNS.count(status as usize);
            self.record(status, &output);
        }
    }

    fn schedule(&self) -> Schedule {
        Schedule::new(self.definition.interval.max(INTERVAL_MIN), self.runs_immediately)
    }
}

pub(super) fn time_limit(definition: &CheckDefinition, default: Duration) -> Duration {
    if definition.timeout.is_zero() { default } else { definition.timeout }
}

/// The times of a check's runs. If a run takes longer than the interval,
/// the missed runs are skipped and the schedule stays the same.
pub(super) struct Schedule {
    ticks: Interval,
    /// Whether an additional run precedes the next tick.
    runs_immediately: bool,
}

impl Schedule {
    /// The first regular run is at a random time within the interval, and within a minute. This spreads checks registered together.
    pub fn new(interval: Duration, runs_immediately: bool) -> Self {
        let delays = if interval > FIRST_RUN.end { FIRST_RUN } else { Duration::ZERO..interval };
        let mut ticks = tokio::time::interval_at(Instant::now() + rand::random_range(delays), interval);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        Self { ticks, runs_immediately }
    }

    /// Waits until the next run is due.
    pub async fn next(&mut self) {
        if !std::mem::take(&mut self.runs_immediately) {
            self.ticks.tick().await;
        }
    }

    /// Awaits a run. One that fails while the agent lacks descriptors, memory or processes has no result, and is soon due again.
    pub async fn result_of(&mut self, run: impl Future<Output = (Status, String)>) -> Option<(Status, String)> {
        static WARNINGS: LogInterval = LogInterval::seconds(60);

        match shortages::observe(run).await {
            ((Status::Critical, _), Some(reason)) => {
                if WARNINGS.is_over() {
                    tracing::warn!(%reason, "cannot run a check; it keeps its status");
                }
                tokio::time::sleep(SHORTAGE_PAUSE).await;
                self.runs_immediately = true;
                None
            }
            (result, _) => Some(result),
        }
    }

    /// Also waits for a permit. `None` never occurs, because the semaphores are never closed.
    async fn next_with<'a>(&mut self, permits: &'a Semaphore) -> Option<SemaphorePermit<'a>> {
        self.next().await;
        permits.acquire().await.ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_first_run_comes_within_a_minute_and_the_next_after_the_interval() {
        for (seconds, expected) in [(10, 0..10), (60, 0..60), (61, 10..60), (1800, 10..60)] {
            let interval = Duration::from_secs(seconds);
            let start = Instant::now();
            let mut schedule = Schedule::new(interval, false);
            let first = schedule.ticks.tick().await;
            assert!(expected.contains(&(first - start).as_secs()), "{interval:?}");
            assert_eq!(schedule.ticks.tick().await - first, interval);
        }
    }
}
