//! Lets a node read its own writes of keys, although they do not wait for its view.
//!
//! When such a write returns, only the leader is known to have applied it. So stale reads name it, and their server waits.

use std::sync::Arc;

use lictor_backend::{Fetch, forward::REACH_LIMIT, routes::Route};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::internal::AwaitedWrite;

/// The last write that a node's view has skipped. Clones share it.
#[derive(Clone, Default)]
pub struct SparseView(Arc<Mutex<Option<SkippedWrite>>>);

#[derive(Clone, Copy)]
struct SkippedWrite {
    index: u64,
    awaited_until: Instant,
}

impl SparseView {
    pub(super) fn note_skipped(&self, index: u64) {
        let now = Instant::now();
        let mut last = self.0.lock();
        // The reply of a former leader may come late. Another lineage has lower indexes for good.
        if last.is_none_or(|last| last.index < index || last.awaited_until <= now) {
            *last = Some(SkippedWrite { index, awaited_until: now + REACH_LIMIT });
        }
    }

    pub(super) fn awaited_by(&self, fetch: &Fetch) -> Option<AwaitedWrite> {
        let is_stale = fetch.any_server && fetch.datacenter.is_empty();
        if is_stale && Route::of(&fetch.path_and_query).is_beyond_view { self.awaited() } else { None }
    }

    pub(super) fn awaited(&self) -> Option<AwaitedWrite> {
        let last = (*self.0.lock())?;
        let limit = last.awaited_until.checked_duration_since(Instant::now())?;
        Some(AwaitedWrite { index: last.index, limit_ms: limit.as_millis().try_into().ok()? })
    }
}
