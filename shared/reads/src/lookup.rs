//! Questions about another datacenter, or about data that only the servers of this one have. The answer is a small state
//! with the rows that the caller may see. Such reads are always stale.

use std::{net::IpAddr, time::Duration};

use bytes::Bytes;
use lictor_acl::{Credential, Denial};
use lictor_backend::{BackendError, Fetch, coalesce::SharedRequest, datacenters::by_distance, prepared::near_address};
use lictor_base::{error_phrases::NO_PATH, query::encode};
use lictor_consul_json::{
    remote::{self, RemoteRows},
    translate::{translate, translate_of_others},
};
use lictor_registry::{model::Key, state::Topic};
use smol_str::SmolStr;

use crate::{CachedService, Mode, Reads, shared_lookups::ServerLookup};

/// The time allowed for a response.
const ANSWER_LIMIT: Duration = Duration::from_secs(10);
/// The largest response, in bytes.
pub(crate) const MAX_BYTES: usize = 16 << 20;

/// A question that this node's view cannot answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lookup {
    /// The datacenter; empty: this one, or any that the prepared query fails over to.
    pub datacenter: SmolStr,
    /// The requested data.
    pub subject: LookupSubject,
}

/// The data that a lookup asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LookupSubject {
    /// Whether the datacenter exists.
    Datacenter,
    /// The instances of a service.
    Service(SmolStr),
    Node(SmolStr),
    /// The result of a prepared query, with the client's address if the order depends on it.
    Query(SmolStr, Option<IpAddr>),
    /// The nodes whose names end in a dot and this text.
    NodesBelow(SmolStr),
    /// All services, with their tags.
    Services,
    /// The node with this address, or else the services with it.
    Address(IpAddr),
    /// The services with instances that have this address.
    ServicesAt(IpAddr),
    /// The mesh proxies of a service, and its instances that need none.
    Connect(SmolStr),
}

impl LookupSubject {
    /// What a view must have to answer this itself.
    pub fn topic(&self) -> Topic {
        match self {
            Self::Service(name) => Topic::Service(Key::new(name)),
            Self::Node(name) => Topic::Node(Key::new(name)),
            Self::Connect(name) => Topic::Proxies(Key::new(name)),
            Self::Query(..) => Topic::Queries,
            Self::Datacenter | Self::NodesBelow(_) | Self::Address(_) => Topic::Nodes,
            Self::Services | Self::ServicesAt(_) => Topic::Services,
        }
    }
}

