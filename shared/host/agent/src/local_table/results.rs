//! Updates the table with the results of checks, and when a deadline passes.

use std::collections::BTreeSet;

use lictor_base::text::beginning;
use lictor_registry::model::{Check, CheckId, Key, ServiceId, Status};
use tokio::time::Instant;

use super::{LocalCheck, LocalTable, group_of};
use crate::{AgentError, check};

/// The result of [`LocalTable::tick`].
pub(crate) struct TickResult {
    /// Services deregistered because a check was critical for too long.
    pub(crate) reaped: Vec<ServiceId>,
    /// The time of the next deadline.
    pub(crate) next: Option<Instant>,
}

impl LocalCheck {
    /// Computes the status after a result, from the thresholds in the definition. `None`: the check stays as it has begun.
    /// `is_adopted`: the registry has no other status of an earlier process.
    fn apply_thresholds(&mut self, result: Status, is_adopted: bool) -> Option<Status> {
        // An alias has no interval, and no next result until its target changes.
        let Some(definition) = self.row.runs.as_deref().filter(|runs| !runs.interval.is_zero()) else {
            return Some(result);
        };
        self.streak.add(result, definition);

        // A result below the thresholds must not confirm a status that is only assumed.
        if !is_adopted && !self.status_is_known && !self.streak.is_conclusive(definition) {
            return None;
        }
        // Nor must a success count as the first critical result, with which the time until the service's removal begins.
        let present = self.row.result();
        self.streak.status(definition, present).or(present.filter(|_| self.has_result))
    }
}

fn log_status(row: &Check, status: Status, output: &str) {
    let Check { id: check, service_id: service, .. } = row;
    if let Some(tag) = &row.tag {
        // A replica is no fault.
        let held = status == Status::Passing;
        return tracing::info!(%check, %service, tag = %tag.name, held, output, "check has decided about a tag");
    }
    match status {
        Status::Passing => tracing::info!(%check, %service, output, "Check is now passing"),
        Status::Warning => tracing::warn!(%check, %service, output, "Check is now warning"),
        Status::Critical => tracing::warn!(%check, %service, output, "Check is now critical"),
    }
}

/// The messages are Consul's.
fn log_below_threshold(row: &Check, result: Status, output: &str) {
    let Check { id: check, service_id: service, .. } = row;
    if result == Status::Critical {
        tracing::warn!(%check, %service, output, "Check failed but has not reached failure threshold");
    } else {
        tracing::info!(%check, %service, output, "Check passed but has not reached success threshold");
    }
}

impl LocalTable {
    /// Records a report for a TTL check. Returns its group, and whether the registry must be updated now.
    pub(crate) fn report(
        &mut self,
        id: &CheckId,
        status: Status,
        output: &str,
        now: Instant,
    ) -> Result<(Key, bool), AgentError> {
        let check = self.checks.get_mut(&id.key()).filter(|check| check.kind.is_some_and(|kind| kind.is_reported()));
        let Some(check) = check else { return Err(AgentError::NoTtl(id.clone())) };
        let Some(definition) = check.row.runs.as_deref() else { return Err(AgentError::NoTtl(id.clone())) };
        let output = &check::output::reported(definition, output);
        check.start_ttl(now);

        let group = group_of(&check.row);
        let is_due = self.set_status(&id.key(), status, output, now);
        self.refreshed.insert(group.clone());
        Ok((group, is_due))
    }

    /// Whether a critical check has set a new deadline for the removal of its service since the last call.
    pub(crate) fn take_new_deadline(&mut self) -> bool {
        std::mem::take(&mut self.new_deadline)
    }

    /// Records the result of a run. It changes the status when the definition's thresholds are
    /// reached. Returns whether the registry must be updated now.
    pub(crate) fn record(&mut self, key: &Key, run: u64, result: Status, output: &str, now: Instant) -> bool {
        let logged_output = self.kept_output(result, output);
        let Some(check) = self.checks.get_mut(key).filter(|check| check.run == run) else { return false };
        let status = check.apply_thresholds(result, self.adopted);
        if status.or(check.row.result()) != Some(result) {
            log_below_threshold(&check.row, result, beginning(logged_output, check::output::limit(check.definition())));
        }

        let Some(status) = status else {
            check.runs_immediately = false;
            return false;
        };
        self.set_status(key, status, output, now)
    }

