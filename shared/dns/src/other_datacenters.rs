//! DNS queries for other datacenters, and for prepared queries with failover to them.
//!
//! They are sent to this node's own HTTP interface, which forwards them to the other datacenter. Its response is
//! converted to a small state, which is then queried as usual.
//!
//! At most [`MAX_WAITING`] of these queries run at a time; further ones get SERVFAIL immediately. An unreachable
//! datacenter results in SERVFAIL, an unknown one in NXDOMAIN.

use std::{net::IpAddr, sync::Arc, time::Duration};

use bytes::Bytes;
use http::StatusCode;
use lictor_acl::Credential;
use lictor_backend::prepared::near_address;
use lictor_base::query::encode;
use lictor_http::{
    HttpInterface,
    json::remote_rows::{self, RemoteRows},
};
use smol_str::SmolStr;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::timeout,
};

use super::{Settings, handler::PendingRemoteQuery};

/// Limit on concurrent queries for other datacenters.
const MAX_WAITING: usize = 512;
/// Timeout of one query.
const LIMIT: Duration = Duration::from_secs(3);

/// A query for another datacenter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoteQuery {
    /// The datacenter; empty: this one, or any that the prepared query fails over to.
    pub datacenter: SmolStr,
    /// The requested data.
    pub subject: RemoteSubject,
}

/// The data that can be requested from another datacenter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RemoteSubject {
    /// Whether the datacenter exists.
    Datacenter,
    /// The instances of a service.
    Service(SmolStr),
    /// A node.
    Node(SmolStr),
    /// The result of a prepared query, with the client's address if the order depends on it.
    Query(SmolStr, Option<IpAddr>),
    /// The nodes whose names end in a dot and this text.
    NodesBelow(SmolStr),
    /// All services, with their tags.
    Services,
    /// The node with this address or, if there is none, the services.
    Address(IpAddr),
    /// The services with instances that have this address.
    ServicesAt(IpAddr),
    /// The mesh proxies of a service, and its instances that need none.
    Connect(SmolStr),
}

impl RemoteQuery {
    /// The path and query string of the HTTP request.
    fn target(&self) -> String {
        let path = match &self.subject {
            // This node knows the answer itself.
            RemoteSubject::Datacenter => return "/v1/catalog/datacenters".into(),
            RemoteSubject::Service(name) => format!("/v1/health/service/{}", encode(name)),
            RemoteSubject::Node(name) => format!("/v1/catalog/node/{}", encode(name)),
            RemoteSubject::Query(name, _) => format!("/v1/query/{}/execute", encode(name)),
            RemoteSubject::NodesBelow(_) | RemoteSubject::Address(_) => "/v1/catalog/nodes".into(),
            RemoteSubject::Services | RemoteSubject::ServicesAt(_) => "/v1/catalog/services".into(),
            RemoteSubject::Connect(name) => format!("/v1/health/connect/{}", encode(name)),
        };
        let datacenter =
            if self.datacenter.is_empty() { String::new() } else { format!("&dc={}", encode(&self.datacenter)) };
        let (parameter, value) = match &self.subject {
            RemoteSubject::NodesBelow(name) => ("filter", format!("Node matches `(?i).[.]{}$`", regex::escape(name))),
            RemoteSubject::Address(ip) => ("filter", format!("Address == `{ip}`")),
            RemoteSubject::ServicesAt(ip) => ("filter", format!("ServiceAddress == `{ip}`")),
            RemoteSubject::Query(_, Some(asker)) => ("near", near_address(*asker)),
            _ => return format!("{path}?stale{datacenter}"),
        };
        format!("{path}?stale{datacenter}&{parameter}={}", encode(&value))
    }

    /// The query that finds out whether there are names below this one, if it has no records (see `empty_names`).
    fn below(&self) -> Option<Self> {
        let subject = match &self.subject {
            RemoteSubject::Node(name) if !name.contains('`') => RemoteSubject::NodesBelow(name.clone()),
            RemoteSubject::Service(name) if name.starts_with('_') => RemoteSubject::Services,
            RemoteSubject::Address(ip) => RemoteSubject::ServicesAt(*ip),
            _ => return None,
        };
        Some(Self { datacenter: self.datacenter.clone(), subject })
    }

