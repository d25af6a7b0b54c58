//! Failover of prepared queries: if there is no instance in the local datacenter, a server asks others one after the other
//! until one has an instance. The nearest ones come first, then those that the query names.
//!
//! The query itself is sent along, because the other datacenters may not have it. A datacenter that receives such a
//! request does not ask further ones. It gets the query's own token if that is global, or else the caller's.
//!
//! A datacenter that cannot be asked may have instances. This node's copy (`cache.remote`) answers for it. Without a copy, the
//! query fails unless another datacenter has an instance.

use std::{collections::BTreeMap, time::Duration};

use bytes::Bytes;
use lictor_acl::Credential;
use lictor_backend::{
    BackendError, Fetch,
    coalesce::SharedRequest,
    prepared::{ExecutionOptions, execute},
};
use lictor_consul_json::{
    prepared::{ExecutionRow, FreshnessRow},
    remote,
};
use lictor_net::limits::Claimant;
use lictor_registry::model::{PreparedQuery, ServiceQuery};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use smol_str::SmolStr;

use crate::{Consistency, LookupError, Reads, shared_lookups::ServerLookup};

/// The path of the request to a server of another datacenter. It is not a public endpoint.
pub const FAILOVER_PATH: &str = "/internal/query";
/// Timeout of one datacenter.
const LIMIT: Duration = Duration::from_secs(5);
/// Limit on the number of datacenters to ask.
const MAX_DATACENTERS: usize = 16;

/// A query with its caller's parameters, as another datacenter receives it.
#[derive(Debug, Deserialize, Serialize)]
pub struct FailoverRequest {
    /// What the query selects.
    pub service: ServiceQuery,
    /// The TTL of its DNS records.
    pub dns_ttl: SmolStr,
    /// Whether instances with a warning are omitted, too.
    pub passing: bool,
    /// Whether the mesh proxies of the service are wanted.
    pub connect: bool,
    /// The most instances; 0: all.
    pub limit: usize,
    /// Whether the datacenter may answer without its leader.
    pub stale: bool,
    /// Whether no copy may answer. It concerns only the sender.
    #[serde(skip)]
    pub is_consistent: bool,
}

impl FailoverRequest {
    /// A stale read of a query, without parameters.
    pub fn stale(query: &PreparedQuery) -> Self {
        let service = query.service.clone();
        let dns_ttl = query.dns_ttl.clone();
        Self { service, dns_ttl, passing: false, connect: false, limit: 0, stale: true, is_consistent: false }
    }

    /// The query to execute. The agent from which it measures distances is in another datacenter.
    pub fn query(&self) -> PreparedQuery {
        let service = ServiceQuery { near: SmolStr::default(), ..self.service.clone() };
        PreparedQuery { service, dns_ttl: self.dns_ttl.clone(), ..PreparedQuery::default() }
    }
}

/// The result of a query at a sidecar's servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServerResult {
    NotAsked,
    /// An answer that no copy may replace.
    Final,
    /// No instance. Servers skip a datacenter that they do not know, and up to 0.3.0 also an unreachable one.
    Empty,
    Failed,
}

impl Reads {
    /// Returns the first response with an instance, or else the last one. `None` if no datacenter takes the query.
    ///
    /// # Errors
    /// No instance was found, and a datacenter could not be asked.
    pub async fn fail_over(
        &self,
        query: &PreparedQuery,
        request: &FailoverRequest,
        caller_token: &Credential,
        claimant: Claimant,
    ) -> Result<Option<Value>, BackendError> {
        let query_token = Credential::new(&query.token.0);
        let uses_query_token = !query_token.is_none() && self.authority.is_global(&query_token);
        let token = if uses_query_token { &query_token } else { caller_token };

        let body: Bytes = serde_json::to_vec(request).expect("all keys are text").into();
        let mut last = None;
        let mut outage = None;
        for (failovers, datacenter) in (1..).zip(self.candidates(query)) {
            let response = match self.ask_datacenter(&datacenter, body.clone(), token, claimant).await {
                Ok(response) => Some(response),
                Err(error) if self.may_have_instances(&datacenter, &error) => {
                    let copied = self.execute_in_copy(&datacenter, request, token, true).await;
                    outage = Some(match error {
                        LookupError::Unavailable(error @ BackendError::DatacenterUnavailable { .. }) => error,
                        error => BackendError::DatacenterUnavailable { datacenter, reason: error.to_string() },
                    });
                    copied
                }
                Err(error) => {
                    tracing::debug!(datacenter, %error, "datacenter failed to execute prepared query");
                    None
                }
            };

            let Some(mut response) = response else { continue };
            response["Failovers"] = failovers.into();
            if response["Nodes"].as_array().is_some_and(|nodes| !nodes.is_empty()) {
                return Ok(Some(response));
            }
            last = Some(response);
        }
        outage.map_or(Ok(last), Err)
    }

