//! Requests to the Docker Engine API at its unix socket, which Podman offers as well. Docker checks and the registration
//! of containers use them. The caller limits their duration.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use http::{Method, Request, StatusCode, header};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use lictor_net::outbound::exchange;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::net::UnixStream;

const SOCKET: &str = "/var/run/docker.sock";
/// Maximum size of the body of an error, in bytes.
const ERROR_MAX: usize = 64 << 10;

/// Why a request has failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EngineError {
    /// The engine has responded with an error.
    #[error("{path}: {status}: {message}")]
    Refused { path: String, status: StatusCode, message: String },
    /// There is no valid response.
    #[error("{0}")]
    Failed(String),
}

impl EngineError {
    /// An error for a missing or invalid response.
    pub fn failed(reason: impl ToString) -> Self {
        Self::Failed(reason.to_string())
    }

    /// Whether the engine does not know the object of the request.
    #[must_use]
    pub fn is_not_found(&self) -> bool {
        matches!(self, Self::Refused { status: StatusCode::NOT_FOUND, .. })
    }
}

impl From<EngineError> for String {
    fn from(error: EngineError) -> Self {
        error.to_string()
    }
}

/// The socket that `DOCKER_HOST` names, or Docker's usual one.
///
/// # Errors
/// The variable has another kind of address.
pub fn default_socket() -> Result<PathBuf, EngineError> {
    socket(std::env::var("DOCKER_HOST").ok().as_deref())
}

fn socket(host: Option<&str>) -> Result<PathBuf, EngineError> {
    let Some(host) = host.filter(|host| !host.is_empty()) else { return Ok(SOCKET.into()) };
    let path = host.strip_prefix("unix://").filter(|path| path.starts_with('/'));
    let unsupported = || EngineError::Failed(format!("DOCKER_HOST={host}: only unix:///path is supported"));
    path.map(PathBuf::from).ok_or_else(unsupported)
}

/// Sends a request on a new connection and returns the body of a successful response. A null `body` is omitted.
///
/// # Errors
/// The connection fails, or the engine responds with an error.
pub async fn call(socket: &Path, method: Method, path: &str, body: &Value) -> Result<Incoming, EngineError> {
    let stream = UnixStream::connect(socket).await;
    let stream = stream.map_err(|error| EngineError::Failed(format!("{}: {error}", socket.display())))?;
    let body = if body.is_null() { Bytes::new() } else { body.to_string().into() };
    let request = Request::builder()
        .method(method)
        .uri(path)
        .header(header::HOST, "docker")
        .header(header::CONTENT_TYPE, "application/json")
        .body(Full::new(body))
        .map_err(EngineError::failed)?;
    let response = exchange(stream, request).await.map_err(EngineError::failed)?;
    let status = response.status();
    if status.is_success() {
        return Ok(response.into_body());
    }
    let reason: Value = decode(response.into_body(), ERROR_MAX).await.unwrap_or_default();
    let message = reason["message"].as_str().unwrap_or_default().to_owned();
    Err(EngineError::Refused { path: path.to_owned(), status, message })
}

/// Reads a body of at most `limit` bytes as JSON.
///
/// # Errors
/// The body is incomplete, too large, or of another type.
pub async fn decode<T: DeserializeOwned>(body: Incoming, limit: usize) -> Result<T, EngineError> {
    let body = Limited::new(body, limit).collect().await.map_err(EngineError::failed)?.to_bytes();
    serde_json::from_slice(&body).map_err(EngineError::failed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sockets() {
        assert_eq!(socket(None), Ok(SOCKET.into()));
        assert_eq!(socket(Some("")), Ok(SOCKET.into()));
        assert_eq!(socket(Some("unix:///run/user/1/docker.sock")), Ok("/run/user/1/docker.sock".into()));
        assert!(socket(Some("tcp://10.0.0.1:2375")).is_err());
    }
}
