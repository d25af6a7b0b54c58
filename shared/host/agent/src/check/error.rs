//! The errors that several kinds of checks share.

use lictor_net::outbound::{ConnectError, PortError};

/// Why this agent does not run a check. `Display` is the message for the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnsupportedCheck {
    #[error(
        "Scripts are disabled on this agent; to enable, configure 'enable_script_checks' or \
         'enable_local_script_checks' to true"
    )]
    ScriptsDisabled,
    #[error("Invalid check: a check inside a container needs a command (args)")]
    MissingCommand,
}

/// Why a check has no connection to its `host:port`, in the words of Go's client.
#[derive(Debug, thiserror::Error)]
pub(super) enum TargetError {
    #[error("dial tcp: {0}")]
    Address(PortError),
    #[error(transparent)]
    Connect(#[from] ConnectError),
}
