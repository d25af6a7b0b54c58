//! The errors of demo steps, with the process whose log may explain them.

use std::{io, path::PathBuf, process::ExitStatus, time::Duration};

/// The last observation before a condition was met.
#[derive(Clone, Debug)]
pub struct ConditionPending {
    /// The name of the observed process.
    pub process: String,
    pub observation: String,
}

impl ConditionPending {
    /// Creates an observation of `process`.
    pub fn new(process: &str, observation: impl ToString) -> Self {
        Self { process: process.into(), observation: observation.to_string() }
    }
}

/// Why a step failed.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// A condition was not met in time.
    #[error("waited {} s until {condition}; {}: {}", limit.as_secs(), pending.process, pending.observation)]
    TimedOut { condition: String, limit: Duration, pending: ConditionPending },
    /// A process exited unexpectedly.
    #[error("{process} exited unexpectedly: {status}")]
    Exited { process: String, status: ExitStatus },
    /// A process could not be started or stopped.
    #[error("{process}")]
    Process { process: String, source: io::Error },
    /// Lookups failed that should have succeeded.
    #[error("{failed} of {total} lookups failed; the first: {}: {}", first.process, first.observation)]
    Lookups {
        /// Number of failed lookups.
        failed: u64,
        /// Number of all lookups.
        total: u64,
        first: ConditionPending,
    },
    #[error("cannot write {path:?}")]
    File { path: PathBuf, source: io::Error },
    /// The output cannot be written.
    #[error("cannot print")]
    Output(#[from] io::Error),
}

impl Failure {
    /// The process whose log may explain the failure.
    pub fn process(&self) -> Option<&str> {
        match self {
            Self::TimedOut { pending, .. } => Some(&pending.process),
            Self::Exited { process, .. } | Self::Process { process, .. } => Some(process),
            Self::Lookups { first, .. } => Some(&first.process),
            Self::File { .. } | Self::Output(_) => None,
        }
    }
}
