//! Compares the local table with a view of the registry, and creates the commands that remove the differences.
//!
//! Pure. Works on one group at a time (a service with its checks, or the node with its own checks), so
//! that each group is updated as a whole. Rows that the leader manages on this node (`serfHealth`, drains, a
//! server's `consul` service) are ignored. All other rows that the local table does not have are removed.

use std::{borrow::Cow, collections::BTreeSet};

use lictor_registry::{
    command::{Command, Deregistration, Registration},
    model::{Check, CheckTag, Key, Node, SERF_HEALTH, SERVER_SERVICE, Service},
    state::State,
};
use smol_str::SmolStr;
use tokio::time::Instant;

use super::local_table::{LocalCheck, LocalTable, group_of};
use crate::local_table::is_node_group;

impl LocalTable {
    /// The groups that differ from the view.
    pub(super) fn groups_that_differ(&self, state: &State, now: Instant) -> BTreeSet<Key> {
        let mut groups = BTreeSet::new();
        if self.node_differs(state) {
            groups.insert(Key::default());
        }
        for (key, service) in &self.services {
            let found = state.node_service(&self.node.name, &service.id);
            if found.is_none_or(|found| self.service_differs(key, service, found, state)) {
                groups.insert(key.clone());
            }
        }
        for check in self.checks.values() {
            let found = state.node_check(&self.node.name, &check.row.id);
            if found.is_none_or(|found| check_differs(check, found, now)) {
                groups.insert(group_of(&check.row));
            }
        }
        groups.extend(state.node_services(&self.node.name).filter(|s| self.is_foreign(s)).map(|s| s.id.key()));
        groups.extend(state.node_checks(&self.node.name).filter(|c| self.is_foreign_check(c)).map(|c| group_of(c)));
        groups
    }

    /// The commands that make a group in the view match the local table, in order; empty if it matches.
    pub(super) fn commands(&self, group: &Key, state: &State, now: Instant) -> Vec<Command> {
        let mut commands = Vec::new();
        let node = &self.node.name;
        let found = state.node_service(node, group.as_str());
        if let Some(found) = found.filter(|found| self.is_foreign(found)) {
            // Also removes the service's checks.
            return vec![Command::Deregister(Deregistration::Service(node.clone(), found.id.clone()))];
        }
        let node_key = node.key();
        let foreign = state.checks_about(&node_key, group).filter(|c| self.is_foreign_check(c));
        commands.extend(foreign.map(|c| Command::Deregister(Deregistration::Check(node.clone(), c.id.clone()))));

        let wanted = self.services.get(group);
        let service =
            wanted.filter(|wanted| found.is_none_or(|found| self.service_differs(group, wanted, found, state)));
        let service = service.map(|wanted| {
            let tags = self.wanted_tags(group, wanted, found.map(|found| &**found), state).into_owned();
            Service { tags, ..Service::clone(wanted) }
        });
        let differs = |check: &&LocalCheck| {
            state.node_check(node, &check.row.id).is_none_or(|found| check_differs(check, found, now))
        };
        let checks: Vec<Check> = self.checks_of(group).filter(differs).map(|check| Check::clone(&check.row)).collect();

        // Groups are written concurrently, so the first write must create a missing node.
        let update_node = state.node(node).is_none() || (is_node_group(group) && self.node_differs(state));
        let writes_node = update_node && is_node_group(group);
        if writes_node || service.is_some() || !checks.is_empty() {
            let registration =
                Registration { node: self.node.clone(), skip_node_update: !update_node, service, checks };
            commands.push(Command::Register(Box::new(registration)));
        }
        commands
    }

    /// The commands that give a group its wanted state, whatever state it has. They remove no single check.
    pub(super) fn unconditional_commands(&self, group: &Key, now: Instant) -> Vec<Command> {
        if is_node_group(group) || self.services.contains_key(group) {
            return self.commands(group, &State::default(), now);
        }
        vec![Command::Deregister(Deregistration::Service(self.node.name.clone(), group.as_str().into()))]
    }

    fn node_differs(&self, state: &State) -> bool {
        let Some(found) = state.node(&self.node.name) else { return true };
        let Node {
            name,
            id,
            address,
            tagged_addresses,
            meta,
            locality,
            sent_empty: _,
            create_index: _,
            modify_index: _,
        } = &self.node;
        *name != found.name
            || (id.is_some() && *id != found.id)
            || *address != found.address
            || *tagged_addresses != found.tagged_addresses
            || *meta != found.meta
            || *locality != found.locality
    }

    /// The tags that the registry should have. They include those of checks.
    fn wanted_tags<'a>(
        &self,
        group: &Key,
        wanted: &'a Service,
        found: Option<&'a Service>,
        state: &State,
    ) -> Cow<'a, [SmolStr]> {
        let registered = match found {
            // Other clients may change these tags.
            Some(found) if wanted.enable_tag_override && !self.overwrites_tags(group) => {
                CheckTag::others(&found.tags, &state.check_tags(found))
            }
            _ => Cow::from(&wanted.tags),
        };
        let checks: Vec<&CheckTag> = self.checks_of(group).filter_map(|check| check.row.tag.as_deref()).collect();
        if checks.is_empty() {
            return registered;
        }
        CheckTag::apply(&registered, &checks, found.map_or(&[], |found| &found.tags)).into_owned().into()
    }

    fn service_differs(&self, group: &Key, wanted: &Service, found: &Service, state: &State) -> bool {
        wanted.id != found.id
            || wanted.name != found.name
            || *self.wanted_tags(group, wanted, Some(found), state) != found.tags
            || wanted.address != found.address
            || wanted.port != found.port
            || wanted.ports != found.ports
            || wanted.locality != found.locality
            || wanted.meta != found.meta
            || wanted.tagged_addresses != found.tagged_addresses
            || wanted.weights != found.weights
            || wanted.enable_tag_override != found.enable_tag_override
            || wanted.mesh != found.mesh
            || wanted.origin != found.origin
    }

    /// Whether a service on this node was registered neither by this agent nor by the leader.
    fn is_foreign(&self, found: &Service) -> bool {
        let managed_by_leader = self.is_server && &*found.id == SERVER_SERVICE;
        !managed_by_leader && !self.services.contains_key(&found.id.key())
    }

    fn is_foreign_check(&self, found: &Check) -> bool {
        let managed_by_leader =
            &*found.id == SERF_HEALTH || found.is_drain() || (self.is_server && &*found.service_id == SERVER_SERVICE);
        !managed_by_leader && !self.checks.contains_key(&found.id.key())
    }
}

/// If only the output differs, the check is written when `output_due` has passed.
fn check_differs(wanted: &LocalCheck, found: &Check, now: Instant) -> bool {
    let output_counts = wanted.output_due.is_some_and(|due| due <= now);
    let wanted = &wanted.row;
    wanted.id != found.id
        || wanted.name != found.name
        || !wanted.decides_as(found)
        || wanted.result().is_some_and(|result| Some(result) != found.result())
        || wanted.notes != found.notes
        || (output_counts && wanted.output != found.output)
        || wanted.service_id != found.service_id
        || wanted.service_name != found.service_name
        || wanted.kind != found.kind
        || wanted.interval != found.interval
        || wanted.timeout != found.timeout
        || wanted.definition != found.definition
        || wanted.runs != found.runs
        || wanted.origin != found.origin
}
