//! The errors of demo steps, with the process whose log may explain them.

use std::{io, process::ExitStatus, time::Duration};

/// The last observation before a condition was met.
#[derive(Clone, Debug)]
pub struct ConditionPending {
    /// The name of the observed process.
    pub process: String,
    /// The observation.
    pub seen: String,
}

impl ConditionPending {
    /// Creates an observation of `process`.
    pub fn new(process: &str, seen: impl ToString) -> Self {
        Self { process: process.into(), seen: seen.to_string() }
    }
}

/// Why a step failed.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// A condition was not met in time.
    #[error("waited {} s until {what}; {}: {}", limit.as_secs(), not_yet.process, not_yet.seen)]
    TimedOut {
        /// The condition.
        what: String,
        /// The time limit.
        limit: Duration,
        /// The last observation.
        not_yet: ConditionPending,
    },
    /// A process exited unexpectedly.
    #[error("{process} exited unexpectedly: {status}")]
    Ended {
        /// Its name.
        process: String,
        /// Its exit status.
        status: ExitStatus,
    },
    /// A process could not be started or stopped.
    #[error("{process}")]
    Process {
        /// Its name.
        process: String,
        /// The reason.
        source: io::Error,
    },
    /// Lookups failed that should have succeeded.
    #[error("{failed} of {asked} lookups failed; the first: {}: {}", first.process, first.seen)]
    Lookups {
        /// Number of failed lookups.
        failed: u64,
        /// Number of all lookups.
        asked: u64,
        first: ConditionPending,
    },
    /// The output cannot be written.
    #[error("cannot print")]
    Output(#[from] io::Error),
}

impl Failure {
    /// The process whose log may explain the failure.
    pub fn process(&self) -> Option<&str> {
        match self {
            Self::TimedOut { not_yet, .. } => Some(&not_yet.process),
            Self::Ended { process, .. } | Self::Process { process, .. } => Some(process),
            Self::Lookups { first, .. } => Some(&first.process),
            Self::Output(_) => None,
        }
    }
}
