//! Loads and validates the services and checks of configuration files.

use std::collections::BTreeSet;

use lictor_registry::model::{Key, Origin};
use tokio::time::Instant;

use crate::{
    Agent, AgentError, ScriptChecks,
    definition::{CheckRegistration, ServiceDefinition},
    ensure_runnable,
};

/// An error for each check whose service is neither among `services` nor registered.
fn missing_services(
    services: &[ServiceDefinition],
    checks: &[CheckRegistration],
    is_registered: impl Fn(&str) -> bool,
) -> Vec<AgentError> {
    let defined = services.iter().flat_map(ServiceDefinition::with_sidecar);
    let defined: BTreeSet<Key> = defined.map(|definition| definition.service.id.key()).collect();
    let mut errors = Vec::new();
    for check in checks {
        let id = &check.service_id;
        if !id.is_empty() && !defined.contains(&id.key()) && !is_registered(id) {
            errors.push(AgentError::UnknownService(id.clone()).in_file_of(check));
        }
    }
    errors
}

impl Agent {
    /// An error for each check of these files that has to wait until a client registers its service.
    pub fn waiting_checks(&self, services: &[ServiceDefinition], checks: &[CheckRegistration]) -> Vec<AgentError> {
        missing_services(services, checks, |id| self.service(id).is_some_and(|service| service.origin != Origin::File))
    }

    /// Whether the loaded files have checks for services of clients, which may come and go.
    pub fn has_attached_checks(&self) -> bool {
        self.inner.local().has_attached_checks()
    }

    /// Replaces all services and checks from configuration files by these: adds new ones, replaces
    /// changed ones (their checks keep their state) and deregisters missing ones. Does not wait.
    ///
    /// # Errors
    /// A check cannot be run here, or there are too many; then nothing is changed.
    pub fn load_files(&self, services: &[ServiceDefinition], checks: &[CheckRegistration]) -> Result<(), AgentError> {
        ensure_files_runnable(services, checks, self.inner.script_checks)?;
        self.change(|local| local.replace_files(services, checks, Instant::now()))
    }
}

/// Fails if an agent cannot run one of the checks.
pub fn ensure_files_runnable(
    services: &[ServiceDefinition],
    checks: &[CheckRegistration],
    scripts: ScriptChecks,
) -> Result<(), AgentError> {
    let nested = services.iter().flat_map(ServiceDefinition::with_sidecar).flat_map(|service| &service.checks);
    ensure_runnable(nested.chain(checks), Origin::File, scripts)
}

/// Fails if an agent cannot run one of the checks, or the files do not define its service.
pub fn validate_files(
    services: &[ServiceDefinition],
    checks: &[CheckRegistration],
    scripts: ScriptChecks,
) -> Result<(), AgentError> {
    ensure_files_runnable(services, checks, scripts)?;
    missing_services(services, checks, |_| false).into_iter().next().map_or(Ok(()), Err)
}
