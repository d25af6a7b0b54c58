//! Failover of prepared queries: if there is no instance in the local datacenter, a server asks others one after the other
//! until one has an instance. The nearest ones come first, then those that the query names.
//!
//! The query itself is sent along, because the other datacenters may not have it. A datacenter that receives such a
//! request does not ask further ones. It gets the query's own token if that is global, or else the caller's.
//!
//! A datacenter that cannot be asked may have instances. This node's copy (`cache.remote`) answers for it. Without a copy, the
//! query fails unless another datacenter has an instance.

use std::{num::NonZero, time::Duration};

use bytes::Bytes;
use lictor_acl::{Credential, Resource, Rights};
use lictor_backend::{BackendError, Fetch, coalesce::SharedRequest, routes::FAILOVER_PATH};
use lictor_consul_json::prepared::{ExecutionRow, FreshnessRow};
use lictor_registry::model::{PreparedQuery, ServiceQuery, Status};
use rand::seq::SliceRandom;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use smol_str::SmolStr;

use crate::{
    Caller, Consistency, Execution, LookupError, Mode, Question, Reads, Reply, Resolution, shared_lookups::ServerLookup,
};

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
}

impl FailoverRequest {
    fn new(query: &PreparedQuery, question: &Question<'_>) -> Self {
        Self {
            service: query.service.clone(),
            dns_ttl: query.dns_ttl.clone(),
            passing: question.worst == Status::Passing,
            connect: question.wants_proxies,
            limit: question.execution.limit.map_or(0, NonZero::get),
            stale: question.mode.allows_stale(),
        }
    }

    pub fn mode(&self) -> Mode {
        if self.stale { Mode::Stale(None) } else { Mode::Leader }
    }
}

/// What a sidecar's servers have said about a query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Servers {
    NotAsked,
    /// Servers skip a datacenter that they do not know.
    FoundNone,
    Failed,
}

impl Reads {
    /// Executes the query of another datacenter in this server's view.
    pub fn execute_failover(&self, request: &FailoverRequest, rights: &Rights) -> Resolution {
        // The node from which it measures distances is in that datacenter.
        let service = ServiceQuery { near: SmolStr::default(), ..request.service.clone() };
        let query = PreparedQuery { service, dns_ttl: request.dns_ttl.clone(), ..PreparedQuery::default() };
        let question = Question {
            wants_proxies: request.connect,
            worst: if request.passing { Status::Passing } else { Status::Warning },
            execution: Execution { limit: NonZero::new(request.limit), ..Execution::default() },
            ..Question::query("")
        };
        self.snapshot(&self.reader.load(), rights, request.mode()).execute(&query, &question)
    }

    /// Returns the first response with a trusted instance, or else the first with a doubted one, or else the last. `None` if no
    /// datacenter takes the query.
    ///
    /// # Errors
    /// No instance was found, and a datacenter could not be asked.
    pub(super) async fn fail_over(
        &self,
        query: &PreparedQuery,
        question: &Question<'_>,
        caller: Caller<'_>,
    ) -> Result<Option<Reply>, BackendError> {
        let query_token = Credential::new(&query.token.0);
        let uses_query_token = !query_token.is_none() && self.authority.is_global(&query_token);
        let caller = if uses_query_token { Caller { token: &query_token, ..caller } } else { caller };

        let request = FailoverRequest::new(query, question);
        let mut last = None;
        let mut doubted = None;
        let mut outage = None;
        for (failovers, datacenter) in (1..).zip(self.candidates(query)) {
            let response = match self.ask_datacenter(&datacenter, &request, caller).await {
                Ok(response) => Some(response),
                Err(error) if self.may_have_instances(&datacenter, &error) => {
                    let copied = self.execute_in_copy(&datacenter, query, question, caller.token, true).await;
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

            let Some(response) = response else { continue };
            let has_instances = response["Nodes"].as_array().is_some_and(|nodes| !nodes.is_empty());
            let is_doubted = response["Doubted"] == true;
            let reply = reply(response, failovers);
            match (has_instances, is_doubted) {
                (true, false) => return Ok(Some(reply)),
                (true, true) => doubted = doubted.or(Some(reply)),
                (false, _) => last = Some(reply),
            }
        }
        match outage {
            Some(error) if doubted.is_none() => Err(error),
            _ => Ok(doubted.or(last)),
        }
    }

    /// For a sidecar: the first response with an instance from its copies of the named datacenters that it cannot reach.
    pub(super) async fn fail_over_to_copies(
        &self,
        query: &PreparedQuery,
        question: &Question<'_>,
        caller: Caller<'_>,
        servers: Servers,
    ) -> Option<Reply> {
        let mut candidates = self.candidates(query);
        if servers == Servers::NotAsked {
            // A server may still reach an earlier datacenter, and only servers know the nearest ones.
            candidates.truncate(usize::from(query.service.failover.nearest == 0));
        }

        let has_failed = servers == Servers::Failed;
        for (failovers, datacenter) in (1..).zip(candidates) {
            if let Some(response) = self.execute_in_copy(&datacenter, query, question, caller.token, has_failed).await {
                return Some(reply(response, failovers));
            }
        }
        None
    }

    /// The response of an unreachable datacenter according to this node's copy, if that has a matching instance.
    async fn execute_in_copy(
        &self,
        datacenter: &str,
        query: &PreparedQuery,
        question: &Question<'_>,
        token: &Credential,
        has_failed: bool,
    ) -> Option<Value> {
        let service = &query.service;
        let copy = self.cached_service(datacenter, &service.service)?.read(token, has_failed).await?;
        let contact = copy.contact();
        // A copy has no mesh proxies.
        if contact.known_leader || question.mode == Mode::Consistent || question.wants_proxies || service.connect {
            return None;
        }

        let mut served = copy.served(question, Some(service));
        served.shuffle(&mut rand::rng());
        served.truncate(question.execution.limit.map_or(usize::MAX, NonZero::get));
        if served.is_empty() {
            return None;
        }

        let freshness = FreshnessRow::new(copy.index, contact, Consistency::Stale.name());
        let empty = ExecutionRow::new(&service.service, &query.dns_ttl, [].into_iter(), datacenter, freshness);
        let mut response = serde_json::to_value(empty).ok()?;
        response["Nodes"] = served.into_iter().map(|(row, _)| row.value().clone()).collect();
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
        request: &FailoverRequest,
        caller: Caller<'_>,
    ) -> Result<Value, LookupError> {
        let fetch = Fetch {
            method: "PUT".into(),
            path_and_query: FAILOVER_PATH.into(),
            body: serde_json::to_vec(request)?.into(),
            datacenter: datacenter.into(),
            token: caller.token.clone(),
            limit: LIMIT,
            claimant: caller.claimant,
            ..Fetch::default()
        };
        let backend = self.remote_backend(Some((Resource::Service, &request.service.service)));
        match (ServerLookup { backend, fetch, max_stale: Some(self.settings.max_stale) }).ask().await? {
            (200, reply) => Ok(serde_json::from_slice::<Map<_, _>>(&reply.body)?.into()),
            (status, reply) => Err(LookupError::of_response(status, &reply.body)),
        }
    }
}

/// A datacenter's response, with the number of datacenters asked so far.
fn reply(mut response: Value, failovers: u32) -> Reply {
    response["Failovers"] = failovers.into();
    Reply { body: Bytes::from(response.to_string()), ..Reply::default() }
}
