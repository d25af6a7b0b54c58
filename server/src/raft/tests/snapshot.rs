//! Tests of snapshots: a received one preserves every row and index, and damage is detected.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::Read,
    sync::{Arc, mpsc},
    thread::{self, ThreadId},
    time::Duration,
};

use bytes::Bytes;
use lictor_base::time::Time;
use lictor_registry::{
    model::{Index, KeyValue},
    state::{Loader, Record, StateWithKeys},
    view,
};
use openraft::{Membership, storage::RaftStateMachine, vote::RaftLeaderIdExt};

use super::{Ignored, registration};
use crate::raft::{
    LogId, ServerAddress, SnapshotMeta, StoredMembership, TypeConfig,
    machine::Machine,
    snapshot::{self, Received, SnapshotData, SnapshotError, SnapshotReceiver},
    store::{StateStore, Stored},
};

/// A state after this many registrations.
pub(in crate::raft) fn stored(entries: u64) -> Stored {
    let mut state = StateWithKeys::default();
    for index in 1..=entries {
        state.apply(Index(index), Time(index * 1000), &registration(&format!("node-{}", index % 40)));
    }
    Stored { meta: meta(entries), state }
}

fn meta(index: u64) -> SnapshotMeta {
    let log_id = LogId::new(openraft::type_config::alias::LeaderIdOf::<TypeConfig>::new_committed(3, 9), index);
    let address = ServerAddress { rpc: "127.0.0.1:8300".into(), name: "one".into(), ..ServerAddress::default() };
    let membership = Membership::new(vec![BTreeSet::from([9])], BTreeMap::from([(9, address)]));
    SnapshotMeta {
        last_log_id: Some(log_id),
        last_membership: StoredMembership::new(Some(log_id), membership.unwrap()),
    }
}

/// Checks that two states have the same rows and indexes.
pub(in crate::raft) fn assert_same(found: &Stored, expected: &Stored) {
    assert_eq!(found.meta, expected.meta);
    assert_eq!(found.state.index(), expected.state.index());
    assert_eq!(found.state.records().collect::<Vec<_>>(), expected.state.records().collect::<Vec<_>>());
}

/// The bytes that another server receives.
fn sent(state: &Stored) -> Vec<u8> {
    let (store, _) = StateStore::open(None, |reason| panic!("{reason}")).unwrap();
    store.commit(state.clone()).unwrap();
    let sent = store.snapshot().unwrap().unwrap();
    assert_eq!(sent.meta, state.meta);
    let SnapshotData::Stored(snapshot) = sent.snapshot else { panic!("it was not received") };
    let mut bytes = Vec::new();
    snapshot.read().read_to_end(&mut bytes).unwrap();
    bytes
}

#[test]
fn a_sent_snapshot_is_received_in_pieces_of_any_size() {
    let bytes = sent(&stored(70));
    for size in [1, 7, 100, bytes.len()] {
        let mut receiver = SnapshotReceiver::new(None);
        bytes.chunks(size).for_each(|piece| receiver.push(piece).unwrap());
        assert_same(&receiver.finish().unwrap().stored, &stored(70));
    }
}

#[test]
fn an_incomplete_or_altered_snapshot_is_refused() {
    let whole = sent(&stored(60));
    for length in [0, 7, 11, 20, whole.len() / 2, whole.len() - 5, whole.len() - 1] {
        let error = snapshot::read(&whole[..length]).err().unwrap();
        assert_eq!(error.to_string(), "the snapshot is damaged (truncated)", "{length}");
    }
    let every = (whole.len() / 199).max(1);
    for at in (0..whole.len()).step_by(every) {
        let mut altered = whole.clone();
        altered[at] ^= 0x10;
        assert!(matches!(snapshot::read(&altered[..]), Err(SnapshotError::Damaged(_))), "byte {at}");
    }
    assert!(snapshot::read(&[whole.as_slice(), b"more"].concat()[..]).is_err());
}

/// Reports the thread on which it is dropped.
struct Probe(mpsc::Sender<ThreadId>);

impl AsRef<[u8]> for Probe {
    fn as_ref(&self) -> &[u8] {
        b"value"
    }
}

impl Drop for Probe {
    fn drop(&mut self) {
        self.0.send(thread::current().id()).unwrap();
    }
}

#[tokio::test]
async fn replaced_state_is_dropped_on_another_thread() {
    let (sender, gone) = mpsc::channel();
    let value = Bytes::from_owner(Probe(sender));
    let key = "k".into();
    let create_index = Index(1);
    let modify_index = Index(1);
    let row = KeyValue { key, value, flags: 0, session: None, lock_index: 0, create_index, modify_index };
    let mut loader = Loader::default();
    loader.push(Record::Key(Arc::new(row)));
    let (store, empty) = StateStore::open(None, |reason| panic!("{reason}")).unwrap();
    let (writer, reader) = view::new();
    let log = crate::raft::log::LogStore::open(None, |reason| panic!("{reason}")).unwrap();
    let mut machine = Machine::new(writer, Arc::new(Ignored), Arc::new(store), empty, log.reader());
    let next = snapshot::read(&sent(&stored(70))[..]).unwrap();
    for received in [Stored { meta: meta(5), state: loader.finish_at(5) }, next] {
        let meta = received.meta.clone();
        let index = received.state.index();
        machine
            .install_snapshot(&meta, SnapshotData::Received(Box::new(Received { stored: received, keys: None })))
            .await
            .unwrap();
        assert_eq!(reader.load().index(), index);
        assert_eq!(reader.read_keys(|state| state.key("k")).is_some(), index == Index(5));
    }
    let thread = gone.recv_timeout(Duration::from_secs(10)).unwrap();
    assert_ne!(thread, thread::current().id());
    assert!(gone.recv().is_err(), "it went once");
}
