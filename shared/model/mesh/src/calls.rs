//! Compares the decisions of two sets of intentions about all calls, and narrows the intentions of a snapshot for its restore.
//!
//! In a call, [`WILDCARD`] stands for the services that no intention names. So finitely many calls cover all decisions.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use lictor_registry::{
    model::{ConfigEntry, DefaultPolicy, EntryId, EntryKind, Key},
    state::{MeshRow, Revocation, Revoked, State},
};

use crate::{Action, Source, Sources, WILDCARD};

/// The description of an intention that neither the snapshot nor the registry had.
const WRITTEN_BY_RESTORE: &str = "Written by a restore, to keep a decision";

/// The actions of all intentions. It decides as [`decide`](crate::decide) does. The default allows nothing.
#[derive(Clone, Debug, Default)]
pub struct Calls {
    /// Whether each source is allowed, by destination.
    rows: BTreeMap<Key, BTreeMap<Key, bool>>,
    allows_by_default: bool,
}

impl Calls {
    pub fn of(state: &State, default_policy: DefaultPolicy) -> Self {
        let action = |source: Source| (Key::new(&source.name), source.action == Action::Allow);
        let entries = state.config_entries(EntryKind::ServiceIntentions);
        let rows =
            entries.map(|entry| (entry.id.name.key(), Sources::of(entry).sources.into_iter().map(action).collect()));
        Self { rows: rows.collect(), allows_by_default: default_policy.allows }
    }

    /// Repeats a revocation. A forgotten one may have denied any call.
    pub fn revoke(&mut self, revocation: &Revocation) {
        match &revocation.of {
            Revoked::Intention { source, destination } => {
                self.set(source, destination, revocation.is_denial.then_some(false));
            }
            Revoked::Forgotten => *self = Self::default(),
            Revoked::Token(_) => {}
        }
    }

    /// Replaces the intentions of one destination by those of `other`.
    pub fn copy_destination(&mut self, other: &Self, destination: &Key) {
        self.rows.insert(destination.clone(), other.rows.get(destination).cloned().unwrap_or_default());
    }

    /// Denies the calls that both `present` and `revoked` deny, and changes no other decision.
    #[must_use]
    pub fn narrowed(&self, present: &Self, revoked: &Self) -> Self {
        let mut narrowed = self.clone();
        // A later intention has precedence over the earlier ones, so it corrects what a wildcard has changed too much.
        for (source, destination) in calls(self, revoked, present) {
            let allows = |calls: &Self| calls.allows(&source, &destination);
            let wanted = allows(self) && (allows(present) || allows(revoked));
            if allows(&narrowed) == wanted {
                continue;
            }
            narrowed.set(&source, &destination, None);
            if allows(&narrowed) != wanted || present.row(source.as_str(), destination.as_str()) == Some(wanted) {
                narrowed.set(&source, &destination, Some(wanted));
            }
        }
        narrowed
    }

    /// The sources and destinations that only these intentions allow. A wildcard includes the services without an intention of their own.
    pub fn allowed_beyond(&self, other: &Self) -> Vec<(Key, Key)> {
        let any = Key::new(WILDCARD);
        let differs =
            |source: &Key, destination: &Key| self.allows(source, destination) && !other.allows(source, destination);

        let mut found = Vec::new();
        for (source, destination) in
            calls(self, other, other).filter(|(source, destination)| differs(source, destination))
        {
            let has_row = [self, other].iter().any(|calls| calls.row(source.as_str(), destination.as_str()).is_some());
            let is_implied =
                (source != any && differs(&any, &destination)) || (destination != any && differs(&source, &any));
            if has_row || !is_implied {
                found.push((source, destination));
            }
        }
        found
    }

