//! Derives the status of a check from its consecutive results and its thresholds.

use lictor_registry::model::{CheckDefinition, Status};
use serde::{Deserialize, Serialize};

/// The latest result, and the number of consecutive failures or successes. A warning is a success.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Streak {
    pub result: Status,
    /// It ends at the highest threshold, so that the streak of a steady check stays the same.
    pub length: u32,
}

impl Streak {
    pub fn is_failure(self) -> bool {
        self.result == Status::Critical
    }

    pub fn add(&mut self, result: Status, definition: &CheckDefinition) {
        let longest = (definition.success_before_passing)
            .max(definition.failures_before_warning)
            .max(definition.failures_before_critical);
        let before = if self.is_failure() == (result == Status::Critical) { self.length } else { 0 };
        *self = Self { result, length: before.saturating_add(1).min(longest) };
    }

    /// Whether it is long enough to make a check passing or critical.
    pub(crate) fn is_conclusive(self, definition: &CheckDefinition) -> bool {
        let needed =
            if self.is_failure() { definition.failures_before_critical } else { definition.success_before_passing };
        self.length >= needed
    }

    /// The status of a check that has the status `present`; `None` if no threshold is reached, and it stays.
    pub fn status(self, definition: &CheckDefinition, present: Option<Status>) -> Option<Status> {
        let warning_after = definition.failures_before_warning;
        match self.result {
            result if self.is_conclusive(definition) => Some(result),
            // A new streak counts from zero, but a failure must not bring an instance back.
            Status::Critical if present == Some(Status::Critical) => present,
            Status::Critical => (warning_after > 0 && self.length >= warning_after).then_some(Status::Warning),
            Status::Passing | Status::Warning => None,
        }
    }
}
