//! Applies the messages of a watch stream to the view.
//!
//! A whole state is buffered and replaces the view once it is complete. Changes are applied to a copy of the
//! state (which costs a few reference counts), which is published once per message. Changes that the view
//! already has are skipped. A gap is an error, after which the next stream must start with the whole state. The
//! index of the view never decreases, whatever a server sends, unless the server has another lineage.

use std::sync::Arc;

use lictor_proto::{
    DecodeError, decode_change, decode_known_record,
    internal::{Changes, Heartbeat, Records, WatchEvent, watch_event::Event},
};
use lictor_registry::{
    lineage::Position,
    model::Index,
    state::{ChangedTopics, Loader, State},
    view::Writer,
};
use tracing::warn;

use crate::{WriteAhead, dropped_rows::DroppedRows};

/// The most records accepted in one whole state. Far above the size of a real registry.
const MAX_RECORDS: usize = 20_000_000;

/// Why a stream cannot be continued.
#[derive(Debug, thiserror::Error)]
pub enum AbsorbError {
    /// A change or record cannot be decoded.
    #[error("the server sent an unsupported message: {0}")]
    Decode(#[from] DecodeError),
    /// Changes are missing, so the whole state is needed.
    #[error("the server sent index {found} after {had}: changes are missing")]
    Gap {
        /// The index of the view.
        had: Index,
        /// The index of the received change.
        found: Index,
    },
    /// The whole state is older than the view.
    #[error("the server's state has index {found}, older than this node's, {had}")]
    Older {
        /// The index of the view.
        had: Index,
        /// The index of the received state.
        found: Index,
    },
    /// The message is not allowed at this point of the stream.
    #[error("unexpected message from the server: {0}")]
    OutOfPlace(&'static str),
    /// The state exceeds the limit of records.
    #[error("the server's state has more than {MAX_RECORDS} records")]
    TooLarge,
}

/// The result of [`StreamDecoder::apply`].
#[derive(Clone, Debug, PartialEq)]
pub enum AppliedMessage {
    Heartbeat(Box<Heartbeat>),
    /// The end of a whole state, which the view now shows.
    State,
    /// Changes, or a part of a whole state.
    Progress,
}

/// Why the next whole state does not simply follow the view.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Replacement {
    /// The server cannot tell whether it has the view's lineage.
    Unverified,
    /// The server has another lineage.
    Diverged,
    /// The server has another lineage, and none of the servers that the view came from.
    NewCluster,
}

/// Applies the messages of successive streams.
pub struct StreamDecoder {
    pub writer: Writer,
    /// The whole state that is being received, and its number of records.
    loading: Option<(Loader, usize)>,
    /// Set from the first heartbeat of a stream until its whole state has arrived.
    pub replacement: Option<Replacement>,
    /// Whether the view is from a file that no stream may continue (`LastKnown::needs_reload`).
    pub needs_reload: bool,
    pub(crate) dropped_rows: DroppedRows,
    pub(crate) file: Option<Arc<WriteAhead>>,
}

impl StreamDecoder {
    pub fn new(writer: Writer) -> Self {
        Self {
            writer,
            loading: None,
            replacement: None,
            needs_reload: false,
            dropped_rows: DroppedRows::default(),
            file: None,
        }
    }

    /// The index of the view.
    pub fn index(&self) -> Index {
        self.writer.state().index()
    }

    /// The position that a server must have reached. After a restart, it may not be the view's.
    pub(crate) fn position(&self) -> Position {
        self.writer.reader().position()
    }

    /// Whether the server has another lineage, whose state has not arrived yet.
    pub(crate) fn expects_other_lineage(&self) -> bool {
        matches!(self.replacement, Some(Replacement::Diverged | Replacement::NewCluster))
    }

    /// Prepares for a new stream. Drops an incomplete state from the previous one.
    pub fn begin(&mut self) {
        self.loading = None;
        self.replacement = None;
    }

