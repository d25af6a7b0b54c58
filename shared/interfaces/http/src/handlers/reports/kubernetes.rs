//! The state of each `lictor kubernetes sync`. It is in keys and sessions, so only servers know it.

use lictor_acl::{Level, Resource, Rights};
use lictor_doctor::{
    Symptom,
    kubernetes::{CLUSTER_META, SyncReport, lock_key, silent_sync},
};
use lictor_registry::{model::Node, state::StateWithKeys};

/// Whether a sync owns the node, and none keeps it current now. This decides for `doctor`, `why` and the metric.
pub(super) fn has_silent_sync(state: &StateWithKeys, node: &Node) -> bool {
    let Some(cluster) = node.meta.get(CLUSTER_META) else { return false };
    let holder = state.key(&lock_key(cluster)).and_then(|lock| lock.session);
    match holder.and_then(|id| state.session(id)) {
        // After a change of `-node`, the holder no longer writes the former node.
        Some(session) => session.node.key() != node.name.key(),
        None => true,
    }
}

/// The number of nodes with a silent sync. Takes a pass over all nodes, and reads one key for each sync.
pub(crate) fn count_silent_syncs(state: &StateWithKeys) -> usize {
    state.nodes().filter(|node| has_silent_sync(state, node)).count()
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
