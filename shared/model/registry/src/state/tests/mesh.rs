//! The mesh's tables on a sidecar, in a database and through a restore.

use std::sync::Arc;

use lictor_base::time::Time;
use uuid::Uuid;

use crate::{
    command::{Command, MeshCommand, Outcome, RestoreCommand},
    model::{CaKey, DefaultPolicy, EntryId, EntryKind, Index, Key, MeshCa, Root, Secret},
    state::{Applied, Part, Record, State, StateWithKeys, Topic, stored::tests::Database},
};

const KIND: EntryKind = EntryKind::ServiceIntentions;

fn apply(state: &mut StateWithKeys, command: &Command) -> Applied {
    state.apply(Index(state.index().0 + 1), Time(1), command)
}

fn set(name: &str, content: Option<&str>, expected: Option<u64>) -> Command {
    let content = content.map(Into::into);
    Command::Mesh(MeshCommand::SetEntry { id: EntryId::new(KIND, name), content, expected: expected.map(Index) })
}

fn set_root(state: &State, domain: u128, root: &str, allows: bool) -> Command {
    let ca = MeshCa {
        id: Uuid::from_u128(domain),
        active: Root { id: root.into(), ..Root::default() },
        default_policy: DefaultPolicy { allows, is_explicit: true },
        ..MeshCa::default()
    };
    let key = Some(Arc::new(CaKey { root_id: root.into(), key: Secret::new("private") }));
    let expected = state.mesh_ca().map_or(Index(0), |ca| ca.modify_index);
    Command::Mesh(MeshCommand::SetCa { ca: Box::new(ca), key, expected })
}

fn with_root(domain: u128, root: &str, allows: bool) -> StateWithKeys {
    let mut state = StateWithKeys::default();
    let command = set_root(&state, domain, root, allows);
    apply(&mut state, &command);
    apply(&mut state, &set(root, Some("{}"), None));
    state
}

fn names(state: &State) -> Vec<&str> {
    state.config_entries(KIND).map(|entry| entry.id.name.as_str()).collect()
}

#[test]
fn an_entry_changes_only_at_its_expected_index() {
    let mut state = StateWithKeys::default();
    for (command, outcome, index) in [
        (set("db", Some("1"), Some(7)), Outcome::Mismatch, 1),
        (set("db", Some("1"), Some(0)), Outcome::Done, 2),
        (set("DB", Some("2"), Some(0)), Outcome::Mismatch, 2),
        (set("db", Some("1"), None), Outcome::Done, 2),
        (set("db", None, Some(1)), Outcome::Mismatch, 2),
        (set("DB", None, Some(2)), Outcome::Done, 6),
        (set("db", None, None), Outcome::Done, 6),
    ] {
        assert_eq!(apply(&mut state, &command).outcome, outcome, "{command:?}");
        assert_eq!(state.index_of(&Topic::Mesh), Index(index), "{command:?}");
    }
}

#[test]
fn copies_have_the_rows_and_only_the_database_has_the_key() {
    let mut state = StateWithKeys::default();
    let mut whole = State::default();
    let mut partial = state.restricted_to([]);
    let mut database = Database::default();
    for command in
        [set("a", Some("1"), None), set_root(&state, 1, "r", true), set("b", Some("2"), None), set("a", None, None)]
    {
        let before = state.clone();
        whole.absorb(&apply(&mut state, &command).change);
        let parts = Vec::from_iter(state.common_part(Some(&before)).map(Part::Common));
        partial.absorb_parts(&parts, state.position(), state.indexes());
        database.follow(&state);
    }

    for copy in [&whole, &partial, &state.restricted_to([])] {
        assert_eq!((names(copy), copy.mesh_ca(), copy.mesh_key()), (vec!["b"], state.mesh_ca(), None));
        assert_eq!((copy.index_of(&Topic::Mesh), copy.index_of(&Topic::Roots)), (Index(4), Index(2)));
    }
    assert!(state.mesh_key().is_some() && database.load().records().eq(state.records()));
    let any_host = Key::default();
    assert!(!state.saved_records().chain(state.records_for(&any_host)).any(|row| matches!(row, Record::CaKey(_))));
}

#[test]
fn a_restore_brings_its_entries_and_only_the_root_of_another_mesh() {
    for (archive, root, has_key, entries) in [
        (with_root(1, "former", true), "present", true, vec!["former"]),
        (StateWithKeys::default(), "present", true, vec![]),
        (with_root(2, "other", true), "other", false, vec!["other"]),
    ] {
        let mut state = with_root(1, "present", false);
        let id = Uuid::nil();
        for step in [
            RestoreCommand::Begin(id),
            RestoreCommand::Records { id, number: 0, records: archive.saved_records().collect() },
            RestoreCommand::Commit { id, parts: 1, saved: archive.index(), compared: None },
        ] {
            assert!(apply(&mut state, &Command::Restore(step)).outcome.is_done());
        }

        let ca = state.mesh_ca().unwrap();
        assert_eq!((ca.active.id.as_str(), state.mesh_key().is_some(), names(&state)), (root, has_key, entries));
        assert!(!ca.default_policy.allows);
    }
}
