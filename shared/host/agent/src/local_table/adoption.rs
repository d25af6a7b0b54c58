//! Restores the registrations of an earlier process from the registry and the last known state, unless the journal had them
//! all. The registry is the second choice: after a restore, it lacks the host's later registrations and removals.

use std::{collections::BTreeSet, sync::Arc};

use lictor_acl::Credential;
use lictor_registry::{
    model::{Check, Key, NodeName, Origin, SERF_HEALTH, Service, Status},
    state::State,
};
use tokio::time::Instant;

use super::{LocalTable, RowKey, group_of};
use crate::{check, containers, proof};

impl LocalTable {
    /// Restores the registrations of an earlier process from the registry's
    /// current state. Registrations made since the start take precedence.
    pub(crate) fn adopt(&mut self, state: &State, now: Instant) {
        self.adopted = true;
        if state.replacements() > 0 {
            // The registry has lost what the last known state had. That is no sign of a deregistration.
            self.provisional.clear();
        }
        self.confirm_provisional(state);
        self.adopt_rows(state, now);
        self.forgotten.clear();
        self.restored.clear();

        // A journal that was set aside may have the tokens of services that were deregistered afterwards.
        let unused = self.tokens.keys().filter(|group| self.is_deregistered(group) && self.is_committed(group));
        for group in unused.cloned().collect::<Vec<_>>() {
            self.tokens.remove(&group);
            self.refreshed.insert(group);
        }

        self.is_whole = true;
        self.refreshed.extend(self.services.keys().cloned().chain([Key::default()]));
        // Their entries in the journal still have the deregistrations that adoption has just applied.
        self.unjournaled.extend(self.uncommitted.iter().cloned());
    }

    /// Restores the registrations of an earlier process from the last state
    /// that this node received. [`LocalTable::adopt`] corrects them later.
    pub(crate) fn adopt_last_known(&mut self, state: &State, now: Instant) {
        let row_keys = |local: &Self| {
            let services = local.services.keys().map(|service| RowKey::service(service.clone()));
            let checks = local.checks.iter().filter(|(_, check)| check.row.origin != Origin::File);
            let checks = checks.map(|(check, _)| RowKey::check(check.clone()));
            services.chain(checks).collect::<BTreeSet<_>>()
        };
        let before = row_keys(self);
        self.adopt_rows(state, now);
        self.provisional.extend(row_keys(self).difference(&before).cloned());
    }

    /// The checks that adoption will keep with their status, because they have a result and are certainly registered here.
    pub(crate) fn own_results(&self) -> impl Iterator<Item = &Check> {
        let is_certain = |key: &Key| !self.provisional.contains(&RowKey::check(key.clone()));
        let known =
            self.checks.iter().filter(move |(key, check)| check.has_result && check.status_is_known && is_certain(key));
        known.map(|(_, check)| &*check.row)
    }

    fn adopt_rows(&mut self, state: &State, now: Instant) {
        self.adopt_rows_of(&self.node.name.clone(), state, now);
        // The host was renamed, and the registry still has its old name.
        let former = self.node.id.and_then(|id| state.node_by_id(id));
        if let Some(former) = former.filter(|former| former.name.key() != self.node.name.key()) {
            self.adopt_rows_of(&former.name, state, now);
        }
    }

    fn adopt_rows_of(&mut self, node: &NodeName, state: &State, now: Instant) {
        self.adopt_services(node, state, now);
        self.adopt_checks(node, state, now);
    }

    fn adopt_services(&mut self, node: &NodeName, state: &State, now: Instant) {
        for service in state.node_services(node) {
            let key = service.id.key();
            let is_forgotten = |key: Key| self.forgotten.contains(&RowKey::service(key));
            let forgotten = self.is_whole
                || self.restored.contains(&key)
                || is_forgotten(key.clone())
                || service.sidecar_of().is_some_and(is_forgotten);
            // A proxy ends with its service when another service takes that ID.
            let parent = service.sidecar_of().and_then(|id| state.node_service(node, id.as_str()));
            let is_orphaned = parent.is_some_and(|parent| self.has_other_service(&parent.id.key(), &parent.name));
            if service.origin != Origin::Agent || forgotten || is_orphaned {
                continue;
            }

            // A container has taken an ID whose owner this process did not know yet.
            if self.adopted && self.is_from_container(&key) && containers::container_of(service).is_none() {
                self.remove_service_entry(key.clone());
                self.set_token(&key, Credential::none());
            }
            if !self.services.contains_key(&key) {
                let service = Service { node: self.node.name.clone(), ..Service::clone(service) };
                self.services.insert(key.clone(), Arc::new(service));
                self.attach_file_checks(&key, now);
            }
        }
    }

