//! Names what a restore removes and no agent brings back: drains, instances without an agent, and the denials of the mesh.

use std::collections::{HashMap, HashSet};

use lictor_base::time::Time;
use lictor_mesh::{Action, Intention, intentions};
use lictor_registry::{
    model::{Drain, EntryKind, Key, Node, SERF_HEALTH, Selector, Service},
    state::{MeshRow, Record, State},
};

/// The most bytes of names in a warning. It has to fit into an HTTP header.
const MAX_LIST_BYTES: usize = 4096;

/// The drains and instances of an archive, by [`Selector::key`].
#[derive(Default)]
pub struct ArchivedRows {
    /// The weight and the end of each drain.
    drains: HashMap<(Key, Key, Key), (Option<u32>, Time)>,
    instances: HashSet<(Key, Key, Key)>,
    /// By source and destination.
    denials: HashSet<(Key, Key)>,
}

impl ArchivedRows {
    pub fn add(&mut self, record: &Record) {
        match record {
            Record::Drain(drain) => _ = self.drains.insert(drain.selector.key(), (drain.weight, drain.until)),
            Record::Service(service) => _ = self.instances.insert(selector(service).key()),
            Record::Mesh(MeshRow::Entry(entry)) if entry.id.kind == EntryKind::ServiceIntentions => {
                self.denials.extend(Intention::all_of(entry).filter_map(|intention| denial(&intention)));
            }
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

        let mut denials = Vec::new();
        // A further datacenter has those of the primary one, before and after.
        for intention in intentions(present).into_iter().filter(|_| !present.replicates_mesh()) {
            if denial(&intention).is_some_and(|pair| !self.denials.contains(&pair)) {
                let intention = format!("{} => {}", intention.source.name, intention.destination());
                tracing::warn!(%intention, "restore removes a denial of the mesh");
                denials.push(intention);
            }
        }

        let warnings = [
            warning(
                "denials of the mesh",
                &denials,
                "Repeat `lictor intention create -deny` for those that you still need",
            ),
            warning("drains", &drains, "Repeat `lictor drain` for those that you still need"),
            warning("agentless instances", &instances, "Register them again"),
        ];
        warnings.into_iter().flatten().collect()
    }

    /// Whether the archive has a drain with the same effect, for at least as long.
    fn continues(&self, drain: &Drain) -> bool {
        let archived = self.drains.get(&drain.selector.key());
        archived.is_some_and(|(weight, until)| *weight == drain.weight && *until >= drain.until)
    }
}

fn denial(intention: &Intention) -> Option<(Key, Key)> {
    (intention.source.action == Action::Deny)
        .then(|| (Key::new(&intention.source.name), Key::new(intention.destination())))
}

fn selector(service: &Service) -> Selector {
    Selector { service: service.name.clone(), node: service.node.clone(), id: service.id.clone() }
}

fn is_agentless(node: &Node, state: &State) -> bool {
    node.is_external() && state.node_check(&node.name, SERF_HEALTH).is_none()
}

fn warning(kind: &str, names: &[String], advice: &str) -> Option<String> {
    if names.is_empty() {
        return None;
    }

    let mut list = String::new();
    for (number, name) in names.iter().enumerate() {
        if number > 0 {
            list.push_str(", ");
        }
        if list.len() + name.len() > MAX_LIST_BYTES {
            list = format!("{list}and {} more in the leader's log", names.len() - number);
            break;
        }
        list.push_str(name);
    }
    Some(format!("the restore removes these {kind}: {list}. {advice}"))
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

    #[test]
    fn a_long_list_refers_to_the_log() {
        let text = warning("drains", &vec!["x".repeat(1000); 10], "").unwrap();
        assert!(text.contains("x, and 6 more in the leader's log"), "{text}");
    }
}
