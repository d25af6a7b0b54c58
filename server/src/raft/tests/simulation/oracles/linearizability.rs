//! Invariant: the clients' operations on each key are linearizable.
//!
//! This holds for consistent and default reads: default reads rely on clocks that run at the
//! same rate, as they do here.

use lictor_linear::{
    checker::{Verdict, check},
    history::{self, Operation},
};

/// Records operations and checks them.
#[derive(Default)]
pub(crate) struct Linear {
    operations: Vec<Operation>,
}

impl Linear {
    /// Records a completed or abandoned operation.
    pub fn record(&mut self, operation: Operation) {
        self.operations.push(operation);
    }

    /// The number of operations, and how many of them have an unknown outcome.
    pub fn count(&self) -> (usize, usize) {
        (self.operations.len(), self.operations.iter().filter(|operation| !operation.is_known()).count())
    }

    /// The violations, and the number of keys for which the check was inconclusive.
    pub fn check(&self) -> (Vec<String>, usize) {
        let mut wrong = Vec::new();
        let mut undecided = 0;
        for (key, operations) in history::by_key(self.operations.clone()) {
            match check(&operations) {
                Verdict::Linearizable => {}
                Verdict::Undecided => undecided += 1,
                Verdict::Violation { ordered } => wrong.push(format!(
                    "key {key} is not linearizable (at best the first {ordered} or so of {} operations)",
                    operations.len()
                )),
            }
            wrong.extend(history::check_indexes(&operations).err().map(|wrong| format!("key {key}: {wrong}")));
        }
        (wrong, undecided)
    }
}
