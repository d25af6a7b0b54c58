//! Applies a write with a [`WriteId`] at most once, however often the log has it.
//!
//! A writer sends one write at a time, so the state keeps only its last one, with the outcome. Beyond [`MAX_BYTES`],
//! the older half of the writers is forgotten. A write of an unknown writer is refused if it may have been among them.

use std::sync::Arc;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use super::{Record, State};
use crate::{
    command::{OperationResult, Outcome, Refusal, WriteId},
    model::{Index, Meta},
};

/// Limit on the estimated memory of all last writes: about 65,000 of them.
const MAX_BYTES: usize = 8 << 20;
/// The estimated memory of a last write without results.
const WRITE_BYTES: usize = 128;
/// A larger outcome is not kept.
const MAX_OUTCOME_BYTES: usize = 32 << 10;

/// The last write of a writer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastWrite {
    /// [`WriteId::writer`].
    pub writer: u64,
    /// [`WriteId::sequence`].
    pub sequence: u64,
    /// Where it was applied.
    pub index: Index,
    /// The outcome that a retry gets.
    pub outcome: Outcome,
}

/// The last write of each writer.
#[derive(Clone, Debug, Default)]
pub(super) struct Writers {
    pub rows: OrdMap<u64, Arc<LastWrite>>,
    /// The index of the latest forgotten write.
    pub forgotten: Index,
    bytes: usize,
}

impl Writers {
    pub fn put(&mut self, write: Arc<LastWrite>) {
        self.bytes += bytes(&write.outcome);
        self.bytes -= self.rows.insert(write.writer, write).map_or(0, |former| bytes(&former.outcome));
    }

    /// Remembers a write that has just been applied.
    pub fn remember(&mut self, id: WriteId, index: Index, outcome: &Outcome) {
        let outcome = if bytes(outcome) > MAX_OUTCOME_BYTES { UNKNOWN } else { outcome.clone() };
        self.put(Arc::new(LastWrite { writer: id.writer, sequence: id.sequence, index, outcome }));
        if self.bytes > MAX_BYTES {
            self.forget_older_half();
        }
    }

    fn forget_older_half(&mut self) {
        let mut writes: Vec<_> = self.rows.values().cloned().collect();
        writes.sort_unstable_by_key(|write| write.index);
        for write in writes {
            if self.bytes <= MAX_BYTES / 2 {
                return;
            }
            self.rows.remove(&write.writer);
            self.bytes -= bytes(&write.outcome);
            self.forgotten = write.index;
        }
    }

    pub fn forgotten_record(&self) -> Option<Record> {
        (self.forgotten > Index(0)).then_some(Record::WritesForgotten(self.forgotten))
    }
}

const UNKNOWN: Outcome = Outcome::Refused(Refusal::Forgotten);

impl State {
    /// The outcome of a write that must not be applied, because it was or may have been.
    pub fn earlier_outcome(&self, id: WriteId) -> Option<Outcome> {
        match self.writers.rows.get(&id.writer) {
            Some(last) if last.sequence == id.sequence => Some(last.outcome.clone()),
            Some(last) => (last.sequence > id.sequence).then_some(UNKNOWN),
            None => (self.writers.forgotten > id.after).then_some(UNKNOWN),
        }
    }
}

/// The estimated memory of a last write with this outcome.
fn bytes(outcome: &Outcome) -> usize {
    const ROW_BYTES: usize = 512;
    let meta = |meta: &Meta| meta.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>();
    let result = |result: &OperationResult| match result {
        OperationResult::Key(row) => WRITE_BYTES + row.key.len() + row.value.len(),
        OperationResult::Node(node) => ROW_BYTES + meta(&node.meta),
        OperationResult::Service(service) => {
            ROW_BYTES + meta(&service.meta) + service.tags.iter().map(|tag| tag.len()).sum::<usize>()
        }
        OperationResult::Check(check) => ROW_BYTES + check.output.len() + check.notes.len(),
    };
    WRITE_BYTES
        + match outcome {
            Outcome::Done | Outcome::Mismatch | Outcome::Refused(_) => 0,
            Outcome::Committed(results) => results.iter().map(result).sum(),
            Outcome::Aborted(errors) => errors.iter().map(|error| error.reason.len()).sum(),
        }
}

#[cfg(test)]
mod tests {
    use lictor_base::time::Time;

    use super::*;
    use crate::state::StateWithKeys;
    use crate::{
        command::{Command, KeyCommand, KeyEntry, Operation},
        state::stored::tests::Database,
    };

    fn apply(state: &mut StateWithKeys, (writer, sequence, after): (u64, u64, u64), command: Command) -> Outcome {
        let once = Command::Once(WriteId { writer, sequence, after: Index(after) }, Box::new(command));
        state.apply(Index(state.index().0 + 1), Time(0), &once).outcome
    }

    fn entry(value: &str) -> KeyEntry {
        KeyEntry { key: "a".into(), value: value.to_owned().into(), flags: 0 }
    }

    #[test]
    fn a_repetition_changes_nothing_and_has_the_first_outcome_also_after_a_restart() {
        let mut state = StateWithKeys::default();
        let mut database = Database::default();
        let create = |value| KeyCommand::Cas(entry(value), Index(0));
        let set = |value| KeyCommand::Set(entry(value));
        // The writer and its sequence number, the write, its outcome, and the value afterwards.
        let steps = [
            ((1, 1), create("first"), Outcome::Done, "first"),
            ((2, 1), set("other"), Outcome::Done, "other"),
            ((1, 1), create("first"), Outcome::Done, "other"),
            ((1, 2), create("second"), Outcome::Mismatch, "other"),
            ((1, 4), set("fourth"), Outcome::Done, "fourth"),
            ((1, 3), set("late"), UNKNOWN, "fourth"),
            ((2, 1), set("other"), Outcome::Done, "fourth"),
        ];
        for ((writer, sequence), write, outcome, value) in steps {
            assert_eq!(apply(&mut state, (writer, sequence, 0), Command::Key(write)), outcome, "{writer} {sequence}");
            assert_eq!(state.key("a").unwrap().value, value);
            database.follow(&state);
            state = database.load();
        }
    }

    #[test]
    fn the_memory_is_bounded_and_a_forgotten_write_is_not_applied_again() {
        let mut state = StateWithKeys::default();
        let mut database = Database::default();
        let set = |value: &str| Command::Key(KeyCommand::Set(entry(value)));
        let read = || Command::Transaction(vec![Operation::GetKey("a".into())]);
        apply(&mut state, (0, 1, 0), set(&"x".repeat(MAX_OUTCOME_BYTES / 2)));
        for writer in 1..2000 {
            assert!(apply(&mut state, (writer, 1, writer), read()).is_done());
            assert!(state.writers.bytes <= MAX_BYTES);
        }
        database.follow(&state);
        let mut state = database.load();
        assert_eq!(apply(&mut state, (0, 1, 0), set("again")), UNKNOWN);
        assert!(apply(&mut state, (1999, 1, 1999), read()).is_done());

        apply(&mut state, (0, 2, 2000), set(&"x".repeat(MAX_OUTCOME_BYTES)));
        assert!(apply(&mut state, (0, 3, 2000), read()).is_done());
        assert_eq!(apply(&mut state, (0, 3, 2000), read()), UNKNOWN, "the outcome is too large to keep");
    }
}
