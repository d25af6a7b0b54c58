//! Finds the instances of this host that other hosts should leave out while the servers cannot tell them.

use std::collections::BTreeSet;

use lictor_registry::{
    model::{Key, Origin, Service, Status},
    state::State,
};

use crate::{
    Agent,
    local_table::{LocalCheck, LocalTable, group_of, is_node_group},
};

impl Agent {
    /// The IDs of the services that are critical, or no longer registered where the servers' last state has them. The empty ID
    /// stands for the node. Failures that this state lacks come first.
    ///
    /// A deregistered service in `reported` stays in the result after the servers have removed it.
    pub fn failures(&self, reported: &BTreeSet<Key>) -> Vec<Key> {
        let base = self.inner.reader.base();
        let local = self.inner.local();

        let critical = local.checks.values().filter(|check| local.is_failing(check));
        let mut failed: BTreeSet<Key> = critical.map(|check| group_of(&check.row)).collect();
        failed.extend(base.node_services(&local.node.name).filter(|row| local.has_ended(row)).map(|row| row.id.key()));
        failed.extend(reported.iter().filter(|id| !is_node_group(id) && !local.services.contains_key(*id)).cloned());
        drop(local);

        let node = self.inner.node.name.key();
        let mut failed: Vec<Key> = failed.into_iter().collect();
        failed.sort_by_cached_key(|id| is_excluded(&base, &node, id));
        failed
    }
}

/// Whether lookups in this state already lack the service.
fn is_excluded(state: &State, node: &Key, id: &Key) -> bool {
    let exists = is_node_group(id) || state.node_service(node.as_str(), id.as_str()).is_some();
    !exists || state.checks_about(node, id).any(|check| check.status == Status::Critical)
}

impl LocalTable {
    /// A new check is critical until it passes. One of an earlier process may have a better status in the registry.
    fn is_failing(&self, check: &LocalCheck) -> bool {
        let is_new = self.adopted || (check.row.origin == Origin::Agent && check.registrant.is_some());
        check.row.status == Status::Critical && (check.status_is_known || is_new)
    }

    /// Whether an instance of the registry was deregistered here, or has moved.
    fn has_ended(&self, row: &Service) -> bool {
        match self.services.get(&row.id.key()) {
            Some(own) => own.name.key() != row.name.key() || own.address != row.address || own.port != row.port,
            None => match row.origin {
                Origin::Agent => self.is_whole,
                Origin::File => true,
                // This agent has never known it.
                Origin::Catalog => false,
            },
        }
    }
}
