//! The watch fan-out: a ring buffer of recent changes, each encoded once, that all watchers read.
//!
//! The thread that applies log entries appends changes and never waits. Each watcher keeps a cursor, the last index it
//! has, and reads the changes after it in limited batches, so a slow watcher affects no other. If the changes after
//! its cursor have been evicted, or a snapshot replaced the state, the watcher starts again with the whole state.
//!
//! The ring has only the *relevant* changes: those with rows, and the first one of an epoch. All others, such as writes
//! of keys, only move the index. They wake no watcher, whose view is therefore *sparse*, and its node never waits for
//! them ([`Fanout::sufficient_index`]).
//!
//! A change with the definition of a check is encoded a second time, for that check's host.
//!
//! This module does not interpret changes. `raft::machine` appends them, `grpc::watch` sends them.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use lictor_proto::encode_change;
use lictor_registry::{
    lineage::Position,
    model::{Index, Key},
    state::Change,
};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;

use crate::raft::ChangeSink;

/// The most changes in the ring.
pub const MAX_CHANGES: usize = 65_536;
/// The most bytes of encoded changes in the ring. The newest change is kept whatever its size.
pub const MAX_BYTES: usize = 16 << 20;
/// The most changes in one batch.
pub const MAX_BATCH_CHANGES: usize = 1024;
/// The most bytes in one batch, unless a single change is larger.
pub const MAX_BATCH_BYTES: usize = 1 << 20;

/// The ring buffer and its notifications.
#[derive(Debug)]
pub struct Fanout {
    ring: Mutex<Ring>,
    newest: watch::Sender<Index>,
    /// Updated before `newest`.
    newest_relevant: watch::Sender<Index>,
    max_changes: usize,
    max_bytes: usize,
}

#[derive(Debug, Default)]
struct Ring {
    changes: VecDeque<EncodedChange>,
    bytes: usize,
    /// The ring contains every relevant change after this index.
    floor: Index,
    newest: Position,
}

#[derive(Debug)]
struct EncodedChange {
    index: Index,
    encoded: Bytes,
    /// The encodings with the definitions of checks, for the nodes of those checks.
    private: Box<[(Key, Bytes)]>,
}

impl EncodedChange {
    fn new(change: &Change) -> Self {
        let encode = |node: &Key| encode_change(&change.for_host(node));
        let nodes: BTreeSet<Key> = change.private_nodes().collect();
        let encoded = if nodes.is_empty() { encode_change(change) } else { encode(&Key::default()) };
        let private = nodes.iter().map(|node| (node.clone(), encode(node))).collect();
        Self { index: change.position.index, encoded, private }
    }

    fn for_host(&self, node: &Key) -> &Bytes {
        self.private.iter().find(|(own, _)| own == node).map_or(&self.encoded, |(_, encoded)| encoded)
    }

    fn bytes(&self) -> usize {
        self.encoded.len() + self.private.iter().map(|(_, encoded)| encoded.len()).sum::<usize>()
    }
}

/// The result of reading the changes after a cursor.
#[derive(Debug, PartialEq, Eq)]
pub enum ChangesAfter {
    /// The next encoded changes.
    Changes {
        /// In log order.
        encoded: Vec<Bytes>,
        /// The cursor for the next call.
        last: Index,
    },
    /// There is no newer change yet.
    Nothing,
    /// The ring no longer contains the changes after the cursor. The watcher needs a state with at least index `floor`.
    TooOld {
        /// The lowest index from which the watcher can continue.
        floor: Index,
    },
}

impl Default for Fanout {
    fn default() -> Self {
        Self::with_limits(MAX_CHANGES, MAX_BYTES)
    }
}

impl Fanout {
    /// An empty ring for a state with index 0.
    pub fn new() -> Self {
        Self::default()
    }

    /// An empty ring with other limits.
    pub fn with_limits(max_changes: usize, max_bytes: usize) -> Self {
        Self {
            ring: Mutex::default(),
            newest: watch::Sender::default(),
            newest_relevant: watch::Sender::default(),
            max_changes,
            max_bytes,
        }
    }

    /// Encodes and appends a batch of consecutive changes, for one caller at a time. Does not wait for watchers.
    pub fn push(&self, changes: &[Change]) {
        let Some(first) = changes.first() else { return };
        let mut newest = self.ring().newest;
        let has_gap = first.position.index.0 != newest.index.0 + 1;
        let mut relevant = Vec::new();
        for change in changes {
            if !change.rows.is_empty() || change.position.epoch != newest.epoch {
                relevant.push(EncodedChange::new(change));
            }
            newest = change.position;
        }

        let mut ring = self.ring();
        if has_gap {
            ring.restart(Index(first.position.index.0.saturating_sub(1)));
        }
        ring.bytes += relevant.iter().map(EncodedChange::bytes).sum::<usize>();
        ring.changes.extend(relevant);
        ring.newest = newest;
        ring.trim(self.max_changes, self.max_bytes);
        self.notify(ring);
    }