    /// Parses the response; `None` if the datacenter does not exist. `uses_wan` tells the datacenters whose WAN
    /// addresses are used.
    fn read(&self, body: &[u8], uses_wan: impl Fn(&str) -> bool) -> serde_json::Result<Option<RemoteRows>> {
        let in_wan = uses_wan(&self.datacenter);
        match &self.subject {
            RemoteSubject::Datacenter => remote_rows::datacenter(body, &self.datacenter),
            RemoteSubject::Service(_) => remote_rows::instances(body, in_wan).map(Some),
            RemoteSubject::Node(_) => remote_rows::node(body, in_wan).map(Some),
            RemoteSubject::Query(name, _) => remote_rows::execution(body, name, uses_wan).map(Some),
            RemoteSubject::NodesBelow(_) | RemoteSubject::Address(_) => remote_rows::nodes(body).map(Some),
            RemoteSubject::Services => remote_rows::services(body, "").map(Some),
            RemoteSubject::ServicesAt(ip) => remote_rows::services(body, &ip.to_string()).map(Some),
            RemoteSubject::Connect(name) => remote_rows::connect(body, name, in_wan).map(Some),
        }
    }
}

/// Queries other datacenters.
pub struct RemoteLookups {
    inside: HttpInterface,
    places: Arc<Semaphore>,
}

/// A permit for one query.
pub(super) struct LookupPermit {
    lookups: Arc<RemoteLookups>,
    _place: OwnedSemaphorePermit,
}

impl RemoteLookups {
    /// Creates lookups that use this node's HTTP interface.
    #[must_use]
    pub fn new(inside: HttpInterface) -> Self {
        Self { inside, places: Arc::new(Semaphore::new(MAX_WAITING)) }
    }

    /// Acquires a permit; `None` if too many queries are waiting.
    pub(super) fn query_permit(self: &Arc<Self>) -> Option<LookupPermit> {
        Some(LookupPermit { _place: self.places.clone().try_acquire_owned().ok()?, lookups: self.clone() })
    }
}

impl LookupPermit {
    /// Returns the response message, within the time limit.
    pub async fn reply(self, question: PendingRemoteQuery, settings: &Settings, by: Credential) -> Option<Vec<u8>> {
        match timeout(LIMIT, self.ask(&question.far, &by)).await.ok().flatten() {
            Some(Some(told)) => question.finish(&told, settings),
            Some(None) => question.give_up(),
            None => question.fail(),
        }
    }

    /// Requests the data. `Some(None)` means that the datacenter or the name does not
    /// exist, `None` that the query failed.
    pub async fn ask(&self, far: &RemoteQuery, by: &Credential) -> Option<Option<RemoteRows>> {
        let told = self.look(far, by).await?;
        let is_empty = told.as_ref().is_some_and(|told| told.state.nodes().next().is_none());
        match far.below().filter(|_| is_empty) {
            Some(below) => self.look(&below, by).await,
            None => Some(told),
        }
    }

    async fn look(&self, far: &RemoteQuery, by: &Credential) -> Option<Option<RemoteRows>> {
        let (target, inside) = (far.target(), &self.lookups.inside);
        let (status, body) = inside.look(&target, by.clone()).await?;
        match status {
            StatusCode::OK => {
                let read = far.read(&body, |datacenter| inside.translates_wan(datacenter));
                read.inspect_err(|error| tracing::debug!(%error, target, "DNS: invalid response of a datacenter")).ok()
            }
            StatusCode::NOT_FOUND => Some(None),
            _ if is_unknown(&body) => Some(None),
            _ => None,
        }
    }
}

/// Whether an error means that the datacenter is unknown.
fn is_unknown(body: &Bytes) -> bool {
    *body == lictor_backend::BackendError::NoPath.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requested_subject() {
        for (datacenter, subject, target) in [
            ("dc2", RemoteSubject::Service("web".into()), "/v1/health/service/web?stale&dc=dc2"),
            ("a b", RemoteSubject::Node("n/1".into()), "/v1/catalog/node/n%2F1?stale&dc=a%20b"),
            ("", RemoteSubject::Query("geo".into(), None), "/v1/query/geo/execute?stale"),
            ("dc2", RemoteSubject::Datacenter, "/v1/catalog/datacenters"),
            ("dc2", RemoteSubject::Services, "/v1/catalog/services?stale&dc=dc2"),
            (
                "dc2",
                RemoteSubject::NodesBelow("b.c".into()),
                "/v1/catalog/nodes?stale&dc=dc2&filter=Node%20matches%20%60%28%3Fi%29.%5B.%5Db%5C.c%24%60",
            ),
            (
                "",
                RemoteSubject::Address("fd00::1".parse().unwrap()),
                "/v1/catalog/nodes?stale&filter=Address%20%3D%3D%20%60fd00::1%60",
            ),
        ] {
            assert_eq!(RemoteQuery { datacenter: datacenter.into(), subject }.target(), target);
        }
    }
}
