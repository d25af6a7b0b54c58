//! All checks without an agent, as the leader knows them. It has no I/O, and its own clock.
//!
//! That clock counts only the time in which the leader has worked. So a leader that was frozen expires nothing.

use std::{
    collections::{HashMap, hash_map::Entry},
    sync::Arc,
    time::Duration,
};

use lictor_registry::{
    model::{AGENTLESS_NODE, Check, Key, NodeName},
    state::State,
};

use super::{
    checkers::{Checkers, SILENCE_LIMIT},
    watched::{Watched, Write},
};
use crate::{
    CheckState, Heartbeat, Obstacle, Receipt,
    external::{Method, has_no_agent, owner},
    protocol::{Orders, Poll},
};

/// The most by which one round advances the clock.
pub(super) const MAX_STEP: Duration = Duration::from_secs(1);
/// The most writes of one round. The others are found again in the next.
const MAX_WRITES: usize = 1024;

#[derive(Default)]
pub(crate) struct Table {
    now: Duration,
    output_delay: Duration,
    /// The state that `checks` reflects.
    state: Arc<State>,
    /// By node and ID.
    checks: HashMap<(Key, Key), Watched>,
    checkers: Checkers,
}

impl Table {
    pub(super) fn new(output_delay: Duration) -> Self {
        Self { output_delay, ..Self::default() }
    }

    /// Whether any agent has used the settings. If not, a round costs nothing.
    pub(super) fn is_needed(&self, state: &State) -> bool {
        !self.checkers.is_empty() || state.node_checks(AGENTLESS_NODE).next().is_some()
    }

    /// Whether all checkers have had the time to report to this leader.
    fn knows_checkers(&self) -> bool {
        self.now >= SILENCE_LIMIT
    }

    pub(super) fn poll(&mut self, poll: Poll) -> Option<Orders> {
        self.checkers.poll(poll, self.now)
    }

    /// Advances the clock, assigns all checks, and returns the writes that are due.
    pub(super) fn round(&mut self, state: Arc<State>, elapsed: Duration) -> Vec<Write> {
        self.now += elapsed.min(MAX_STEP);
        self.follow(if self.is_needed(&state) { state } else { Arc::default() });
        let assigns = self.knows_checkers();
        if assigns {
            self.checkers.begin_round(self.now);
        }

        let writes = self.checks.values_mut().filter_map(|check| {
            let verdict = match check.method {
                Method::Ttl(ttl) => check.verdict_of_ttl(ttl, self.now)?,
                Method::Probe(probe) if assigns => {
                    let assignment = self.checkers.assign(probe, &check.row);
                    if assignment.runners.is_empty() {
                        check.failing_since = None;
                    }
                    let (streak, output) = assignment.result?;
                    check.verdict_of_run(streak, &output)?
                }
                Method::Probe(_) | Method::Impossible(_) => return None,
            };
            check.write_for(verdict, &self.state, self.now, self.output_delay)
        });
        most_urgent(writes)
    }

    /// Restarts a TTL. Returns the write for the heartbeat, or why there is none.
    pub(super) fn heartbeat(&mut self, state: Arc<State>, heartbeat: &Heartbeat) -> Result<Write, Receipt> {
        self.follow(state);
        let check = self.checks.get_mut(&(Key::new(AGENTLESS_NODE), heartbeat.check.key()));
        let check = check.ok_or(Receipt::NoTtl)?;
        match check.method {
            Method::Ttl(_) => {}
            // That makes clients register again.
            Method::Impossible(Obstacle::NoDefinition) => return Err(Receipt::UnknownCheck),
            Method::Probe(_) | Method::Impossible(_) => return Err(Receipt::NoTtl),
        }

        let verdict = check.take_heartbeat(heartbeat, self.now);
        check.write_for(verdict, &self.state, self.now, self.output_delay).ok_or(Receipt::Unchanged)
    }

    pub(super) fn describe(&self, check: &Check, method: Method, leader: &NodeName) -> CheckState {
        let (runners, obstacle) = match method {
            Method::Impossible(obstacle) => (Vec::new(), Some(obstacle)),
            Method::Ttl(_) => (vec![leader.clone()], None),
            Method::Probe(_) if !self.knows_checkers() => (Vec::new(), None),
            Method::Probe(_) if self.checkers.is_empty() => (Vec::new(), Some(Obstacle::NoChecker)),
            Method::Probe(probe) => match self.checkers.assignment(probe) {
                assignment if assignment.runners.is_empty() => (Vec::new(), Some(Obstacle::Networks)),
                assignment if assignment.is_overdue => (assignment.runners, Some(Obstacle::Overdue)),
                assignment => (assignment.runners, None),
            },
        };
        CheckState {
            node: check.node.clone(),
            id: check.id.clone(),
            service_id: check.service_id.clone(),
            service_name: check.service_name.clone(),
            runners,
            obstacle,
        }
    }

    /// Updates `checks`, at a cost that depends on the changes. A restore starts all deadlines again.
    fn follow(&mut self, state: Arc<State>) {
        let mut before = std::mem::replace(&mut self.state, state.clone());
        if before.restored() != state.restored() {
            self.checks.clear();
            before = Arc::default();
        }

        for check in state.changed_checks(&before) {
            self.refresh(check.latest());
        }
        for node in state.changed_nodes(&before).map(|node| &node.latest().name) {
            if has_no_agent(&state, node) != has_no_agent(&before, node) {
                state.node_checks(node).for_each(|check| self.refresh(check));
            }
        }
    }

    fn refresh(&mut self, check: &Check) {
        let row = self.state.node_check(&check.node, &check.id);
        let current = row.and_then(|row| Some((Method::of(&self.state, row)?, row.clone())));
        match (self.checks.entry((check.node.key(), check.id.key())), current) {
            (Entry::Occupied(mut old), Some((method, row))) => old.get_mut().update(row, method, self.now),
            (Entry::Vacant(place), Some((method, row))) => _ = place.insert(Watched::new(row, method, self.now)),
            (Entry::Occupied(old), None) => _ = old.remove(),
            (Entry::Vacant(_), None) => {}
        }
    }
}

/// Selects the writes of one round. Within each kind, the owners take turns.
fn most_urgent(writes: impl Iterator<Item = Write>) -> Vec<Write> {
    let mut counts = HashMap::new();
    let mut ranked = Vec::new();
    for write in writes {
        let count = counts.entry((write.effect, owner(&write.row))).or_insert(0_usize);
        *count += 1;
        ranked.push((*count, write));
    }

    ranked.sort_by_key(|(rank, write)| (write.effect, *rank));
    ranked.into_iter().take(MAX_WRITES).map(|(_, write)| write).collect()
}
