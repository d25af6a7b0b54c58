//! Executes a prepared query of this datacenter for a [`Lookup`], if the query needs other datacenters, coordinates,
//! mesh proxies or its own token.
//!
//! A server has all of these. A sidecar asks one and, if none answers, returns the instances in its own view, or else those
//! in its copies of other datacenters.

use std::net::IpAddr;

use lictor_acl::Credential;
use lictor_backend::{
    BackendError,
    prepared::{ExecutionOptions, OWN_NODE, execute},
};
use lictor_consul_json::remote::RemoteRows;
use lictor_net::limits::Claimant;
use lictor_registry::{
    command::Registration,
    level::Feature,
    model::{Key, Node, PreparedQuery, Service},
    state::Topic,
};

use crate::{FailoverRequest, Lookup, LookupError, Reads, ServerResult, Source, lookup::LookupResult};

impl Reads {
    pub(crate) async fn execute_query(
        &self,
        lookup: &Lookup,
        name: &str,
        requester: Option<IpAddr>,
        token: &Credential,
    ) -> LookupResult {
        if self.reader.is_withheld() {
            return self.ask_server(lookup, None, token).await;
        }
        let Ok(Some(query)) = self.reader.load().find_query(name) else { return Ok(None) };
        let from_view = async || self.execute_in_view(&query, name, requester, token).await;

        if self.settings.is_server {
            let local = from_view().await?;
            if local.as_ref().is_some_and(RemoteRows::is_empty)
                && let Some(body) =
                    self.fail_over(&query, &FailoverRequest::stale(&query), token, Claimant::AGENT).await?
            {
                return self.decode(lookup, &self.with_wan_addresses_of_others(serde_json::to_vec(&body)?.into()));
            }
            return Ok(local);
        }

        // `None` if this node cannot tell the result: no local instance says nothing about other datacenters, or
        // about the hosts that a partial view lacks.
        let fallback = async |servers| {
            if servers != ServerResult::Empty {
                let local = from_view().await.ok()??;
                let has_own_only = self.reader.load().has_own_only(&Topic::Service(Key::new(&query.service.service)));
                if !local.is_empty() || !(has_own_only || query.service.failover.names_others()) {
                    return Some(Ok(Some(local)));
                }
            }
            let copied = self.execute_in_copies(lookup, &query, token, servers).await?;
            Some(Ok(Some(copied)))
        };
        self.ask_or_fall_back(self.execute_at_server(lookup, &query, token), fallback).await
    }

    async fn execute_at_server(
        &self,
        lookup: &Lookup,
        query: &PreparedQuery,
        token: &Credential,
    ) -> (LookupResult, ServerResult) {
        let service = Topic::Service(Key::new(&query.service.service));
        let rights = self.authority.identify_locally(token).map(|caller| caller.rights.clone());
        if rights.is_some()
            && Source::of(&self.reader.load(), std::slice::from_ref(&service), rights.as_deref()) == Source::Copy
        {
            // The copy lets the view answer if the servers become unreachable.
            self.reader.request_copy_later(&service);
        }

        let near = (query.service.near == OWN_NODE).then_some(self.settings.node_name.as_str());
        match self.ask_server(lookup, near, token).await {
            Err(error) => (Err(error), ServerResult::Failed),
            Ok(Some(rows)) if rows.is_empty() && self.may_hide_outage(query) => {
                (Err(BackendError::NoLeader.into()), ServerResult::Empty)
            }
            Ok(Some(rows)) if rows.is_empty() => (Ok(Some(rows)), ServerResult::Empty),
            found => (found, ServerResult::Final),
        }
    }

    /// Whether an empty result may come from a server that is cut off, and whose release skips unreachable datacenters.
    fn may_hide_outage(&self, query: &PreparedQuery) -> bool {
        query.service.failover.names_others()
            && !self.backend.contact().known_leader
            && !self.reader.load().level().has(Feature::FailoverErrors)
    }

    async fn execute_in_copies(
        &self,
        lookup: &Lookup,
        query: &PreparedQuery,
        token: &Credential,
        servers: ServerResult,
    ) -> Option<RemoteRows> {
        let response = self.fail_over_to_copies(query, &FailoverRequest::stale(query), token, servers).await?;
        self.decode(lookup, response.to_string().as_bytes()).ok()?
    }

    /// The local instances of a query, possibly in another order than at a server. `None` if only a server can execute
    /// it.
    async fn execute_in_view(
        &self,
        query: &PreparedQuery,
        name: &str,
        requester: Option<IpAddr>,
        token: &Credential,
    ) -> Result<Option<RemoteRows>, LookupError> {
        let has_token = !query.token.0.is_empty() && self.authority.is_enabled();
        let mut caller = self.authority.identify(token).await?;
        if has_token && self.settings.is_server {
            caller = self.authority.identify(&Credential::new(&query.token.0)).await?;
        } else if has_token {
            return Ok(None);
        }

        let key = Key::new(&query.service.service);
        let topics = [Topic::Service(key.clone()), Topic::Proxies(key)];
        let needed = &topics[..if query.service.connect { 2 } else { 1 }];
        let source = Source::of(&self.reader.load(), needed, Some(&caller.rights));
        let state = match source {
            Source::View | Source::Copy => self.backend.copy(&self.reader, &topics[0]).await?,
            Source::Server | Source::Hidden => return Ok(None),
        };

        let options = ExecutionOptions {
            own_node: &self.settings.node_name,
            requester,
            protection: self.settings.protection,
            rights: Some(&caller.rights),
            ..ExecutionOptions::default()
        };
        let instances = execute(&state, query, &options, &mut rand::rng()).into_iter().map(|instance| Registration {
            node: Node::clone(&instance.node),
            service: Some(Service::clone(&instance.service)),
            checks: Vec::new(),
            skip_node_update: false,
        });
        let datacenter = self.settings.datacenter.as_str().into();
        Ok(Some(RemoteRows::of_query(name, &query.service.service, query.dns_ttl.clone(), datacenter, instances)))
    }
}
