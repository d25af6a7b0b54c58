//! The errors of Lictor's own endpoints (`/v1/lictor/`), which Consul does not have.

use hyper::StatusCode;

use crate::client::ClientError;

/// Adds the remedy to an error.
pub fn explain(error: ClientError) -> anyhow::Error {
    match error {
        ClientError::Status { status: StatusCode::CONFLICT | StatusCode::BAD_REQUEST, reason, .. } => {
            anyhow::anyhow!(reason)
        }
        ClientError::Status { status: StatusCode::NOT_FOUND, .. } => {
            anyhow::anyhow!(
                "This agent lacks the endpoint of this command (404): select an agent of Lictor with -http-addr"
            )
        }
        error => error.into(),
    }
}
