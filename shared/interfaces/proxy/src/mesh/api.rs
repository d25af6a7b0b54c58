//! The way to the agent's HTTP API.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use bytes::Bytes;
use http::HeaderMap;
use tokio::{runtime::Handle, time::timeout};
use tokio_util::task::AbortOnDropHandle;

/// Sends requests to the agent, with the token of the proxy. The caller limits their time.
#[async_trait]
pub trait Api: Send + Sync {
    /// Sends `GET`, or `POST` if there is a body. Status 404 is a reply.
    async fn send(&self, path: &str, body: Option<Bytes>) -> Result<Reply, ApiError>;
}

/// A successful response, or one with status 404.
#[derive(Debug)]
pub struct Reply {
    pub found: bool,
    pub headers: HeaderMap,
    pub body: Bytes,
}

/// Why a request has no usable response.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ApiError {
    #[error("the agent answers {status}: {reason}")]
    Status { status: u16, reason: String },
    #[error("{0}")]
    NoResponse(String),
    #[error("invalid response: {0}")]
    Invalid(String),
}

impl ApiError {
    pub(super) fn is_denial(&self) -> bool {
        matches!(self, Self::Status { status: 403, .. })
    }
}

impl Reply {
    pub(super) fn parse<T: serde::de::DeserializeOwned>(&self) -> Result<T, ApiError> {
        if !self.found {
            return Err(ApiError::Status { status: 404, reason: String::from_utf8_lossy(&self.body).trim().into() });
        }
        serde_json::from_slice(&self.body).map_err(|error| ApiError::Invalid(error.to_string()))
    }
}

/// An [`Api`] with the threads that run its requests.
#[derive(Clone)]
pub(super) struct Agent {
    api: Arc<dyn Api>,
    threads: Handle,
}

impl Agent {
    pub fn new(api: Arc<dyn Api>, threads: Handle) -> Self {
        Self { api, threads }
    }

    pub async fn send(&self, path: String, body: Option<Bytes>, limit: Duration) -> Result<Reply, ApiError> {
        let api = self.api.clone();
        let request = AbortOnDropHandle::new(self.threads.spawn(async move { api.send(&path, body).await }));
        match timeout(limit, request).await {
            Ok(Ok(result)) => result,
            Ok(Err(ended)) => Err(ApiError::NoResponse(ended.to_string())),
            Err(_) => Err(ApiError::NoResponse(format!("the agent has not answered within {limit:?}"))),
        }
    }
}