    /// For a sidecar: the servers' answer to a query, unless they have no instance and `fallback` has an answer.
    pub async fn ask_or_fall_back<T, F: Future<Output = Option<T>>>(
        &self,
        ask_server: impl Future<Output = (T, ServerResult)>,
        fallback: impl Fn(ServerResult) -> F,
    ) -> T {
        // The servers are probably unreachable, and the client does not wait long.
        if !self.backend.contact().known_leader
            && let Some(answer) = fallback(ServerResult::NotAsked).await
        {
            return answer;
        }

        match ask_server.await {
            (answer, ServerResult::Final) => answer,
            (answer, servers) => fallback(servers).await.unwrap_or(answer),
        }
    }

    /// For a sidecar: the first response with an instance from its copies of the named datacenters that it cannot reach.
    pub async fn fail_over_to_copies(
        &self,
        query: &PreparedQuery,
        request: &FailoverRequest,
        token: &Credential,
        servers: ServerResult,
    ) -> Option<Value> {
        let mut candidates = self.candidates(query);
        if servers == ServerResult::NotAsked {
            // A server may still reach an earlier datacenter, and only servers know the nearest ones.
            candidates.truncate(usize::from(query.service.failover.nearest == 0));
        }

        let has_failed = servers == ServerResult::Failed;
        for (failovers, datacenter) in (1..).zip(candidates) {
            if let Some(mut response) = self.execute_in_copy(&datacenter, request, token, has_failed).await {
                response["Failovers"] = failovers.into();
                return Some(response);
            }
        }
        None
    }

    /// The response of an unreachable datacenter according to this node's copy, if that has a matching instance.
    async fn execute_in_copy(
        &self,
        datacenter: &str,
        request: &FailoverRequest,
        token: &Credential,
        has_failed: bool,
    ) -> Option<Value> {
        let copy = self.cached_service(datacenter, &request.service.service)?.read(token, has_failed).await?;
        // A copy has no mesh proxies.
        if copy.contact.known_leader || request.is_consistent || request.connect || request.service.connect {
            return None;
        }

        let state = remote::instances(copy.body().as_bytes(), false).ok()?.state;
        let query = request.query();
        let options =
            ExecutionOptions { passing: request.passing, limit: request.limit, ..ExecutionOptions::default() };
        let selected = execute(&state, &query, &options, &mut rand::rng());
        if selected.is_empty() {
            return None;
        }

        // The state has only the fields that select an instance, so the response gets the original rows.
        let rows: BTreeMap<_, _> = copy.visible().map(|row| (row.instance.node_and_id(), &row.value)).collect();
        let freshness = FreshnessRow::new(copy.index, copy.contact, Consistency::Stale.name());
        let mut response =
            serde_json::to_value(ExecutionRow::new(&query, [].into_iter(), datacenter, freshness)).ok()?;
        response["Nodes"] = selected.iter().filter_map(|own| rows.get(&own.node_and_id()).copied().cloned()).collect();
        Some(response)
    }

    /// The datacenters to ask: a number of the nearest ones, then the named ones, or the targets that are datacenters.
    fn candidates(&self, query: &PreparedQuery) -> Vec<String> {
        let failover = &query.service.failover;
        let known = self.known_datacenters();
        let known = known.into_iter().filter(|name| !self.is_local(name));
        let nearest = known.take(usize::try_from(failover.nearest).unwrap_or(usize::MAX));
        let named = failover.datacenters.iter().chain(failover.targets.iter().map(|target| &target.datacenter));
        let mut all: Vec<String> = Vec::new();
        for name in nearest.chain(named.map(ToString::to_string)) {
            let is_new = all.iter().all(|known| !known.eq_ignore_ascii_case(&name));
            if is_new && !self.is_local(&name) && all.len() < MAX_DATACENTERS {
                all.push(name);
            }
        }
        all
    }

    async fn ask_datacenter(
        &self,
        datacenter: &str,
        body: Bytes,
        token: &Credential,
        claimant: Claimant,
    ) -> Result<Value, LookupError> {
        let fetch = Fetch {
            method: "PUT".into(),
            path_and_query: FAILOVER_PATH.into(),
            body,
            datacenter: datacenter.into(),
            token: token.clone(),
            limit: LIMIT,
            claimant,
            ..Fetch::default()
        };
        let request = ServerLookup { backend: self.remote_backend(), fetch, max_stale: self.settings.max_stale };
        match request.ask().await? {
            (200, body) => Ok(serde_json::from_slice::<Map<_, _>>(&body)?.into()),
            (status, body) => Err(LookupError::of_response(status, &body)),
        }
    }
}
