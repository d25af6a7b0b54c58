//! Consul's metrics for the durations of commands.

use lictor_registry::{
    command::{AccessCommand, Command},
    state::AccessRow,
};
use lictor_telemetry::metrics::{Histogram, consul};

/// The metrics for one command.
#[derive(Clone, Copy, Default)]
pub(super) struct CommandMetrics {
    /// The time until the command is committed and applied.
    pub written: [Option<&'static Histogram>; 2],
    /// The time to apply it.
    pub applied: Option<&'static Histogram>,
}

impl CommandMetrics {
    pub fn of(command: &Command) -> Self {
        let (written, applied) = match command {
            Command::Register(_) => (&consul::REGISTRATIONS, &consul::APPLIED_REGISTRATIONS),
            Command::Deregister(_) => (&consul::DEREGISTRATIONS, &consul::APPLIED_DEREGISTRATIONS),
            Command::Key(_) => (&consul::KEY_WRITES, &consul::APPLIED_KEYS),
            Command::Session(_) => (&consul::SESSION_WRITES, &consul::APPLIED_SESSIONS),
            Command::Query(_) => (&consul::QUERY_WRITES, &consul::APPLIED_QUERIES),
            Command::Transaction(_) => (&consul::TRANSACTIONS, &consul::APPLIED_TRANSACTIONS),
            Command::Once(_, command) | Command::By(_, command) | Command::Assuming(_, command) => {
                return Self::of(command);
            }
            Command::Access(command) => return Self::of_access(command),
            // Consul has no metrics for the others.
            _ => return Self::default(),
        };
        Self { written: [Some(written), None], applied: Some(applied) }
    }

    /// Tokens and policies have separate metrics, in addition to the one for all writes of access control.
    fn of_access(command: &AccessCommand) -> Self {
        let (written, applied) = match command {
            AccessCommand::Put { row: AccessRow::Token(_), .. } => {
                (Some(&consul::TOKEN_WRITES), Some(&consul::APPLIED_TOKENS))
            }
            AccessCommand::Put { row: AccessRow::Policy(_), .. } => {
                (Some(&consul::POLICY_WRITES), Some(&consul::APPLIED_POLICIES))
            }
            AccessCommand::Forced(command) => return Self::of_access(command),
            _ => (None, None),
        };
        Self { written: [Some(&consul::ACCESS_WRITES), written], applied }
    }
}
