//! The names of the keys that have changed recently, so that a server finds the changes of a folder without reading the folder.
//!
//! The log is in memory only. It begins again with each state that replaces the view.

use std::collections::BTreeSet;

use imbl::Vector;
use smol_str::SmolStr;

use crate::{
    lineage::{Continuity, Position},
    model::Index,
    state::{ChangedTopics, State, Topic},
};

/// The memory of the log, in bytes. That is enough for about 60,000 changes.
const MAX_BYTES: usize = 4 << 20;
/// The memory of an entry in addition to its name.
const ENTRY_BYTES: usize = 40;

/// The changes up to one state of the view. A clone costs a few reference counts.
#[derive(Clone, Debug, Default)]
pub struct KeyLog {
    /// The oldest first.
    entries: Vector<Entry>,
    bytes: usize,
    /// The log has every change with a higher index.
    complete_after: Index,
}

#[derive(Clone, Debug)]
struct Entry {
    /// The index of the first published state with the change. A batch of commands has that of its last one.
    index: Index,
    name: SmolStr,
    /// Whether all keys with this prefix were deleted.
    is_tree: bool,
}

/// What may have changed since a position. It can name more, because servers publish their states in different batches.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ChangedKeys {
    /// The keys that were written or deleted.
    pub keys: BTreeSet<SmolStr>,
    /// The prefixes of the trees that were deleted as a whole. `keys` has each key that exists in them now.
    pub trees: BTreeSet<SmolStr>,
}

impl KeyLog {
    /// An empty log for the changes after `index`.
    pub(super) fn after(index: Index) -> Self {
        Self { complete_after: index, ..Self::default() }
    }

    /// Adds the keys and trees among the topics that the state with this index has touched.
    pub(super) fn record(&mut self, index: Index, touched: &ChangedTopics) {
        for topic in touched {
            let (Topic::Key(name) | Topic::Prefix(name)) = topic else { continue };
            self.bytes += ENTRY_BYTES + name.len();
            self.entries.push_back(Entry { index, name: name.clone(), is_tree: matches!(topic, Topic::Prefix(_)) });
        }

        while self.bytes > MAX_BYTES
            && let Some(oldest) = self.entries.pop_front()
        {
            self.bytes -= ENTRY_BYTES + oldest.name.len();
            self.complete_after = oldest.index;
        }
    }

    /// The changes of keys with this prefix that lead from `position` to `state`, which is the state of this log.
    /// `None` if the log does not reach back that far, or the state does not continue the position.
    pub fn since(&self, position: Position, state: &State, prefix: &str) -> Option<ChangedKeys> {
        if position.index < self.complete_after || state.lineage().continuity(position) != Continuity::Continues {
            return None;
        }

        let mut changed = ChangedKeys::default();
        for Entry { name, is_tree, .. } in self.entries.iter().rev().take_while(|entry| entry.index > position.index) {
            if name.starts_with(prefix) {
                let names = if *is_tree { &mut changed.trees } else { &mut changed.keys };
                names.insert(name.clone());
            } else if *is_tree && prefix.starts_with(name.as_str()) {
                changed.trees.insert(prefix.into());
            }
        }
        Some(changed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        lineage::{Epoch, EpochCause, EpochId},
        state::StateWithKeys,
    };

    fn state_at(index: u64) -> StateWithKeys {
        let mut state = StateWithKeys::default();
        state.begin_epoch(Epoch { id: EpochId::derive(&[1]), start: Index(1), cause: EpochCause::Election });
        state.skip_to(Index(index));
        state
    }

    fn changed(keys: &[&str], trees: &[&str]) -> Option<ChangedKeys> {
        let names = |names: &[&str]| names.iter().map(SmolStr::new).collect();
        Some(ChangedKeys { keys: names(keys), trees: names(trees) })
    }

    #[test]
    fn the_changes_of_a_prefix_since_a_position() {
        let mut log = KeyLog::after(Index(10));
        log.record(Index(11), &[Topic::Key("a/b/1".into()), Topic::Key("c".into())].into_iter().collect());
        log.record(Index(13), &[Topic::Prefix("a/b/".into()), Topic::Nodes].into_iter().collect());
        let state = state_at(14);

        for (index, prefix, expected) in [
            (9, "", None),
            (10, "", changed(&["a/b/1", "c"], &["a/b/"])),
            (10, "a/", changed(&["a/b/1"], &["a/b/"])),
            (11, "a/", changed(&[], &["a/b/"])),
            (12, "a/b/c/", changed(&[], &["a/b/c/"])),
            (10, "d", changed(&[], &[])),
            (13, "", changed(&[], &[])),
            (15, "", None),
        ] {
            assert_eq!(log.since(state_at(index).position(), &state, prefix), expected, "{index} {prefix:?}");
        }
        let of_other_lineage = Position { epoch: Some(EpochId::derive(&[2])), index: Index(12) };
        assert_eq!(log.since(of_other_lineage, &state, ""), None);
    }

    #[test]
    fn a_full_log_refuses_the_positions_before_its_oldest_change() {
        let mut log = KeyLog::after(Index(1));
        for index in 2..=9 {
            let name = index.to_string().repeat(MAX_BYTES / 4 - ENTRY_BYTES);
            log.record(Index(index), &[Topic::Key(name.into())].into_iter().collect());
        }

        let count = |index| log.since(state_at(index).position(), &state_at(9), "").map(|changed| changed.keys.len());
        assert_eq!([count(4), count(5), count(8)], [None, Some(4), Some(1)]);
    }
}
