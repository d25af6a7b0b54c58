//! Asks a server of this or another datacenter. A [`Lookup`] is about nodes or lists of names, and a server's answer becomes a
//! small state with the rows that the caller may see. Such reads are always stale.

use std::{net::IpAddr, sync::Arc, time::Duration};

use lictor_acl::{Credential, Resource};
use lictor_backend::{BackendError, Fetch, coalesce::SharedRequest, datacenters::by_distance};
use lictor_base::{error_phrases::NO_PATH, query::encode};
use lictor_consul_json::{remote, translate::translate};
use lictor_registry::{
    model::{Index, Key},
    state::{State, Topic},
};
use smol_str::SmolStr;

use crate::{Caller, Reads, Reply, shared_lookups::ServerLookup};

/// The time allowed for a response.
const ANSWER_LIMIT: Duration = Duration::from_secs(10);
/// The largest response, in bytes.
pub(crate) const MAX_BYTES: usize = 16 << 20;

/// A question that is not about the instances of one service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lookup {
    /// The datacenter; empty: this one.
    pub datacenter: SmolStr,
    /// The requested data.
    pub subject: LookupSubject,
}

/// The data that a lookup asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LookupSubject {
    /// Whether the datacenter exists.
    Datacenter,
    Node(SmolStr),
    /// The nodes whose names end in a dot and this text.
    NodesBelow(SmolStr),
    /// All services, with their tags.
    Services,
    /// The node with this address, or else the services with it.
    Address(IpAddr),
    /// The services with instances that have this address.
    ServicesAt(IpAddr),
}

impl LookupSubject {
    /// What a view must have to answer this itself.
    pub fn topic(&self) -> Topic {
        match self {
            Self::Node(name) => Topic::Node(Key::new(name)),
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
    /// The server has answered with this status and body.
    #[error("{0}: {1}")]
    Refused(u16, String),
    /// The response is larger than this many bytes.
    #[error("the response exceeds {0} bytes")]
    TooLarge(usize),
    /// The response cannot be followed.
    #[error("the response has no index")]
    NoIndex,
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

/// A read at any server of a datacenter.
pub(crate) struct ServerRequest<'a> {
    /// The path with a query string.
    target: String,
    /// Empty: this one.
    datacenter: &'a str,
    /// The name that it looks up.
    subject: Option<(Resource, &'a str)>,
    /// Whether the data of a server without a leader may be older than `discovery_max_stale`.
    pub accepts_any_age: bool,
}

impl<'a> ServerRequest<'a> {
    pub fn new(target: String, datacenter: &'a str, subject: Option<(Resource, &'a str)>) -> Self {
        Self { target, datacenter, subject, accepts_any_age: false }
    }
}

impl Lookup {
    fn request(&self) -> ServerRequest<'_> {
        let filtered = |path: &str, filter: String| format!("{path}?stale&filter={}", encode(&filter));
        let target = match &self.subject {
            LookupSubject::Datacenter => return ServerRequest::new("/v1/catalog/datacenters".into(), "", None),
            LookupSubject::Node(name) => {
                let target = format!("/v1/catalog/node/{}?stale", encode(name));
                return ServerRequest::new(target, &self.datacenter, Some((Resource::Node, name)));
            }
            LookupSubject::NodesBelow(name) => {
                filtered("/v1/catalog/nodes", format!("Node matches `(?i).[.]{}$`", regex::escape(name)))
            }
            LookupSubject::Address(ip) => filtered("/v1/catalog/nodes", format!("Address == `{ip}`")),
            LookupSubject::Services => "/v1/catalog/services?stale".into(),
            LookupSubject::ServicesAt(ip) => filtered("/v1/catalog/services", format!("ServiceAddress == `{ip}`")),
        };
        ServerRequest::new(target, &self.datacenter, None)
    }

    /// The lookup that finds out whether there are names below this one, if it has no rows.
    fn below(&self) -> Option<Self> {
        let subject = match &self.subject {
            LookupSubject::Node(name) if !name.contains('`') => LookupSubject::NodesBelow(name.clone()),
            LookupSubject::Address(ip) => LookupSubject::ServicesAt(*ip),
            _ => return None,
        };
        Some(Self { datacenter: self.datacenter.clone(), subject })
    }
}

impl Reads {
    /// Returns a state with the rows of a lookup: the view if it has them or can copy them. A server's empty result has the rows that
    /// show whether there are names below it. `None` if the datacenter does not exist.
    pub async fn look_up(&self, lookup: &Lookup, token: &Credential) -> Result<Option<Arc<State>>, LookupError> {
        if self.is_local(&lookup.datacenter) && !self.reader.is_withheld() {
            let topic = lookup.subject.topic();
            let state = self.reader.load_full();
            if topic.can_be_copied() {
                return Ok(Some(self.backend.copy(&self.reader, &topic).await?));
            } else if state.covers(&topic) && state.index() > Index(0) {
                return Ok(Some(state));
            }
        }

        let mut rows = self.rows(lookup, token).await?;
        if let Some(below) = lookup.below()
            && rows.as_ref().is_some_and(|state| state.nodes().next().is_none())
        {
            rows = self.rows(&below, token).await?;
        }
        Ok(rows.map(Arc::new))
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
            LookupError::Refused(..) => error.is_outage(),
            _ => true,
        }
    }

