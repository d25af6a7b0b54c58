//! Whether excluded keys have changed, although they have no history.
//!
//! Existing keys have their indexes, but tombstones expire, and a large tree leaves none. So the head has the last
//! deletion.

use crate::{
    model::{Index, timeline::Scope},
    state::replay::Rule,
    state::{State, StateWithKeys},
};

impl StateWithKeys {
    /// Whether no key below an excluded prefix was written or deleted after an index. False if that is unknown.
    pub fn is_excluded_prefix_unchanged(&self, prefix: &str, since: Index) -> bool {
        let changed = match self.timeline.head.excluded_deleted.filter(|deleted| *deleted <= since) {
            Some(deleted) => self.keys.rows.index_below(prefix, deleted),
            None => self.index_of_prefix(prefix),
        };
        changed <= since
    }
}

impl State {
    /// Updates the head's index of the last deletion. Call it before the keys of a scope are deleted.
    pub(in crate::state) fn note_deletion(&mut self, deleted: &Scope) {
        let Some(exclusions) = &self.timeline.head.exclusions else { return };
        if self.predates(Rule::ExcludedDeletions) {
            return;
        }

        let loses_keys = |prefix: &str| deleted.has(prefix) && self.keys.rows.names_below(prefix).next().is_some();
        let last = match exclusions.has(&deleted.key) || exclusions.prefixes.iter().any(|prefix| loses_keys(prefix)) {
            true => self.index,
            false => self.timeline.head.excluded_deleted.unwrap_or_else(|| {
                let deletions = exclusions.prefixes.iter().map(|prefix| self.last_deletion_below(prefix));
                deletions.fold(self.keys.forgotten, Index::max)
            }),
        };
        self.timeline.head.excluded_deleted = Some(last);
    }
}
