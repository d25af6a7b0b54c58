//! Gets a key signed. A server does that itself, and a sidecar asks one. Either way a quorum first confirms the server's state, so that
//! no revoked token and no former root signs.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use lictor_acl::{Denial, Level, Resource};
use lictor_backend::{
    Fetch,
    json_call::{self, JsonCall, JsonCallError},
};
use lictor_mesh::ca::{CaError, CertificateAuthority, SignRequest, SignedLeaf};
use lictor_reads::{Caller, Mode, Reads};
use lictor_registry::model::timeline::Sender;

use crate::signatures::Requester;

/// The path of the call between nodes. It is not a public endpoint.
pub const SIGN_PATH: &str = "/internal/mesh/sign";
pub(crate) const SIGN_LIMIT: Duration = Duration::from_secs(10);
const SIGN: JsonCall<SignRequest, SignedLeaf> = JsonCall::new(SIGN_PATH, SIGN_LIMIT, 1 << 16);

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LeafError {
    /// The servers refuse the caller's token.
    #[error("{0}")]
    Denied(String),
    #[error("{0}")]
    Invalid(String),
    #[error("{0}")]
    Unavailable(String),
}

impl LeafError {
    pub(crate) fn unavailable(reason: impl ToString) -> Self {
        Self::Unavailable(reason.to_string())
    }
}

impl From<Denial> for LeafError {
    fn from(denial: Denial) -> Self {
        match denial {
            Denial::Unknown(_) => Self::unavailable(denial),
            Denial::NotFound | Denial::Missing { .. } => Self::Denied(denial.to_string()),
        }
    }
}

impl From<CaError> for LeafError {
    fn from(error: CaError) -> Self {
        match error {
            CaError::Invalid(reason) => Self::Invalid(reason),
            CaError::Unavailable(reason) => Self::Unavailable(reason),
        }
    }
}

impl From<JsonCallError> for LeafError {
    fn from(error: JsonCallError) -> Self {
        match error {
            JsonCallError::Refused { status: 403, reason } => Self::Denied(reason),
            JsonCallError::Refused { reason, .. } => Self::Unavailable(reason),
            error => Self::unavailable(error),
        }
    }
}

/// A node's way to the CA.
pub struct Signer {
    pub reads: Arc<Reads>,
    /// `None` on a sidecar.
    pub ca: Option<&'static dyn CertificateAuthority>,
}

impl Signer {
    pub(crate) async fn sign(&self, request: &SignRequest, caller: Caller<'_>) -> Result<SignedLeaf, LeafError> {
        let reads = &self.reads;
        if self.ca.is_none() {
            let caller = json_call::Caller { token: caller.token, claimant: caller.claimant };
            return Ok(SIGN.send(request, caller, |fetch| reads.backend.fetch(fetch)).await?);
        }
        let own = Sender { node: reads.settings.node_name.as_str().into(), address: None };
        self.sign_for(Some(&own), request, caller).await
    }

    async fn sign_for(
        &self,
        agent: Option<&Sender>,
        request: &SignRequest,
        caller: Caller<'_>,
    ) -> Result<SignedLeaf, LeafError> {
        let reads = &self.reads;
        let ca = self.ca.ok_or_else(|| LeafError::unavailable("only a server signs"))?;

        reads.require(Mode::Consistent).await.map_err(LeafError::unavailable)?;
        // The state is chosen first: a root that arrives during the authorization may follow a revocation which that has missed.
        let state = reads.reader.base();
        let identity = match state.mesh_ca().and_then(|ca| ca.signing_root_id()) {
            Some(root_id) => reads.authority.identify_since_root(caller.token, caller.claimant, root_id).await?,
            None => reads.authority.identify_for(caller.token, caller.claimant).await?,
        };
        identity.rights.require(Resource::Service, Level::Write, &request.service)?;

        let leaf = ca.sign(&state, &reads.settings.datacenter, request)?;
        Requester { accessor: identity.accessor, agent }.record_leaf(&request.service, &leaf);
        Ok(leaf)
    }

    /// Answers the call of a sidecar.
    pub async fn answer(&self, fetch: &Fetch) -> Result<Bytes, LeafError> {
        let request = SIGN.decode_request(&fetch.body).map_err(|error| LeafError::Invalid(error.to_string()))?;
        let caller = Caller { token: &fetch.token, claimant: fetch.claimant };
        let signed = self.sign_for(fetch.sender.as_ref(), &request, caller).await?;
        Ok(SIGN.encode_response(&signed))
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn recorded_messages_keep_their_form() {
        super::SIGN.assert_matches(include_str!("../recorded/0.5.0/sign.txt"));
    }
}
