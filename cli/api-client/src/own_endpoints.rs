//! The errors of Lictor's own endpoints (`/v1/lictor/`), which earlier releases and Consul do not have.

use hyper::StatusCode;

use crate::client::ClientError;

/// Adds the remedy to an error. `lack` continues "This agent or its servers".
pub fn explain(error: ClientError, lack: &str) -> anyhow::Error {
    match error {
        ClientError::Status { status: StatusCode::CONFLICT | StatusCode::BAD_REQUEST, reason, .. } => {
            anyhow::anyhow!(reason)
        }
        ClientError::Status { status: StatusCode::NOT_FOUND, .. } => {
            anyhow::anyhow!("This agent or its servers {lack}: upgrade them to this release of Lictor")
        }
        error => error.into(),
    }
}
