//! Access restrictions in the configuration (`http_config`), and the headers added to every response.

use std::net::IpAddr;

use http::{HeaderMap, HeaderName, HeaderValue, Method};
use lictor_base::{network::Network, query::decode_path};

use super::Failure;

/// The restrictions and headers. The default has neither.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Access {
    /// Requests to paths with these prefixes are rejected (`block_endpoints`).
    pub blocked: Vec<String>,
    /// The networks from which writes are allowed (`allow_write_http_from`); empty: any.
    /// A unix socket belongs to no network.
    pub write_from: Vec<Network>,
    /// Headers added to every response (`response_headers`), unless the response already has them.
    pub response_headers: Vec<(HeaderName, HeaderValue)>,
    /// Whether responses contain the WAN addresses of nodes in other datacenters (`translate_wan_addrs`).
    pub translates_wan: bool,
}

impl Access {
    /// Checks whether a request is allowed. `peer` is `None` on a unix socket.
    ///
    /// # Errors
    /// 403, with Consul's message.
    pub fn check(&self, method: &Method, path: &str, peer: Option<IpAddr>) -> Result<(), Failure> {
        if self.is_blocked(path) {
            return Err(Failure::Forbidden("Endpoint is blocked by agent configuration"));
        }
        let reads = matches!(*method, Method::GET | Method::HEAD | Method::OPTIONS);
        let is_near = || peer.is_some_and(|peer| self.write_from.iter().any(|network| network.contains(peer)));
        if reads || self.write_from.is_empty() || is_near() {
            Ok(())
        } else {
            Err(Failure::Forbidden("Access is restricted"))
        }
    }

    /// Handlers decode the path, so a percent-encoded spelling must be blocked too.
    fn is_blocked(&self, path: &str) -> bool {
        let has_prefix = |path: &str| self.blocked.iter().any(|prefix| path.starts_with(prefix.as_str()));
        !self.blocked.is_empty() && (has_prefix(path) || has_prefix(&decode_path(path)))
    }

    /// Adds the configured headers.
    pub fn add_headers(&self, headers: &mut HeaderMap) {
        for (name, value) in &self.response_headers {
            headers.entry(name).or_insert_with(|| value.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn access_restrictions_by_client() {
        let access = Access {
            blocked: vec!["/v1/agent/monitor".into(), "/v1/kv/secret/".into()],
            write_from: vec!["10.0.0.0/8".parse().unwrap()],
            response_headers: Vec::new(),
            ..Access::default()
        };
        let (near, far) = (Some([10, 0, 0, 1].into()), Some([192, 168, 0, 1].into()));
        for (method, path, peer, allowed) in [
            (Method::GET, "/v1/agent/monitor", near, false),
            (Method::GET, "/v1/kv/%73ecret%2Fa", near, false),
            (Method::GET, "/v1/kv/%73hared/a", near, true),
            (Method::GET, "/v1/agent/self", far, true),
            (Method::GET, "/v1/agent/self", None, true),
            (Method::PUT, "/v1/agent/reload", near, true),
            (Method::PUT, "/v1/agent/reload", far, false),
            (Method::PUT, "/v1/agent/reload", None, false),
        ] {
            assert_eq!(access.check(&method, path, peer).is_ok(), allowed, "{method} {path} {peer:?}");
            assert!(Access::default().check(&method, path, peer).is_ok());
        }
    }
}
