//! Tests of the store: crashes, damage and full disks.

use std::{
    fs,
    io::Read,
    sync::{Arc, mpsc},
};

use lictor_base::{cluster::ClusterId, time::Time};
use lictor_registry::{
    command::{Command, KeyCommand, KeyEntry, SessionCommand, TimelineCommand},
    model::{
        Index, KeyValue, Session,
        timeline::{Log, Place, Scope},
    },
    state::{Retention, Topic},
};
use lictor_sys::host::Disk;
use rand::{RngExt, SeedableRng, rngs::SmallRng};
use uuid::Uuid;

use super::*;
use crate::raft::{
    snapshot,
    tests::{
        simulation::disk::PoweredDisk,
        snapshot::{assert_same, stored},
    },
};

fn on(segment: Arc<dyn Segment>) -> Result<(StateStore, Stored), StoreError> {
    StateStore::on(segment, FILE.into(), Box::new(|reason| panic!("{reason}")), u64::MAX)
}

#[test]
fn the_last_committed_state_is_found_again() {
    let dir = tempfile::tempdir().unwrap();
    let open = || StateStore::open(Some(dir.path()), |reason| panic!("{reason}")).unwrap();
    let (store, empty) = open();
    assert!(store.snapshot().unwrap().is_none() && empty.meta.last_log_id.is_none());
    for entries in [5, 50, 30, 500] {
        store.commit(stored(entries)).unwrap();
    }
    drop(store);
    let (store, found) = open();
    assert_same(&found, &stored(500));
    store.close();
    assert!(store.commit(stored(600)).unwrap_err().to_string().contains("stopping"));
    assert_same(&open().1, &stored(500));
}

#[test]
fn a_power_loss_at_any_moment_leaves_a_state_that_was_committed() {
    let mut random = SmallRng::seed_from_u64(3);
    let states = [10, 60, 61, 200].map(stored);
    let mut is_complete = false;
    for operations in 0.. {
        let disk = PoweredDisk::new(0);
        disk.cut_after(operations);
        let mut committed = 0;
        if let Ok(file) = disk.state_file()
            && let Ok((store, _)) = on(file)
        {
            committed = states.iter().take_while(|&state| store.commit(state.clone()).is_ok()).count();
            is_complete = committed == states.len();
        }
        disk.lose_power(&mut random);
        let (store, found) = on(disk.state_file().unwrap()).unwrap_or_else(|error| panic!("{operations}: {error}"));
        // An interrupted commit may be complete.
        let expected = [Stored::default()].into_iter().chain(states.clone()).collect::<Vec<_>>();
        let which = expected.iter().position(|state| state.meta == found.meta).unwrap();
        assert!((committed..=committed + 1).contains(&which), "{operations}: {which} instead of {committed}");
        assert_same(&found, &expected[which]);
        store.commit(stored(300)).unwrap();
        drop(store);
        assert_same(&on(disk.state_file().unwrap()).unwrap().1, &stored(300));
        if is_complete {
            return;
        }
    }
}

#[test]
fn a_damaged_file_is_refused_by_name() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join(FILE);
    let (store, _) = StateStore::open(Some(dir.path()), |reason| panic!("{reason}")).unwrap();
    store.commit(stored(200)).unwrap();
    drop(store);
    let whole = fs::read(&path).unwrap();
    let check = |content: &[u8], what: String| {
        fs::write(&path, content).unwrap();
        match StateStore::open(Some(dir.path()), |reason| panic!("{reason}")) {
            Ok((_, found)) => {
                // The damage was in unused space.
                assert_same(&found, &stored(200));
                false
            }
            Err(error) => {
                let error = error.to_string();
                assert!(error.contains("state.redb is damaged (") && error.contains("join again"), "{what}: {error}");
                assert!(fs::read(&path).unwrap() == content, "{what}: the file was changed");
                true
            }
        }
    };
    for length in [1, 100, 4096, whole.len() / 2, whole.len() - 1] {
        assert!(check(&whole[..length], format!("{length} bytes")));
    }
    for length in [9, 4096] {
        assert!(check(&[&vec![0; length][..], &whole[length..]].concat(), format!("{length} zeros")));
    }
    let mut random = SmallRng::seed_from_u64(5);
    let mut refused = 0;
    for _ in 0..200 {
        let at = random.random_range(0..whole.len());
        let mut altered = whole.clone();
        altered[at] ^= 0x10;
        refused += usize::from(check(&altered, format!("byte {at}")));
    }
    // The others were in unused space.
    assert!(refused > 20, "{refused}");
}

