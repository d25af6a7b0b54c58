//! Maps error responses of servers to the errors of `lictor_backend::forward`.
//!
//! A reply has a variant for each kind of rejection. A gRPC status represents failures outside
//! of them. This module does not decide how to react.

use std::error::Error;

use lictor_backend::forward::AskError;
use tonic::{Code, ConnectError, Status};

use crate::{DecodeError, internal, origin::OTHER_CLUSTER};

impl From<internal::NotLeader> for AskError {
    fn from(hint: internal::NotLeader) -> Self {
        Self::NotLeader { leader: Some(hint.leader).filter(|leader| !leader.is_empty()) }
    }
}

impl From<internal::Unsent> for AskError {
    fn from(unsent: internal::Unsent) -> Self {
        Self::Unsent(unsent.reason)
    }
}

impl From<internal::Unknown> for AskError {
    fn from(unknown: internal::Unknown) -> Self {
        Self::Unknown(unknown.reason)
    }
}

impl From<internal::Rejected> for AskError {
    fn from(rejected: internal::Rejected) -> Self {
        Self::Rejected(rejected.reason)
    }
}

impl From<internal::Denied> for AskError {
    fn from(denied: internal::Denied) -> Self {
        Self::Denied(denied.reason)
    }
}

/// The answer cannot be decoded. The request may have been executed.
pub(crate) fn unreadable(error: DecodeError) -> AskError {
    AskError::Unknown(format!("invalid response: {error}"))
}

/// The same for a missing field.
pub(crate) fn missing(field: &'static str) -> AskError {
    unreadable(DecodeError::Missing { field })
}

/// Maps a gRPC status.
#[allow(clippy::needless_pass_by_value, reason = "as `map_err` gives it")]
pub(crate) fn refused(status: Status) -> AskError {
    let reason = status.message().to_owned();
    let mut source = status.source();
    while let Some(error) = source {
        if error.is::<ConnectError>() {
            return AskError::Unsent(reason);
        }
        source = error.source();
    }
    match status.code() {
        // The statuses that a server returns before it executes anything.
        Code::ResourceExhausted | Code::Unimplemented | OTHER_CLUSTER => AskError::Unsent(reason),
        Code::InvalidArgument | Code::FailedPrecondition => AskError::Rejected(reason),
        Code::PermissionDenied => AskError::Denied(reason),
        code => AskError::Unknown(format!("{code:?}: {reason}")),
    }
}
