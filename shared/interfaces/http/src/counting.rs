//! Counts the requests that look up a service (`lictor consumers`), and the reads that cost the servers (`lictor top`).

use http::Method;
use lictor_reads::Consistency;
use lictor_usage::{Interface, Watching};
use smol_str::SmolStr;
use uuid::Uuid;

use super::{
    Context,
    answer::Answer,
    context::requested_datacenter,
    endpoints::{ENDPOINTS, Endpoint},
    route::{Origin, Request},
};

/// The parameter by which a tool declares that it only inspects a service, and is not a consumer.
const UNCOUNTED: &str = "uncounted";

/// The service or key to which the usage counters attribute a request.
#[derive(Clone, Debug, Default)]
pub(crate) struct UsageSubject {
    /// The service that it looks up; empty if none.
    service: SmolStr,
    /// The key or the prefix that it reads; empty if none.
    key: SmolStr,
}

impl UsageSubject {
    pub fn of(context: &Context, request: &Request) -> Self {
        let Endpoint { method, path, .. } = &ENDPOINTS[request.endpoint];
        let name = request.parameter.as_str();
        let service = match *path {
            _ if method != Method::GET || !context.reads.usage.is_enabled() => None,
            "/v1/kv/*" => return Self { key: name.into(), ..Self::default() },
            "/v1/health/service/*" | "/v1/health/connect/*" | "/v1/health/checks/*" => Some(name.into()),
            "/v1/catalog/service/*" | "/v1/catalog/connect/*" => Some(name.into()),
            "/v1/query/*" => name
                .strip_suffix("/execute")
                .and_then(|name| Some(context.reader.load().find_query(name).ok()??.service.service.clone())),
            _ => None,
        };
        Self { service: service.filter(|_| !request.query.has(UNCOUNTED)).unwrap_or_default(), ..Self::default() }
    }

    /// Counts a request that the response cache has answered before it was parsed.
    pub fn count_cached(&self, context: &Context, token: Option<Uuid>, consistency: Consistency, answer: &Answer) {
        context.reads.usage.count(&self.service, Interface::Http, token);
        if context.is_server() {
            context.reads.usage.spend_read(token, &self.key, answer.weight_bytes());
        } else if consistency != Consistency::Stale {
            context.reads.usage.spend_read(token, &self.key, 0);
        }
    }
}

/// Counts a request if it looks up a service of this datacenter. A blocking query is a watch until the result is dropped.
pub(super) fn count_lookup(context: &Context, request: &Request) -> Option<Watching> {
    let usage = &context.reads.usage;
    let interface = match request.origin {
        Origin::Client => Interface::Http,
        Origin::OtherDatacenter => Interface::Wan,
        // That node has counted it.
        Origin::OtherNode => return None,
    };
    let service = UsageSubject::of(context, request).service;
    let token = request.caller.accessor;
    if service.is_empty() || !context.reads.is_local(requested_datacenter(&request.query)) {
        return None;
    }
    if request.query.filled("index").is_some_and(|index| index != "0") {
        return Some(usage.watch(&service, interface, token));
    }
    usage.count(&service, interface, token);
    None
}

/// Counts a read from the view if a server has answered or confirmed it. The backend counts forwarded requests.
pub(super) fn count_read(context: &Context, request: &Request, consistency: Consistency, answer: &Answer) {
    if request.origin != Origin::OtherNode && (context.is_server() || consistency != Consistency::Stale) {
        let bytes = if context.is_server() { answer.weight_bytes() } else { 0 };
        context.reads.usage.spend_read(request.caller.accessor, &UsageSubject::of(context, request).key, bytes);
    }
}
