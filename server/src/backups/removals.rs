//! Names what a restore removes and no agent brings back: drains, and instances without an agent.

use std::collections::{HashMap, HashSet};

use lictor_base::time::Time;
use lictor_registry::{
    model::{Drain, Key, Node, SERF_HEALTH, Selector, Service},
    state::{Record, State},
};

use super::warnings::listing;

/// The drains and instances of an archive, by [`Selector::key`].
#[derive(Default)]
pub struct ArchivedRows {
    /// The weight and the end of each drain.
    drains: HashMap<(Key, Key, Key), (Option<u32>, Time)>,
    instances: HashSet<(Key, Key, Key)>,
}

impl ArchivedRows {
    pub fn add(&mut self, record: &Record) {
        match record {
            Record::Drain(drain) => _ = self.drains.insert(drain.selector.key(), (drain.weight, drain.until)),
            Record::Service(service) => _ = self.instances.insert(selector(service).key()),
            _ => {}
        }
    }

    /// Logs each row that only `present` has, and returns the warnings for the operator.
    pub fn report_removals(&self, present: &State) -> Vec<String> {
        let mut drains = Vec::new();
        for drain in present.drains().filter(|drain| !self.continues(drain)) {
            tracing::warn!(drain = %drain.selector, "restore removes a drain");
            drains.push(drain.selector.to_string());
        }

        let mut instances = Vec::new();
        let nodes = present.nodes().filter(|node| is_agentless(node, present));
        for service in nodes.flat_map(|node| present.node_services(&node.name)) {
            let instance = selector(service);
            if !self.instances.contains(&instance.key()) {
                tracing::warn!(%instance, "restore removes an agentless instance");
                instances.push(format!("{} ({}/{})", service.name, service.node, service.id));
            }
        }

        let warnings = [
            listing("the restore removes these drains", &drains, "Repeat `lictor drain` for those that you still need"),
            listing("the restore removes these agentless instances", &instances, "Register them again"),
        ];
        warnings.into_iter().flatten().collect()
    }

    /// Whether the archive has a drain with the same effect, for at least as long.
    fn continues(&self, drain: &Drain) -> bool {
        let archived = self.drains.get(&drain.selector.key());
        archived.is_some_and(|(weight, until)| *weight == drain.weight && *until >= drain.until)
    }
}

fn selector(service: &Service) -> Selector {
    Selector { service: service.name.clone(), node: service.node.clone(), id: service.id.clone() }
}

fn is_agentless(node: &Node, state: &State) -> bool {
    node.is_external() && state.node_check(&node.name, SERF_HEALTH).is_none()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_drain_that_was_extended_or_changed_does_not_continue() {
        let drain = |weight, until| Drain { weight, until: Time(until), ..Drain::default() };
        let mut archived = ArchivedRows::default();
        archived.add(&Record::Drain(drain(None, 5).into()));
        for (weight, until, expected) in [(None, 5, true), (None, 6, false), (Some(1), 5, false)] {
            assert_eq!(archived.continues(&drain(weight, until)), expected, "{weight:?} {until}");
        }
    }
}
