//! The agents that run checks, with their jobs and results.
//!
//! Each check ranks the checkers by rendezvous hashing, so a checker that comes or goes moves only its share. The first
//! one runs the check. While it fails there, the next one runs it too, and the better result counts.

use std::{
    collections::{BTreeMap, HashMap},
    iter::successors,
    sync::Arc,
    time::Duration,
};

use lictor_agent::check::{RemoteResult, Streak};
use lictor_base::network::Network;
use lictor_registry::model::{Check, NodeName, Status};
use smol_str::SmolStr;

use crate::{
    external::{Probe, hash, owner},
    protocol::{Basis, Job, JobId, Orders, Poll, batch},
};

/// A checker loses its share after this time without a poll. A new leader waits as long for all of them.
pub(super) const SILENCE_LIMIT: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct Checkers(BTreeMap<NodeName, Checker>);

#[derive(Default)]
struct Checker {
    networks: Vec<Network>,
    last_poll: Duration,
    version: u64,
    running: HashMap<JobId, Progress>,
    /// `None` until the next round: it keeps what an earlier leader has assigned.
    wanted: Option<HashMap<JobId, WantedJob>>,
}

/// What a checker has last reported about a job.
#[derive(Default)]
struct Progress {
    result: Option<RemoteResult>,
    is_overdue: bool,
}

struct WantedJob {
    check: Arc<Check>,
    is_urgent: bool,
}

/// Who runs a check, and what they have found.
#[derive(Default)]
pub(super) struct Assignment {
    pub runners: Vec<NodeName>,
    /// The target's name is outside their networks. They keep the job, because its address may change.
    outside: Vec<NodeName>,
    /// `None` while a result is missing.
    pub result: Option<(Streak, SmolStr)>,
    /// Whether it is overdue at one of its runners.
    pub is_overdue: bool,
}

impl Checkers {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Takes a checker's results. `None` if it builds on orders that are not the last ones.
    pub fn poll(&mut self, poll: Poll, now: Duration) -> Option<Orders> {
        let checker = match poll.basis {
            Basis::Version(version) => self.0.get_mut(&poll.node).filter(|checker| checker.version == version)?,
            Basis::Whole { networks, jobs, .. } => {
                let checker = self.0.entry(poll.node).or_default();
                checker.networks = networks.iter().filter_map(|network| network.parse().ok()).collect();
                checker.running = jobs.into_iter().map(|job| (job, Progress::default())).collect();
                checker
            }
        };

        checker.last_poll = now;
        for (job, result) in poll.results {
            checker.running.entry(job).and_modify(|progress| progress.result = Some(result));
        }
        for (job, is_overdue) in poll.overdue {
            checker.running.entry(job).and_modify(|progress| progress.is_overdue = is_overdue);
        }
        Some(checker.orders())
    }

    /// Forgets the silent checkers, and all assignments.
    pub fn begin_round(&mut self, now: Duration) {
        self.0.retain(|node, checker| {
            checker.wanted.get_or_insert_default().clear();
            let is_present = now - checker.last_poll <= SILENCE_LIMIT;
            if !is_present {
                tracing::info!(%node, checks = checker.running.len(), "an agent has stopped running agentless checks");
            }
            is_present
        });
    }

    /// Gives a check to its checkers for this round.
    pub fn assign(&mut self, probe: Probe, check: &Arc<Check>) -> Assignment {
        let assignment = self.assignment(probe);
        // An early run may precede the start of the service, and must not lead to its removal.
        let is_new = check.result() == Some(Status::Critical) && check.output.is_empty();
        let may_deregister = check.any_definition().removes_service_after().is_some();
        for (rank, node) in assignment.outside.iter().chain(&assignment.runners).enumerate() {
            if let Some(wanted) = self.0.get_mut(node).and_then(|checker| checker.wanted.as_mut()) {
                wanted.insert(
                    probe.job,
                    WantedJob { check: check.clone(), is_urgent: rank > 0 || (is_new && !may_deregister) },
                );
            }
        }
        assignment
    }

    pub fn assignment(&self, probe: Probe) -> Assignment {
        let mut found = Assignment::default();
        for (node, checker) in self.ranked(probe) {
            let progress = checker.running.get(&probe.job);
            let result = match progress.and_then(|progress| progress.result.as_ref()) {
                Some(RemoteResult::Outside) => {
                    found.outside.push(node.clone());
                    continue;
                }
                Some(RemoteResult::Ran { streak, output }) => Some((*streak, output.clone())),
                None => None,
            };
            found.runners.push(node.clone());
            found.is_overdue |= progress.is_some_and(|progress| progress.is_overdue);

            let has_failed = result.as_ref().is_some_and(|(streak, _)| streak.is_failure());
            let confirms = has_failed && found.result.is_some();
            found.result = match confirms {
                true => [found.result, result].into_iter().flatten().min_by_key(|(streak, _)| streak.length),
                false => result,
            };
            if confirms || !has_failed {
                break;
            }
        }
        found
    }

    /// The checkers that may reach the target. The order is found lazily, because most checks need only the first.
    fn ranked(&self, probe: Probe) -> impl Iterator<Item = (&NodeName, &Checker)> {
        let best_below = move |limit: u64| {
            let able = self.0.iter().filter(|(_, checker)| checker.may_reach(probe));
            let scored = able.map(|(node, checker)| (hash((probe.job, node)), node, checker));
            scored.filter(|(score, ..)| *score < limit).max_by_key(|(score, ..)| *score)
        };
        successors(best_below(u64::MAX), move |(score, ..)| best_below(*score))
            .map(|(_, node, checker)| (node, checker))
    }
}

impl Checker {
    fn may_reach(&self, probe: Probe) -> bool {
        probe.ip.is_none_or(|ip| self.networks.iter().any(|network| network.contains(ip)))
    }

    /// The differences between what it runs and what it should. They count as done.
    fn orders(&mut self) -> Orders {
        self.version = rand::random();
        let Some(wanted) = &self.wanted else { return Orders { version: self.version, ..Orders::default() } };

        let stop = self.running.extract_if(|job, _| !wanted.contains_key(job)).map(|(job, _)| job).collect();
        let missing = wanted.iter().filter(|(job, _)| !self.running.contains_key(job));
        let start = batch(missing.map(|(&id, job)| Job {
            id,
            definition: job.check.any_definition().clone(),
            is_urgent: job.is_urgent,
            owner: owner(&job.check),
        }));
        self.running.extend(start.iter().map(|job| (job.id, Progress::default())));
        Orders { version: self.version, start, stop }
    }
}
