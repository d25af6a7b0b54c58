//! The latest revocations, so that they outlast a restore: deleted tokens, and intentions that were deleted or set to deny.
//!
//! A row that the registry lacks proves no revocation, because an earlier restore may have removed it. So only commands add to this
//! table, and a restore merges it with that of the archive. The leader decides what follows from it (`backups/revocations.rs` of the server).

use std::{collections::BTreeMap, sync::Arc};

use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use uuid::Uuid;

use super::{AccessRow, State, apply::Changes, stored::StoredKey};
use crate::{
    level::Feature,
    model::{EntryId, EntryKind, Index, Key, SecretDigest, timeline::Mark},
};

/// The most revocations that the table has, apart from [`Revoked::Forgotten`].
const MAX_REVOCATIONS: usize = if cfg!(test) { 8 } else { 50_000 };

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Revoked {
    /// By its secret, because a new token may get the accessor ID.
    Token(SecretDigest),
    Intention {
        source: Key,
        destination: Key,
    },
    /// Stands for all revocations that were dropped for lack of room, with the mark of the latest.
    Forgotten,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Revocation {
    pub of: Revoked,
    pub at: Mark,
    /// Whether an intention was set to deny, and not deleted.
    pub is_denial: bool,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Revocations {
    pub rows: OrdMap<Revoked, Arc<Revocation>>,
    /// Without [`Revoked::Forgotten`].
    by_index: OrdSet<(Index, Revoked)>,
}

impl Revocations {
    pub fn put(&mut self, row: Arc<Revocation>) {
        self.remove(&row.of);
        if row.of != Revoked::Forgotten {
            self.by_index.insert((row.at.index, row.of.clone()));
        }
        self.rows.insert(row.of.clone(), row);
    }

    fn remove(&mut self, of: &Revoked) -> Option<Arc<Revocation>> {
        let row = self.rows.remove(of)?;
        self.by_index.remove(&(row.at.index, row.of.clone()));
        Some(row)
    }

    fn add(&mut self, row: Revocation) {
        self.put(Arc::new(row));
        if self.by_index.len() > MAX_REVOCATIONS
            && let Some((_, oldest)) = self.by_index.get_min().cloned()
            && let Some(oldest) = self.remove(&oldest)
        {
            // The marks of a restored archive are in no order with the present ones.
            let earlier = self.rows.get(&Revoked::Forgotten).map_or_default(|row| row.at);
            let at = Mark { index: earlier.index.max(oldest.at.index), time: earlier.time.max(oldest.at.time) };
            self.put(Arc::new(Revocation { of: Revoked::Forgotten, at, is_denial: false }));
        }
    }

    fn newest_first(&self) -> impl Iterator<Item = &Arc<Revocation>> {
        self.by_index.iter().rev().filter_map(|(_, of)| self.rows.get(of))
    }

    fn after(&self, index: Index) -> impl Iterator<Item = &Arc<Revocation>> {
        let forgotten = self.rows.get(&Revoked::Forgotten).filter(|row| row.at.index > index);
        self.newest_first().take_while(move |row| row.at.index > index).chain(forgotten)
    }
}

impl StoredKey for Revoked {
    fn stored(&self) -> Vec<u8> {
        match self {
            Self::Token(digest) => [&[0], &digest.0[..]].concat(),
            Self::Intention { source, destination } => {
                [vec![1], (source.clone(), destination.clone()).stored()].concat()
            }
            Self::Forgotten => vec![2],
        }
    }
}

impl State {
    /// Empty on sidecars, and without [`Feature::Revocations`].
    pub fn revocations(&self) -> impl Iterator<Item = &Arc<Revocation>> {
        self.revocations.rows.values()
    }

    /// When this was last revoked. It may have been granted again since.
    pub fn revoked_at(&self, of: &Revoked) -> Option<Mark> {
        Some(self.revocations.rows.get(of)?.at)
    }

    /// Call it before the token is deleted. An expired one needs no row, because no restore makes it valid.
    pub(super) fn note_deleted_token(&mut self, accessor: Uuid, changes: &Changes) {
        if self.level().has(Feature::Revocations)
            && let Some(token) = self.access_token(accessor).filter(|token| token.is_valid_at(changes.time))
        {
            self.note(Revoked::Token(token.secret.digest()), false, changes);
        }
    }

    /// Call it before an entry gets this content. The entries that precede the first root revoke nothing.
    pub(super) fn note_intentions(&mut self, id: &EntryId, content: Option<&str>, changes: &Changes) {
        let has_calls = id.kind == EntryKind::ServiceIntentions && self.mesh_ca().is_some();
        if !has_calls || !self.level().has(Feature::Revocations) {
            return;
        }

        let old = self.config_entry(id.kind, &id.name).map_or_default(|entry| allowed_sources(&entry.content));
        let new = content.map_or_default(allowed_sources);
        for source in old.keys().chain(new.keys()).filter(|source| old.get(*source) != new.get(*source)) {
            let of = Revoked::Intention { source: source.clone(), destination: id.name.key() };
            match new.get(source) {
                Some(true) => drop(self.revocations.remove(&of)),
                action => self.note(of, action.is_some(), changes),
            }
        }
    }

    fn note(&mut self, of: Revoked, is_denial: bool, changes: &Changes) {
        self.revocations.add(Revocation { of, at: Mark { index: self.index, time: changes.time }, is_denial });
    }

    /// Whether a restore can keep all revocations after `compared` by itself. For those of the mesh, it needs the leader.
    pub(super) fn has_revoked_only_tokens_after(&self, compared: Index) -> bool {
        self.revocations.after(compared).all(|row| matches!(row.of, Revoked::Token(_)))
    }

    /// Completes this restored state, which is about to replace the `present` one. The leader has kept the revocations up to `compared`.
    pub(super) fn restore_revocations(&mut self, present: &Self, compared: Option<Index>) {
        for row in compared.into_iter().flat_map(|compared| present.revocations.after(compared)) {
            if let Revoked::Token(digest) = row.of
                && let Some(accessor) = self.access_token_by_secret(digest).map(|token| token.accessor)
            {
                self.access.put(&AccessRow::TokenGone(accessor));
            }
        }

        // A rebuilt cluster learns them from its first archive. A wrong archive must not displace the present ones.
        let archived = std::mem::replace(&mut self.revocations, present.revocations.clone());
        for row in archived.newest_first() {
            let is_news = self.revoked_at(&row.of).is_none_or(|known| known.time < row.at.time);
            if is_news && row.at.index < self.index && self.revocations.by_index.len() < MAX_REVOCATIONS {
                self.revocations.put(row.clone());
            }
        }
    }
}

/// Whether each source of an entry is allowed. `lictor_mesh` defines the format, and has a test of this reading.
fn allowed_sources(content: &str) -> BTreeMap<Key, bool> {
    let entry: Value = serde_json::from_str(content).unwrap_or_default();
    let sources = entry["Sources"].as_array().into_iter().flatten();
    sources.filter_map(|source| Some((Key::new(source["Name"].as_str()?), source["Action"] == "allow"))).collect()
}

#[cfg(test)]
mod tests {
    use lictor_base::time::Time;

    use super::*;
    use crate::{
        command::{AccessCommand, Command, MeshCommand, Outcome, Refusal, RestoreCommand},
        level::{ClusterLevel, LevelRise},
        model::{AccessToken, Secret},
        state::{StateWithKeys, stored::tests::Database},
    };

    fn apply(state: &mut StateWithKeys, command: &Command) -> Outcome {
        let index = state.index().0 + 1;
        state.apply(Index(index), Time(index), command).outcome
    }

    /// Has the tokens from 10 to 29. The last one has expired.
    fn registry(level: ClusterLevel) -> StateWithKeys {
        let mut state = StateWithKeys::default();
        apply(&mut state, &Command::RaiseLevel(LevelRise::without_archive(level).into()));
        apply(&mut state, &Command::Mesh(MeshCommand::SetCa { ca: Box::default(), key: None, expected: Index(0) }));
        let tokens = (10..30).map(|number| {
            let token = AccessToken::new(Uuid::from_u128(number), Secret::new(number.to_string()));
            AccessRow::Token(Arc::new(AccessToken { expires: (number == 29).then_some(Time(1)), ..token }))
        });
        apply(&mut state, &Command::Access(AccessCommand::Replicate(tokens.collect())));
        state
    }

    fn delete(state: &mut StateWithKeys, number: u128) {
        apply(state, &Command::Access(AccessCommand::Remove(vec![AccessRow::TokenGone(Uuid::from_u128(number))])));
    }

    fn revoked(state: &State) -> Vec<u128> {
        let digest = |number: &u128| SecretDigest::of(&number.to_string());
        (10..30).filter(|number| state.revoked_at(&Revoked::Token(digest(number))).is_some()).collect()
    }

    fn restore(state: &mut StateWithKeys, saved: &StateWithKeys, compared: Option<Index>) -> Outcome {
        let id = Uuid::max();
        let records = saved.saved_records().collect();
        apply(state, &Command::Restore(RestoreCommand::Begin(id)));
        apply(state, &Command::Restore(RestoreCommand::Records { id, number: 0, records }));
        apply(state, &Command::Restore(RestoreCommand::Commit { id, parts: 1, saved: saved.index(), compared }))
    }

    #[test]
    fn the_table_is_bounded_stored_and_empty_below_its_level() {
        let mut old = registry(ClusterLevel::V5);
        delete(&mut old, 10);
        assert_eq!(old.revocations().count(), 0);

        let mut state = registry(ClusterLevel::V6);
        let mut database = Database::default();
        let first = state.index().0 + 1;
        for number in 10..30 {
            delete(&mut state, number);
            database.follow(&state);
        }
        assert_eq!(revoked(&state), Vec::from_iter(21..29));
        assert_eq!(state.revoked_at(&Revoked::Forgotten).unwrap().index, Index(first + 10));
        assert!(database.load().records().eq(state.records()));
    }

    #[test]
    fn a_restore_keeps_the_revocations_of_both_states() {
        let mut saved = registry(ClusterLevel::V6);
        let mut state = saved.clone();
        (10..20).for_each(|number| delete(&mut saved, number));
        delete(&mut state, 20);
        assert!(restore(&mut state, &saved, None).is_done());
        assert_eq!(revoked(&state), Vec::from_iter(13..21));
        assert_eq!(state.revoked_at(&Revoked::Forgotten), None);
    }

    #[test]
    fn a_restore_misses_no_revocation_after_the_comparison() {
        let saved = registry(ClusterLevel::V6);
        let mut state = saved.clone();
        delete(&mut state, 10);
        let compared = Some(state.index());
        delete(&mut state, 11);
        assert!(restore(&mut state, &saved, compared).is_done());
        assert_eq!([10, 11].map(|number| state.access_token(Uuid::from_u128(number)).is_some()), [true, false]);

        let compared = Some(state.index());
        let id = EntryId::new(EntryKind::ServiceIntentions, "db");
        let content = Some(r#"{"Sources":[{"Name":"web","Action":"deny"}]}"#.into());
        apply(&mut state, &Command::Mesh(MeshCommand::SetEntry { id, content, expected: None }));
        assert_eq!(restore(&mut state, &saved, compared), Outcome::Refused(Refusal::FalsePremise));
    }
}
