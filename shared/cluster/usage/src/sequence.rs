//! Decides what each report of an agent must have, from the responses to the earlier ones.

use std::time::Instant;

use crate::{Receipt, Report, Scope, Usage};

/// The reports of one process.
pub struct Sequence {
    scope: Scope,
    /// That of the next report. It starts anywhere, so that no report seems to follow one of an earlier process.
    number: u32,
    /// The ID of the ledger that has taken the last report.
    ledger: Option<u32>,
}

impl Default for Sequence {
    fn default() -> Self {
        Self { scope: Scope::All, number: rand::random(), ledger: None }
    }
}

impl Sequence {
    /// Reads the counters. Unless the report is empty, [`Self::record`] or [`Self::restart`] must follow.
    pub fn next_report(&self, usage: &Usage, node: &str, now: Instant) -> Report {
        Report { number: Some(self.number), ..usage.report(node, self.scope, now) }
    }

    /// Whether the leader needs a report with all lookups.
    pub fn is_at_start(&self) -> bool {
        self.scope == Scope::All
    }

    /// The leader has changed, or a report has failed.
    pub fn restart(&mut self) {
        self.number = self.number.wrapping_add(1);
        self.scope = Scope::All;
    }

    /// Takes the response to the last report.
    pub fn record(&mut self, receipt: Receipt) {
        self.number = self.number.wrapping_add(1);
        let is_same_ledger = self.ledger.replace(receipt.ledger) == Some(receipt.ledger);
        self.scope = match self.scope {
            Scope::All | Scope::Changed if receipt.takes_changes => Scope::Changed,
            // COMPAT(0.5.0): its leader gives no rate to a lookup that the last report lacks.
            Scope::All => Scope::Active,
            Scope::Active if is_same_ledger => Scope::Active,
            Scope::Active | Scope::Changed => Scope::All,
        };
    }
}