    async fn rows(&self, lookup: &Lookup, token: &Credential) -> Result<Option<State>, LookupError> {
        let exists = |datacenters: Vec<String>| {
            datacenters.iter().any(|name| name.eq_ignore_ascii_case(&lookup.datacenter)).then(remote::empty)
        };
        match lookup.subject {
            LookupSubject::Datacenter if self.expects(&lookup.datacenter) => return Ok(Some(remote::empty())),
            LookupSubject::Datacenter if self.settings.is_server => return Ok(exists(self.known_datacenters())),
            _ => {}
        }

        let Some(reply) = self.ask_server(lookup.request(), Caller::agent(token)).await? else { return Ok(None) };
        let in_wan = self.translates(&lookup.datacenter);
        let body = if in_wan { translate(reply.body) } else { reply.body };
        let rows = match &lookup.subject {
            LookupSubject::Datacenter => return Ok(exists(serde_json::from_slice(&body)?)),
            LookupSubject::Node(_) => remote::node(&body, in_wan),
            LookupSubject::NodesBelow(_) | LookupSubject::Address(_) => remote::nodes(&body),
            LookupSubject::Services => remote::services(&body, ""),
            LookupSubject::ServicesAt(ip) => remote::services(&body, &ip.to_string()),
        };
        Ok(Some(rows?))
    }

    /// `None` if the datacenter or the requested object does not exist.
    pub(crate) async fn ask_server(
        &self,
        request: ServerRequest<'_>,
        caller: Caller<'_>,
    ) -> Result<Option<Reply>, LookupError> {
        let ServerRequest { target, datacenter, subject, accepts_any_age } = request;
        let max_stale = (!accepts_any_age).then_some(self.settings.max_stale);
        let mut fetch = Fetch {
            method: "GET".into(),
            path_and_query: target,
            token: caller.token.clone(),
            any_server: true,
            limit: ANSWER_LIMIT,
            claimant: caller.claimant,
            ..Fetch::default()
        };

        let response = if self.is_local(datacenter) {
            self.share(ServerLookup { backend: self.backend.clone(), fetch, max_stale }).await
        } else {
            fetch.path_and_query = format!("{}&dc={}", fetch.path_and_query, encode(datacenter));
            fetch.datacenter = datacenter.into();
            // A caller that shares a request may wait for two, which takes long between datacenters.
            ServerLookup { backend: self.remote_backend(subject), fetch, max_stale }.ask().await
        };
        let error = match response {
            Ok((200, reply)) => return Ok(Some(reply)),
            Ok((404, _)) => return Ok(None),
            Ok((status, reply)) => LookupError::of_response(status, &reply.body),
            Err(error) => error.into(),
        };
        match error {
            LookupError::Unavailable(BackendError::NoPath) if !self.expects(datacenter) => Ok(None),
            error => Err(error),
        }
    }

    /// Whether the answers about a datacenter have its WAN addresses.
    pub(crate) fn translates(&self, datacenter: &str) -> bool {
        self.settings.translates_wan && !self.is_local(datacenter)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requested_subject() {
        for (subject, target) in [
            (LookupSubject::Node("n/1".into()), "/v1/catalog/node/n%2F1?stale"),
            (LookupSubject::Datacenter, "/v1/catalog/datacenters"),
            (LookupSubject::Services, "/v1/catalog/services?stale"),
            (
                LookupSubject::NodesBelow("b.c".into()),
                "/v1/catalog/nodes?stale&filter=Node%20matches%20%60%28%3Fi%29.%5B.%5Db%5C.c%24%60",
            ),
            (
                LookupSubject::Address("fd00::1".parse().unwrap()),
                "/v1/catalog/nodes?stale&filter=Address%20%3D%3D%20%60fd00::1%60",
            ),
        ] {
            assert_eq!(Lookup { datacenter: "dc2".into(), subject }.request().target, target);
        }
    }
}
