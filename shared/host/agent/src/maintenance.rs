//! Maintenance mode: an operator excludes a service, or the whole node, from lookups.
//!
//! It is a critical check that is not run and stays until the mode ends. As a row of the registry, it
//! survives a restart of the agent. Its ID, name and type are Consul's, because clients recognise it by them.

use lictor_registry::{
    model::{
        Check, CheckId, MAINTENANCE, NODE_MAINTENANCE, NodeName, Origin, SERVICE_MAINTENANCE, SERVICE_MAINTENANCE_NAME,
        Service, ServiceId, Status,
    },
    state::State,
};
use smol_str::{SmolStr, format_smolstr};
use tokio::time::Instant;

use super::{
    Agent, AgentError, LocalChange,
    local_table::{LOCAL_ROWS_MAX, LocalTable},
};

const NO_REASON_SERVICE: &str =
    "Maintenance mode is enabled for this service, but no reason was provided. This is a default message.";
const NO_REASON_NODE: &str =
    "Maintenance mode is enabled for this node, but no reason was provided. This is a default message.";

impl Agent {
    /// Enables maintenance mode for a service with a reason (empty: a default text), or disables it with
    /// `None`. The change is durable on return. If the mode is enabled already, the first reason stays.
    ///
    /// # Errors
    /// No service with that ID is registered here, or the table
    /// is full. Also the errors of [`Agent::register_service`].
    pub async fn set_service_maintenance(&self, id: &ServiceId, reason: Option<&str>) -> Result<(), AgentError> {
        let service = self.service(id).ok_or_else(|| AgentError::NoService(id.clone()))?;
        self.set_maintenance(service_maintenance(&service, reason), Some(&service), reason.is_some()).await
    }

    /// Enables or disables maintenance mode for the node, which makes all of its services unhealthy.
    ///
    /// # Errors
    /// The table is full. Also the errors of [`Agent::register_service`].
    pub async fn set_node_maintenance(&self, reason: Option<&str>) -> Result<(), AgentError> {
        let row = Check {
            id: NODE_MAINTENANCE.into(),
            name: "Node Maintenance Mode".into(),
            notes: notes(reason, NO_REASON_NODE),
            ..on_node(&self.node().name)
        };
        self.set_maintenance(row, None, reason.is_some()).await
    }

    async fn set_maintenance(&self, row: Check, service: Option<&Service>, on: bool) -> Result<(), AgentError> {
        if !on {
            self.ensure_writable()?;
        }
        let state = self.inner.reader.load_full();
        let commit = self.change(|local| {
            // The owner decides, whoever has registered a check with this ID.
            self.authorize_in(local, LocalChange::Service(&row.service_id))?;
            let mut group = row.service_id.key();
            if on {
                local.enter_maintenance(row, service, &state, Instant::now())?;
            } else {
                group = local.remove_check(&row.id, &state);
            }
            Ok::<_, AgentError>(local.pending_commit(group))
        })?;
        drop(state);
        self.acknowledge(commit).await?;
        tracing::info!(service = service.map(|service| service.id.as_str()), on, "maintenance mode");
        Ok(())
    }
}

/// The check that a service has in maintenance mode.
pub fn service_maintenance(service: &Service, reason: Option<&str>) -> Check {
    Check {
        id: CheckId(format_smolstr!("{SERVICE_MAINTENANCE}{}", service.id)),
        name: SERVICE_MAINTENANCE_NAME.into(),
        notes: notes(reason, NO_REASON_SERVICE),
        service_id: service.id.clone(),
        service_name: service.name.clone(),
        ..on_node(&service.node)
    }
}

fn on_node(node: &NodeName) -> Check {
    Check {
        node: node.clone(),
        kind: MAINTENANCE.into(),
        status: Status::Critical,
        origin: Origin::Agent,
        ..Check::default()
    }
}

fn notes(reason: Option<&str>, default: &'static str) -> SmolStr {
    reason.filter(|reason| !reason.is_empty()).unwrap_or(default).into()
}

impl LocalTable {
    fn enter_maintenance(
        &mut self,
        row: Check,
        service: Option<&Service>,
        state: &State,
        now: Instant,
    ) -> Result<(), AgentError> {
        if let Some(service) = service.filter(|service| !self.services.contains_key(&service.id.key())) {
            return Err(AgentError::NoService(service.id.clone()));
        }
        match self.checks.get(&row.id.key()) {
            Some(check) if check.is_maintenance_mode() && check.row.service_id.key() == row.service_id.key() => {
                return Ok(());
            }
            // A registration may have taken the ID, also that of another service.
            Some(_) => drop(self.remove_check(&row.id, state)),
            None => {}
        }
        if self.checks.len() >= LOCAL_ROWS_MAX {
            return Err(AgentError::TooMany(LOCAL_ROWS_MAX));
        }

        self.add_reported_check(row, now);
        Ok(())
    }
}
