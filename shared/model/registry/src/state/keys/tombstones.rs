//! The indexes of deleted keys. A reader of a key or a prefix must see a higher index after a deletion, and never a lower one later.
//!
//! A deleted key leaves a *tombstone* with the index of its deletion. Tombstones expire by the timestamps of commands, and each
//! command removes a few of them. So no separate command is needed, and all servers remove the same ones.
//!
//! An expired tombstone is merged into that of the innermost folder that still has content. A folder is a prefix that is empty or
//! ends with `/`. The tombstone of a folder has lost the rest of the names, so it counts for:
//!
//! - that folder and all prefixes of it;
//! - prefixes that end inside a name in that folder;
//! - missing keys and empty prefixes below it.
//!
//! It does not count for a folder with keys below it, which therefore keeps its index during deletions elsewhere. Only
//! `Keys::forgotten` counts for everything. It gets the tombstones beyond the limit.

use std::{iter, time::Duration};

use lictor_base::time::Time;
use smol_str::SmolStr;

use super::{MAX_EXPIRED_PER_COMMAND, MAX_REMEMBERED, time_after};
use crate::{
    model::Index,
    state::{State, replay::Rule},
};

/// How long the name of a deleted key is remembered: Consul's `tombstone_ttl`.
const TOMBSTONE_TTL: Duration = Duration::from_mins(15);
/// How often a folder with a merged tombstone is checked for content. The expiry of its last key does that too.
const FOLDER_TTL: Duration = Duration::from_hours(24);

/// The innermost folder of a key or a prefix, which may be the whole text.
fn folder_of(text: &str) -> &str {
    &text[..text.rfind('/').map_or(0, |slash| slash + 1)]
}

/// All folders of a key or a prefix, the innermost first.
fn folders_of(text: &str) -> impl Iterator<Item = &str> {
    iter::successors(Some(folder_of(text)), |folder| folder.strip_suffix('/').map(folder_of))
}

impl State {
    /// The index at which the key was last written or deleted.
    pub(in crate::state) fn index_of_key(&self, key: &str) -> Index {
        match self.keys.rows.get(key) {
            Some(row) => row.modify_index,
            None => self.tombstone(key).max(self.deleted_in(folders_of(key))),
        }
    }

    /// The index at which any key with this prefix was last written or deleted.
    pub(in crate::state) fn index_of_prefix(&self, prefix: &str) -> Index {
        if prefix.is_empty() {
            return self.keys.index;
        }
        let in_own_folder = self.deleted_in([folder_of(prefix)]);
        let deleted = self.keys.tombstones.below(prefix).copied().fold(in_own_folder, Index::max);
        let index = self.keys.rows.index_below(prefix, deleted);

        let in_outer_folders = self.deleted_in(folders_of(prefix));
        if in_outer_folders > index && !self.has_keys_below(prefix) { in_outer_folders } else { index }
    }

    /// No key with this prefix was deleted after the returned index.
    pub(in crate::state) fn last_deletion_below(&self, prefix: &str) -> Index {
        self.keys.tombstones.below(prefix).copied().fold(self.deleted_in(folders_of(prefix)), Index::max)
    }

    /// The last deletion of an unknown key in any of these folders.
    fn deleted_in<'a>(&self, folders: impl IntoIterator<Item = &'a str>) -> Index {
        if self.predates(Rule::FolderTombstones) {
            return self.keys.forgotten;
        }
        folders.into_iter().map(|folder| self.tombstone(folder)).fold(self.keys.forgotten, Index::max)
    }

    fn tombstone(&self, text: &str) -> Index {
        self.keys.tombstones.get(text).map_or(Index(0), |(_, index)| *index)
    }

    fn has_keys_below(&self, prefix: &str) -> bool {
        self.keys.rows.names_below(prefix).next().is_some()
    }

    pub(super) fn add_tombstone(&mut self, key: SmolStr, now: Time) {
        self.keys.put_tombstone(key, self.index, time_after(now, TOMBSTONE_TTL));
    }

    /// Records the deletion of a tree whose keys get no tombstones.
    pub(super) fn add_tree_tombstone(&mut self, prefix: &str, now: Time) {
        if self.predates(Rule::FolderTombstones) {
            self.keys.forgotten = self.index;
        } else {
            self.add_tombstone(folder_of(prefix).into(), now);
        }
    }

    /// Call it when a key is written. If the key has the name of a folder, its tombstone also stands for other keys.
    pub(super) fn remove_tombstone(&mut self, key: &str) {
        if folder_of(key) != key || self.predates(Rule::FolderTombstones) {
            self.keys.tombstones.remove(key);
        }
    }

    /// Merges some expired tombstones, and all beyond the limit.
    pub(super) fn expire_tombstones(&mut self, now: Time) {
        for count in 0.. {
            let is_full = self.keys.tombstones.rows.len() > MAX_REMEMBERED;
            let expires = |due| is_full || (due <= now && count < MAX_EXPIRED_PER_COMMAND);
            let Some((key, index)) = self.keys.tombstones.pop_next_if(expires) else { return };

            // A merge need not make room, and that of a folder with content never does.
            let needs_room = is_full && (folder_of(&key) == key || count >= MAX_EXPIRED_PER_COMMAND);
            if needs_room || self.predates(Rule::FolderTombstones) {
                self.keys.forgotten = self.keys.forgotten.max(index);
            } else {
                self.merge_into_folder(&key, index, now);
            }
        }
    }

    fn merge_into_folder(&mut self, key: &str, mut index: Index, now: Time) {
        for folder in folders_of(key) {
            index = index.max(self.keys.tombstones.remove(folder).unwrap_or_default());
            // The tombstones come first, because a search for keys passes all recently deleted ones.
            let has_tombstones = self.keys.tombstones.below(folder).next().is_some();
            if folder.is_empty() || has_tombstones || self.has_keys_below(folder) {
                return self.keys.put_tombstone(folder.into(), index, time_after(now, FOLDER_TTL));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_folders_of_a_text() {
        for (text, expected) in [
            ("", &[""][..]),
            ("a", &[""]),
            ("a/b/c", &["a/b/", "a/", ""]),
            ("é/", &["é/", ""]),
            ("//a", &["//", "/", ""]),
        ] {
            assert_eq!(folders_of(text).collect::<Vec<_>>(), expected, "{text:?}");
        }
    }
}
