//! Loads and validates the services and checks of configuration files.

use std::collections::BTreeSet;

use lictor_registry::model::{Key, Origin};
use tokio::time::Instant;

use crate::{
    Agent, AgentError, ScriptChecks,
    definition::{CheckRegistration, ServiceDefinition},
    ensure_runnable,
};

/// The checks of the files, apart from those within services.
#[derive(Default)]
pub struct FileChecks {
    /// Those that can be loaded.
    pub ready: Vec<CheckRegistration>,
    /// An error for each one whose service is missing. A client may still register it.
    pub waiting: Vec<AgentError>,
}

impl FileChecks {
    fn new(services: &[ServiceDefinition], checks: &[CheckRegistration], is_registered: impl Fn(&str) -> bool) -> Self {
        let defined = services.iter().flat_map(ServiceDefinition::with_sidecar);
        let defined: BTreeSet<Key> = defined.map(|definition| definition.service.id.key()).collect();
        let mut sorted = Self::default();
        for check in checks {
            let id = &check.service_id;
            if id.is_empty() || defined.contains(&id.key()) || is_registered(id) {
                sorted.ready.push(check.clone());
            } else {
                sorted.waiting.push(AgentError::UnknownService(id.clone()).in_file_of(check));
            }
        }
        sorted
    }
}

impl Agent {
    /// Sorts `checks` by whether their service is among `services` or registered here.
    pub fn file_checks(&self, services: &[ServiceDefinition], checks: &[CheckRegistration]) -> FileChecks {
        FileChecks::new(services, checks, |id| self.service(id).is_some())
    }

    /// Replaces all services and checks from configuration files by these: adds new ones, replaces
    /// changed ones (their checks keep their state) and deregisters missing ones. Does not wait.
    ///
    /// # Errors
    /// A check cannot be run here or refers to an unknown service, or there are too many; then nothing is changed.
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
    FileChecks::new(services, checks, |_| false).waiting.into_iter().next().map_or(Ok(()), Err)
}
