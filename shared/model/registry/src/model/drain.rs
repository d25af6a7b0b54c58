//! Drains: an operator takes instances of a service out of traffic, or changes their weight, for some time.

use std::time::Duration;

use lictor_base::time::Time;
use serde::{Deserialize, Serialize};
use smol_str::{SmolStr, format_smolstr};

use super::{
    Check, CheckId, Key, MAINTENANCE, NodeName, Service, ServiceId, ServiceName, Status, Weights, timeline::Stamp,
};

/// The ID of the check for a node's maintenance mode, as in Consul.
pub const NODE_MAINTENANCE: &str = "_node_maintenance";
/// The beginning of the ID of a check for a service's maintenance. Consul's clients recognize such checks by it.
pub const SERVICE_MAINTENANCE: &str = "_service_maintenance:";
/// The name of such checks.
pub const SERVICE_MAINTENANCE_NAME: &str = "Service Maintenance Mode";
/// Distinguishes the ID of a drain's check from that of the same instance's maintenance mode.
const DRAIN_SUFFIX: &str = ":_drain";

/// Selects instances of a service, also those that are registered later.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Selector {
    pub service: ServiceName,
    /// Empty: any node.
    pub node: NodeName,
    /// Empty: any ID.
    pub id: ServiceId,
}

impl Selector {
    /// The folded service, node and ID.
    pub fn key(&self) -> (Key, Key, Key) {
        (self.service.key(), self.node.key(), self.id.key())
    }

    pub fn selects(&self, service: &Service) -> bool {
        self.has(&service.name, &service.node, &service.id)
    }

    /// Whether it selects all that the other one does.
    pub fn covers(&self, other: &Self) -> bool {
        self.has(&other.service, &other.node, &other.id)
    }

    fn has(&self, service: &str, node: &str, id: &str) -> bool {
        let fits = |wanted: &str, name: &str| wanted.is_empty() || Key::compare(wanted, name).is_eq();
        Key::compare(&self.service, service).is_eq() && fits(&self.node, node) && fits(&self.id, id)
    }
}

/// As it appears in messages.
impl std::fmt::Display for Selector {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "service {:?}", self.service.as_str())?;
        let mut parts = [("with ID", self.id.as_str()), ("on node", self.node.as_str())].into_iter();
        parts.try_for_each(|(what, name)| if name.is_empty() { Ok(()) } else { write!(formatter, " {what} {name:?}") })
    }
}

/// A drain. It outlasts the instances that it selects.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Drain {
    pub selector: Selector,
    /// The weight of the instances; `None`: they get no traffic.
    pub weight: Option<u32>,
    pub reason: SmolStr,
    /// When it ends.
    pub until: Time,
    /// Its beginning and its author.
    pub stamp: Stamp,
}

impl Drain {
    /// The duration of a drain that names none.
    pub const DEFAULT_DURATION: Duration = Duration::from_mins(30);

    /// The ID of the check by which a drain takes this instance out of traffic.
    pub fn check_id(service_id: &str) -> CheckId {
        CheckId(format_smolstr!("{SERVICE_MAINTENANCE}{service_id}{DRAIN_SUFFIX}"))
    }
}

impl Check {
    /// Whether it stands for maintenance mode or a drain.
    pub fn is_maintenance(&self) -> bool {
        self.kind == MAINTENANCE || self.id.as_str() == NODE_MAINTENANCE || self.id.starts_with(SERVICE_MAINTENANCE)
    }

    /// Whether an operator has set it. It is then no part of a registration, and outlasts the next one. A client's own check may
    /// have the ID or the kind of maintenance, too.
    pub fn is_set_by_operator(&self) -> bool {
        self.is_maintenance()
            && self.status == Status::Critical
            && self.runs.is_none()
            && self.definition.get().is_none()
    }

    /// Whether it stands for a drain. The servers keep such a check, not the node's agent.
    pub fn is_drain(&self) -> bool {
        let service_id = self.id.strip_circumfix(SERVICE_MAINTENANCE, DRAIN_SUFFIX);
        service_id.is_some_and(|id| Key::compare(id, &self.service_id).is_eq())
    }
}

impl Service {
    /// The weights that clients see. A drain never gives an instance with a warning more weight than it has registered.
    pub fn effective_weights(&self) -> Weights {
        let drained = |passing: u32| Weights { passing, warning: self.weights.warning.min(passing) };
        self.drain_weight.map_or(self.weights, drained)
    }
}
