//! What the leader remembers about one check, and the write that this calls for.
//!
//! Every write names the modify index of the row that it replaces. So it never undoes a registration or a deregistration.

use std::{sync::Arc, time::Duration};

use lictor_agent::check::{Streak, output};
use lictor_base::text::beginning;
use lictor_registry::{
    command::{CatalogName, CatalogRow, Command, Operation, sizes::OUTPUT_BYTES},
    model::{Check, Status},
    state::State,
};
use smol_str::SmolStr;

use super::table::MAX_STEP;
use crate::{Heartbeat, external::Method};

/// The state that a check should have.
#[derive(Clone)]
pub(super) struct Verdict {
    status: Status,
    output: SmolStr,
}

impl Verdict {
    fn new(status: Status, output: &str) -> Self {
        Self { status, output: beginning(output, OUTPUT_BYTES).into() }
    }

    fn matches(&self, row: &Check) -> bool {
        Some(self.status) == row.result() && self.output == row.output
    }
}

/// The kinds of writes, the most urgent first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Effect {
    Status,
    Deregistration,
    Output,
}

pub(super) struct Write {
    pub effect: Effect,
    /// With the new status and output.
    pub row: Check,
}

impl Write {
    pub fn command(&self) -> Command {
        let row = &self.row;
        let mut operations = vec![Operation::Put(CatalogRow::Check(row.clone().into()), Some(row.modify_index))];
        if self.effect == Effect::Deregistration {
            operations.push(Operation::Remove(CatalogName::Service(row.node.clone(), row.service_id.clone()), None));
        }
        Command::Transaction(operations)
    }
}

/// Its times are those of the table's clock.
pub(super) struct Watched {
    pub row: Arc<Check>,
    pub method: Method,
    /// `None` if the output is that of a former definition.
    written: Option<Duration>,
    ttl_start: Duration,
    last_heartbeat: Option<Verdict>,
    pub failing_since: Option<Duration>,
}

impl Watched {
    pub fn new(row: Arc<Check>, method: Method, now: Duration) -> Self {
        Self { row, method, written: Some(now), ttl_start: now, last_heartbeat: None, failing_since: None }
    }

    /// Takes the check's new row. A registration clears the output of a failing check, and so starts its times again.
    pub fn update(&mut self, row: Arc<Check>, method: Method, now: Duration) {
        // A registration copies the status that it has read, and may have missed a heartbeat.
        let is_recent_success = |last: &Verdict| last.status != Status::Critical && now - self.ttl_start <= MAX_STEP;
        let heartbeat_counts =
            self.last_heartbeat.as_ref().is_some_and(|last| last.matches(&row) || is_recent_success(last));
        let is_registered_again =
            row.create_index != self.row.create_index || (row.output.is_empty() && !heartbeat_counts);
        if method != self.method || is_registered_again {
            *self = Self { written: None, ..Self::new(row, method, now) };
        } else {
            self.row = row;
            self.written = Some(now);
        }
    }

    pub fn take_heartbeat(&mut self, heartbeat: &Heartbeat, now: Duration) -> Verdict {
        self.ttl_start = now;
        let output = output::reported(self.row.any_definition(), &heartbeat.output);
        self.last_heartbeat.insert(Verdict::new(heartbeat.status, &output)).clone()
    }

    /// `None` while the first heartbeat is awaited.
    pub fn verdict_of_ttl(&self, ttl: Duration, now: Duration) -> Option<Verdict> {
        // The heartbeat may have come at the end of the clock's step.
        if now - self.ttl_start < ttl.saturating_add(MAX_STEP) {
            return self.last_heartbeat.clone();
        }
        let last = self.last_heartbeat.as_ref().map_or("", |last| &last.output);
        Some(Verdict::new(Status::Critical, &output::expired(last)))
    }

    /// `None` while no threshold is reached.
    pub fn verdict_of_run(&self, streak: Streak, output: &str) -> Option<Verdict> {
        let status = streak.status(self.row.any_definition(), self.row.result())?;
        Some(Verdict::new(status, output))
    }

    pub fn write_for(
        &mut self,
        verdict: Verdict,
        state: &State,
        now: Duration,
        output_delay: Duration,
    ) -> Option<Write> {
        let row = &self.row;
        // A removal would end maintenance mode, so its time counts only outside that mode.
        let is_failing = verdict.status == Status::Critical && !is_in_maintenance_mode(state, row);
        self.failing_since = is_failing.then(|| self.failing_since.unwrap_or(now));
        let limit = row.any_definition().removes_service_after().filter(|_| !row.service_id.is_empty());

        let effect = if Some(verdict.status) != row.result() {
            Effect::Status
        } else if self.failing_since.zip(limit).is_some_and(|(since, limit)| now - since >= limit) {
            Effect::Deregistration
        } else if verdict.output != row.output
            && (row.output.is_empty() || self.written.is_none_or(|written| now - written >= output_delay))
        {
            Effect::Output
        } else {
            return None;
        };
        let mut row = Check { output: verdict.output, ..Check::clone(row) };
        row.set_result(verdict.status);
        Some(Write { effect, row })
    }
}

/// Whether the instance of this check is. A drain does not count, because it outlasts a removal.
fn is_in_maintenance_mode(state: &State, check: &Check) -> bool {
    let node = check.node.key();
    let service = check.service_id.key();
    state.checks_about(&node, &service).any(|other| other.is_set_by_operator() && !other.is_drain())
}