#[test]
fn a_large_file_is_verified_while_it_is_written() {
    let segment: Arc<dyn Segment> = Arc::new(Mutex::new(Vec::<u8>::new()));
    let (store, _) = on(segment.clone()).unwrap();
    let mut content = with_keys(&stored(200), 0..20_000);
    store.commit(content.clone()).unwrap();
    let database = store.database.lock().clone().unwrap();
    let begin = || Check::begin(&database, segment.clone()).unwrap();
    let check = begin();
    for key in 20_000..20_100 {
        content = with_keys(&content, [key / 2, key].into_iter());
        store.commit(content.clone()).unwrap();
    }
    check.run().unwrap();

    let mut random = SmallRng::seed_from_u64(6);
    let mut found = 0;
    for _ in 0..200 {
        let at = random.random_range(0..segment.size().unwrap());
        let mut byte = [0];
        segment.read_at(at, &mut byte).unwrap();
        segment.write_at(at, &[byte[0] ^ 0x10]).unwrap();
        if let Err(failure) = begin().run() {
            let error = failure.at(&database.path).to_string();
            assert!(error.contains("state.redb is damaged ("), "byte {at}: {error}");
            found += 1;
        }
        segment.write_at(at, &byte).unwrap();
    }
    // The others were in unused space.
    assert!(found > 20, "{found}");
}

#[test]
fn a_failed_commit_loses_nothing() {
    let disk = PoweredDisk::new(0);
    let (store, _) = on(disk.state_file().unwrap()).unwrap();
    store.commit(stored(10)).unwrap();
    disk.cut_after(3);
    let error = store.commit(stored(100)).unwrap_err();
    assert!(matches!(error, StoreError::Failed { .. }), "{error}");
    assert!(store.commit(stored(200)).is_err());
    disk.lose_power(&mut SmallRng::seed_from_u64(1));
    assert_same(&on(disk.state_file().unwrap()).unwrap().1, &stored(10));
}

fn with_keys(stored: &Stored, keys: impl Iterator<Item = u64>) -> Stored {
    let entry = |key| KeyEntry { key: format!("key/{key:08}").into(), value: vec![7; 100].into(), flags: 0 };
    with_commands(stored, keys.map(|key| Command::Key(KeyCommand::Set(entry(key)))))
}

/// A state in which a session holds the key `lock`.
fn locked(session: Uuid) -> Stored {
    let registered = stored(1);
    let node = registered.state.nodes().next().unwrap().name.clone();
    let create = SessionCommand::Create(Box::new(Session { id: session, node, ..Session::default() }));
    let entry = KeyEntry { key: "lock".into(), value: "held".into(), flags: 0 };
    with_commands(&registered, [Command::Session(create), Command::Key(KeyCommand::Acquire(entry, session))])
}

#[test]
fn a_lock_is_released_after_a_restart_also_if_an_earlier_version_wrote_last() {
    let session = Uuid::from_u128(7);
    let key = "lock";
    for written_before in [false, true] {
        let segment: Arc<dyn Segment> = Arc::new(Mutex::new(Vec::<u8>::new()));
        on(segment.clone()).unwrap().0.commit(locked(session)).unwrap();
        if written_before {
            let database = open(StoreFile::new(segment.clone()), true).unwrap();
            let transaction = database.begin_write().unwrap();
            keys::forget_locks(&transaction).unwrap();
            transaction.commit().unwrap();
        }
        let (_store, Stored { mut state, .. }) = on(segment).unwrap();
        assert_eq!(state.key(key).unwrap().session, Some(session));
        let index = Index(state.index().0 + 1);
        state.apply(index, Time(2000), &Command::Session(SessionCommand::Destroy(session)));
        assert_eq!(state.key(key).unwrap().session, None, "written before: {written_before}");
    }
}