    /// The rows that give the state `archived` these intentions. They take their descriptions and their index from `present`.
    pub fn changes_of(&self, archived: &State, present: &State) -> Vec<MeshRow> {
        let unchanged = Self::of(archived, DefaultPolicy::default());
        let mut changes = Vec::new();
        for (destination, actions) in &self.rows {
            if *actions == unchanged.rows.get(destination).cloned().unwrap_or_default() {
                continue;
            }
            let [old, current] =
                [archived, present].map(|state| state.config_entry(EntryKind::ServiceIntentions, destination.as_str()));
            let name = old.or(current).map_or(destination.as_str(), |entry| entry.id.name.as_str());
            let id = EntryId::new(EntryKind::ServiceIntentions, name);
            if actions.is_empty() {
                changes.push(MeshRow::EntryGone(id));
                continue;
            }

            let [old_sources, current] = [old, current].map(|entry| entry.map_or_default(|entry| Sources::of(entry)));
            let content = with_actions(old_sources, actions, &current).stored();
            let modify_index = present.index();
            let create_index = old.map_or(modify_index, |old| old.create_index.min(modify_index));
            changes.push(MeshRow::Entry(Arc::new(ConfigEntry { id, content, create_index, modify_index })));
        }
        changes
    }

    fn row(&self, source: &str, destination: &str) -> Option<bool> {
        self.rows.get(destination)?.get(source).copied()
    }

    fn set(&mut self, source: &Key, destination: &Key, allows: Option<bool>) {
        let sources = self.rows.entry(destination.clone()).or_default();
        match allows {
            Some(allows) => sources.insert(source.clone(), allows),
            None => sources.remove(source),
        };
    }

    fn allows(&self, source: &Key, destination: &Key) -> bool {
        let source = source.as_str();
        let destination = destination.as_str();
        let by_precedence = [(source, destination), (WILDCARD, destination), (source, WILDCARD), (WILDCARD, WILDCARD)];
        by_precedence.into_iter().find_map(|(from, to)| self.row(from, to)).unwrap_or(self.allows_by_default)
    }
}

/// The calls that `one` and `other` may decide differently, as finely as all three tell them apart. Each follows the wildcards that match it.
fn calls<'a>(one: &'a Calls, other: &'a Calls, third: &'a Calls) -> impl Iterator<Item = (Key, Key)> + 'a {
    let all = [one, other, third];
    let differs = |destination: &str| one.rows.get(destination) != other.rows.get(destination);
    let may_all_differ = differs(WILDCARD) || one.allows_by_default != other.allows_by_default;
    let destinations = all.iter().flat_map(|calls| calls.rows.keys());
    let destinations = destinations.filter(|destination| may_all_differ || differs(destination.as_str()));
    wildcard_first(destinations.collect()).flat_map(move |destination| {
        let entries = all.iter().flat_map(|calls| [calls.rows.get(&destination), calls.rows.get(WILDCARD)]);
        let sources = entries.flatten().flat_map(BTreeMap::keys).collect();
        wildcard_first(sources).map(move |source| (source, destination.clone()))
    })
}

fn wildcard_first(names: BTreeSet<&Key>) -> impl Iterator<Item = Key> {
    [Key::new(WILDCARD)].into_iter().chain(names.into_iter().filter(|name| name.as_str() != WILDCARD).cloned())
}

/// Keeps the sources of `entry` that have these actions, and adds the missing ones.
fn with_actions(mut entry: Sources, actions: &BTreeMap<Key, bool>, present: &Sources) -> Sources {
    let mut missing = actions.clone();
    let is_wanted = |source: &Source| actions.get(&Key::new(&source.name)) == Some(&(source.action == Action::Allow));
    entry.sources.retain(|source| is_wanted(source) && missing.remove(&Key::new(&source.name)).is_some());

    for source in &present.sources {
        if is_wanted(source) && missing.remove(&Key::new(&source.name)).is_some() {
            // In the snapshot, another intention may have its ID.
            entry.sources.push(Source { legacy: None, ..source.clone() });
        }
    }
    for (name, allows) in missing {
        let action = if allows { Action::Allow } else { Action::Deny };
        let description = WRITTEN_BY_RESTORE.into();
        entry.sources.push(Source { name: name.as_str().into(), action, description, legacy: None });
    }
    entry
}

#[cfg(test)]
mod tests {
    use lictor_base::time::Time;
    use lictor_registry::{
        command::{Command, MeshCommand},
        level::{ClusterLevel, LevelRise},
        model::{Index, MeshCa},
        state::{Loader, Record, StateWithKeys},
    };
    use proptest::{collection::vec, prelude::*, sample::select};

    use super::*;
    use crate::{decide, intentions};

