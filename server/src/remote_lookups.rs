//! Forwards lookups whose tokens the other datacenter does not have.
//!
//! The invited hosts of a secondary datacenter have local tokens for DNS, so that joining and local lookups never depend on the primary
//! one. When a server forwards a lookup with such a token, it presents its own token for DNS instead, if that has the same permissions.
//!
//! A datacenter that is cut off from the primary one refuses new global tokens. That becomes an outage here, because a refusal
//! would count as "no instances".
//!
//! A token that this datacenter lacks may be a deleted one. So a read with it goes only to a server that a leader confirms. So does
//! the first read of secrets after a start, and after each revocation here: an older server there may lack it.

use std::{collections::HashMap, sync::Arc};

use async_trait::async_trait;
use lictor_acl::{Authority, Credential, Resource, SeenPosition};
use lictor_backend::{Fetch, Fetched, datacenters::RemoteServers, forward::AskError, routes::Route};
use lictor_base::error_phrases::{ACL_NOT_FOUND, LACKS_GLOBAL_TOKEN};
use lictor_registry::{
    model::{Key, SecretDigest},
    state::State,
    view::Reader,
};
use parking_lot::Mutex;

use crate::remote_client::RemoteDatacenterClient;

/// A client for other datacenters that handles these cases.
pub struct RemoteLookups {
    client: RemoteDatacenterClient,
    reader: Reader,
    authority: Arc<Authority>,
    /// For each datacenter, common tables of this server whose revocations it has confirmed. The client keeps the position of that answer.
    confirmed: Mutex<HashMap<Key, State>>,
}

impl RemoteLookups {
    pub fn new(client: RemoteDatacenterClient, reader: Reader, authority: Arc<Authority>) -> Self {
        Self { client, reader, authority, confirmed: Mutex::default() }
    }

    /// This server's common tables, if the request reads secrets, and its datacenter may lack one of their revocations.
    fn unconfirmed_tables(&self, fetch: &Fetch) -> Option<State> {
        if !self.authority.is_enabled() || !Route::of(&fetch.path_and_query).has_secrets {
            return None;
        }
        let present = self.reader.load();
        let mut confirmed = self.confirmed.lock();
        match confirmed.get_mut(&Key::new(&fetch.datacenter)) {
            Some(known) if !present.revokes_access_since(known) => {
                // The next comparison is short, and sees the deletion of a token that is new now.
                *known = present.only_common_tables();
                None
            }
            _ => Some(present.only_common_tables()),
        }
    }

    fn replacement(&self, fetch: &Fetch) -> Option<Credential> {
        let own = self.authority.own().dns.clone();
        if own.is_none() || !Route::of(&fetch.path_and_query).is_lookup {
            return None;
        }
        let state = self.reader.load();
        let unchanged = |credential: &Credential| {
            let token = state.access_token_by_secret(SecretDigest::of(credential.expose()));
            token.filter(|token| token.grants == lictor_acl::dns_grants())
        };
        let is_of_host = unchanged(&fetch.token).is_some_and(|token| token.is_local && state.is_host_token(token));
        (is_of_host && unchanged(&own).is_some()).then_some(own)
    }

    /// Whether a lookup was refused for a token that the datacenter should have. If the primary lacks a token, it was deleted.
    fn lacks_global_token(&self, fetch: &Fetch, fetched: &Fetched) -> bool {
        let route = Route::of(&fetch.path_and_query);
        fetched.status == 403
            && fetched.body == ACL_NOT_FOUND.as_str()
            && route.is_lookup
            // A query of that datacenter has the same error if its own token was deleted.
            && route.subject != Some(Resource::Query)
            && !self.authority.settings().names_as_primary(&fetch.datacenter)
            && self.authority.is_global(&fetch.token)
    }
}

#[async_trait]
impl RemoteServers for RemoteLookups {
    async fn fetch(&self, server: &str, fetch: &Fetch) -> Result<Fetched, AskError> {
        // A write needs a leader anyway.
        let is_read = !fetch.once;
        let unconfirmed = self.unconfirmed_tables(fetch).filter(|_| is_read);
        let adapted = match self.replacement(fetch) {
            Some(token) => Some(Fetch { token, ..fetch.clone() }),
            None if unconfirmed.is_some() || (is_read && self.authority.may_have_refused(&fetch.token)) => {
                Some(Fetch { seen: SeenPosition::CONFIRMED, ..fetch.clone() })
            }
            None => None,
        };
        let fetch = adapted.as_ref().unwrap_or(fetch);
        let fetched = self.client.fetch(server, fetch).await?;
        if let Some(tables) = unconfirmed.filter(|_| fetched.position.is_some()) {
            self.confirmed.lock().insert(Key::new(&fetch.datacenter), tables);
        }
        if self.lacks_global_token(fetch, &fetched) {
            let reason = format!("Datacenter {:?} {LACKS_GLOBAL_TOKEN}: run `lictor doctor` there", fetch.datacenter);
            return Ok(Fetched { status: 503, body: reason.into(), ..fetched });
        }
        Ok(fetched)
    }

    async fn is_reachable(&self, server: &str, datacenter: &str) -> bool {
        self.client.is_reachable(server, datacenter).await
    }
}
