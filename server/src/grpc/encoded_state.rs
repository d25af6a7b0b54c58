//! The encoded whole state, shared by all watch streams that start at about the same time.
//!
//! When many watchers need the whole state together, for example after a snapshot replaced it,
//! they receive the same encoded records and then the newer changes from the ring. The encoded
//! state is kept only while a stream is sending it.

use std::{
    collections::HashMap,
    sync::{Arc, Weak},
};

use bytes::Bytes;
use lictor_proto::encode_record;
use lictor_registry::{
    model::{Check, Index, Key},
    state::{Record, State},
    view::Reader,
};
use tokio::sync::Mutex;

/// A message is complete when it has at least this many bytes. One record may be larger.
const PIECE_BYTES: usize = 256 << 10;

#[derive(Debug)]
pub(super) struct EncodedState {
    pub index: Index,
    /// The encoded records, grouped into messages.
    pub pieces: Vec<Vec<Bytes>>,
    /// The checks with definitions, which `pieces` has without them.
    private_checks: HashMap<Key, Vec<Arc<Check>>>,
}

impl EncodedState {
    fn new(state: &State) -> Self {
        let mut private_checks: HashMap<Key, Vec<_>> = HashMap::new();
        state
            .private_checks()
            .for_each(|check| private_checks.entry(check.node.key()).or_default().push(check.clone()));
        Self { index: state.index(), pieces: encode(state.records_for(&Key::default())), private_checks }
    }

    /// The records that only the host of `node` gets, after the others.
    pub fn private_pieces(&self, node: &Key) -> Vec<Vec<Bytes>> {
        self.private_checks.get(node).map_or_default(|checks| encode(checks.iter().cloned().map(Record::Check)))
    }
}

fn encode(records: impl Iterator<Item = Record>) -> Vec<Vec<Bytes>> {
    let mut pieces = Vec::new();
    let mut piece = Vec::new();
    let mut bytes = 0;
    for record in records {
        let record = encode_record(&record);
        bytes += record.len();
        piece.push(record);
        if bytes >= PIECE_BYTES {
            pieces.push(std::mem::take(&mut piece));
            bytes = 0;
        }
    }
    pieces.push(piece);
    pieces
}

/// The encoded state, while any stream is sending it.
#[derive(Debug, Default)]
pub(super) struct EncodedStateCache {
    whole: Mutex<Weak<EncodedState>>,
}

impl EncodedStateCache {
    /// Returns an encoded state with at least index `floor`. Reuses a state that other streams are
    /// sending, or encodes the one in `reader`. `None` if encoding failed because the process is stopping.
    pub async fn get(&self, reader: &Reader, floor: Index) -> Option<Arc<EncodedState>> {
        // Held while encoding, so that concurrent callers share the result.
        let mut shared = self.whole.lock().await;
        if let Some(whole) = shared.upgrade().filter(|whole| whole.index >= floor) {
            return Some(whole);
        }
        // The replicated state, without entries that only this server's view shows.
        let state = reader.base();
        let whole = tokio::task::spawn_blocking(move || EncodedState::new(&state)).await.ok()?;
        let whole = Arc::new(whole);
        *shared = Arc::downgrade(&whole);
        Some(whole)
    }
}
