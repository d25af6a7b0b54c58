//! The watch fan-out: a ring buffer of recent changes, each encoded once, that all watchers read.
//!
//! The thread that applies log entries appends changes and never waits. Each watcher keeps a cursor, the last index it
//! has, and reads the changes after it in limited batches, so a slow watcher affects no other. If the changes after
//! its cursor have been evicted, or a snapshot replaced the state, the watcher starts again with the whole state. Log
//! indexes are consecutive, and so are those in the ring: an entry that changed no row is a change without rows.
//!
//! A change with the definition of a check is encoded a second time, for that check's host.
//!
//! This module does not interpret changes. `raft::machine` appends them, `grpc::watch` sends them.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use lictor_proto::encode_change;
use lictor_registry::{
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
    max_changes: usize,
    max_bytes: usize,
}

#[derive(Debug, Default)]
struct Ring {
    changes: VecDeque<EncodedChange>,
    bytes: usize,
    /// The ring contains every change after this index.
    floor: Index,
    newest: Index,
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
        Self { ring: Mutex::default(), newest: watch::Sender::new(Index(0)), max_changes, max_bytes }
    }

    /// Encodes and appends a batch of changes in log order. Does not wait for watchers.
    pub fn push(&self, changes: &[Change]) {
        let encoded: Vec<_> = changes.iter().map(EncodedChange::new).collect();
        let newest = {
            let mut ring = self.ring();
            for entry in encoded {
                ring.push(entry);
            }
            ring.trim(self.max_changes, self.max_bytes);
            ring.newest
        };
        self.newest.send_replace(newest);
    }

    /// The whole state was replaced and now has this index. Watchers with a lower cursor start over.
    pub fn restart(&self, index: Index) {
        self.ring().restart(index);
        self.newest.send_replace(index);
    }

    /// The next batch of changes after `cursor`, for the host of `node`.
    pub fn after(&self, cursor: Index, node: &Key) -> ChangesAfter {
        self.ring().after(cursor, node)
    }

    /// The lowest cursor from which a watcher can continue.
    pub fn floor(&self) -> Index {
        self.ring().floor
    }

    /// Watches the index of the newest change.
    pub fn newest(&self) -> watch::Receiver<Index> {
        self.newest.subscribe()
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
    fn push(&mut self, entry: EncodedChange) {
        if entry.index.0 != self.newest.0 + 1 {
            // A gap: watchers cannot continue from the earlier changes.
            self.restart(Index(entry.index.0.saturating_sub(1)));
        }
        self.newest = entry.index;
        self.bytes += entry.bytes();
        self.changes.push_back(entry);
    }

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
        self.newest = index;
    }

    fn after(&self, cursor: Index, node: &Key) -> ChangesAfter {
        if cursor < self.floor {
            return ChangesAfter::TooOld { floor: self.floor };
        }
        let from = self.changes.partition_point(|entry| entry.index <= cursor);
        let mut encoded = Vec::new();
        let mut bytes = 0;
        let mut last = cursor;
        for entry in self.changes.range(from..).take(MAX_BATCH_CHANGES) {
            let change = entry.for_host(node);
            bytes += change.len();
            if bytes > MAX_BATCH_BYTES && !encoded.is_empty() {
                break;
            }
            encoded.push(change.clone());
            last = entry.index;
        }
        if encoded.is_empty() { ChangesAfter::Nothing } else { ChangesAfter::Changes { encoded, last } }
    }
}

#[cfg(test)]
mod tests {
    use lictor_registry::{lineage::Position, state::Row};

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

    #[tokio::test]
    async fn news_wake_every_watcher() {
        let fanout = Fanout::new();
        let mut watchers: Vec<_> = (0..10).map(|_| fanout.newest()).collect();
        push(&fanout, 1..=7);
        for watcher in &mut watchers {
            watcher.changed().await.unwrap();
            assert_eq!(*watcher.borrow(), Index(7));
        }
    }
}