    /// A source, a destination, and whether it is allowed. `None` deletes the intention.
    type Edit = (&'static str, &'static str, Option<bool>);

    fn apply(state: &mut StateWithKeys, command: &Command) {
        state.apply(Index(state.index().0 + 1), Time(1), command);
    }

    fn mesh(allows: bool) -> StateWithKeys {
        let mut state = StateWithKeys::default();
        let ca = Box::new(MeshCa { default_policy: DefaultPolicy { allows, is_explicit: true }, ..MeshCa::default() });
        apply(&mut state, &Command::RaiseLevel(LevelRise::without_archive(ClusterLevel::V6).into()));
        apply(&mut state, &Command::Mesh(MeshCommand::SetCa { ca, key: None, expected: Index(0) }));
        state
    }

    fn edited(state: &StateWithKeys, edits: &[Edit]) -> StateWithKeys {
        let mut state = state.clone();
        for (name, destination, allows) in edits {
            let id = EntryId::new(EntryKind::ServiceIntentions, destination);
            let mut entry = state.config_entry(id.kind, destination).map_or_default(|entry| Sources::of(entry));
            entry.sources.retain(|source| source.name != *name);
            let action = allows.map(|allows| if allows { Action::Allow } else { Action::Deny });
            let source = |action| Source { name: (*name).into(), action, description: "".into(), legacy: None };
            entry.sources.extend(action.map(source));
            let content = entry.into_content().ok();
            apply(&mut state, &Command::Mesh(MeshCommand::SetEntry { id, content, expected: None }));
        }
        state
    }

    fn calls_of(state: &State) -> Calls {
        Calls::of(state, state.mesh_ca().unwrap().default_policy)
    }

    fn restored(archived: &StateWithKeys, present: &State) -> StateWithKeys {
        let mut revoked = calls_of(archived);
        present.revocations().filter(|row| row.at.index > archived.index()).for_each(|row| revoked.revoke(row));
        let changes = calls_of(archived).narrowed(&calls_of(present), &revoked).changes_of(archived, present);
        let mut loader = Loader::default();
        archived.saved_records().chain(changes.into_iter().map(Record::Mesh)).for_each(|record| loader.push(record));
        loader.finish(present.index())
    }

    fn edits() -> impl Strategy<Value = Vec<Edit>> {
        let name = || select(&["*", "Web", "db"][..]);
        vec((name(), name(), any::<Option<bool>>()), 0..8)
    }

    proptest! {
        #[test]
        fn a_restore_allows_exactly_what_both_states_allow(by_default: bool, before in edits(), since in edits()) {
            let archived = edited(&mesh(by_default), &before);
            let present = edited(&archived, &since);
            let restored = restored(&archived, &present);
            let named = calls_of(&archived).allowed_beyond(&calls_of(&restored));

            for source in ["web", "db", "other"] {
                for destination in ["web", "db", "other"] {
                    let allows = |state: &State| decide(state, source, destination).unwrap().is_allowed();
                    prop_assert_eq!(allows(&restored), allows(&archived) && allows(&present));

                    let is_named = named.iter().any(|(from, to)| {
                        [source, "*"].contains(&from.as_str()) && [destination, "*"].contains(&to.as_str())
                    });
                    prop_assert!(is_named || allows(&restored) == allows(&archived));
                }
            }
            if named.is_empty() {
                prop_assert_eq!(intentions(&restored), intentions(&archived));
            }
        }
    }

    #[test]
    fn few_rows_change() {
        let cases: [(&[Edit], &[Edit], &str); 4] = [
            (&[("web", "db", Some(true))], &[("web", "db", None)], ""),
            (&[], &[("web", "db", Some(false))], ""),
            (&[("*", "db", Some(true))], &[("web", "db", Some(false))], "web db deny, * db allow"),
            (&[("*", "*", Some(true))], &[("web", "db", Some(true)), ("*", "*", None)], "web db allow"),
        ];
        for (before, since, expected) in cases {
            let archived = edited(&mesh(false), before);
            let rows = intentions(&restored(&archived, &edited(&archived, since)));
            let rows =
                rows.iter().map(|row| [&row.source.name, row.destination(), row.source.action.as_str()].join(" "));
            assert_eq!(Vec::from_iter(rows).join(", "), expected);
        }
    }
}
