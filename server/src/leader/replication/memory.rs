//! Which version of each row has been copied. A `ModifyIndex` identifies a version only within one lineage.

use std::collections::BTreeMap;

use lictor_base::cluster::ClusterId;
use lictor_registry::{
    lineage::{Continuity, Lineage, Position},
    model::Index,
};

use super::rows::RowId;

/// The `ModifyIndex` in the primary datacenter of each copied row.
#[derive(Default)]
pub struct CopiedVersions {
    /// A state of the primary that contains all remembered versions. `None` before the first round.
    position: Option<Position>,
    /// The cluster of that state.
    cluster: Option<ClusterId>,
    /// The index of the last restore in this datacenter.
    restored_here: Index,
    copied: BTreeMap<RowId, Index>,
}

impl CopiedVersions {
    /// Moves to the primary's current state. Forgets everything unless that continues the former one, and the local rows
    /// are still the copied ones.
    pub fn advance(&mut self, primary: &Lineage, restored_here: Index) {
        let continuity = self.position.map(|position| primary.continuity(position));
        if let Some(cause @ (Continuity::Restored | Continuity::Diverged | Continuity::Ahead)) = continuity {
            tracing::info!(?cause, "the primary datacenter has another state; comparing all ACL rows");
        }
        if continuity != Some(Continuity::Continues) || restored_here != self.restored_here {
            self.copied.clear();
        }
        self.position = Some(primary.position());
        self.restored_here = restored_here;
        self.cluster = primary.cluster;
    }

    /// Whether the rows were copied from another cluster than this one.
    pub fn is_of_other_cluster(&self, primary: &Lineage) -> bool {
        self.cluster.is_some() && self.cluster != primary.cluster
    }

    /// Whether this version of a row has been copied.
    pub fn has(&self, id: &RowId, version: Index) -> bool {
        self.copied.get(id) == Some(&version)
    }

    /// Remembers a copied version. A version after the position is not remembered: the primary could lose it and
    /// still continue the position.
    pub fn remember(&mut self, id: RowId, version: Index) {
        if self.position.is_some_and(|position| version <= position.index) {
            self.copied.insert(id, version);
        } else {
            self.forget(&id);
        }
    }

    pub fn forget(&mut self, id: &RowId) {
        self.copied.remove(id);
    }
}

#[cfg(test)]
mod tests {
    use lictor_registry::lineage::{Epoch, EpochCause, EpochId};
    use uuid::Uuid;

    use super::*;

    const ROW: RowId = RowId::Policy(Uuid::nil());

    /// Epochs by their seeds and starts.
    fn lineage(epochs: &[(u64, u64)], index: u64, restored: u64) -> Lineage {
        let epoch = |(seed, start): &(u64, u64)| Epoch {
            id: EpochId::derive(&[*seed]),
            start: Index(*start),
            cause: EpochCause::Command,
        };
        let epochs = epochs.iter().map(epoch).collect();
        Lineage { cluster: None, index: Index(index), restored: Index(restored), epochs }
    }

    #[test]
    fn versions_count_only_while_both_lineages_continue() {
        for (what, later, restored_here, expected) in [
            ("more writes", lineage(&[(1, 1)], 30, 0), 0, true),
            ("another leader", lineage(&[(1, 1), (2, 25)], 30, 0), 0, true),
            ("a restore there", lineage(&[(1, 1)], 30, 25), 0, false),
            ("a restore here", lineage(&[(1, 1)], 30, 0), 7, false),
            ("lost entries", lineage(&[(1, 1), (2, 15)], 30, 0), 0, false),
            ("a younger cluster", lineage(&[(3, 1)], 12, 0), 0, false),
            ("no epochs", lineage(&[], 30, 0), 0, false),
        ] {
            let mut memory = CopiedVersions::default();
            memory.advance(&lineage(&[(1, 1)], 20, 0), Index(0));
            memory.remember(ROW, Index(10));
            memory.advance(&later, Index(restored_here));
            assert_eq!(memory.has(&ROW, Index(10)), expected, "{what}");
            assert!(!memory.has(&ROW, Index(11)), "{what}");
        }
    }

    #[test]
    fn a_version_after_the_position_is_not_remembered() {
        let mut memory = CopiedVersions::default();
        memory.advance(&lineage(&[(1, 1)], 20, 0), Index(0));
        memory.remember(ROW, Index(10));
        memory.remember(ROW, Index(21));
        assert!(!memory.has(&ROW, Index(10)) && !memory.has(&ROW, Index(21)));
    }
}
