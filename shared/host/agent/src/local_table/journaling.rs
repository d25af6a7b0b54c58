//! Converts the table to entries of the journal, and restores it from them.
//!
//! Checks keep their status only through a restart in place. After any other end of the process, the host's programs may be
//! gone: a TTL ends when it would have ended anyway, and other checks are critical until a run, which starts
//! immediately. One success is enough for a check that was not critical, and its tag stays as the registry has it until a threshold is
//! reached. Neither holds after a reboot. A TTL check loses its tag.
//! The check of a proxy in this process keeps its status, because that proxy starts with the agent.

use std::{mem, sync::Arc, time::Duration};

use lictor_acl::Credential;
use lictor_base::time::Time;
use lictor_registry::model::{Check, Key, Origin, Service, Status};
use tokio::time::Instant;

use super::{LocalTable, RowKey};
use crate::{
    check::Streak,
    clock::Moment,
    journal::{Entry, Header, JournaledGroup},
    proof,
};

/// A restart in place that takes longer counts as a shutdown.
const RESTART_LIMIT: Duration = Duration::from_mins(1);

impl LocalTable {
    /// Whether the journal lacks a change.
    pub(crate) fn has_unjournaled(&self) -> bool {
        !self.unjournaled.is_empty() || !self.refreshed.is_empty()
    }

    /// The entries for the groups that have changed since the last call.
    pub(crate) fn take_unjournaled(&mut self, now: Moment) -> Vec<Entry> {
        let mut groups = mem::take(&mut self.unjournaled);
        groups.append(&mut self.refreshed);

        let entry = |group: Key| {
            let is_gone = self.is_deregistered(&group) && self.is_committed(&group);
            let wanted =
                Some(self.journaled(&group, now)).filter(|wanted| !is_gone && *wanted != JournaledGroup::default());
            Entry { group, wanted, header: None }
        };
        groups.into_iter().map(entry).collect()
    }

    /// Marks groups to be written to the journal again, after a failed write.
    pub(crate) fn put_back_unjournaled(&mut self, groups: impl IntoIterator<Item = Key>) {
        self.unjournaled.extend(groups);
    }

    /// Whether the table has anything that is not from a configuration file.
    pub(crate) fn has_registrations(&self) -> bool {
        self.services.values().any(|service| service.origin == Origin::Agent)
            || self.checks.values().any(|check| check.row.origin == Origin::Agent)
    }

    fn journaled(&self, group: &Key, now: Moment) -> JournaledGroup {
        let service = self.services.get(group).filter(|service| service.origin == Origin::Agent);
        let is_registered = service.is_some() || self.checks_of(group).any(|check| check.row.origin == Origin::Agent);
        let needs_token = !self.is_from_file(group) && (is_registered || self.is_deregistered(group));
        let token = if needs_token { self.token(group) } else { Credential::none() };

        let complete = self.is_whole || self.restored.contains(group);
        let rows = [RowKey::service(group.clone())].into_iter();
        let rows = rows.chain(self.checks_of(group).map(|check| RowKey::check(check.row.id.key())));
        let mut journaled = JournaledGroup {
            service: service.map(|service| Service::clone(service)),
            complete,
            forgotten: if complete { Vec::new() } else { self.forgotten.iter().cloned().collect() },
            provisional: rows.filter(|row| self.provisional.contains(row)).collect(),
            token: token.expose().to_owned(),
            sets_tags: self.overwrites_tags(group),
            ..JournaledGroup::default()
        };

        for check in self.checks_of(group) {
            let row = Check::clone(&check.row);
            match row.origin {
                Origin::Agent => journaled.checks.push(row),
                _ if check.status_is_known || self.adopted => journaled.file_checks.push(row),
                // The registry may have its status.
                _ => continue,
            }
            journaled.ttl_ends.extend(check.ttl_ends.map(|end| (check.row.id.key(), now.time_of(end))));
        }
        journaled
    }

