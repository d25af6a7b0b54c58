//! The data of each release gives its recorded state: all rows, with their indexes. No clock has an effect here.
//!
//! A line of a fixture's `state.txt` is a record in JSON, without its empty fields. The letters before it name the states that have it:
//!
//! | letter | state |
//! |---|---|
//! | `S` | the server's, after the committed entries of its log |
//! | `R` | that one after a rise to level 5 |
//! | `A` | the archive's |
//! | `C` | the sidecar's copy |
//!
//! `LICTOR_REGENERATE=1` writes the file of a new fixture. Edit an existing one only for a renamed field or type.

#![allow(clippy::unwrap_used, reason = "a test, also where it is not in a test function")]

use std::{
    collections::{BTreeMap, BTreeSet},
    env,
    fs::{self, File},
    path::Path,
    sync::{Arc, OnceLock},
    time::Duration,
};

use lictor_base::{tasks::Tasks, text::hex, time::Time};
use lictor_registry::{
    command::Command,
    fields::is_unset,
    level::{ClusterLevel, LevelRise},
    model::Index,
    state::{Change, Record, StateWithKeys},
    view,
};
use lictor_server::raft::{
    ChangeSink, RaftNode, RaftSettings, ServerAddress,
    data_dir::{DataDir, Owner},
};
use lictor_sidecar::last_good;
use lictor_tests::{
    former,
    released::{Fixture, SERVER},
};
use serde_json::{Value, json};

type Lines = BTreeSet<String>;

/// Notes the index of the stored state, which a server publishes before it applies its log.
#[derive(Default)]
struct StoredIndex(OnceLock<Index>);

impl ChangeSink for StoredIndex {
    fn applied(&self, _: Vec<Change>) {}

    fn replaced(&self, index: Index) {
        self.0.get_or_init(|| index);
    }
}

/// Converts a server's directory, as its start does.
fn open(directory: &Path) -> DataDir {
    let owner = Owner { node_id: None, name: SERVER.into(), datacenter: "dc1".into() };
    DataDir::open(DataDir::lock(directory).unwrap(), &owner).unwrap()
}

/// The state after the committed entries of the log, and the index of the stored state.
async fn replay(directory: &DataDir) -> (StateWithKeys, Option<Index>) {
    // With another Raft ID, the server is no member. So it does not become the leader, and adds no entry.
    let mut settings = RaftSettings::new(directory.identity().raft_id ^ 1, ServerAddress::default());
    settings.data_dir = Some(directory.path().into());
    let (writer, reader) = view::new();
    let stored = Arc::new(StoredIndex::default());
    let tasks = Tasks::new();
    let node = RaftNode::start(settings, writer, stored.clone(), &tasks).await.unwrap();

    let state = reader.read_keys(StateWithKeys::clone);
    assert!(tasks.shutdown(Duration::from_secs(30)).await);
    node.shutdown().await;
    (state, stored.0.get().copied())
}

fn raised(mut state: StateWithKeys) -> StateWithKeys {
    let rise = Command::RaiseLevel(Arc::new(LevelRise::without_archive(ClusterLevel(5))));
    // At this time, nothing has expired.
    let time = Time(1);
    assert!(state.apply(Index(state.index().0 + 1), time, &rise).outcome.is_done());
    state
}

fn archive_lines(file: &Path) -> Lines {
    let mut records = Vec::new();
    let manifest = lictor_archive::read(File::open(file).unwrap(), |entry| {
        records.extend(entry.records);
        Ok(())
    });
    lines(Index(manifest.unwrap().index), records)
}

fn state_lines(state: &StateWithKeys) -> Lines {
    lines(state.index(), state.records())
}

fn lines(index: Index, records: impl IntoIterator<Item = Record>) -> Lines {
    let mut values = vec![json!({"Index": index})];
    for record in records {
        match record {
            // The blocks depend on when the state was stored.
            Record::Timeline(block) => values.extend(block.entries().iter().map(|entry| json!({"Timeline": entry}))),
            other => values.push(json!(other)),
        }
    }
    values.into_iter().map(|value| readable(value).to_string()).collect()
}

