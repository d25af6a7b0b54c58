//! Keeps the services of containers in the table equal to those that the engine reports.

use std::collections::BTreeSet;

use lictor_acl::Credential;
use lictor_registry::{
    model::{Check, Key, Origin, SERVER_SERVICE, Status},
    state::State,
};
use tokio::time::Instant;

use super::{LocalTable, RowKey, group_of};
use crate::{
    ScriptChecks,
    containers::{CHECK_KIND, ContainerError, ContainerService, container_of},
    definition::ServiceDefinition,
    ensure_runnable,
};

impl LocalTable {
    /// See [`Agent::load_containers`](crate::Agent::load_containers).
    pub(crate) fn replace_containers<'a>(
        &mut self,
        services: &[&'a ContainerService],
        unknown: &BTreeSet<&str>,
        is_denied: impl Fn(&ServiceDefinition) -> bool,
        now: Instant,
    ) -> Vec<(&'a ContainerService, ContainerError)> {
        let wanted: BTreeSet<(Key, &str)> =
            services.iter().map(|wanted| (wanted.definition.service.id.key(), wanted.container.as_str())).collect();
        let gone = self.services.iter().filter_map(|(key, service)| {
            let container = container_of(service)?.as_str();
            (!unknown.contains(container) && !wanted.contains(&(key.clone(), container))).then(|| key.clone())
        });
        let mut maintenance = Vec::new();
        for key in gone.collect::<Vec<_>>() {
            let of_operator = self.checks_of(&key).filter(|check| check.is_maintenance_mode());
            maintenance.extend(of_operator.map(|check| Check::clone(&check.row)));
            self.remove_service_entry(key);
        }

        let put = |wanted: &&'a ContainerService| {
            let service = &wanted.definition.service;
            // The health of a registered service must arrive, even after its token has lost the permission.
            if !self.services.contains_key(&service.id.key()) && is_denied(&wanted.definition) {
                return Some((*wanted, ContainerError::Denied(service.name.clone())));
            }
            Some((*wanted, self.put_container(wanted, now).err()?))
        };
        let refused = services.iter().filter_map(put).collect();

        // A container that replaces another one under its ID registers the instance again.
        for check in maintenance {
            if self.services.contains_key(&group_of(&check)) {
                self.add_reported_check(Check { service_name: self.service_name(&check.service_id), ..check }, now);
            }
        }
        refused
    }

    /// Makes the checks of containers critical for the next process: a container may end while no agent runs.
    pub(crate) fn suspend_containers(&mut self) {
        for check in self.checks.values_mut().filter(|check| check.row.kind == CHECK_KIND) {
            check.set(Status::Critical, "The engine has not reported the container yet".into());
            self.refreshed.insert(group_of(&check.row));
        }
    }

    /// Whether the group is the service of a container.
    pub(crate) fn is_from_container(&self, group: &Key) -> bool {
        self.services.get(group).is_some_and(|service| container_of(service).is_some())
    }

    /// Whether the group is the service of a container, in the table or in the registry.
    pub(crate) fn is_or_was_from_container(&self, group: &Key, state: &State) -> bool {
        let registered = state.node_service(&self.node.name, group.as_str());
        self.is_from_container(group) || registered.is_some_and(|service| container_of(service).is_some())
    }

    fn put_container(&mut self, wanted: &ContainerService, now: Instant) -> Result<(), ContainerError> {
        let definition = &wanted.definition;
        let check_id = wanted.check_id();
        let key = definition.service.id.key();
        if definition.service.name.eq_ignore_ascii_case(SERVER_SERVICE) {
            return Err(ContainerError::Reserved);
        }
        let is_taken = match self.services.get(&key) {
            Some(found) => container_of(found) != Some(&wanted.container),
            None => self.is_server && key.as_str() == SERVER_SERVICE,
        };
        if is_taken {
            return Err(ContainerError::ServiceTaken(definition.service.id.clone()));
        }

        let mut has_checks = true;
        for id in definition.checks.iter().map(|check| &check.id).chain([&check_id]) {
            match self.checks.get(&id.key()) {
                Some(found) if group_of(&found.row) != key => return Err(ContainerError::CheckTaken(id.clone())),
                found => has_checks &= found.is_some(),
            }
        }
        if has_checks && self.containers.get(&key) == Some(wanted) {
            return Ok(());
        }

        ensure_runnable(&definition.checks, Origin::Agent, ScriptChecks::Off)?;
        self.put_service(definition, Origin::Agent, false, &Credential::none(), now)?;
        self.set_token(&key, definition.token.clone());
        self.put_container_check(wanted, now);
        self.containers.insert(key, wanted.clone());
        Ok(())
    }

    fn put_container_check(&mut self, wanted: &ContainerService, now: Instant) {
        let service = &wanted.definition.service;
        let id = wanted.check_id();
        let key = id.key();
        self.provisional.remove(&RowKey::check(key.clone()));
        if self.checks.get(&key).is_some_and(|found| found.row.kind == CHECK_KIND) {
            self.set_status(&key, wanted.status, &wanted.output, now);
            return;
        }

        let row = Check {
            node: self.node.name.clone(),
            id,
            name: "Container".into(),
            status: wanted.status,
            output: wanted.output.as_str().into(),
            service_id: service.id.clone(),
            service_name: service.name.clone(),
            kind: CHECK_KIND.into(),
            origin: Origin::Agent,
            ..Check::default()
        };
        self.add_reported_check(row, now);
    }
}
