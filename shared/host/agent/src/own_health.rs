//! The present health and roles of this host's instances, which other hosts need while the servers cannot tell them.

use std::{collections::BTreeSet, sync::Arc};

use lictor_registry::model::{CheckTag, Key, Origin, Service, Status};

use crate::{
    Agent,
    local_table::{LocalCheck, LocalTable, group_of},
};

/// The instances that are registered at an agent.
#[derive(Clone, Debug, Default)]
pub struct OwnHealth {
    pub healthy: Vec<Arc<Service>>,
    /// Those with a critical check of the service.
    pub failing: Vec<Arc<Service>>,
    /// Whether a check of the node is critical.
    pub is_node_failing: bool,
    /// Whether the agent has all registrations of the earlier process.
    pub is_whole: bool,
}

impl OwnHealth {
    /// Whether the lists would have this row of the registry if it were still registered.
    pub fn would_know(&self, row: &Service) -> bool {
        match row.origin {
            Origin::Agent => self.is_whole,
            Origin::File => true,
            Origin::Catalog => false,
        }
    }
}

impl Agent {
    pub fn own_health(&self) -> OwnHealth {
        let local = self.inner.local();
        let critical = local.checks.values().filter(|check| local.is_failing(check));
        let groups: BTreeSet<Key> = critical.map(|check| group_of(&check.row)).collect();
        let (failing, healthy) = local.services.values().cloned().partition(|own| groups.contains(&own.id.key()));
        OwnHealth { healthy, failing, is_node_failing: groups.contains(&Key::default()), is_whole: local.is_whole }
    }

    /// The tag of each check that has one, with its instance.
    pub fn own_roles(&self) -> Vec<(Arc<Service>, CheckTag)> {
        let local = self.inner.local();
        let role = |check: &LocalCheck| {
            let tag = check.row.own_role()?;
            Some((local.services.get(&group_of(&check.row))?.clone(), tag.clone()))
        };
        local.checks.values().filter_map(role).collect()
    }
}

impl LocalTable {
    /// A new check is critical until it passes. One of an earlier process may have a better status in the registry.
    fn is_failing(&self, check: &LocalCheck) -> bool {
        let is_new = self.adopted || (check.row.origin == Origin::Agent && check.registrant.is_some());
        check.row.status == Status::Critical && (check.status_is_known || is_new)
    }
}