    /// The output as `discard_check_output` leaves it.
    pub(crate) fn kept_output<'a>(&self, status: Status, output: &'a str) -> &'a str {
        match status {
            _ if !self.discards_output || output.is_empty() => output,
            // A critical check without output counts as one that has not run.
            Status::Critical => "Output discarded",
            Status::Passing | Status::Warning => "",
        }
    }

    /// Sets a check's status and output. Returns whether the registry must be updated now.
    pub(super) fn set_status(&mut self, key: &Key, status: Status, output: &str, now: Instant) -> bool {
        let output = self.kept_output(status, output);
        let Some(check) = self.checks.get_mut(key) else { return false };
        let output = beginning(output, check::output::limit(check.definition()));
        // A run ahead of the schedule may precede the start of the service, and must not lead to its removal.
        let is_failing = !std::mem::take(&mut check.runs_immediately) && status == Status::Critical;
        let begins = is_failing && check.critical_since.is_none();
        check.critical_since = is_failing.then(|| check.critical_since.unwrap_or(now));
        self.new_deadline |= begins && check.reap_at().is_some();

        let is_first = !std::mem::replace(&mut check.has_result, true);
        let new_status = Some(status) != check.row.result();
        let new_output = output != check.row.output;
        if new_status || is_first {
            log_status(&check.row, status, output);
        }
        if !new_status && !new_output && check.status_is_known {
            return false;
        }

        // The first reason for a failure also tells the leader that the check has run (`removes_service_after`).
        let is_urgent = match status {
            Status::Passing => is_first && check.ttl_ends.is_none(),
            _ => is_first || check.row.output.is_empty(),
        };
        let group = group_of(&check.row);
        let is_written = |due: Instant| due <= now && !self.uncommitted.contains(&group);
        check.set(status, output.into());
        if is_urgent {
            check.output_due = Some(now);
        } else if new_output && check.output_due.is_none_or(is_written) {
            check.output_due = now.checked_add(self.output_delay);
        }

        let must_write = new_status || (new_output && (is_urgent || self.output_delay.is_zero()));
        if must_write {
            self.mark_changed(group);
        }
        must_write
    }

    /// Handles deadlines that have passed: expired TTLs, and services that stay critical for too long.
    pub(crate) fn tick(&mut self, now: Instant) -> TickResult {
        let expired: Vec<Key> = self.due(now, |check| check.ttl_ends).map(|(key, _)| key.clone()).collect();
        for key in expired {
            if let Some(check) = self.checks.get_mut(&key) {
                check.ttl_ends = None;
                let output = check::output::expired(&check.row.output);
                self.set_status(&key, Status::Critical, &output, now);
            }
        }

        self.spare_services_in_maintenance(now);
        let reaped: BTreeSet<ServiceId> =
            self.due(now, LocalCheck::reap_at).map(|(_, check)| check.row.service_id.clone()).collect();
        for service in &reaped {
            self.remove_service(service);
        }

        let next = self.checks.values().flat_map(|check| [check.ttl_ends, check.reap_at()]).flatten().min();
        TickResult { reaped: reaped.into_iter().collect(), next }
    }

    /// A removal would end maintenance mode, also that of the service's proxy. So its time begins again at each tick in that mode,
    /// and at the first one after it.
    fn spare_services_in_maintenance(&mut self, now: Instant) {
        let mut spared = BTreeSet::new();
        for check in self.checks.values().filter(|check| check.is_maintenance_mode()) {
            let group = group_of(&check.row);
            spared.extend(self.services.get(&group).and_then(|service| service.sidecar_of()));
            spared.insert(group);
        }

        let before = std::mem::replace(&mut self.spared, spared);
        for check in self.checks.values_mut().filter(|check| check.critical_since.is_some()) {
            let group = group_of(&check.row);
            if self.spared.contains(&group) || before.contains(&group) {
                check.critical_since = Some(now);
            }
        }
    }

    fn due(
        &self,
        now: Instant,
        when: impl Fn(&LocalCheck) -> Option<Instant>,
    ) -> impl Iterator<Item = (&Key, &LocalCheck)> {
        self.checks.iter().filter(move |(_, check)| when(check).is_some_and(|when| when <= now))
    }

    /// When the next change of an output alone must be written.
    pub(crate) fn next_output_due(&self, now: Instant) -> Option<Instant> {
        self.checks.values().filter_map(|check| check.output_due).filter(|due| *due > now).min()
    }
}
