//! Replaces the services and checks of configuration files.

use std::collections::BTreeSet;

use lictor_acl::Credential;
use lictor_registry::model::{Key, Origin, ServiceId};
use tokio::time::Instant;

use super::LocalTable;
use crate::{
    AgentError,
    definition::{CheckRegistration, ServiceDefinition},
};

impl LocalTable {
    /// Replaces all services and checks from configuration files by these. On an error, nothing is changed.
    pub(crate) fn replace_files(
        &mut self,
        services: &[ServiceDefinition],
        checks: &[CheckRegistration],
        now: Instant,
    ) -> Result<(), AgentError> {
        let services = &self.with_sidecars(services)?;
        let service_keys: BTreeSet<Key> = services.iter().map(|definition| definition.service.id.key()).collect();
        let nested = services.iter().flat_map(|definition| &definition.checks);
        let check_keys: BTreeSet<Key> = nested.chain(checks).map(|check| check.id.key()).collect();
        self.ensure_capacity(service_keys.len(), check_keys.len())?;

        let gone = self.services.values().filter(|s| s.origin == Origin::File && !service_keys.contains(&s.id.key()));
        let gone: Vec<ServiceId> = gone.map(|service| service.id.clone()).collect();
        for id in gone {
            self.remove_service(&id);
        }
        let gone =
            self.checks.iter().filter(|(id, check)| check.row.origin == Origin::File && !check_keys.contains(*id));
        let gone: Vec<Key> = gone.map(|(id, _)| id.clone()).collect();
        gone.iter().for_each(|check| _ = self.remove_check_entry(check));

        self.attached_checks.clear();
        for definition in services {
            self.insert_service(definition, Origin::File, false, &Credential::none(), now);
        }
        for check in checks {
            let group = check.service_id.key();
            if !self.is_deregistered(&group) {
                self.insert_check(check, Origin::File, &Credential::none(), true, now);
            }
            if !check.service_id.is_empty() && !service_keys.contains(&group) {
                self.attached_checks.entry(group).or_default().push(check.clone());
            }
        }
        Ok(())
    }

    /// Adds the checks that the files have for a service of a client, which is in the table now.
    pub(super) fn attach_file_checks(&mut self, service: &Key, now: Instant) {
        for check in self.attached_checks.get(service).cloned().unwrap_or_default() {
            if !self.checks.contains_key(&check.id.key()) {
                self.insert_check(&check, Origin::File, &Credential::none(), true, now);
            }
        }
    }

    pub(crate) fn has_attached_checks(&self) -> bool {
        !self.attached_checks.is_empty()
    }
}
