//! Compares states by the bytes of their snapshots.

use lictor_registry::state::StateWithKeys;

use crate::raft::{SnapshotMeta, snapshot};

/// The state as a snapshot in memory.
pub(in crate::raft::tests::simulation) fn bytes(state: &StateWithKeys) -> Vec<u8> {
    let mut frames = snapshot::begin(Vec::new(), &SnapshotMeta::default()).unwrap();
    state.records().for_each(|record| frames.push(&lictor_proto::encode_record(&record)).unwrap());
    std::mem::take(frames.output())
}
