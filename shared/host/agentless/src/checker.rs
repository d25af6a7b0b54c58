//! Runs the checks that the leader assigns to this agent, and reports the results that have changed.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use lictor_agent::check::{RemoteCheck, RemoteEvent, RemoteResult, RemoteRunner};
use lictor_backend::BackendError;
use lictor_base::{tasks::Tasks, ticks::next_tick};
use lictor_net::limits::{Claimant, Duty};
use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_util::sync::DropGuard;

use crate::{
    Agentless, Caller, Settings,
    protocol::{Basis, Job, JobId, Orders, Poll, TICK, batch},
};

/// How long checks go on without the leader. By then it has moved them, or nobody can write their results.
const WITHOUT_LEADER: Duration = Duration::from_secs(30);
/// The same after a denial. A new or restored registry lacks the servers' secret for a moment.
const WITHOUT_PERMISSION: Duration = Duration::from_secs(5);
/// The longest time that a change of only the output is not reported.
const OUTPUT_DELAY: Duration = Duration::from_mins(1);

/// Starts again, without any check, whenever the settings change.
pub(crate) async fn run(agentless: Arc<Agentless>, tasks: Tasks) {
    let mut changes = agentless.settings.subscribe();
    loop {
        let settings = changes.borrow_and_update().clone();
        *agentless.denial.lock() = None;
        tokio::select! {
            () = async { Checker::new(&agentless, &settings, &tasks).work().await }, if settings.checks => {}
            _ = changes.changed() => {}
        }
    }
}

/// How long polls may fail in this way before the checks stop.
fn failure_limit(error: &BackendError) -> Duration {
    if matches!(error, BackendError::Denied(_)) { WITHOUT_PERMISSION } else { WITHOUT_LEADER }
}

struct Checker<'a> {
    agentless: &'a Agentless,
    settings: &'a Settings,
    tasks: &'a Tasks,
    runner: Arc<RemoteRunner>,
    jobs: Arc<Mutex<Jobs>>,
    /// That of the last orders. `None`: the leader may not know what runs here.
    version: Option<u64>,
}

#[derive(Default)]
struct Jobs {
    running: HashMap<JobId, RunningJob>,
    /// Those whose result the leader lacks.
    unsent: HashSet<JobId>,
    /// The changes of `is_overdue` that the leader lacks.
    unsent_overdue: HashMap<JobId, bool>,
}

struct RunningJob {
    result: Option<RemoteResult>,
    changed: Instant,
    is_overdue: bool,
    _task: DropGuard,
}

impl Jobs {
    fn record(&mut self, id: JobId, event: RemoteEvent, output_delay: Duration) {
        match event {
            RemoteEvent::OnTime => self.set_overdue(id, false),
            RemoteEvent::Overdue => self.set_overdue(id, true),
            RemoteEvent::Finished(result) => self.set_result(id, result, output_delay),
        }
    }

    fn set_overdue(&mut self, id: JobId, is_overdue: bool) {
        if let Some(job) = self.running.get_mut(&id)
            && job.is_overdue != is_overdue
        {
            job.is_overdue = is_overdue;
            self.unsent_overdue.insert(id, is_overdue);
        }
    }

    fn set_result(&mut self, id: JobId, result: RemoteResult, output_delay: Duration) {
        let Some(job) = self.running.get_mut(&id) else { return };
        let is_news = match (&job.result, &result) {
            (Some(old), new) if old == new => false,
            (Some(RemoteResult::Ran { streak: old, .. }), RemoteResult::Ran { streak, .. }) if old == streak => {
                job.changed.elapsed() >= output_delay
            }
            _ => true,
        };
        if is_news {
            job.result = Some(result);
            job.changed = Instant::now();
            self.unsent.insert(id);
        }
    }

    fn take_unsent(&mut self) -> Vec<(JobId, RemoteResult)> {
        batch(self.unsent.extract_if(|_| true).filter_map(|id| Some((id, self.running.get(&id)?.result.clone()?))))
    }
}

