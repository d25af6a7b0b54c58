//! Finds the address and the token of a request's client, for its handler and for the audit log.

use std::net::IpAddr;

use http::{HeaderMap, HeaderName, Method, StatusCode, header, request::Parts};
use lictor_acl::{Authority, Credential};
use lictor_base::query::Query;
use uuid::Uuid;

use super::redaction;
use crate::{
    Context,
    audit::{Audit, Entry},
};

const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
const TOKEN: HeaderName = HeaderName::from_static("x-consul-token");

/// The client of a request.
pub(super) struct Caller {
    /// The address of the connection.
    pub peer: Option<IpAddr>,
    /// The first address in `X-Forwarded-For`. Any client can set it.
    pub forwarded_for: Option<IpAddr>,
    /// The client's credential or, if it is missing, the node's default token.
    pub token: Credential,
}

impl Caller {
    pub fn new(headers: &HeaderMap, query: &Query, peer: Option<IpAddr>, authority: &Authority) -> Self {
        let proxied = headers.get(FORWARDED_FOR).and_then(|value| value.to_str().ok());
        let forwarded_for = proxied.and_then(|value| value.split(',').next()?.trim().parse().ok());
        let presented = Self::token_in(headers);
        let presented = if presented.is_empty() { query.filled("token").unwrap_or_default() } else { presented };
        let token = Credential::new(presented).or(&authority.own().default);
        Self { peer, forwarded_for, token }
    }

    /// The token in the headers; empty if it is missing.
    pub fn token_in(headers: &HeaderMap) -> &str {
        let text = |name: HeaderName| headers.get(name).and_then(|value| value.to_str().ok());
        let bearer = || {
            let (scheme, token) = text(header::AUTHORIZATION)?.split_once(' ')?;
            scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
        };
        text(TOKEN).filter(|token| !token.is_empty()).or_else(bearer).unwrap_or_default()
    }
}

/// The data for the audit log, collected before the request is executed.
pub(super) struct AuditedRequest {
    accessor: Option<Uuid>,
    address: Option<IpAddr>,
    forwarded_for: Option<IpAddr>,
    method: Method,
    path: String,
}

impl AuditedRequest {
    pub fn new(head: &Parts, peer: Option<IpAddr>, context: &Context) -> Self {
        let query = Query::parse(head.uri.query().unwrap_or_default());
        let Caller { forwarded_for, token, .. } = Caller::new(&head.headers, &query, peer, &context.authority);
        let accessor = context.authority.identify_locally(&token).and_then(|known| known.accessor);
        let path = redaction::path(head.uri.path(), &context.reader);
        Self { accessor, address: peer, forwarded_for, method: head.method.clone(), path }
    }

    pub fn record(self, audit: &Audit, status: StatusCode) {
        audit.record(Entry {
            accessor: self.accessor,
            address: self.address,
            forwarded_for: self.forwarded_for,
            interface: "http",
            method: self.method.as_str(),
            path: &self.path,
            status: status.as_u16(),
            allowed: !matches!(status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN),
        });
    }
}
