//! Keeps the empty successor of a lost datacenter from denying the names that its predecessor had.
//!
//! New servers are empty until an operator restores a backup, while the instances keep running. So this node remembers which
//! cluster has last returned rows for a name. If another cluster returns none, the datacenter counts as unreachable for that
//! name, and copies, routes and streams keep what they have. That ends when the successor has the name or has restored a snapshot,
//! and after `discovery_max_stale`. Consistent reads always get the successor's response.

use std::{collections::HashMap, sync::Arc, time::Duration};

use async_trait::async_trait;
use lictor_acl::{Authority, Credential, Level, Resource};
use lictor_backend::{Backend, BackendError, Fetch, Fetched, Request, Response, datacenters::CLUSTER_HEADER};
use lictor_base::cluster::ClusterId;
use lictor_registry::{
    lineage::Lineage,
    model::{Index, Key},
    view::Contact,
};
use parking_lot::Mutex;
use serde_json::Value;
use smol_str::SmolStr;
use tokio::time::Instant;

use crate::{MAX_SUBSCRIBED_SERVICES, Reads, RemoteService, lookup::MAX_BYTES};

/// Limit on the remembered names. The one that was found longest ago makes room.
const MAX_NAMES: usize = 2 * MAX_SUBSCRIBED_SERVICES;
/// A longer name is not remembered. Callers can choose the names that match a template.
const MAX_NAME_BYTES: usize = 256;
/// A longer response has rows, and is not parsed.
const MAX_EMPTY_BYTES: usize = 1024;

/// Turns these denials into errors.
pub(crate) struct SuccessorGuard {
    backend: Arc<dyn Backend>,
    authority: Arc<Authority>,
    max_stale: Duration,
    /// The cluster that has last returned rows, and when.
    found: Mutex<HashMap<RemoteName, (ClusterId, Instant)>>,
}

#[derive(Clone, PartialEq, Eq, Hash)]
struct RemoteName {
    datacenter: Key,
    resource: Resource,
    name: Key,
}

impl SuccessorGuard {
    pub fn new(backend: Arc<dyn Backend>, authority: Arc<Authority>, max_stale: Duration) -> Self {
        Self { backend, authority, max_stale, found: Mutex::default() }
    }

    /// The name that a request looks up, if this guard applies to it.
    fn name_of(&self, fetch: &Fetch, (resource, name): &(Resource, SmolStr)) -> Option<RemoteName> {
        let resource = *resource;
        // An error would reveal that the name has existed. The execution of a query needs no permission for its name.
        let caller = self.authority.identify_locally(&fetch.token)?;
        let there = self.authority.identify_in(&fetch.datacenter, true, &fetch.token).unwrap_or(caller);
        let may_know = resource == Resource::Query || there.rights.allow(resource, Level::Read, name);
        if !may_know || name.len() > MAX_NAME_BYTES {
            return None;
        }
        Some(RemoteName { datacenter: Key::new(&fetch.datacenter), resource, name: Key::new(name) })
    }

    async fn look_up(&self, name: RemoteName, fetch: Fetch) -> Result<Fetched, BackendError> {
        let fetched = self.backend.fetch(fetch.clone()).await?;
        let cluster = fetched.headers.get(CLUSTER_HEADER).and_then(|id| id.to_str().ok()?.parse().ok());
        if !is_denial(&fetched) {
            if fetched.status == 200
                && let Some(cluster) = cluster
            {
                self.remember(name, cluster);
            }
            return Ok(fetched);
        }

        let former = self.found.lock().get(&name).copied();
        if former.is_none_or(|(former, at)| Some(former) == cluster || at.elapsed() >= self.max_stale) {
            return Ok(fetched);
        }
        if let Some(cluster) = cluster
            && let Some(service) = service_of(&name, &fetched)
            && self.has_unfiltered_rows(service, &fetch).await
        {
            self.remember(name, cluster);
        } else if self.lineage(&fetch).await.is_some_and(|lineage| lineage.restored > Index(0)) {
            self.found.lock().remove(&name);
        } else {
            let reason = "its new cluster lacks this name, and reports no restore yet".into();
            return Err(BackendError::DatacenterUnavailable { datacenter: fetch.datacenter, reason });
        }

        // The first response may be from before the registration or the restore.
        self.backend.fetch(fetch).await
    }