#[test]
fn a_commit_costs_as_much_as_the_changes() {
    let (store, _) = StateStore::open(None, |reason| panic!("{reason}")).unwrap();
    let large = with_keys(&stored(1), 0..20_000);
    let written = |state: &Stored| {
        let reader = store.with_database(|database| Ok(database.readers.add())).unwrap();
        store.commit(state.clone()).unwrap();
        reader.pinned_bytes()
    };
    let all = written(&large);
    assert!(all > 20_000 * 100, "{all} bytes for all");
    let few = written(&with_keys(&large, 20_000..20_100));
    assert!(few < all / 20, "{few} bytes for 100 keys, {all} for all");
}

#[test]
fn a_transfer_sends_its_state_while_commits_continue() {
    let (store, _) = StateStore::open(None, |reason| panic!("{reason}")).unwrap();
    let first = with_keys(&stored(50), 0..5000);
    store.commit(first.clone()).unwrap();
    let SnapshotData::Stored(snapshot) = store.snapshot().unwrap().unwrap().snapshot else { panic!("not stored") };
    let pinned_bytes = snapshot.pinned_bytes();
    let mut reader = snapshot.read();
    let mut bytes = vec![0; 1000];
    reader.read_exact(&mut bytes).unwrap();
    assert_eq!(pinned_bytes(), 0);

    store.commit(with_keys(&first, (0..5000).step_by(2))).unwrap();
    assert!(pinned_bytes() > 0);
    reader.read_to_end(&mut bytes).unwrap();
    assert_same(&snapshot::read(&bytes[..]).unwrap(), &first);
}

/// A store that reports its fatal errors to the receiver.
fn reporting(segment: Arc<dyn Segment>) -> (StateStore, mpsc::Receiver<String>) {
    let (sender, reasons) = mpsc::channel();
    let fail = Box::new(move |reason: String| sender.send(reason).unwrap());
    (StateStore::on(segment, FILE.into(), fail, u64::MAX).unwrap().0, reasons)
}

#[test]
fn a_failed_write_of_a_received_snapshot_is_fatal() {
    let disk = PoweredDisk::new(0);
    let (store, reasons) = reporting(disk.state_file().unwrap());
    let mut incoming = store.receive_keys().unwrap();
    disk.cut_after(0);
    let row = KeyValue { key: "large".into(), value: vec![7; 4 << 20].into(), ..KeyValue::default() };
    let error = incoming.write(vec![Arc::new(row)]).unwrap_err();
    assert_eq!(reasons.try_recv(), Ok(error.to_string()));
}

#[test]
fn a_damaged_record_in_a_snapshot_to_send_is_fatal() {
    let (store, reasons) = reporting(Arc::new(Mutex::new(Vec::<u8>::new())));
    store.commit(stored(5)).unwrap();
    let transaction = begin(&store.database.lock().clone().unwrap().redb).unwrap();
    transaction.open_table(definition(Table::Keys)).unwrap().insert(&b"key"[..], &b"no record"[..]).unwrap();
    transaction.commit().unwrap();
    let SnapshotData::Stored(snapshot) = store.snapshot().unwrap().unwrap().snapshot else { panic!("not stored") };
    assert!(snapshot.read().read_to_end(&mut Vec::new()).is_err());
    assert!(reasons.try_recv().unwrap().contains("state.redb is damaged (record \"key\""));
}

