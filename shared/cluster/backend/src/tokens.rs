//! Asks the servers or the primary datacenter about tokens that this node does not have.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use lictor_acl::{AccessPositions, Credential, TokenAnswer, TokenSource, TokenSourceError};
use lictor_net::limits::Claimant;
use lictor_registry::{
    lineage::Position,
    view::{Contact, Reader},
};
use tokio::time::timeout;

use crate::{Backend, BackendError, Fetch};

/// The path of the request. Its body is a JSON list of secrets. Only other nodes can send it.
pub const PATH: &str = "/v1/acl/internal/tokens";
/// Time limit for each step. A client waits for the result.
const LIMIT: Duration = Duration::from_secs(2);
/// The time limit while no leader is known. A node that has just started gets the full time.
const LEADERLESS_LIMIT: Duration = Duration::from_millis(500);
/// Size limit of a response in bytes.
const RESPONSE_BYTES: usize = 15 << 20;

/// The source of tokens of a node.
pub struct ServerTokens {
    pub backend: Arc<dyn Backend>,
    pub reader: Reader,
}

impl ServerTokens {
    fn limit(&self) -> Duration {
        let contact = self.backend.contact();
        if !contact.known_leader && contact.silence >= LIMIT { LEADERLESS_LIMIT } else { LIMIT }
    }
}

#[async_trait]
impl TokenSource for ServerTokens {
    fn contact(&self) -> Contact {
        self.backend.contact()
    }

    async fn catch_up(&self) -> Result<(), TokenSourceError> {
        if self.reader.is_withheld() {
            return Err(TokenSourceError::AgentRejected);
        }
        let caught_up = async {
            let index = self.backend.barrier().await?;
            self.reader.reach(index).await;
            Ok(())
        };
        let caught_up = timeout(self.limit(), caught_up).await.unwrap_or(Err(BackendError::NoLeader));
        caught_up.map_err(|error| TokenSourceError::Failed(error.to_string()))
    }

    async fn look_up(
        &self,
        datacenter: &str,
        secrets: &[Credential],
        primary: Position,
        claimant: Claimant,
    ) -> Result<TokenAnswer, TokenSourceError> {
        let texts: Vec<&str> = secrets.iter().map(Credential::expose).collect();
        let body = serde_json::Value::from(texts).to_string();
        // A server may have to ask the primary datacenter in turn.
        let limit = if datacenter.is_empty() { 2 * self.limit() } else { LIMIT };
        let fetch = Fetch {
            method: "POST".into(),
            path_and_query: PATH.into(),
            body: body.into(),
            datacenter: datacenter.to_owned(),
            any_server: true,
            limit,
            claimant,
            ..Fetch::default()
        };
        let fetch = match datacenter.is_empty() {
            true => Fetch { seen_of_primary: primary, ..fetch },
            false => Fetch { seen: primary, ..fetch },
        };

        let answered = async {
            let fetched = self.backend.fetch(fetch).await?;
            let positions = match datacenter.is_empty() {
                true => AccessPositions { local: fetched.position, primary: fetched.primary_position },
                false => AccessPositions { local: None, primary: fetched.position },
            };
            Ok((fetched.status, positions, fetched.whole(RESPONSE_BYTES).await?))
        };
        let answered: Result<_, BackendError> = timeout(limit, answered).await.unwrap_or(Err(BackendError::NoServers));

        match answered.map_err(|error| TokenSourceError::Failed(error.to_string()))? {
            (200, positions, body) => {
                let rows: Vec<_> = serde_json::from_slice(&body)
                    .map_err(|error| TokenSourceError::InvalidResponse(error.to_string()))?;
                if rows.len() == secrets.len() {
                    Ok(TokenAnswer { rows, positions })
                } else {
                    Err(TokenSourceError::InvalidResponse("wrong length".into()))
                }
            }
            (_, _, body) => Err(TokenSourceError::Failed(String::from_utf8_lossy(&body).into_owned())),
        }
    }
}