    /// The whole state was replaced and now has this index. Watchers with a lower cursor start over.
    pub fn restart(&self, index: Index) {
        let mut ring = self.ring();
        ring.restart(index);
        self.notify(ring);
    }

    fn notify(&self, ring: MutexGuard<'_, Ring>) {
        let newest = ring.newest.index;
        let relevant = ring.changes.back().map_or(ring.floor, |change| change.index);
        drop(ring);
        self.newest_relevant.send_if_modified(|known| std::mem::replace(known, relevant) != relevant);
        self.newest.send_replace(newest);
    }

    /// The next batch of changes after `cursor`, for the host of `node`.
    pub fn after(&self, cursor: Index, node: &Key) -> ChangesAfter {
        let ring = self.ring();
        if cursor < ring.floor { ChangesAfter::TooOld { floor: ring.floor } } else { ring.after(cursor, node) }
    }

    /// An index at which a sparse view has all rows of `index`, and which it reaches without a heartbeat. `None` if
    /// this server has not applied `index` yet.
    pub fn sufficient_index(&self, index: Index) -> Option<Index> {
        let is_applied = *self.newest.borrow() >= index;
        is_applied.then(|| index.min(*self.newest_relevant.borrow()))
    }

    /// The lowest cursor from which a watcher can continue.
    pub fn floor(&self) -> Index {
        self.ring().floor
    }

    /// Watches the index of the newest change.
    pub fn newest(&self) -> watch::Receiver<Index> {
        self.newest.subscribe()
    }

    /// Watches the index of the newest change that a watcher must get at once.
    pub fn newest_relevant(&self) -> watch::Receiver<Index> {
        self.newest_relevant.subscribe()
    }

    fn ring(&self) -> MutexGuard<'_, Ring> {
        self.ring.lock()
    }
}

impl ChangeSink for Fanout {
    fn applied(&self, changes: Vec<Change>) {
        self.push(&changes);
    }

    fn replaced(&self, index: Index) {
        self.restart(index);
    }
}

impl Ring {
    fn trim(&mut self, max_changes: usize, max_bytes: usize) {
        while self.changes.len() > 1 && (self.changes.len() > max_changes || self.bytes > max_bytes) {
            if let Some(oldest) = self.changes.pop_front() {
                self.bytes -= oldest.bytes();
                self.floor = oldest.index;
            }
        }
    }

    fn restart(&mut self, index: Index) {
        self.changes.clear();
        self.bytes = 0;
        self.floor = index;
        self.newest = Position { epoch: None, index };
    }

    /// The relevant changes after `cursor`, and the newest one.
    fn after(&self, cursor: Index, node: &Key) -> ChangesAfter {
        let from = self.changes.partition_point(|entry| entry.index <= cursor);
        let mut relevant = self.changes.range(from..);
        let mut encoded = Vec::new();
        let mut bytes = 0;
        let mut last = cursor;
        while last < self.newest.index && encoded.len() < MAX_BATCH_CHANGES {
            let (index, change) = match relevant.next() {
                Some(entry) => (entry.index, entry.for_host(node).clone()),
                None => (self.newest.index, encode_change(&Change { position: self.newest, rows: Vec::new() })),
            };

            bytes += change.len();
            if bytes > MAX_BATCH_BYTES && !encoded.is_empty() {
                break;
            }
            encoded.push(change);
            last = index;
        }
        if encoded.is_empty() { ChangesAfter::Nothing } else { ChangesAfter::Changes { encoded, last } }
    }
}

#[cfg(test)]
mod tests {
    use lictor_registry::{lineage::EpochId, state::Row};

    use super::*;

    fn change(index: u64, name_bytes: usize) -> Change {
        Change {
            position: Position { epoch: None, index: Index(index) },
            rows: vec![Row::NodeGone("n".repeat(name_bytes).as_str().into())],
        }
    }

    fn push(fanout: &Fanout, indexes: std::ops::RangeInclusive<u64>) {
        fanout.push(&indexes.map(|index| change(index, 10)).collect::<Vec<_>>());
    }

    fn indexes(after: ChangesAfter) -> Vec<u64> {
        let ChangesAfter::Changes { encoded, .. } = after else { panic!("no changes: {after:?}") };
        encoded.iter().map(|bytes| lictor_proto::decode_change(bytes).unwrap().position.index.0).collect()
    }

    #[test]
    fn a_cursor_is_given_what_comes_after_it() {
        let fanout = Fanout::new();
        push(&fanout, 1..=5);
        assert_eq!(indexes(fanout.after(Index(2), &Key::default())), [3, 4, 5]);
        assert_eq!(indexes(fanout.after(Index(0), &Key::default())), [1, 2, 3, 4, 5]);
        assert_eq!(fanout.after(Index(5), &Key::default()), ChangesAfter::Nothing);
        assert_eq!(
            fanout.after(Index(50), &Key::default()),
            ChangesAfter::Nothing,
            "a watcher may be ahead of a server that lags"
        );
        push(&fanout, 6..=51);
        assert_eq!(indexes(fanout.after(Index(50), &Key::default())), [51]);
    }