/// Why it is unknown whether a name exists.
#[derive(Debug, thiserror::Error)]
pub enum LookupError {
    /// No server has answered.
    #[error(transparent)]
    Unavailable(#[from] BackendError),
    /// The caller's token is not accepted here.
    #[error(transparent)]
    Denied(#[from] Denial),
    /// The server has answered with this status and body.
    #[error("{0}: {1}")]
    Refused(u16, String),
    /// The response cannot be decoded.
    #[error("invalid response: {0}")]
    Invalid(#[from] serde_json::Error),
}

impl LookupError {
    /// The error of a response with this status and body.
    pub(crate) fn of_response(status: u16, body: &[u8]) -> Self {
        // Consul's API has no separate status for an unknown datacenter.
        if body == NO_PATH.as_str().as_bytes() {
            return BackendError::NoPath.into();
        }
        Self::Refused(status, String::from_utf8_lossy(body).into_owned())
    }

    /// Whether the servers cannot answer at the moment. An earlier result may then still be right.
    pub fn is_outage(&self) -> bool {
        matches!(self, Self::Unavailable(_) | Self::Refused(429 | 500.., _))
    }
}

/// The rows of a lookup; `None` if its datacenter or its prepared query does not exist.
pub(crate) type LookupResult = Result<Option<RemoteRows>, LookupError>;

impl Lookup {
    /// The path and query string of the request. A prepared query measures distances from `near`, if that is given.
    fn target(&self, near: Option<&str>) -> String {
        let path = match &self.subject {
            LookupSubject::Datacenter => return "/v1/catalog/datacenters".into(),
            LookupSubject::Service(name) => format!("/v1/health/service/{}", encode(name)),
            LookupSubject::Node(name) => format!("/v1/catalog/node/{}", encode(name)),
            LookupSubject::Query(name, _) => format!("/v1/query/{}/execute", encode(name)),
            LookupSubject::NodesBelow(_) | LookupSubject::Address(_) => "/v1/catalog/nodes".into(),
            LookupSubject::Services | LookupSubject::ServicesAt(_) => "/v1/catalog/services".into(),
            LookupSubject::Connect(name) => format!("/v1/health/connect/{}", encode(name)),
        };
        let datacenter =
            if self.datacenter.is_empty() { String::new() } else { format!("&dc={}", encode(&self.datacenter)) };

        let (parameter, value) = match &self.subject {
            LookupSubject::NodesBelow(name) => ("filter", format!("Node matches `(?i).[.]{}$`", regex::escape(name))),
            LookupSubject::Address(ip) => ("filter", format!("Address == `{ip}`")),
            LookupSubject::ServicesAt(ip) => ("filter", format!("ServiceAddress == `{ip}`")),
            LookupSubject::Query(_, Some(requester)) => ("near", near_address(*requester)),
            LookupSubject::Query(_, None) if near.is_some() => ("near", near.unwrap_or_default().to_owned()),
            _ => return format!("{path}?stale{datacenter}"),
        };
        format!("{path}?stale{datacenter}&{parameter}={}", encode(&value))
    }

    /// The lookup that finds out whether there are names below this one, if it has no rows.
    fn below(&self) -> Option<Self> {
        let subject = match &self.subject {
            LookupSubject::Node(name) if !name.contains('`') => LookupSubject::NodesBelow(name.clone()),
            LookupSubject::Service(name) if name.starts_with('_') => LookupSubject::Services,
            LookupSubject::Address(ip) => LookupSubject::ServicesAt(*ip),
            _ => return None,
        };
        Some(Self { datacenter: self.datacenter.clone(), subject })
    }
}

impl Reads {
    /// Returns the rows of a lookup. For an empty result, returns the rows that show whether there are names below it.
    /// `None` if the datacenter or the prepared query does not exist.
    pub async fn look_up(&self, lookup: &Lookup, token: &Credential) -> Result<Option<RemoteRows>, LookupError> {
        let rows = self.rows(lookup, token).await?;
        match lookup.below().filter(|_| rows.as_ref().is_some_and(RemoteRows::is_empty)) {
            Some(below) => self.rows(&below, token).await,
            None => Ok(rows),
        }
    }

    /// The datacenters that this node knows itself, by distance. A sidecar knows only its own.
    pub fn known_datacenters(&self) -> Vec<String> {
        self.wan.as_ref().map_or_else(|| vec![self.settings.datacenter.clone()], by_distance)
    }

    /// Whether a datacenter may have instances, although a request for them has failed.
    pub(crate) fn may_have_instances(&self, datacenter: &str, error: &LookupError) -> bool {
        match error {
            // As in Consul, a client may name datacenters that do not exist.
            LookupError::Unavailable(BackendError::NoPath) => self.expects(datacenter),
            error => error.is_outage(),
        }
    }

    async fn rows(&self, lookup: &Lookup, token: &Credential) -> LookupResult {
        match &lookup.subject {
            LookupSubject::Datacenter if self.expects(&lookup.datacenter) => Ok(Some(RemoteRows::empty())),
            LookupSubject::Datacenter if self.settings.is_server => Ok(exists(&self.known_datacenters(), lookup)),
            LookupSubject::Query(name, requester) if self.is_local(&lookup.datacenter) => {
                self.execute_query(lookup, name, *requester, token).await
            }
            LookupSubject::Service(name) => match self.cached_service(&lookup.datacenter, name) {
                Some(cached) => self.rows_of_cached(lookup, cached, token).await,
                None => self.ask_server(lookup, None, token).await,
            },
            _ => self.ask_server(lookup, None, token).await,
        }
    }

    async fn rows_of_cached(&self, lookup: &Lookup, cached: &CachedService, token: &Credential) -> LookupResult {
        if cached.comes_first(Mode::Stale(None))
            && let Some(instances) = cached.read(token, false).await
        {
            return self.decode(lookup, instances.body().as_bytes());
        }
        let found = self.ask_server(lookup, None, token).await;
        if matches!(found, Err(LookupError::Unavailable(_) | LookupError::Refused(500.., _))) {
            cached.recheck();
        }
        found
    }

    /// Sends a lookup to a server of its datacenter.
    pub(crate) async fn ask_server(&self, lookup: &Lookup, near: Option<&str>, token: &Credential) -> LookupResult {
        let is_remote = !self.is_local(&lookup.datacenter) && lookup.subject != LookupSubject::Datacenter;
        let fetch = Fetch {
            method: "GET".into(),
            path_and_query: lookup.target(near),
            datacenter: if is_remote { lookup.datacenter.to_string() } else { String::new() },
            token: token.clone(),
            any_server: true,
            limit: ANSWER_LIMIT,
            ..Fetch::default()
        };

        let request = ServerLookup { backend: self.remote_backend(), fetch, max_stale: self.settings.max_stale };
        // A caller that shares a request may wait for two, which takes long between datacenters.
        let response = if is_remote { request.ask().await } else { self.share(request).await };
        let found = match response {
            Ok((200, body)) if is_remote && self.settings.translates_wan => self.decode(lookup, &translate(body)),
            Ok((200, body)) => self.decode(lookup, &self.with_wan_addresses_of_others(body)),
            Ok((404, _)) => Ok(None),
            Ok((status, body)) => Err(LookupError::of_response(status, &body)),
            Err(error) => Err(error.into()),
        };
        match found {
            Err(LookupError::Unavailable(BackendError::NoPath)) if !self.expects(&lookup.datacenter) => Ok(None),
            found => found,
        }
    }

    /// Translates the result of a prepared query that has failed over, if this node is configured to.
    pub fn with_wan_addresses_of_others(&self, body: Bytes) -> Bytes {
        if self.settings.translates_wan { translate_of_others(body, &self.settings.datacenter) } else { body }
    }

    pub(crate) fn decode(&self, lookup: &Lookup, body: &[u8]) -> LookupResult {
        let uses_wan = |datacenter: &str| self.settings.translates_wan && !self.is_local(datacenter);
        let in_wan = uses_wan(&lookup.datacenter);
        let rows = match &lookup.subject {
            LookupSubject::Datacenter => return Ok(exists(&serde_json::from_slice::<Vec<String>>(body)?, lookup)),
            LookupSubject::Service(_) => remote::instances(body, in_wan),
            LookupSubject::Node(_) => remote::node(body, in_wan),
            LookupSubject::Query(name, _) => remote::execution(body, name, uses_wan),
            LookupSubject::NodesBelow(_) | LookupSubject::Address(_) => remote::nodes(body),
            LookupSubject::Services => remote::services(body, ""),
            LookupSubject::ServicesAt(ip) => remote::services(body, &ip.to_string()),
            LookupSubject::Connect(name) => remote::connect(body, name, in_wan),
        };
        Ok(Some(rows?))
    }
}

fn exists(datacenters: &[String], lookup: &Lookup) -> Option<RemoteRows> {
    datacenters.iter().any(|name| name.eq_ignore_ascii_case(&lookup.datacenter)).then(RemoteRows::empty)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requested_subject() {
        for (datacenter, subject, target) in [
            ("dc2", LookupSubject::Service("web".into()), "/v1/health/service/web?stale&dc=dc2"),
            ("a b", LookupSubject::Node("n/1".into()), "/v1/catalog/node/n%2F1?stale&dc=a%20b"),
            ("", LookupSubject::Query("geo".into(), None), "/v1/query/geo/execute?stale"),
            ("dc2", LookupSubject::Datacenter, "/v1/catalog/datacenters"),
            ("dc2", LookupSubject::Services, "/v1/catalog/services?stale&dc=dc2"),
            (
                "dc2",
                LookupSubject::NodesBelow("b.c".into()),
                "/v1/catalog/nodes?stale&dc=dc2&filter=Node%20matches%20%60%28%3Fi%29.%5B.%5Db%5C.c%24%60",
            ),
            (
                "",
                LookupSubject::Address("fd00::1".parse().unwrap()),
                "/v1/catalog/nodes?stale&filter=Address%20%3D%3D%20%60fd00::1%60",
            ),
        ] {
            assert_eq!(Lookup { datacenter: datacenter.into(), subject }.target(None), target);
        }
    }
}