fn with_commands(stored: &Stored, commands: impl IntoIterator<Item = Command>) -> Stored {
    let mut new = stored.clone();
    for command in commands {
        let index = Index(new.state.index().0 + 1);
        assert!(new.state.apply(index, Time(1000), &command).outcome.is_done());
        new.meta.last_log_id.as_mut().unwrap().index = index.0;
    }
    new
}

/// A state with a tree of this many large values among small keys, and the same state without that tree.
fn with_and_without_tree(values: usize) -> (Stored, Stored) {
    let set = |key| KeyCommand::Set(KeyEntry { key, value: vec![7; 500_000].into(), flags: 0 });
    let full = with_commands(&stored(50), (0..values).map(|key| Command::Key(set(format!("large/{key}").into()))));
    let emptied = with_commands(&full, [Command::Key(KeyCommand::DeleteTree("large/".into()))]);
    (full, with_keys(&emptied, 0..100))
}

const LARGE_DISK: Disk = Disk { total: 1 << 40, free: 1 << 39, used: 1 << 39, inodes_total: 0, inodes_free: 0 };

#[test]
fn space_returns_when_no_reader_needs_it() {
    let (full, emptied) = with_and_without_tree(60);
    let dir = tempfile::tempdir().unwrap();
    let open = || StateStore::open(Some(dir.path()), |reason| panic!("{reason}")).unwrap();
    let (store, _) = open();
    let allocated = || store.segment.allocated().unwrap();
    store.commit(full.clone()).unwrap();
    let mut reader = full.clone();
    assert!(store.store_keys(&mut reader.state));
    store.commit(emptied.clone()).unwrap();
    assert!(store.return_space(&LARGE_DISK).is_some());

    // The count of the pages protects a reader too.
    let database = store.database.lock().clone().unwrap();
    assert!(!store.punch_free_pages(&database).unwrap());
    assert!(allocated() > 30_000_000, "{}", allocated());
    assert_same(&reader, &full);

    drop(reader);
    let last = with_keys(&emptied, 100..101);
    store.commit(last.clone()).unwrap();
    assert_eq!(store.return_space(&LARGE_DISK), None);
    assert!(allocated() < 1 << 20, "{}", allocated());

    let version = store.keys_version();
    assert_eq!(store.return_space(&Disk { free: 0, ..LARGE_DISK }), None);
    assert_eq!(store.keys_version(), version);
    drop((database, store));
    assert_same(&open().1, &last);
}

#[test]
fn changed_keys_may_copy_the_whole_file_but_new_rows_only_their_tables() {
    let (mut full, _) = with_and_without_tree(20);
    let (store, _) = StateStore::open(None, |reason| panic!("{reason}")).unwrap();
    store.commit(full.clone()).unwrap();
    assert!(store.store_keys(&mut full.state));

    let disk = Disk { free: 4 << 20, ..LARGE_DISK };
    assert!(store.defer(&with_keys(&full, 0..1000), &disk).is_some());

    let node = full.state.nodes().next().unwrap().name.clone();
    let session = |id| Session { id: Uuid::from_u128(id), node: node.clone(), ..Session::default() };
    let sessions = (1..=1000).map(|id| Command::Session(SessionCommand::Create(Box::new(session(id)))));
    assert!(store.defer(&with_commands(&full, sessions), &disk).is_none());
}

#[test]
fn only_a_deletion_that_does_not_fit_costs_the_history() {
    let lead = TimelineCommand::Lead { leader: "one".into(), term: 3, exclusions: Some(Arc::default()) };
    let start = [Command::Identify(ClusterId(Uuid::from_u128(1))), Command::Timeline(lead)];
    let mut written = with_keys(&with_commands(&stored(1), start), 0..5000);
    let (store, _) = StateStore::open(None, |reason| panic!("{reason}")).unwrap();
    let disk = |total| Disk { total, free: 600 << 10, ..LARGE_DISK };
    let is_for_deletions =
        |state: &Stored, disk: Disk| store.defer(state, &disk).map(|deferral| deferral.is_for_deletions);
    assert_eq!(is_for_deletions(&written, disk(10 << 20)), Some(false));

    store.commit(written.clone()).unwrap();
    assert!(store.store_keys(&mut written.state));
    let deleted = with_commands(&written, [Command::Key(KeyCommand::DeleteTree("key/".into()))]);
    assert_eq!(is_for_deletions(&deleted, LARGE_DISK), None);
    assert_eq!(is_for_deletions(&deleted, disk(10 << 20)), Some(true));
    // Other programs have filled this disk.
    assert_eq!(is_for_deletions(&deleted, disk(1 << 30)), Some(false));
}

