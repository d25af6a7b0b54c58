//! Requests to the primary datacenter. Data is read with `?consistent`, because the stale state of a server without a
//! leader would bring deleted tokens back.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use lictor_acl::{Authority, Credential};
use lictor_backend::{Backend, BackendError, Fetch};
use lictor_base::{error_phrases::ACL_NOT_FOUND, query::encode};
use lictor_net::limits::{Claimant, Duty};
use lictor_registry::{
    lineage::Lineage,
    model::{Index, MANAGEMENT_POLICY},
};
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::rows::{RowId, RowKind};

/// The time limit for a small answer, in addition to the duration of a blocking query.
const ANSWER_LIMIT: Duration = Duration::from_secs(10);
/// The time limit for a list.
const LIST_LIMIT: Duration = Duration::from_secs(70);
/// The largest accepted list, in bytes.
const LIST_BYTES: usize = 64 << 20;

/// The primary datacenter.
pub struct Primary<'a> {
    /// Forwards the requests.
    pub backend: &'a Arc<dyn Backend>,
    /// Has the datacenter's name.
    pub authority: &'a Authority,
    pub token: &'a Credential,
}

/// Why a request has no usable answer.
#[derive(Debug, thiserror::Error)]
pub enum PrimaryError {
    /// No complete answer was received.
    #[error(transparent)]
    Unreachable(#[from] BackendError),
    /// The replication token is unknown or lacks a permission.
    #[error(
        "the primary datacenter returned 403 {0}: acl.tokens.replication requires acl:read there, and acl:write to copy \
         tokens"
    )]
    Denied(String),
    /// Another error status.
    #[error("the primary datacenter returned {0} {1}")]
    Status(u16, String),
    /// The body is not the expected JSON.
    #[error("the primary datacenter returned invalid JSON: {0}")]
    Json(#[from] serde_json::Error),
}

impl Primary<'_> {
    /// Returns after an ACL change above `index`, or after `wait`.
    pub async fn wait(&self, index: Index, wait: Duration) -> Result<(), PrimaryError> {
        let target = format!("{}?index={}&wait={}s", RowKind::Policy.list_path(), index.0, wait.as_secs());
        self.get(target, wait + wait / 16 + ANSWER_LIMIT).await.map(drop)
    }

    pub async fn lineage(&self) -> Result<Lineage, PrimaryError> {
        self.read("/v1/status/cluster", ANSWER_LIMIT).await.map(|(lineage, _)| lineage)
    }

    /// The rows of a kind, and the index of the last ACL change.
    pub async fn list(&self, kind: RowKind) -> Result<(Vec<Value>, Index), PrimaryError> {
        self.read(kind.list_path(), LIST_LIMIT).await
    }

    /// A complete row; `None` if it has been deleted since it was listed.
    pub async fn row(&self, id: &RowId) -> Result<Option<Value>, PrimaryError> {
        match self.read(&format!("/v1/acl/{}/{}", id.kind().name(), encode(&id.key())), ANSWER_LIMIT).await {
            Err(PrimaryError::Status(404, _)) => Ok(None),
            // An unknown replication token gets the same answer. Its deletion starts another round, which reports that.
            Err(PrimaryError::Denied(reason)) if ACL_NOT_FOUND.is_in(&reason) => Ok(None),
            answer => answer.map(|(row, _)| Some(row)),
        }
    }

    /// The row of the token that makes the requests; `None` if it is unknown.
    pub async fn own_token(&self) -> Result<Option<Value>, PrimaryError> {
        match self.read("/v1/acl/token/self", ANSWER_LIMIT).await {
            Err(PrimaryError::Denied(reason)) if ACL_NOT_FOUND.is_in(&reason) => Ok(None),
            answer => answer.map(|(row, _)| Some(row)),
        }
    }

    /// Fails with [`PrimaryError::Denied`] if the token is unknown, or may not read the lists that show revocations.
    pub async fn check_token(&self) -> Result<(), PrimaryError> {
        match self.get(format!("/v1/acl/policy/{MANAGEMENT_POLICY}?consistent"), ANSWER_LIMIT).await {
            Ok(_) | Err(PrimaryError::Status(404, _)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    pub async fn create(&self, kind: RowKind, row: &Value) -> Result<(), PrimaryError> {
        let fetch = Fetch {
            method: "PUT".into(),
            path_and_query: format!("/v1/acl/{}", kind.name()),
            body: row.to_string().into(),
            limit: ANSWER_LIMIT,
            once: true,
            ..Fetch::default()
        };
        self.send(fetch).await.map(drop)
    }

    async fn read<T: DeserializeOwned>(&self, path: &str, limit: Duration) -> Result<(T, Index), PrimaryError> {
        let (body, index) = self.get(format!("{path}?consistent"), limit).await?;
        Ok((serde_json::from_slice(&body)?, index))
    }

    async fn get(&self, path_and_query: String, limit: Duration) -> Result<(Bytes, Index), PrimaryError> {
        self.send(Fetch { method: "GET".into(), path_and_query, limit, ..Fetch::default() }).await
    }

    async fn send(&self, fetch: Fetch) -> Result<(Bytes, Index), PrimaryError> {
        let fetch = Fetch {
            token: self.token.clone(),
            datacenter: self.authority.settings().primary_datacenter.to_string(),
            claimant: Claimant::AGENT.on(Duty::Replication),
            ..fetch
        };
        let fetched = self.backend.fetch(fetch).await?;
        let index = fetched.headers.get("x-consul-index").and_then(|index| index.to_str().ok()?.parse().ok());
        let status = fetched.status;
        let body = fetched.whole(LIST_BYTES).await?;
        let reason = || String::from_utf8_lossy(&body).trim().to_owned();
        match status {
            200 => Ok((body, Index(index.unwrap_or(1)))),
            403 => Err(PrimaryError::Denied(reason())),
            _ => Err(PrimaryError::Status(status, reason())),
        }
    }
}