    #[test]
    fn lagging_watcher_restarts_without_affecting_others() {
        let fanout = Fanout::with_limits(4, usize::MAX);
        push(&fanout, 1..=3);
        let slow = Index(0);
        let fast = Index(3);
        push(&fanout, 4..=6);
        assert_eq!(fanout.after(slow, &Key::default()), ChangesAfter::TooOld { floor: Index(2) });
        assert_eq!(indexes(fanout.after(fast, &Key::default())), [4, 5, 6]);
        assert_eq!(indexes(fanout.after(Index(2), &Key::default())), [3, 4, 5, 6]);
    }

    #[test]
    fn the_ring_is_bounded_in_bytes_and_keeps_the_newest() {
        let fanout = Fanout::with_limits(usize::MAX, 1000);
        for index in 1..=100 {
            fanout.push(&[change(index, 100)]);
            let ring = fanout.ring();
            assert!(ring.bytes <= 1000);
            assert_eq!(ring.bytes, ring.changes.iter().map(|entry| entry.encoded.len()).sum::<usize>());
        }
        fanout.push(&[change(101, 5000)]);
        assert_eq!(indexes(fanout.after(Index(100), &Key::default())), [101]);
        assert_eq!(fanout.after(Index(99), &Key::default()), ChangesAfter::TooOld { floor: Index(100) });
    }

    #[test]
    fn a_batch_is_bounded() {
        let fanout = Fanout::new();
        push(&fanout, 1..=3000);
        assert_eq!(indexes(fanout.after(Index(0), &Key::default())).len(), MAX_BATCH_CHANGES);
        fanout.push(&[change(3001, MAX_BATCH_BYTES), change(3002, MAX_BATCH_BYTES), change(3003, 1)]);
        assert_eq!(indexes(fanout.after(Index(3000), &Key::default())), [3001]);
    }

    #[test]
    fn a_replaced_state_and_a_hole_begin_anew() {
        let fanout = Fanout::new();
        push(&fanout, 1..=5);
        fanout.restart(Index(40));
        assert_eq!(fanout.after(Index(5), &Key::default()), ChangesAfter::TooOld { floor: Index(40) });
        assert_eq!(fanout.after(Index(40), &Key::default()), ChangesAfter::Nothing);
        push(&fanout, 50..=51);
        assert_eq!(fanout.after(Index(40), &Key::default()), ChangesAfter::TooOld { floor: Index(49) });
        assert_eq!(indexes(fanout.after(Index(49), &Key::default())), [50, 51]);
    }

    #[test]
    fn changes_without_rows_wake_no_watcher() {
        let changes =
            [(1, 1, true), (2, 1, false), (3, 1, false), (4, 2, false), (5, 2, true), (6, 2, false), (7, 2, false)];
        let changes = changes.map(|(index, epoch, has_rows)| Change {
            position: Position { epoch: Some(EpochId::derive(&[epoch])), index: Index(index) },
            rows: if has_rows { change(index, 1).rows } else { Vec::new() },
        });
        let fanout = Fanout::new();
        fanout.push(&changes[..5]);
        let watchers = [fanout.newest(), fanout.newest_relevant()];
        fanout.push(&changes[5..]);
        assert_eq!(watchers.map(|watcher| watcher.has_changed().unwrap()), [true, false]);

        assert_eq!(indexes(fanout.after(Index(0), &Key::default())), [1, 4, 5, 7]);
        for (index, sufficient) in [(3, Some(3)), (5, Some(5)), (7, Some(5)), (8, None)] {
            assert_eq!(fanout.sufficient_index(Index(index)), sufficient.map(Index), "{index}");
        }

        fanout.restart(Index(40));
        assert_eq!(fanout.sufficient_index(Index(40)), Some(Index(40)), "a restore may have changed any row");
    }

    #[test]
    fn changes_without_rows_evict_nothing() {
        let fanout = Fanout::with_limits(4, usize::MAX);
        push(&fanout, 1..=2);
        fanout.push(&(3..=100).map(|index| Change { rows: Vec::new(), ..change(index, 1) }).collect::<Vec<_>>());
        assert_eq!(indexes(fanout.after(Index(1), &Key::default())), [2, 100]);
    }

    #[tokio::test]
    async fn news_wake_every_watcher() {
        let fanout = Fanout::new();
        let mut watchers: Vec<_> = (0..10).map(|_| fanout.newest_relevant()).collect();
        push(&fanout, 1..=7);
        for watcher in &mut watchers {
            watcher.changed().await.unwrap();
            assert_eq!(*watcher.borrow(), Index(7));
        }
    }
}
