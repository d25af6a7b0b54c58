//! Concurrent identical lookups with the same token share one request to a server of this datacenter.

use std::{
    collections::HashMap,
    sync::{Arc, Weak},
    time::Duration,
};

use bytes::Bytes;
use lictor_backend::{
    Backend, BackendError, Fetch,
    coalesce::{Coalesce, SharedRequest},
    contact_of,
};
use parking_lot::Mutex;

use crate::{Reads, lookup::MAX_BYTES};

/// The lookups in progress, by path and by the secret of the token.
pub(crate) type SharedLookups = Mutex<HashMap<(String, String), Weak<Coalesce<ServerLookup>>>>;

pub(crate) struct ServerLookup {
    pub backend: Arc<dyn Backend>,
    pub fetch: Fetch,
    /// Older data of a server without a leader is an error.
    pub max_stale: Duration,
}

impl SharedRequest for ServerLookup {
    /// The status and the body.
    type Output = Result<(u16, Bytes), BackendError>;
    const NAME: &'static str = "fetch.round";

    async fn ask(&self) -> Self::Output {
        let fetched = self.backend.fetch(self.fetch.clone()).await?;
        if fetched.status == 200 && contact_of(&fetched.headers).is_too_old(self.max_stale) {
            return Err(BackendError::NoLeader);
        }
        Ok((fetched.status, fetched.whole(MAX_BYTES).await?))
    }
}

impl Reads {
    /// Returns the response to an identical request that is sent after this call.
    pub(crate) async fn share(&self, lookup: ServerLookup) -> Result<(u16, Bytes), BackendError> {
        let key = (lookup.fetch.path_and_query.clone(), lookup.fetch.token.expose().to_owned());
        let shared = {
            let mut lookups = self.shared_lookups.lock();
            // Finished lookups are removed before the table would grow.
            if lookups.len() == lookups.capacity() {
                lookups.retain(|_, lookup| lookup.strong_count() > 0);
            }
            let entry = lookups.entry(key).or_default();
            let shared = entry.upgrade().unwrap_or_else(|| Coalesce::new(lookup, self.tasks.clone()));
            *entry = Arc::downgrade(&shared);
            shared
        };
        shared.ask().await.ok_or_else(|| BackendError::Failed("this node is stopping".into()))?
    }
}