/// Shows bytes as text. Leaves out empty fields, so that a new field changes no line.
fn readable(value: Value) -> Value {
    match value {
        Value::Array(list) => list.into_iter().map(readable).collect(),
        Value::Object(mut fields) => {
            fields.sort_keys();
            let bytes = |field| serde_json::from_value::<Vec<u8>>(field).unwrap();
            let readable_field = |(name, field): (String, Value)| match name.as_str() {
                "value" => (name, String::from_utf8(bytes(field)).unwrap().into()),
                "digest" => (name, hex(bytes(field)).into()),
                _ => (name, readable(field)),
            };
            // The name of a variant counts, whatever its content.
            let counts = |(name, field): &(String, Value)| name.starts_with(char::is_uppercase) || !is_unset(field);
            fields.into_iter().map(readable_field).filter(counts).collect()
        }
        other => other,
    }
}

/// Each line once, behind the letters of the states that have it.
fn table(states: &[(char, Lines)]) -> String {
    let mut letters: BTreeMap<&str, Vec<char>> = BTreeMap::new();
    for (column, (letter, lines)) in states.iter().enumerate() {
        for line in lines {
            letters.entry(line).or_insert_with(|| vec!['-'; states.len()])[column] = *letter;
        }
    }
    letters.into_iter().map(|(line, letters)| format!("{} {line}\n", String::from_iter(letters))).collect()
}

fn assert_same_lines(fixture: &Fixture, expected: &Lines, found: &Lines) {
    let missing = expected.difference(found).map(|line| format!("- {line}\n"));
    let added = found.difference(expected).map(|line| format!("+ {line}\n"));
    let difference: String = missing.chain(added).collect();
    assert!(difference.is_empty(), "{}:\n{difference}", fixture.name);
}

#[tokio::test]
async fn released_data_gives_its_recorded_state() {
    for fixture in Fixture::all() {
        let data = tempfile::tempdir().unwrap();
        fixture.unpack(data.path());
        let (state, stored) = replay(&open(&data.path().join("server"))).await;
        let unapplied = state.index().0 - stored.unwrap().0;
        assert!(unapplied >= 20, "{}: only {unapplied} entries of the log were not applied", fixture.name);

        let copy = last_good::load(&data.path().join("sidecar"), "dc1").unwrap();
        let found = table(&[
            ('S', state_lines(&state)),
            ('R', state_lines(&raised(state))),
            ('A', archive_lines(&data.path().join("registry.snap"))),
            ('C', state_lines(&copy.state.into())),
        ]);
        let file = fixture.state_file();
        if !file.exists() && env::var_os("LICTOR_REGENERATE").is_some() {
            fs::write(&file, &found).unwrap();
        }
        let recorded = fs::read_to_string(&file).unwrap_or_else(|error| panic!("{}: {error}", file.display()));
        let lines = |text: &str| text.lines().map(str::to_owned).collect();
        assert_same_lines(&fixture, &lines(&recorded), &lines(&found));
    }
}

/// Servers stop at different indexes, so this program must apply each entry as the release did.
#[tokio::test]
async fn a_released_log_alone_gives_the_state_that_its_release_has_stored() {
    for fixture in Fixture::all() {
        let data = tempfile::tempdir().unwrap();
        fixture.unpack(data.path());
        let directory = open(&data.path().join("server"));
        let continued = state_lines(&replay(&directory).await.0);

        fs::remove_file(directory.path().join("raft/state.redb")).unwrap();
        let mut replayed = state_lines(&replay(&directory).await.0);
        if fixture.name.starts_with("0.1.0-") {
            // That release has stored no epochs.
            replayed.retain(|line| !line.starts_with(r#"{"Lineage":"#));
        }
        assert_same_lines(&fixture, &continued, &replayed);
    }
}

#[test]
fn the_previous_release_has_a_released_fixture() {
    let commit = &former::COMMIT[..7];
    let has_one = Fixture::all().iter().any(|fixture| fixture.name.contains(commit));
    assert!(has_one, "run `tests/released/record VERSION-{commit} PROGRAM` with the program of that release");
}
