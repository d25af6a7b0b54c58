//! A linearizability checker for tests. It performs no I/O, and knows only the semantics of Lictor's keys.
//!
//! - [`history`]: operations, their times and their results;
//! - [`checker`]: checks the history of one key.
//!
//! Two tests produce histories: `tests/campaign` with real processes and network faults, and the simulation in
//! `server/src/raft/tests/simulation` with simulated time.

pub mod checker;
pub mod history;
