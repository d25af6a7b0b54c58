//! The state machine: applies committed entries to the registry's state and publishes it as the node's view.
//!
//! For each batch of committed entries it applies all of them, swaps the view **once**, notifies the
//! change sink and then answers the callers, so a caller that has its answer can read its own write.
//! A batch that revokes something waits until its commit index is stored: a server that restarts without a leader applies no more than that,
//! and must not allow what it has refused.
//! Applying uses no clock and no I/O. The state is written to the store on a blocking thread, from a clone
//! that costs a few reference counts; a replaced state is dropped on such a thread, too.

use std::{io, sync::Arc, time::Duration};

use futures_util::{Stream, StreamExt};
use lictor_registry::{
    command::{Outcome, Written},
    model::Index,
    state::{Applied, Change, ChangedTopics, StateWithKeys},
    view,
};
use lictor_telemetry::metrics::Histogram;
use openraft::{
    EntryPayload, OptionalSend, RaftSnapshotBuilder,
    storage::{ApplyResponder, EntryResponder, RaftStateMachine},
};
use tokio::time::timeout;

use super::{
    Entry, LogId, SnapshotMeta, StoredMembership, TypeConfig,
    command_metrics::CommandMetrics,
    environment,
    epochs::Epochs,
    log::LogReader,
    snapshot::{Received, Snapshot, SnapshotData},
    store::{StateStore, Stored},
};

/// The most entries applied between two view swaps. Limits the delay of the first one while a long log is replayed.
const BATCH_ENTRIES: usize = 1024;

/// The longest delay of a revocation by a slow disk.
const COMMIT_INDEX_LIMIT: Duration = Duration::from_millis(250);

/// Memory is returned to the system after a commit that frees more than this.
const RELEASE_THRESHOLD_BYTES: usize = 4 << 20;

/// Receives committed changes and passes them on to watchers. Called in log order on the
/// applying thread, right after the view has been updated: implementations must not block.
pub trait ChangeSink: Send + Sync + 'static {
    /// Changes were applied, in order. There is one `Change` per log index without gaps; it is empty if no row changed.
    fn applied(&self, changes: Vec<Change>);

    /// The whole state was replaced and is now at `index`: subscribers must start over with the whole state.
    fn replaced(&self, index: Index);
}

pub(super) struct Machine {
    state: StateWithKeys,
    applied: Option<LogId>,
    membership: StoredMembership,
    epochs: Epochs,
    view: view::Writer,
    sink: Arc<dyn ChangeSink>,
    store: Arc<StateStore>,
    log: LogReader,
    /// The version of the store from which the state reads its keys.
    stored_keys: u64,
}

/// Collected effects of a batch, published once the view has been updated.
#[derive(Default)]
struct Batch {
    changes: Vec<Change>,
    touched: ChangedTopics,
    /// The whole state was replaced, so the changes before that are irrelevant.
    replaced: bool,
    answers: Vec<(ApplyResponder<TypeConfig>, Written)>,
}

impl Machine {
    /// Creates a state machine that continues from the store's content, and publishes it. openraft then replays the
    /// log from there.
    pub fn new(
        view: view::Writer,
        sink: Arc<dyn ChangeSink>,
        store: Arc<StateStore>,
        stored: Stored,
        log: LogReader,
    ) -> Self {
        let Stored { meta, state } = stored;
        let mut machine = Self {
            applied: meta.last_log_id,
            membership: meta.last_membership,
            // The version at which the store was opened.
            stored_keys: 0,
            epochs: Epochs::after(&state),
            state,
            view,
            sink,
            store,
            log,
        };
        if machine.applied.is_some() {
            machine.replace_view();
        }
        machine
    }

    fn apply_entry(
        &mut self,
        entry: Entry,
        responder: Option<ApplyResponder<TypeConfig>>,
        batch: &mut Batch,
    ) -> io::Result<()> {
        let index = self.state.next_index(entry.log_id.index);
        if let Some(epoch) = self.epochs.begun_by(&entry, self.applied, &self.state) {
            self.state.begin_epoch(epoch);
        }

        let outcome = match entry.payload {
            EntryPayload::Normal(proposal) => {
                let command = proposal.take_command().map_err(io::Error::other)?;
                let timer = CommandMetrics::of(&command).applied.map(Histogram::time);
                let applied = self.state.apply(index, proposal.time(), &command);
                drop(timer);
                let Applied { change, touched, outcome, replaced } = applied;
                batch.replaced |= replaced;
                batch.changes.push(change);
                batch.touched.extend(touched);
                outcome
            }
            EntryPayload::Blank => self.skip(index, batch),
            EntryPayload::Membership(membership) => {
                self.membership = StoredMembership::new(Some(entry.log_id), membership);
                self.skip(index, batch)
            }
        };

        self.applied = Some(entry.log_id);
        let written = Written { index: self.state.index(), outcome };
        batch.answers.extend(responder.map(|responder| (responder, written)));
        Ok(())
    }

    /// Reads the keys from the store that it contains since the last commit. Returns the former state if there was a new
    /// commit: what only that state has in memory takes time to drop.
    fn use_stored_keys(&mut self) -> Option<StateWithKeys> {
        let stored = self.store.keys_version();
        if stored == self.stored_keys {
            return None;
        }
        let former = self.state.clone();
        self.store.store_keys(&mut self.state);
        self.stored_keys = stored;
        Some(former)
    }

