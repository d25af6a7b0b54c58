//! The `autopilot` stanza: the cluster's configuration until an operator changes it.

use lictor_registry::model::Autopilot;

use crate::layer::Partial;

pub(crate) fn autopilot(given: &Partial) -> Autopilot {
    let default = Autopilot::default();
    Autopilot {
        cleanup_dead_servers: given.cleanup_dead_servers.unwrap_or(default.cleanup_dead_servers),
        last_contact_threshold: given.last_contact_threshold.unwrap_or(default.last_contact_threshold),
        max_trailing_logs: given.max_trailing_logs.unwrap_or(default.max_trailing_logs),
        min_quorum: given.min_quorum.unwrap_or(default.min_quorum),
        server_stabilization_time: given.server_stabilization_time.unwrap_or(default.server_stabilization_time),
        ..default
    }
}
