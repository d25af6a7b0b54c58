//! Which clients look up which service, and what clients cost the servers.
//!
//! Every agent counts in a [`Usage`], and sends a [`Report`] to the leader every few seconds, outside Raft: usage
//! changes all the time, and its loss is harmless. The leader keeps the reports in a [`Ledger`], in memory. A report
//! has only the lookups that were used since the last one, with sums and ages from which the leader lets their rates fade. Agents
//! remember their own lookups, and report all of them to a leader that has missed a report ([`Sequence`]).
//!
//! [`consumers`] and [`top`] answer an operator's questions from a ledger. Every table has a limit, whatever clients ask for.

pub mod consumers;
mod counters;
mod ledger;
mod report;
mod sequence;
mod table;
#[cfg(test)]
mod tests;
pub mod top;

pub use self::{
    counters::{Scope, Tally, Usage, Watching},
    ledger::{Coverage, Ledger, Reports},
    report::{ALL_SERVICES, Cost, Interface, MAX_REPORT_INTERVAL, REPORT_PATH, Receipt, Report, Traffic},
    sequence::Sequence,
};
