//! Keeps a cached token from getting a leaf of a root that was made after its revocation.
//!
//! A view has all revocations before the root that signs in its datacenter. A cached answer may lack them. So it counts for a root
//! only if the primary datacenter has confirmed it after that root was in the view. Then it needs the primary no longer.

use std::{slice, sync::Arc};

use lictor_net::limits::Claimant;
use smol_str::SmolStr;

use super::{AuthenticatedCaller, Authority, SeenPosition, TokenSourceError};
use crate::{Credential, Denial};

impl Authority {
    /// As [`Authority::identify_for`], with all revocations before this root of the mesh. The view must have that root.
    pub async fn identify_since_root(
        &self,
        credential: &Credential,
        claimant: Claimant,
        root_id: &str,
    ) -> Result<Arc<AuthenticatedCaller>, Denial> {
        let caller = self.identify_for(credential, claimant).await?;
        // Under a default that allows, no caller depends on the anonymous token, which a server may be unable to request.
        let needs_no_token = caller.accessor.is_none() || (credential.is_none() && self.settings().allows_by_default);
        let is_from_view = caller.premise.is_some();
        if needs_no_token || is_from_view {
            return Ok(caller);
        }

        if !self.is_confirmed_since(credential, root_id) {
            let confirmed = Box::pin(self.confirm(slice::from_ref(credential), claimant)).await;
            confirmed.map_err(|error| Denial::Unknown(error.to_string()))?;
        }
        // `caller` may be from before the confirmation, also from before that of another task.
        self.identify_for(credential, claimant).await
    }

    /// Confirms cached tokens in advance, so that they get leaves during a later outage.
    pub(super) async fn confirm_for_new_root(&self, secrets: &[Credential], claimant: Claimant) {
        if self.signing_root_id().is_none() {
            return;
        }
        let is_due = |secret: &&Credential| self.remote.rows(secret).is_some() && !self.is_confirmed(secret);
        let due: Vec<_> = secrets.iter().filter(is_due).cloned().collect();
        if !due.is_empty() {
            // The next refresh tries again.
            drop(self.confirm(&due, claimant).await);
        }
    }

    /// Whether a cached token counts for the root that signs now.
    pub(super) fn is_confirmed(&self, credential: &Credential) -> bool {
        self.signing_root_id().is_some_and(|root_id| self.is_confirmed_since(credential, &root_id))
    }

    fn is_confirmed_since(&self, credential: &Credential, root_id: &str) -> bool {
        let state = self.reader.load();
        let Some((ca, confirmed)) = state.mesh_ca().zip(self.remote.root_id(credential)) else { return false };
        ca.roots().skip_while(|root| root.id != root_id).any(|root| root.id == confirmed)
    }

    async fn confirm(&self, secrets: &[Credential], claimant: Claimant) -> Result<(), TokenSourceError> {
        let root_id = self.signing_root_id();
        self.update(secrets, SeenPosition::CONFIRMED, claimant).await?;
        self.remote.set_root_id(secrets, root_id.as_ref());
        Ok(())
    }

    fn signing_root_id(&self) -> Option<SmolStr> {
        self.reader.load().mesh_ca()?.signing_root_id().cloned()
    }
}
