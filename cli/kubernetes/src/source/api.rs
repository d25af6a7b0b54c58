//! Requests to the API server. Each reads the credentials again, because Kubernetes rotates them. They must keep
//! leading to the same cluster.

use std::{cell::OnceCell, time::Duration};

use anyhow::Context;
use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt;
use hyper::{Method, StatusCode, body::Incoming};
use lictor_cloud_join::{Client, DiscoveryError, KubernetesAccess, error_reason};
use serde::{Deserialize, de::DeserializeOwned};
use tokio::time::timeout;

use super::objects::AnyObject;
use crate::{arguments::ApiFlags, log::log};

/// How long the API server may send nothing.
pub const SILENCE_LIMIT: Duration = Duration::from_secs(30);
/// Limit on a page or an event. etcd allows 1.5 MiB for an object.
const MAX_BYTES: usize = 160 << 20;

#[derive(Debug, thiserror::Error)]
pub enum ApiError {
    #[error(transparent)]
    NotSent(#[from] DiscoveryError),
    #[error("status {}: {}", .0.code, .0.message)]
    Refused(Status),
    #[error("the API server has sent nothing for {SILENCE_LIMIT:?}")]
    Silent,
    #[error("the response broke off: {0}")]
    Broken(hyper::Error),
    #[error("the response exceeds {MAX_BYTES} bytes")]
    TooLarge,
    #[error(transparent)]
    Endless(#[from] lictor_cloud_join::EndlessList),
    #[error("invalid response: {0}")]
    Invalid(serde_json::Error),
    #[error("the credentials now lead to another cluster, at {0} (select the former context, or restart the sync)")]
    OtherCluster(String),
    #[error("the API server has returned to an earlier version")]
    RolledBack,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Status {
    code: u16,
    message: String,
}

impl ApiError {
    pub fn has_status(&self, code: StatusCode) -> bool {
        matches!(self, Self::Refused(status) if status.code == code.as_u16())
    }
}

pub struct Api {
    access: KubernetesAccess,
    client: Client,
    url: String,
    cluster_id: OnceCell<String>,
    /// That of the own pod, or of the current context.
    pub namespace: String,
}

impl Api {
    /// Checks the credentials' files. Sends nothing.
    pub async fn open(flags: &ApiFlags) -> anyhow::Result<Self> {
        let failure = "No credentials for Kubernetes (set -kubeconfig, or run in a pod)";
        let variable = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
        let access = KubernetesAccess::find(flags.kubeconfig.clone(), &variable).context(failure)?;
        let client = Client::default();
        let server = access.open(&client).await.context(failure)?;
        if let Some(warning) = server.warning {
            log(warning);
        }

        let namespace = server.namespace.filter(|name| !name.is_empty()).unwrap_or_else(|| "default".into());
        Ok(Self { access, client, url: server.url, cluster_id: OnceCell::new(), namespace })
    }

    /// Reads the UID of the namespace `kube-system`. Fails if it has changed since the first call.
    pub async fn cluster_id(&self) -> Result<&str, ApiError> {
        let found = self.get::<AnyObject>("/api/v1/namespaces/kube-system").await?.metadata.uid;
        let first = self.cluster_id.get_or_init(|| found.clone());
        if *first == found { Ok(first) } else { Err(ApiError::OtherCluster(self.url.clone())) }
    }

    pub async fn get<T: DeserializeOwned>(&self, target: &str) -> Result<T, ApiError> {
        let body = self.send(Method::GET, target, Bytes::new()).await?.read_all().await?;
        serde_json::from_slice(&body).map_err(ApiError::Invalid)
    }

    /// Returns when a successful response begins.
    pub async fn send(&self, method: Method, target: &str, json: Bytes) -> Result<ResponseBody, ApiError> {
        let server = self.access.open(&self.client).await?;
        if server.url != self.url {
            return Err(ApiError::OtherCluster(server.url));
        }
        let response =
            timeout(SILENCE_LIMIT, server.stream(&method, target, json)).await.map_err(|_| ApiError::Silent)??;

        let status = response.status();
        let body = ResponseBody { stream: response.into_body(), buffer: BytesMut::new() };
        if status.is_success() {
            return Ok(body);
        }
        let message = error_reason(&String::from_utf8_lossy(&body.read_all().await?));
        Err(ApiError::Refused(Status { code: status.as_u16(), message }))
    }
}

pub struct ResponseBody {
    stream: Incoming,
    buffer: BytesMut,
}

impl ResponseBody {
    async fn read_all(mut self) -> Result<BytesMut, ApiError> {
        while self.receive().await? {}
        Ok(self.buffer)
    }

    /// The next complete line; `None` at the end.
    pub async fn next_line(&mut self) -> Result<Option<BytesMut>, ApiError> {
        let mut searched = 0;
        loop {
            if let Some(end) = self.buffer[searched..].iter().position(|byte| *byte == b'\n') {
                return Ok(Some(self.buffer.split_to(searched + end + 1)));
            }
            searched = self.buffer.len();
            if !self.receive().await? {
                return Ok(None);
            }
        }
    }

    /// Appends to the buffer. Returns false at the end.
    async fn receive(&mut self) -> Result<bool, ApiError> {
        let frame = timeout(SILENCE_LIMIT, self.stream.frame()).await.map_err(|_| ApiError::Silent)?;
        let Some(frame) = frame.transpose().map_err(ApiError::Broken)? else { return Ok(false) };
        self.buffer.extend_from_slice(&frame.into_data().unwrap_or_default());
        if self.buffer.len() > MAX_BYTES { Err(ApiError::TooLarge) } else { Ok(true) }
    }
}
