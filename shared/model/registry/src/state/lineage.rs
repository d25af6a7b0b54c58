//! The place of a state in the lineage of its registry (see `crate::lineage`).
//!
//! A server's state has the cluster's ID and the latest epochs. A sidecar's state needs only its own position.

use lictor_base::{cluster::ClusterId, time::Time};

use super::{Record, State};
use crate::lineage::{Epoch, EpochCause, EpochId, Lineage, Position};

impl State {
    /// Identifies this state.
    pub fn position(&self) -> Position {
        Position { index: self.index, ..self.lineage.position() }
    }

    /// How this state came about.
    pub fn lineage(&self) -> Lineage {
        Lineage { index: self.index, restored: self.indexes.restored, ..self.lineage.clone() }
    }

    /// How often a restore or another lineage has replaced the view that this state comes from. While the number stays
    /// the same, later states of the view have higher indexes and contain the changes of earlier ones.
    pub fn replacements(&self) -> u64 {
        self.replacements
    }

    /// Begins an epoch, before its first entry is applied.
    pub fn begin_epoch(&mut self, epoch: Epoch) {
        self.lineage.begin(epoch);
    }

    /// Moves a sidecar's state to the position of the server's state that it copies.
    pub(super) fn move_to(&mut self, position: Position) {
        self.index = position.index;
        if self.position() != position {
            let epoch = position.epoch.map(|id| Epoch { id, start: position.index, cause: EpochCause::Command });
            self.lineage.epochs = epoch.into_iter().collect();
        }
    }

    /// The cluster's ID, from level 2 on.
    pub fn cluster(&self) -> Option<ClusterId> {
        self.lineage.cluster
    }

    /// Tells a sidecar's state its cluster. Changes and parts do not name it.
    pub fn set_cluster(&mut self, cluster: Option<ClusterId>) {
        self.lineage.cluster = cluster;
    }

    /// Executes [`Command::Identify`](crate::command::Command::Identify). The new epoch is the first one for a server
    /// whose state was stored by 0.1.0.
    pub(super) fn identify(&mut self, cluster: ClusterId, time: Time) {
        self.lineage.cluster.get_or_insert(cluster);
        let (high, low) = cluster.0.as_u64_pair();
        let id = EpochId::derive(&[high, low, self.index.0, time.0]);
        self.begin_epoch(Epoch { id, start: self.index, cause: EpochCause::Command });
    }

    /// The record of the lineage, unless that is empty.
    pub(super) fn lineage_record(&self) -> Option<Record> {
        (self.lineage.cluster.is_some() || !self.lineage.epochs.is_empty()).then(|| Record::Lineage(self.lineage()))
    }

    /// Takes a loaded lineage. Release 0.1.0 keeps the record without updating it, so its epochs count only if it has
    /// the index of the state.
    pub(super) fn load_lineage(&mut self, loaded: Lineage) {
        let epochs = if loaded.index == self.index { loaded.epochs } else { [].into() };
        self.lineage = Lineage { cluster: loaded.cluster, epochs, ..Lineage::default() };
    }
}
