//! The states that the web UI and `lictor status` show. Consul's API reports a drain or maintenance mode as a critical
//! check; here it is `drained`, so that it neither looks like a failure nor hides one.
//!
//! `tests/page/production/states.py` has the cases on which the command and all views must agree.

use std::{collections::BTreeSet, sync::Arc};

use lictor_acl::Rights;
use lictor_registry::{
    model::{Check, MAINTENANCE, Node, SERVER_SERVICE, Status},
    state::{Hint, State},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The state of a check, an instance or a node. Among the states of several checks, the greatest applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Condition {
    Passing,
    Warning,
    /// Gossip reports a failure that the servers have not confirmed.
    Doubted,
    Critical,
    /// Overrides a failure, because an instance is usually drained in order to stop it.
    Drained,
}

impl Condition {
    pub fn of_check(check: &Check) -> Self {
        match check.status {
            _ if check.kind == MAINTENANCE => Self::Drained,
            Status::Passing => Self::Passing,
            Status::Warning => Self::Warning,
            Status::Critical => Self::Critical,
        }
    }

    pub fn of_checks<'a>(checks: impl Iterator<Item = &'a Arc<Check>>) -> Self {
        checks.map(|check| Self::of_check(check)).max().unwrap_or(Self::Passing)
    }

    pub fn with_hint(self, hint: Option<Hint>) -> Self {
        match hint {
            Some(Hint::HostGone | Hint::Reported) => self.max(Self::Doubted),
            Some(Hint::Reachable | Hint::Role) | None => self,
        }
    }

    /// The condition of a node, without the checks of its services.
    ///
    /// A node that has not failed is drained if all its visible instances are. The servers' own service cannot be drained.
    pub fn of_node(node: &Node, hint: Option<Hint>, state: &State, rights: &Rights) -> Self {
        let mut own = Self::Passing.with_hint(hint);
        let mut drained = BTreeSet::new();
        for check in state.node_checks(&node.name) {
            let is_overruled = hint == Some(Hint::Reachable) && check.is_liveness();
            if check.service_id.is_empty() && !is_overruled {
                own = own.max(Self::of_check(check));
            } else if check.kind == MAINTENANCE {
                drained.insert(check.service_id.as_str());
            }
        }
        if own >= Self::Doubted || drained.is_empty() {
            return own;
        }

        let services = state.node_services(&node.name).filter(|service| service.name.as_str() != SERVER_SERVICE);
        let mut services = services.filter(|service| rights.sees_instance(&node.name, &service.name)).peekable();
        let is_drained = services.peek().is_some() && services.all(|service| drained.contains(service.id.as_str()));
        if is_drained { Self::Drained } else { own }
    }

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Passing => "passing",
            Self::Warning => "warning",
            Self::Doubted => "doubted",
            Self::Critical => "critical",
            Self::Drained => "drained",
        }
    }
}

/// The state of a service, the worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Health {
    Down,
    Degraded,
    Drained,
    Warning,
    Passing,
}

/// Numbers of instances, nodes or checks. Those with a drain or in maintenance mode count only as drained.
#[derive(Clone, Copy, Default, PartialEq, Eq, Deserialize, Serialize, JsonSchema)]
#[serde(rename = "StateCounts", rename_all = "PascalCase")]
pub struct Counts {
    pub passing: usize,
    pub warning: usize,
    pub critical: usize,
    pub drained: usize,
    /// Only in the description of an outage, and only if there are some.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub doubted: usize,
}

fn is_zero(count: &usize) -> bool {
    *count == 0
}

impl Counts {
    pub(crate) fn of(conditions: impl Iterator<Item = Condition>) -> Self {
        let mut counts = Self::default();
        for condition in conditions {
            counts.add(condition);
        }
        counts
    }

    pub(crate) fn add(&mut self, condition: Condition) {
        match condition {
            Condition::Passing => self.passing += 1,
            Condition::Warning => self.warning += 1,
            Condition::Doubted => self.doubted += 1,
            Condition::Critical => self.critical += 1,
            Condition::Drained => self.drained += 1,
        }
    }

    /// The state of a service with these instances. A doubted one counts as failing. The clients of a vacant role get no instance,
    /// however many others are healthy.
    pub fn health(self, has_vacant_role: bool) -> Health {
        match self {
            _ if has_vacant_role => Health::Down,
            Self { passing: 0, warning: 0, critical: 0, doubted: 0, .. } => Health::Drained,
            Self { passing: 0, warning: 0, .. } => Health::Down,
            Self { critical: 1.., .. } | Self { doubted: 1.., .. } => Health::Degraded,
            Self { warning: 1.., .. } => Health::Warning,
            _ => Health::Passing,
        }
    }
}

/// Numbers of services by their state in `lictor status`.
#[derive(Default, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct ServiceCounts {
    down: usize,
    degraded: usize,
    drained: usize,
    warning: usize,
    passing: usize,
}

impl ServiceCounts {
    pub fn of(services: impl Iterator<Item = Health>) -> Self {
        let mut counts = Self::default();
        for health in services {
            match health {
                Health::Down => counts.down += 1,
                Health::Degraded => counts.degraded += 1,
                Health::Drained => counts.drained += 1,
                Health::Warning => counts.warning += 1,
                Health::Passing => counts.passing += 1,
            }
        }
        counts
    }
}