    /// Restores the table of an earlier process. Files take precedence.
    pub(crate) fn restore(&mut self, header: Option<Header>, journal: Vec<(Key, JournaledGroup)>, now: Moment) {
        self.is_whole = header.is_some_and(|header| header.is_whole);
        // An older release does not record how it has ended, and an upgrade is a restart in place.
        let is_recent = |time: Time| Duration::from_millis(time.0.abs_diff(now.time.0)) <= RESTART_LIMIT;
        let keeps_health = header.is_none_or(|header| header.restart.is_some_and(is_recent));

        let mut taken_over = Vec::new();
        for (group, wanted) in journal {
            if wanted.service.as_ref().is_some_and(|saved| self.has_other_service(&group, &saved.name)) {
                taken_over.push(group.clone());
            }
            self.restore_service(&group, &wanted, now.instant);
            if wanted.is_only_token() {
                continue;
            }
            for check in wanted.checks.iter().chain(&wanted.file_checks) {
                let key = check.id.key();
                let is_restored = self.restore_check(&group, check, now.instant);
                if is_restored && wanted.has_outdated_health {
                    self.forget_health(&key);
                } else if is_restored && !keeps_health && !self.checks_own_port(&key) {
                    self.expire_health(&key, wanted.ttl_ends.get(&key).copied(), now);
                }
            }
            self.forgotten.extend(wanted.forgotten);
            self.provisional.extend(wanted.provisional);
            self.mark_changed(group.clone());
            self.rely_on_journal(&group);
            if wanted.complete {
                self.restored.insert(group);
            }
        }
        // A file has given these IDs to other services. The proxies of the former ones end with them.
        for group in taken_over {
            if self.sidecar_group(&group).is_some_and(|sidecar| !self.is_from_file(&sidecar)) {
                self.remove_sidecar_of(&group);
            }
        }
        // An expired TTL must not reach the registry as passing.
        self.tick(now.instant);
    }

    /// After a reboot, no program has the role that it had before, and each one warms up again.
    pub(crate) fn note_reboot(&mut self) {
        for check in self.checks.values_mut() {
            check.streak = Streak::default();
            if check.row.tag.is_some() {
                check.forget_result();
                check.set(Status::Critical, "".into());
            }
        }
    }

    fn restore_service(&mut self, group: &Key, wanted: &JournaledGroup, now: Instant) {
        if self.services.contains_key(group) {
            return;
        }
        self.set_token(group, Credential::new(&wanted.token));
        if let Some(service) = wanted.service.clone() {
            self.services.insert(group.clone(), Arc::new(Service { node: self.node.name.clone(), ..service }));
            self.tags_to_write.extend(wanted.sets_tags.then(|| group.clone()));
            self.attach_file_checks(group, now);
        }
    }

    /// Returns whether the table now has the check with its saved status.
    fn restore_check(&mut self, group: &Key, saved: &Check, now: Instant) -> bool {
        if self.is_of_former_service(saved) {
            return false;
        }
        let is_wanted = saved.origin == Origin::Agent && !self.is_deregistered(group);
        match self.checks.get_mut(&saved.id.key()) {
            Some(check) if proof::same_definition(&check.row, saved) && check.row.service_id == saved.service_id => {
                check.continue_from(saved);
            }
            None if is_wanted => self.adopt_check(saved, true, now),
            _ => return false,
        }
        true
    }

    /// The check is critical, unless the registry has its status.
    fn forget_health(&mut self, key: &Key) {
        let Some(check) = self.checks.get_mut(key) else { return };
        check.forget_result();
        check.status_is_known = false;
    }

    fn expire_health(&mut self, key: &Key, ttl_end: Option<Time>, now: Moment) {
        let Some(check) = self.checks.get_mut(key) else { return };
        let Some(kind) = check.kind else { return };
        if !kind.is_reported() {
            // The earlier process has seen enough successes, so a restart of the agent alone costs no further intervals.
            if let Some(result) = check.row.result().filter(|result| *result != Status::Critical) {
                let length = check.row.any_definition().success_before_passing;
                check.streak = Streak { result, length };
            }
            check.forget_result();
            check.runs_immediately = check.definition().is_some_and(|definition| !definition.interval.is_zero());
            return;
        }

        check.forget_role();
        if let Some(end) = ttl_end.and_then(|end| now.instant_of(end)) {
            // Setting the clock back adds no more than one period.
            check.ttl_ends = check.ttl_ends.map(|new_period| new_period.min(end));
        }
    }
}