impl<'a> Checker<'a> {
    fn new(agentless: &'a Agentless, settings: &'a Settings, tasks: &'a Tasks) -> Self {
        let runner = Arc::new(RemoteRunner::new(settings.networks.clone()));
        Self { agentless, settings, tasks, runner, jobs: Arc::default(), version: None }
    }

    async fn work(mut self) {
        let mut failing_since = None;
        let mut has_stopped = false;
        loop {
            match self.poll().await {
                Ok(orders) => {
                    failing_since = None;
                    has_stopped = false;
                    *self.agentless.denial.lock() = None;
                    orders.into_iter().for_each(|orders| self.follow(orders));
                }
                Err(error) => {
                    tracing::debug!(%error, "cannot report agentless checks");
                    if failing_since.get_or_insert_with(Instant::now).elapsed() >= failure_limit(&error) && !has_stopped
                    {
                        tracing::warn!(%error, "cannot run agentless checks");
                        *self.jobs.lock() = Jobs::default();
                        has_stopped = true;
                    }
                    if has_stopped && matches!(error, BackendError::Denied(_)) {
                        *self.agentless.denial.lock() = Some(error.to_string());
                    }
                }
            }
            next_tick(TICK).await;
        }
    }

    async fn poll(&mut self) -> Result<Option<Orders>, BackendError> {
        let node = &self.agentless.node;
        let basis = self.version.take().map_or_else(|| self.whole_state(), Basis::Version);
        let results = self.jobs.lock().take_unsent();
        let overdue = batch(self.jobs.lock().unsent_overdue.extract_if(|_, _| true));
        let poll = Poll { node: node.agent.node().name.clone(), basis, results, overdue };

        let token = &self.settings.token.or(&node.reads.authority.own_credential());
        self.agentless.call(poll, Caller { token, claimant: Claimant::AGENT.on(Duty::Health) }).await
    }

    fn whole_state(&self) -> Basis {
        let mut jobs = self.jobs.lock();
        jobs.unsent = jobs.running.keys().copied().collect();
        jobs.unsent_overdue =
            jobs.running.iter().filter(|(_, job)| job.is_overdue).map(|(id, _)| (*id, true)).collect();
        let networks = self.settings.networks.iter().map(ToString::to_string).collect();
        Basis::Whole { networks, jobs: jobs.running.keys().copied().collect(), knows_expectations: true }
    }

    fn follow(&mut self, orders: Orders) {
        self.version = Some(orders.version);
        let mut jobs = self.jobs.lock();
        for id in orders.stop {
            jobs.running.remove(&id);
            jobs.unsent_overdue.remove(&id);
        }
        for job in orders.start {
            jobs.running.insert(job.id, self.start(job));
        }
    }

    fn start(&self, job: Job) -> RunningJob {
        let runner = self.runner.clone();
        // The jobs own their tasks, so these must not keep them.
        let jobs = Arc::downgrade(&self.jobs);
        let output_delay = self.agentless.node.check_update_interval.min(OUTPUT_DELAY);
        let id = job.id;
        let agent = self.agentless.node.agent.clone();
        let record = move |mut event| {
            if let RemoteEvent::Finished(RemoteResult::Ran { streak, output }) = &mut event {
                *output = agent.kept_output(streak.result, output).into();
            }
            if let Some(jobs) = jobs.upgrade() {
                jobs.lock().record(id, event, output_delay);
            }
        };

        let stopped = self.tasks.stopping().child_token();
        let task = stopped.clone().drop_guard();
        self.tasks.spawn_short(async move {
            // This agent decides what it may run, whatever the leader sends.
            if let Some(check) = RemoteCheck::of(&job.definition) {
                let owner = Claimant::AGENT.part(job.owner);
                stopped.run_until_cancelled(runner.repeat(check, owner, job.is_urgent, record)).await;
            }
        });
        RunningJob { result: None, changed: Instant::now(), is_overdue: false, _task: task }
    }
}
