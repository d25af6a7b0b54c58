//! Which clients look up which service, and what clients cost the servers.
//!
//! Every agent counts in a [`Usage`], and sends a [`Report`] to the leader every few seconds, outside Raft: usage
//! changes all the time, and its loss is harmless. The leader keeps the reports in a [`Ledger`], in memory. A report
//! has rates and ages, not increments, so it may be lost or repeated. Agents remember their own lookups, and report all
//! of them to a new leader.
//!
//! [`consumers`] and [`top`] answer an operator's questions from a ledger. Every table has a limit, whatever clients ask for.

pub mod consumers;
mod counters;
mod ledger;
mod report;
mod table;
#[cfg(test)]
mod tests;
pub mod top;

pub use self::{
    counters::{Tally, Usage, Watching},
    ledger::{Coverage, Ledger, Reports},
    report::{ALL_SERVICES, Cost, Interface, MAX_REPORT_INTERVAL, REPORT_PATH, Receipt, Report, Traffic},
};
