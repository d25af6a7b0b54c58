//! Gives each write an ID, so that it can be sent again after an unknown outcome and is applied once.
//!
//! The servers remember the last write of each writer. A node has as many writers as it has had concurrent writes.

use lictor_registry::{command::WriteId, model::Index};
use parking_lot::{Mutex, MutexGuard};

/// The writers of a node that have no write in progress, each with the ID of its last one.
#[derive(Default)]
pub(super) struct Writers(Mutex<Vec<WriteId>>);

/// A writer that is in use.
pub(super) struct Writer<'a> {
    last: WriteId,
    idle: &'a Writers,
}

impl Writers {
    pub fn take(&self) -> Writer<'_> {
        let new = || WriteId { writer: rand::random(), sequence: 0, after: Index(0) };
        Writer { last: self.lock().pop().unwrap_or_else(new), idle: self }
    }

    fn lock(&self) -> MutexGuard<'_, Vec<WriteId>> {
        self.0.lock()
    }
}

impl Writer<'_> {
    /// The ID of a new write, which comes after this index of the registry.
    pub fn next_id(&mut self, after: Index) -> WriteId {
        self.last = WriteId { sequence: self.last.sequence + 1, after, ..self.last };
        self.last
    }
}

impl Drop for Writer<'_> {
    fn drop(&mut self) {
        self.idle.lock().push(self.last);
    }
}