    /// Adds the missing checks. A check that the table has already takes the registry's status, unless it has its own.
    fn adopt_checks(&mut self, node: &NodeName, state: &State, now: Instant) {
        for check in state.node_checks(node) {
            if self.is_of_former_service(check) {
                continue;
            }
            let key = check.id.key();
            if let Some(local) = self.checks.get_mut(&key) {
                let same = proof::same_definition(&local.row, check) && group_of(&local.row) == group_of(check);
                if same && !local.status_is_known {
                    local.continue_from(check);
                    local.forget_role();
                    local.status_is_known = self.adopted;
                }
                continue;
            }

            let group = check.service_id.key();
            let has_service = check.service_id.is_empty() || self.services.contains_key(&group);
            let lost_container = check.kind == containers::CHECK_KIND && !self.is_from_container(&group);
            let ours = check.origin == Origin::Agent && &*check.id != SERF_HEALTH && !lost_container;
            let forgotten = self.is_whole
                || self.restored.contains(&group)
                || self.forgotten.contains(&RowKey::check(key.clone()))
                || self.forgotten.contains(&RowKey::service(group));
            if ours && has_service && !forgotten {
                // A status that may be outdated is replaced by the registry's at adoption.
                match self.prover.verifies(check) {
                    true => self.adopt_check(check, self.adopted, now),
                    // Without its definition, so that the journal cannot restore it either.
                    false => self.refuse_check(
                        Check { runs: None, ..Check::clone(check) },
                        "it has no proof that it was registered here",
                        now,
                    ),
                }
                if let Some(adopted) = self.checks.get_mut(&key) {
                    adopted.forget_role();
                }
            }
        }
    }

    /// Replaces rows restored from a possibly outdated state by the registry's current ones, or removes them.
    fn confirm_provisional(&mut self, state: &State) {
        let node = self.node.name.clone();
        for RowKey(service, check) in std::mem::take(&mut self.provisional) {
            if check.as_str().is_empty() {
                if !self.services.contains_key(&service) {
                    continue;
                }
                match state.node_service(&node, service.as_str()).filter(|found| found.origin == Origin::Agent) {
                    Some(found) => _ = self.services.insert(service, found.clone()),
                    None => {
                        self.services.remove(&service);
                        self.remove_checks_of(&service, |_| true);
                    }
                }
                continue;
            }

            let Some(local) = self.checks.get_mut(&check) else { continue };
            let found = state.node_check(&node, check.as_str()).filter(|found| {
                found.origin == Origin::Agent
                    && proof::same_definition(found, &local.row)
                    && group_of(found) == group_of(&local.row)
            });
            match found {
                Some(found) => {
                    let Check { status, tag, output, runs, .. } = Check::clone(&local.row);
                    local.row = Arc::new(Check { status, tag, output, runs, ..Check::clone(found) });
                }
                None => _ = self.remove_check_entry(&check),
            }
        }
    }

    /// Restores a check of an earlier process. If `status_is_known`, its status takes precedence over the registry's.
    pub(super) fn adopt_check(&mut self, check: &Check, status_is_known: bool, now: Instant) {
        let service_name = self.service_name(&check.service_id);
        let mut row = Check { node: self.node.name.clone(), service_name, ..check.clone() };
        let runs = row.runs.as_deref().map(|runs| check::runnable_kind(runs, Origin::Agent, self.script_checks));
        let kind = match runs {
            None => None,
            Some(Ok(kind)) => Some(kind),
            Some(Err(_)) => return self.refuse_check(row, "this agent may not run its kind", now),
        };
        self.prover.sign(&mut row);
        self.start(row, kind, status_is_known, now).has_result = had_result(check);
    }

    /// Restores a check of an earlier process as critical, without running it.
    fn refuse_check(&mut self, check: Check, reason: &str, now: Instant) {
        tracing::warn!(check = %check.id, kind = %check.kind, reason, "check not restored from the registry");
        let output =
            format!("This {} check is not restored from the registry, because {reason}: register it again", check.kind)
                .into();
        let mut row = Check { node: self.node.name.clone(), output, ..check };
        row.set_result(Status::Critical);
        self.start(row, None, true, now);
    }
}

/// Whether the status in the registry is the result of a run: a critical check without output has not run yet.
pub(super) fn had_result(check: &Check) -> bool {
    check.result().is_some_and(|result| result != Status::Critical || !check.output.is_empty())
}
