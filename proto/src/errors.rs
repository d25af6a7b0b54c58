//! Converts an [`AskError`] to a server's response, and back.
//!
//! A reply has a variant for each kind of error that its caller expects. All others become a gRPC status. Both forms have an
//! [`ErrorCode`] where callers need the cause. This module does not decide how to react.

use std::error::Error;

use lictor_backend::forward::{AskError, DenialCause};
use tonic::{Code, ConnectError, Status};

use crate::{
    DecodeError,
    internal::{self, ErrorCode, write_outcome::Outcome},
    origin::OTHER_CLUSTER,
};

/// The metadata of a status with its [`ErrorCode`].
const CODE_KEY: &str = "lictor-error-code";

/// Encodes an error for which the reply has no variant.
pub fn to_status(error: &AskError) -> Status {
    let code = match error {
        AskError::Unsent(_) | AskError::Behind => Code::ResourceExhausted,
        AskError::Denied(..) => Code::PermissionDenied,
        AskError::Rejected(_) | AskError::Harmful(_) | AskError::Shed => Code::FailedPrecondition,
        AskError::NotLeader { .. } | AskError::Unknown(_) => Code::Unavailable,
    };
    let mut status = Status::new(code, error.to_string());
    status.metadata_mut().insert(CODE_KEY, i32::from(code_of(error)).into());
    status
}

impl From<AskError> for Outcome {
    fn from(error: AskError) -> Self {
        let code = code_of(&error).into();
        match error {
            AskError::NotLeader { leader } => {
                Self::NotLeader(internal::NotLeader { leader: leader.unwrap_or_default() })
            }
            AskError::Unsent(reason) => Self::Unsent(internal::Unsent { reason }),
            AskError::Behind => Self::Unsent(internal::Unsent { reason: error.to_string() }),
            AskError::Unknown(reason) => Self::Unknown(internal::Unknown { reason }),
            AskError::Denied(_, reason) => Self::Denied(internal::Denied { reason, code }),
            AskError::Rejected(_) | AskError::Harmful(_) | AskError::Shed => Self::Rejected(error.into()),
        }
    }
}

impl From<AskError> for internal::Rejected {
    fn from(error: AskError) -> Self {
        Self { reason: error.to_string(), code: code_of(&error).into() }
    }
}

fn code_of(error: &AskError) -> ErrorCode {
    match error {
        AskError::Denied(DenialCause::UnknownToken, _) => ErrorCode::UnknownToken,
        AskError::Denied(DenialCause::HostEnded, _) => ErrorCode::HostEnded,
        AskError::Shed => ErrorCode::Shed,
        AskError::Behind => ErrorCode::Behind,
        AskError::Harmful(_) => ErrorCode::Harmful,
        _ => ErrorCode::Other,
    }
}

fn decode_rejection(code: ErrorCode, reason: String) -> AskError {
    match code {
        ErrorCode::Shed => AskError::Shed,
        ErrorCode::Harmful => AskError::Harmful(reason),
        _ => AskError::Rejected(reason),
    }
}

fn decode_denial(code: ErrorCode, reason: String) -> AskError {
    let cause = match code {
        ErrorCode::UnknownToken => DenialCause::UnknownToken,
        ErrorCode::HostEnded => DenialCause::HostEnded,
        _ => DenialCause::Other,
    };
    AskError::Denied(cause, reason)
}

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
        decode_rejection(rejected.code(), rejected.reason)
    }
}

impl From<internal::Denied> for AskError {
    fn from(denied: internal::Denied) -> Self {
        decode_denial(denied.code(), denied.reason)
    }
}

/// The answer cannot be decoded. The request may have been executed.
pub(crate) fn unreadable(error: DecodeError) -> AskError {
    AskError::Unknown(format!("invalid response: {error}"))
}

/// The answer lacks a field. The request may have been executed.
pub(crate) fn missing(field: &'static str) -> AskError {
    unreadable(DecodeError::Missing { field })
}

/// Decodes the status of a server, or of a failed connection.
pub(crate) fn from_status(status: Status) -> AskError {
    let reason = status.message().to_owned();
    let mut source = status.source();
    while let Some(error) = source {
        if error.is::<ConnectError>() {
            return AskError::Unsent(reason);
        }
        source = error.source();
    }

    let number = status.metadata().get(CODE_KEY).and_then(|number| number.to_str().ok()?.parse::<i32>().ok());
    let error_code = number.and_then(|number| ErrorCode::try_from(number).ok()).unwrap_or_default();
    match status.code() {
        // A stream that was reset has this code too, and may have been executed.
        Code::ResourceExhausted if status.source().is_some() => AskError::Unknown(reason),
        // The statuses that a server returns before it executes anything.
        Code::ResourceExhausted if error_code == ErrorCode::Behind => AskError::Behind,
        Code::ResourceExhausted | Code::Unimplemented | OTHER_CLUSTER => AskError::Unsent(reason),
        Code::InvalidArgument | Code::FailedPrecondition => decode_rejection(error_code, reason),
        Code::PermissionDenied => decode_denial(error_code, reason),
        code => AskError::Unknown(format!("{code:?}: {reason}")),
    }
}

#[cfg(test)]
mod tests {
    use lictor_base::error_phrases::{ACL_NOT_FOUND, SHED};

    use super::*;

    #[test]
    fn an_older_server_differs_from_a_busy_one() {
        for error in [AskError::Behind, AskError::Unsent("busy".into())] {
            assert_eq!(from_status(to_status(&error)), error);
        }
    }

    #[test]
    fn a_reset_call_may_have_been_executed() {
        let mut reset = Status::resource_exhausted("h2 protocol error");
        reset.set_source(std::sync::Arc::new(std::io::Error::other("reset")));
        assert_eq!(from_status(reset), AskError::Unknown("h2 protocol error".into()));
    }

    #[test]
    fn the_code_decides_whatever_the_reason_says() {
        for error in [
            AskError::Shed,
            AskError::Rejected(SHED.to_string()),
            AskError::Harmful("no quorum would remain".into()),
            AskError::Denied(DenialCause::UnknownToken, "in other words".into()),
            AskError::Denied(DenialCause::HostEnded, "removed".into()),
            AskError::Denied(DenialCause::Other, ACL_NOT_FOUND.to_string()),
        ] {
            let response = to_status(&error).into_http::<()>();
            assert_eq!(from_status(Status::from_header_map(response.headers()).unwrap()), error);

            let decoded = match Outcome::from(error.clone()) {
                Outcome::Rejected(rejected) => AskError::from(rejected),
                Outcome::Denied(denied) => AskError::from(denied),
                other => panic!("{other:?}"),
            };
            assert_eq!(decoded, error);
        }
    }
}
