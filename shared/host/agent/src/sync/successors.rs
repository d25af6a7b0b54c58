//! If the end of an instance and its successor are in the queue together, as after an outage, the successor is written first. Their
//! endpoint then stays in the lookups.

use std::collections::BTreeSet;

use lictor_registry::{
    model::{Key, Status},
    state::{Endpoint, State},
};

use crate::local_table::LocalTable;

impl LocalTable {
    /// The endpoints that these groups bring into lookups when they are written.
    pub(super) fn arriving<'a>(&self, groups: impl Iterator<Item = &'a Key>, base: &State) -> BTreeSet<Endpoint> {
        let new = groups.filter(|group| self.healthy_in(base, group).is_none());
        new.filter_map(|group| self.healthy_here(group)).collect()
    }

    /// The endpoint that a group takes out of lookups when it is written.
    pub(super) fn departing(&self, group: &Key, base: &State) -> Option<Endpoint> {
        if self.healthy_here(group).is_some() { None } else { self.healthy_in(base, group) }
    }

    fn healthy_here(&self, group: &Key) -> Option<Endpoint> {
        let service = self.services.get(group)?;
        let has_failed = self.checks_of(group).any(|check| check.row.status == Status::Critical);
        (!has_failed).then(|| Endpoint::of(&self.node, service))
    }

    fn healthy_in(&self, base: &State, group: &Key) -> Option<Endpoint> {
        let service = base.node_service(&self.node.name, group.as_str())?;
        let has_failed = base.checks_about(&self.node.name.key(), group).any(|check| check.status == Status::Critical);
        (!has_failed).then(|| Endpoint::of(&self.node, service))
    }
}
