//! Failover of prepared queries: if there is no instance in the local datacenter, a server asks others one after the other
//! until one has an instance. The nearest ones come first, then those that the query names.
//!
//! The query itself is sent along, because the other datacenters may not have it. A datacenter that receives such a
//! request does not ask further ones.

use std::time::Duration;

use bytes::Bytes;
use lictor_acl::Credential;
use lictor_backend::Fetch;
use lictor_net::limits::Claimant;
use lictor_registry::model::{PreparedQuery, ServiceQuery};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use smol_str::SmolStr;

use crate::{LookupError, Reads, lookup::MAX_BYTES};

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
}

impl FailoverRequest {
    /// A stale read of a query, without parameters.
    pub fn stale(query: &PreparedQuery) -> Self {
        let service = query.service.clone();
        let dns_ttl = query.dns_ttl.clone();
        Self { service, dns_ttl, passing: false, connect: false, limit: 0, stale: true }
    }
}

impl Reads {
    /// Returns the first response with an instance, or else the last one. `None` if no datacenter has answered.
    pub async fn fail_over(
        &self,
        query: &PreparedQuery,
        request: &FailoverRequest,
        token: &Credential,
        claimant: Claimant,
    ) -> Option<Value> {
        let body: Bytes = serde_json::to_vec(request).ok()?.into();
        let mut last = None;
        for (failovers, datacenter) in (1..).zip(self.candidates(query)) {
            match self.ask_datacenter(&datacenter, body.clone(), token, claimant).await {
                Ok(mut response) => {
                    response["Failovers"] = failovers.into();
                    let is_empty = response["Nodes"].as_array().is_none_or(Vec::is_empty);
                    last = Some(response);
                    if !is_empty {
                        break;
                    }
                }
                Err(error) => tracing::debug!(datacenter, %error, "datacenter failed to execute prepared query"),
            }
        }
        last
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
        let fetched = self.backend.fetch(fetch).await?;
        match (fetched.status, fetched.whole(MAX_BYTES).await?) {
            (200, body) => Ok(serde_json::from_slice::<Map<_, _>>(&body)?.into()),
            (status, body) => Err(LookupError::Refused(status, String::from_utf8_lossy(&body).into_owned())),
        }
    }
}
