//! Requests to the Docker Engine API, which Podman offers as well. Docker checks and the registration
//! of containers use them. The caller limits their duration.

use std::{fmt, path::PathBuf};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{Method, Request, StatusCode, header};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use lictor_net::outbound::{Outbound, Stream, exchange, host_and_port};
use lictor_sys::unix_sockets;
use serde::de::DeserializeOwned;
use serde_json::Value;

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
    pub fn is_not_found(&self) -> bool {
        matches!(self, Self::Refused { status: StatusCode::NOT_FOUND, .. })
    }
}

/// Where an engine listens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Socket {
    Unix(PathBuf),
    /// Without TLS, as in Consul.
    Tcp {
        host: String,
        port: u16,
    },
}

impl Socket {
    /// The socket of `docker.socket`, otherwise that of `DOCKER_HOST`, otherwise Docker's usual one.
    ///
    /// # Errors
    /// The variable has another kind of address.
    pub fn select(configured: Option<PathBuf>) -> Result<Self, EngineError> {
        match configured {
            Some(path) => Ok(Self::Unix(path)),
            None => Self::of_variable(&std::env::var("DOCKER_HOST").unwrap_or_default()),
        }
    }

    fn of_variable(value: &str) -> Result<Self, EngineError> {
        let invalid = || EngineError::Failed(format!("DOCKER_HOST={value}: give unix:///PATH or tcp://HOST:PORT"));
        match value.split_once("://") {
            None if value.is_empty() => Ok(Self::Unix(SOCKET.into())),
            Some(("unix", path)) if path.starts_with('/') => Ok(Self::Unix(path.into())),
            Some(("tcp", address)) => {
                let (host, port) = host_and_port(address.trim_end_matches('/')).map_err(|_| invalid())?;
                Ok(Self::Tcp { host: host.into(), port })
            }
            _ => Err(invalid()),
        }
    }

    async fn connect(&self) -> Result<Box<dyn Stream>, EngineError> {
        Ok(match self {
            Self::Unix(path) => {
                let stream = unix_sockets::connect(path).await.inspect_err(lictor_net::shortages::note);
                Box::new(stream.map_err(|error| EngineError::Failed(format!("{self}: {error}")))?)
            }
            Self::Tcp { host, port } => {
                Box::new(Outbound::default().connect(host, *port).await.map_err(EngineError::failed)?)
            }
        })
    }
}

impl fmt::Display for Socket {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unix(path) => write!(formatter, "{}", path.display()),
            Self::Tcp { host, port } => write!(formatter, "tcp://{host}:{port}"),
        }
    }
}

/// Sends a request on a new connection and returns the body of a successful response. A null `body` is omitted.
///
/// # Errors
/// The connection fails, or the engine responds with an error.
pub fn call<'a>(
    socket: &'a Socket,
    method: Method,
    path: &'a str,
    body: &'a Value,
) -> BoxFuture<'a, Result<Incoming, EngineError>> {
    Box::pin(async move {
        let stream = socket.connect().await?;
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
    })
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
        for (variable, expected) in [
            ("", Some(SOCKET)),
            ("unix:///run/user/1/docker.sock", Some("/run/user/1/docker.sock")),
            ("tcp://10.0.0.1:2375", Some("tcp://10.0.0.1:2375")),
            ("tcp://[::1]:2375/", Some("tcp://[::1]:2375")),
            ("tcp://engine", None),
            ("ssh://engine", None),
        ] {
            let found = Socket::of_variable(variable).ok().map(|socket| socket.to_string());
            assert_eq!(found.as_deref(), expected, "{variable}");
        }
        assert_eq!(Socket::select(Some("/a".into())), Ok(Socket::Unix("/a".into())));
    }
}