    /// Applies a message.
    ///
    /// # Errors
    /// [`AbsorbError`]. The view is then unchanged.
    pub fn apply(&mut self, event: WatchEvent) -> Result<AppliedMessage, AbsorbError> {
        match event.event {
            Some(Event::Heartbeat(heartbeat)) => return Ok(AppliedMessage::Heartbeat(Box::new(heartbeat))),
            Some(Event::InitBegin(_)) => self.loading = Some((Loader::default(), 0)),
            Some(Event::Records(records)) => self.load_records(&records)?,
            Some(Event::InitDone(done)) => {
                self.finish_state(Index(done.index))?;
                return Ok(AppliedMessage::State);
            }
            Some(Event::Changes(changes)) => self.apply_changes(&changes)?,
            None => return Err(DecodeError::Missing { field: "WatchEvent.event" }.into()),
        }
        Ok(AppliedMessage::Progress)
    }

    fn load_records(&mut self, records: &Records) -> Result<(), AbsorbError> {
        let (loader, count) = self.loading.as_mut().ok_or(AbsorbError::OutOfPlace("records"))?;
        *count += records.records.len();
        if *count > MAX_RECORDS {
            return Err(AbsorbError::TooLarge);
        }

        for record in &records.records {
            decode_known_record(record)?.into_iter().for_each(|record| loader.push(record));
        }
        Ok(())
    }

    fn finish_state(&mut self, index: Index) -> Result<(), AbsorbError> {
        let (loader, _) = self.loading.take().ok_or(AbsorbError::OutOfPlace("the end of a state"))?;
        let had = self.position().index;
        if index < had && !self.expects_other_lineage() {
            return Err(AbsorbError::Older { had, found: index });
        }
        self.replace(loader.finish(index).without_keys());
        Ok(())
    }

    /// Replaces the view by a state that shares nothing with it.
    pub fn replace(&mut self, state: State) {
        let former = self.writer.state().position();
        let new = state.position();
        if new.index < self.position().index && !self.expects_other_lineage() {
            self.replacement = None;
            return;
        }
        self.needs_reload = false;
        self.dropped_rows.record_replacement();
        self.file.iter().for_each(|file| file.before_showing(&state, true));

        match self.replacement.take() {
            // The file had the catalog of one lineage, and the permissions of the next.
            None | Some(Replacement::Unverified) if new.index < former.index => {}
            None => return self.writer.replace(state),
            Some(Replacement::Unverified) => return self.writer.reload(state),
            Some(Replacement::Diverged) => {
                warn!(%former, %new, "switched to a registry with another history: the servers have lost changes");
            }
            Some(Replacement::NewCluster) => warn!("switched to the registry of a newly formed cluster"),
        }
        self.writer.replace_lineage(state);
    }

    /// Shows the next state from the server. `touched` is `None` if anything may have changed.
    pub(crate) fn publish(&mut self, state: State, touched: Option<&ChangedTopics>) {
        if let Some(file) = self.file.as_ref().filter(|_| state.index() >= self.index()) {
            file.before_showing(&state, touched.is_none());
        }
        match touched {
            Some(touched) => self.writer.publish(state, touched),
            None => self.writer.replace(state),
        }
    }

    fn apply_changes(&mut self, changes: &Changes) -> Result<(), AbsorbError> {
        if self.loading.is_some() {
            return Err(AbsorbError::OutOfPlace("changes"));
        }
        let had = self.index();
        let mut state = State::clone(&self.writer.state());
        let mut touched = ChangedTopics::default();
        for encoded in &changes.changes {
            let change = decode_change(encoded)?;
            let index = change.position.index;
            if index <= state.index() {
                continue;
            }
            // COMPAT(0.5.0): its servers may omit the field. Check it once, before the loop.
            let needed = changes.sparse_after.unwrap_or(index.0 - 1);
            if state.index().0 < needed {
                return Err(AbsorbError::Gap { had: state.index(), found: index });
            }
            touched.extend(state.absorb(&change));
        }

        if state.index() > had {
            self.publish(state, Some(&touched));
        }
        Ok(())
    }
}
