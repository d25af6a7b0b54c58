//! Concurrent identical lookups with the same token share one request to a server of this datacenter.

use std::{
    collections::HashMap,
    sync::{Arc, Weak},
    time::Duration,
};

use bytes::Bytes;
use http::HeaderMap;
use lictor_backend::{
    Backend, BackendError, Fetch,
    coalesce::{Coalesce, SharedRequest},
    contact_of,
};
use parking_lot::Mutex;

use crate::{Reads, lookup::MAX_BYTES};

/// The lookups in progress, by path, by the secret of the token, and by the accepted age.
pub(crate) type SharedLookups = Mutex<HashMap<(String, String, Option<Duration>), Weak<Coalesce<ServerLookup>>>>;

/// A server's response.
#[derive(Clone, Debug, Default)]
pub struct Reply {
    pub headers: HeaderMap,
    /// In Consul's JSON.
    pub body: Bytes,
}

pub(crate) struct ServerLookup {
    pub backend: Arc<dyn Backend>,
    pub fetch: Fetch,
    /// Older data of a server without a leader is an error; `None`: any age is accepted.
    pub max_stale: Option<Duration>,
}

impl SharedRequest for ServerLookup {
    /// With the status.
    type Output = Result<(u16, Reply), BackendError>;
    const NAME: &'static str = "fetch.round";

    async fn ask(&self) -> Self::Output {
        let mut fetched = self.backend.fetch(self.fetch.clone()).await?;
        let headers = std::mem::take(&mut fetched.headers);
        if fetched.status == 200 && self.max_stale.is_some_and(|limit| contact_of(&headers).is_too_old(limit)) {
            return Err(BackendError::NoLeader);
        }
        Ok((fetched.status, Reply { headers, body: fetched.whole(MAX_BYTES).await? }))
    }
}

impl Reads {
    /// Returns the response to an identical request that is sent after this call.
    pub(crate) async fn share(&self, lookup: ServerLookup) -> Result<(u16, Reply), BackendError> {
        let key = (lookup.fetch.path_and_query.clone(), lookup.fetch.token.expose().to_owned(), lookup.max_stale);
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