#[test]
fn space_returns_beside_commits() {
    let segment: Arc<dyn Segment> = Arc::new(Mutex::new(Vec::<u8>::new()));
    let (store, _) = on(segment.clone()).unwrap();
    let database = store.database.lock().clone().unwrap();
    let mut state = with_keys(&stored(50), 0..5000);
    store.commit(state.clone()).unwrap();
    for round in 0..5 {
        let survey = store.begin_survey(&database).unwrap();
        // These commits reuse free pages, and free some that the survey has yet to read.
        for step in [7, 50, 900] {
            state = with_keys(&state, (5000 * round..5000 * (round + 2)).step_by(step));
            store.commit(state.clone()).unwrap();
        }
        assert!(store.finish_survey(&database, survey).unwrap(), "round {round}");
    }
    drop((database, store));
    assert_same(&on(segment).unwrap().1, &state);
}

#[test]
fn a_power_loss_while_space_returns_loses_nothing() {
    let mut random = SmallRng::seed_from_u64(4);
    let (full, emptied) = with_and_without_tree(1);
    for operations in 0.. {
        let disk = PoweredDisk::new(0);
        let (store, _) = on(disk.state_file().unwrap()).unwrap();
        store.commit(full.clone()).unwrap();
        store.commit(emptied.clone()).unwrap();
        disk.cut_after(operations);
        let result = store.punch_free_pages(&store.database.lock().clone().unwrap());
        disk.lose_power(&mut random);
        assert_same(&on(disk.state_file().unwrap()).unwrap().1, &emptied);
        if let Ok(is_punched) = result {
            return assert!(is_punched);
        }
    }
}

#[test]
fn a_commit_removes_a_deleted_tree_and_keeps_later_keys() {
    let segment: Arc<dyn Segment> = Arc::new(Mutex::new(Vec::<u8>::new()));
    let (store, _) = on(segment.clone()).unwrap();
    let identify = Command::Identify(ClusterId(Uuid::from_u128(1)));
    let mut before = with_keys(&with_commands(&stored(1), [identify]), 900..2002);
    store.commit(before.clone()).unwrap();
    assert!(store.store_keys(&mut before.state));
    let delete = |prefix: &str| Command::Key(KeyCommand::DeleteTree(prefix.into()));
    let mut after = with_keys(&with_commands(&before, [delete("key/00001"), delete("key/000009")]), 1500..1501);
    let names = |state: &StateWithKeys| state.keys_below("").map(|row| row.key.clone()).collect::<Vec<_>>();
    let expected = ["key/00001500", "key/00002000", "key/00002001"];
    assert_eq!(names(&after.state), expected);
    assert_eq!(after.state.deleted_trees().count(), 2);
    store.commit(after.clone()).unwrap();
    assert!(store.store_keys(&mut after.state));
    assert_eq!(names(&after.state), expected);
    assert_eq!((after.state.deleted_trees().count(), names(&before.state).len()), (0, 1102));
    drop(store);
    assert_same(&on(segment).unwrap().1, &after);
}

fn sent_by(store: &StateStore) -> Vec<u8> {
    let SnapshotData::Stored(snapshot) = store.snapshot().unwrap().unwrap().snapshot else { panic!("not stored") };
    let mut bytes = Vec::new();
    snapshot.read().read_to_end(&mut bytes).unwrap();
    bytes
}

