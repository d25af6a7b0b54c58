//! Collects the parts of a watch's messages into steps, and keeps the position to resume from. Does no I/O.

use std::mem;

use lictor_proto::v1::Position;

/// Why a stream cannot be continued.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum SetError {
    /// A delta arrived before the whole set.
    #[error("the agent sent a delta before the complete set")]
    OutOfPlace,
    /// The index has decreased.
    #[error("the agent's index went back from {had} to {found}")]
    WentBack { had: u64, found: u64 },
    /// A set or a delta exceeds the limit.
    #[error("the agent sent more than {limit} entries in one step")]
    TooLarge { limit: usize },
}

/// The effect of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SetChange {
    /// The set has changed.
    Changed,
    /// The set is unchanged and up to date.
    Same,
    /// The message was a part of a set or delta, or arrived before the set.
    Part,
}

/// The event of a message, in the form that all watches have in common.
pub enum Event<Entry, Id> {
    Whole {
        entries: Vec<Entry>,
        complete: bool,
    },
    Delta {
        upserted: Vec<Entry>,
        removed: Vec<Id>,
        complete: bool,
    },
    Resumed,
    Heartbeat,
    /// An event of a later version.
    Unknown,
}

/// A complete set or delta.
pub struct Step<Entry, Id> {
    /// Whether it replaces all earlier entries.
    pub is_whole: bool,
    pub upserted: Vec<Entry>,
    pub removed: Vec<Id>,
}

/// The state of a watch across streams, without the set itself.
#[derive(Debug)]
pub struct Assembly<Entry, Id> {
    /// The most entries accepted in one step.
    limit: usize,
    position: Option<Position>,
    /// The received parts of an incomplete set or delta.
    upserted: Vec<Entry>,
    removed: Vec<Id>,
    /// Whether this stream has sent the whole set, or has confirmed that it is known.
    has_whole_set: bool,
}

impl<Entry, Id> Assembly<Entry, Id> {
    pub fn new(limit: usize) -> Self {
        Self { limit, position: None, upserted: Vec::new(), removed: Vec::new(), has_whole_set: false }
    }

    /// Prepares for a new stream. Drops incomplete parts from the previous one.
    pub fn begin(&mut self) {
        *self = Self { position: self.position, ..Self::new(self.limit) };
    }

    /// The position from which a watch can resume. `None` without a set.
    pub fn position(&self) -> Option<Position> {
        self.position
    }

    /// Takes the next message of a stream, and calls `apply` if it completes a step.
    pub fn take(
        &mut self,
        position: Position,
        event: Event<Entry, Id>,
        apply: impl FnOnce(Step<Entry, Id>),
    ) -> Result<SetChange, SetError> {
        let change = match event {
            Event::Whole { entries, complete } => {
                self.add(entries, Vec::new())?;
                if complete { self.finish(true, apply) } else { SetChange::Part }
            }
            Event::Delta { .. } if !self.has_whole_set => return Err(SetError::OutOfPlace),
            Event::Delta { upserted, removed, complete } => {
                self.add(upserted, removed)?;
                if complete { self.finish(false, apply) } else { SetChange::Part }
            }
            Event::Resumed => {
                self.has_whole_set = true;
                SetChange::Same
            }
            Event::Heartbeat if self.has_whole_set => SetChange::Same,
            // The first heartbeat arrives before the set.
            Event::Heartbeat | Event::Unknown => SetChange::Part,
        };

        // The digest is 0 before the set and in all parts except the last.
        if position.digest != 0 {
            self.position = Some(position);
        }
        Ok(change)
    }

    fn add(&mut self, upserted: Vec<Entry>, removed: Vec<Id>) -> Result<(), SetError> {
        self.upserted.extend(upserted);
        self.removed.extend(removed);
        let reported = self.upserted.len().max(self.removed.len());
        if reported > self.limit { Err(SetError::TooLarge { limit: self.limit }) } else { Ok(()) }
    }

    fn finish(&mut self, is_whole: bool, apply: impl FnOnce(Step<Entry, Id>)) -> SetChange {
        apply(Step { is_whole, upserted: mem::take(&mut self.upserted), removed: mem::take(&mut self.removed) });
        self.has_whole_set = true;
        SetChange::Changed
    }
}