    /// Lets the view read from the last commit, without waiting for the next entry.
    pub fn follow_store(&mut self) {
        if let Some(former) = self.use_stored_keys() {
            self.view.publish(self.state.clone(), &ChangedTopics::default());
            drop_in_background(former);
        }
    }

    fn skip(&mut self, index: Index, batch: &mut Batch) -> Outcome {
        self.state.skip_to(index);
        batch.changes.push(Change { position: self.state.position(), rows: Vec::new() });
        Outcome::Done
    }

    fn revokes_since_view(&self) -> bool {
        let shown = self.view.state();
        shown.common_index() != self.state.common_index() && self.state.may_revoke_since(&shown)
    }

    async fn publish(&mut self, batch: Batch) {
        if batch.changes.is_empty() {
            return;
        }
        if self.revokes_since_view() {
            // The log reports its own failure.
            let _ = timeout(COMMIT_INDEX_LIMIT, self.log.store_commit_index(self.applied)).await;
        }

        self.store.count_changed_topics(batch.touched.len() as i64);
        if batch.replaced {
            self.replace_view();
        } else {
            self.view.publish(self.state.clone(), &batch.touched);
            self.sink.applied(batch.changes);
        }
        for (responder, written) in batch.answers {
            responder.send(written);
        }
    }

    /// Publishes a state that shares nothing with the previous one.
    fn replace_view(&mut self) {
        let former = self.view.state();
        self.view.replace(self.state.clone());
        self.sink.replaced(self.state.index());
        // Dropping millions of rows takes time and would delay the next entries.
        environment::spawn_detached(move || drop(former));
    }
}

/// Drops a state from before a commit, and returns its memory to the system if that is much.
fn drop_in_background(former: StateWithKeys) {
    environment::spawn_detached(move || {
        let is_large = former.changed_key_bytes() > RELEASE_THRESHOLD_BYTES;
        drop(former);
        if is_large {
            lictor_sys::heap::release_free_memory();
        }
    });
}

impl RaftStateMachine<TypeConfig> for Machine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        let mut batch = Batch::default();
        let former = self.use_stored_keys();
        while let Some(entry) = entries.next().await {
            let (entry, responder) = entry?;
            self.apply_entry(entry, responder, &mut batch)?;
            if batch.changes.len() >= BATCH_ENTRIES {
                self.publish(std::mem::take(&mut batch)).await;
            }
        }
        self.publish(batch).await;

        if let Some(former) = former {
            drop_in_background(former);
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        let meta = SnapshotMeta { last_log_id: self.applied, last_membership: self.membership.clone() };
        let state = Stored { meta, state: self.state.clone() };
        SnapshotBuilder { state, changed_topics: self.store.changed_topics(), store: self.store.clone() }
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, snapshot: SnapshotData) -> io::Result<()> {
        let store = self.store.clone();
        let install = move || -> io::Result<StateWithKeys> {
            let received = snapshot.load().map_err(io::Error::other)?;
            Ok(store.install(received)?)
        };
        self.state = environment::blocking(install).await??;
        self.epochs = Epochs::after(&self.state);
        self.stored_keys = self.store.keys_version();
        self.store.store_keys(&mut self.state);
        self.applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        self.replace_view();
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        Ok(self.store.snapshot()?)
    }
}

/// Writes the state to the store, as it was when the builder was created. The log can then be purged.
pub(super) struct SnapshotBuilder {
    state: Stored,
    /// The store's count at that time.
    changed_topics: i64,
    store: Arc<StateStore>,
}

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        // Raft uses a builder only once.
        let state = std::mem::take(&mut self.state);
        let meta = state.meta.clone();
        let store = self.store.clone();
        let changed_topics = self.changed_topics;
        let commit = move || {
            if store.commit_if_it_fits(state)? {
                store.count_changed_topics(-changed_topics);
            }
            store.snapshot()
        };
        let snapshot = environment::blocking(commit).await??;
        // Not even the first commit may have fitted. Raft then reads only the `meta`, which names no entry.
        let snapshot = snapshot.unwrap_or_else(|| {
            let nothing = Received { stored: Stored::default(), keys: None };
            Snapshot { meta: SnapshotMeta::default(), snapshot: SnapshotData::Received(Box::new(nothing)) }
        });
        if snapshot.meta.last_log_id < meta.last_log_id {
            // The commit did not fit, so Raft must keep the log.
            return Ok(snapshot);
        }
        // The store may already contain a later state, received from the leader.
        Ok(Snapshot { meta, ..snapshot })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::tests::snapshot::stored;

    #[tokio::test]
    async fn a_builder_keeps_no_outdated_version_of_the_database() {
        let store = Arc::new(StateStore::open(None, |reason| panic!("{reason}")).unwrap().0);
        store.commit(stored(5)).unwrap();
        let mut state = stored(50);
        assert!(store.store_keys(&mut state.state));
        store.commit(stored(30)).unwrap();

        let mut builder = SnapshotBuilder { state, changed_topics: 0, store: store.clone() };
        let snapshot = builder.build_snapshot().await.unwrap();
        assert_eq!(snapshot.meta.last_log_id, stored(50).meta.last_log_id);
        assert_eq!(store.oldest_reader(), Duration::ZERO);
    }
}