#[test]
fn a_new_server_gets_the_timeline_without_what_is_purged_or_has_expired() {
    const MAX_BYTES: u64 = 200_000;
    let set = |key: &str, value: &'static str| {
        Command::Key(KeyCommand::Set(KeyEntry { key: key.into(), value: value.into(), flags: 0 }))
    };
    let lead = TimelineCommand::Lead { leader: "one".into(), term: 3, exclusions: Some(Arc::default()) };
    let start = [Command::Identify(ClusterId(Uuid::from_u128(1))), Command::Timeline(lead)];
    let (sender, _) = StateStore::open(None, |reason| panic!("{reason}")).unwrap();
    let commit = |mut state: Stored| {
        sender.commit(state.clone()).unwrap();
        assert!(sender.store_keys(&mut state.state));
        state
    };
    let first = with_commands(&with_commands(&stored(1), start), [set("a", "expires"), set("a", "stays")]);
    let delete = || [Command::Key(KeyCommand::DeleteTree("key/".into()))];
    let mut state = commit(with_commands(&commit(with_keys(&first, 0..1000)), delete()));
    state = commit(with_commands(&with_keys(&state, 0..1000), [set("secret", "is purged"), set("secret", "")]));
    let has = |text: &str| memchr::memmem::find(&sent_by(&sender), text.as_bytes()).is_some();
    assert!(has("expires") && has("is purged"));

    state = commit(with_commands(
        &state,
        delete().into_iter().chain([Command::Timeline(TimelineCommand::Purge(Scope::key("secret")))]),
    ));
    let expiry =
        |state: &StateWithKeys| state.expiry(Retention { max_age: Duration::MAX, max_bytes: MAX_BYTES }, Time(2000));
    let first_expiry = expiry(&state.state).unwrap();
    assert!(matches!(first_expiry, TimelineCommand::Expire(Log::Versions, _)));
    state = commit(with_commands(&state, [Command::Timeline(first_expiry)]));
    assert!(!has("expires") && !has("is purged") && expiry(&state.state).is_none());

    let segment: Arc<dyn Segment> = Arc::new(Mutex::new(Vec::<u8>::new()));
    let (receiver, _) = on(segment.clone()).unwrap();
    receiver.commit(first.clone()).unwrap();
    let mut incoming = snapshot::SnapshotReceiver::new(Some(receiver.receive_keys().unwrap()));
    incoming.push(&sent_by(&sender)).unwrap();
    let installed = receiver.install(incoming.finish().unwrap()).unwrap();
    assert!(installed.records().eq(state.state.records()));
    let changes = installed.key_changes(&Scope::key("key/00000500"), Place::END, Index(0)).count();
    assert!(changes > 0 && expiry(&installed).is_none());
    drop((installed, receiver));
    assert_same(&on(segment).unwrap().1, &state);
}

#[test]
fn stored_keys_have_the_names_and_indexes_of_those_in_memory() {
    let (store, _) = StateStore::open(None, |reason| panic!("{reason}")).unwrap();
    let mut in_memory = stored(1);
    for keys in [0..1500, 10..20] {
        in_memory = with_commands(&in_memory, [Command::Key(KeyCommand::Delete("key/00000015".into()))]);
        in_memory = with_keys(&in_memory, keys);
        store.commit(in_memory.clone()).unwrap();
        let mut on_disk = in_memory.state.clone();
        assert!(store.store_keys(&mut on_disk));
        for prefix in ["key/", "key/00000", "key/00001", "key/0000001", "other", "key/", "key/00000"] {
            let topic = Topic::Prefix(prefix.into());
            let names = on_disk.key_names_from(prefix, prefix);
            assert_eq!(on_disk.index_of(&topic), in_memory.state.index_of(&topic), "{prefix}");
            assert!(names.eq(in_memory.state.keys_below(prefix).map(|row| row.key.clone())), "{prefix}");
        }
    }
}