    /// Whether the service has instances that the lookup has left out, for example by their status or tags.
    async fn has_unfiltered_rows(&self, service: String, lookup: &Fetch) -> bool {
        let all = RemoteService { datacenter: lookup.datacenter.clone(), service }.fetch("", lookup.token.clone());
        if all.path_and_query == lookup.path_and_query {
            return false;
        }

        let fetched = self.backend.fetch(Fetch { claimant: lookup.claimant, ..all }).await;
        fetched.is_ok_and(|fetched| fetched.status == 200 && !has_no_rows(&fetched.body))
    }

    fn remember(&self, name: RemoteName, cluster: ClusterId) {
        let mut found = self.found.lock();
        found.insert(name, (cluster, Instant::now()));
        if found.len() > MAX_NAMES {
            let oldest = found.values().map(|(_, at)| *at).min();
            found.retain(|_, (_, at)| Some(*at) != oldest);
        }
    }

    async fn lineage(&self, lookup: &Fetch) -> Option<Lineage> {
        let fetch = Fetch { method: "GET".into(), path_and_query: "/v1/status/cluster?stale".into(), ..lookup.clone() };
        let body = self.backend.fetch(fetch).await.ok()?.whole(MAX_BYTES).await.ok()?;
        serde_json::from_slice(&body).ok()
    }
}

/// The service from which an empty result was selected.
fn service_of(name: &RemoteName, denial: &Fetched) -> Option<String> {
    match (name.resource, denial.status) {
        (Resource::Service, 200) => Some(name.name.to_string()),
        (Resource::Query, 200) => Some(serde_json::from_slice::<Value>(&denial.body).ok()?["Service"].as_str()?.into()),
        _ => None,
    }
}

/// Whether a response has no rows. An empty cluster also lacks the caller's token, and prepared queries.
fn is_denial(fetched: &Fetched) -> bool {
    match fetched.status {
        200 => has_no_rows(&fetched.body),
        status => matches!(status, 403 | 404),
    }
}

/// Whether a body is an empty list, a missing node, or the result of a query without instances.
fn has_no_rows(body: &[u8]) -> bool {
    let is_empty = |rows: &Value| rows.is_null() || rows.as_array().is_some_and(Vec::is_empty);
    body.len() <= MAX_EMPTY_BYTES
        && serde_json::from_slice::<Value>(body).is_ok_and(|body| is_empty(body.get("Nodes").unwrap_or(&body)))
}

/// The backend for the requests about one name.
struct Guarded {
    guard: Arc<SuccessorGuard>,
    subject: Option<(Resource, SmolStr)>,
}

impl Reads {
    /// The backend for requests to another datacenter. `subject` is the service, node or prepared query that they look up. Omit it
    /// for writes and for consistent reads.
    pub fn remote_backend(&self, subject: Option<(Resource, &str)>) -> Arc<dyn Backend> {
        let subject = subject.map(|(resource, name)| (resource, name.into()));
        Arc::new(Guarded { guard: self.successors.clone(), subject })
    }
}

#[async_trait]
impl Backend for Guarded {
    async fn send(&self, request: Request, by: &Credential) -> Result<Response, BackendError> {
        let guard = &self.guard;
        let Request::Fetch(fetch) = request else { return guard.backend.send(request, by).await };
        let mut fetched = match self.subject.as_ref().and_then(|subject| guard.name_of(&fetch, subject)) {
            Some(name) => Box::pin(guard.look_up(name, fetch)).await?,
            None => guard.backend.fetch(fetch).await?,
        };
        fetched.headers.remove(CLUSTER_HEADER);
        Ok(Response::Fetched(fetched))
    }

    fn contact(&self) -> Contact {
        self.guard.backend.contact()
    }

    fn leader(&self) -> Option<String> {
        self.guard.backend.leader()
    }

    fn peers(&self) -> Vec<String> {
        self.guard.backend.peers()
    }
}
