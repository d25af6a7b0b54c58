//! The state of each `lictor kubernetes sync`. It is in keys and sessions, so only servers know it.

use lictor_acl::{Level, Resource, Rights};
use lictor_doctor::{
    Symptom,
    kubernetes::{CLUSTER_META, SyncReport, lock_key, silent_sync},
};
use lictor_registry::{
    model::Node,
    state::{State, StateWithKeys},
};

/// Whether a sync owns the node, and none follows its cluster now. Only the holder of the lock keeps a session.
pub(super) fn has_silent_sync(state: &State, node: &Node) -> bool {
    node.meta.contains_key(CLUSTER_META) && state.node_sessions(&node.name).is_empty()
}

pub(super) fn symptoms(state: &StateWithKeys, rights: &Rights) -> Vec<Symptom> {
    let mut symptoms = Vec::new();
    for node in state.nodes().filter(|node| rights.allow(Resource::Node, Level::Read, &node.name)) {
        let Some(cluster) = node.meta.get(CLUSTER_META) else { continue };
        if has_silent_sync(state, node) {
            symptoms.push(silent_sync(cluster, &node.name));
        }
        if let Some(lock) = state.key(&lock_key(cluster))
            && rights.allow(Resource::Key, Level::Read, &lock.key)
            && let Ok(report) = serde_json::from_slice::<SyncReport>(&lock.value)
        {
            symptoms.extend(report.symptoms(cluster));
        }
    }
    symptoms
}
