//! Access restrictions in the configuration (`http_config`), and the headers added to every response.

use std::net::IpAddr;

use http::{HeaderMap, Method};
use lictor_base::{
    blocked_endpoints::{BlockedEndpoints, Data},
    query::decode_path,
};
use lictor_config::http::Access;
use lictor_net::sources::may_write;

use crate::Failure;

/// Checks whether a request is allowed. `peer` is `None` on a unix socket.
///
/// # Errors
/// 403, with Consul's message.
pub fn check(access: &Access, method: &Method, path: &str, peer: Option<IpAddr>) -> Result<(), Failure> {
    if is_blocked(access, path) {
        return Err(Failure::Forbidden("Endpoint is blocked by agent configuration"));
    }
    let reads = matches!(*method, Method::GET | Method::HEAD | Method::OPTIONS);
    if reads || may_write(&access.write_from, peer) { Ok(()) } else { Err(Failure::Forbidden("Access is restricted")) }
}

/// Handlers decode the path, so a percent-encoded spelling must be blocked too.
fn is_blocked(access: &Access, path: &str) -> bool {
    !access.blocked.is_empty() && BlockedEndpoints(&access.blocked).check(Data::Path(&decode_path(path))).is_err()
}

/// Adds the configured headers.
pub fn add_headers(access: &Access, headers: &mut HeaderMap) {
    for (name, value) in &access.response_headers {
        headers.entry(name).or_insert_with(|| value.clone());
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
            ..Access::default()
        };
        let near = Some([10, 0, 0, 1].into());
        let remote = Some([192, 168, 0, 1].into());
        for (method, path, peer, allowed) in [
            (Method::GET, "/v1/agent/monitor", near, false),
            (Method::GET, "/v1/kv/%73ecret%2Fa", near, false),
            (Method::GET, "/v1/kv/%73hared/a", near, true),
            (Method::GET, "/v1/agent/self", remote, true),
            (Method::GET, "/v1/agent/self", None, true),
            (Method::PUT, "/v1/agent/reload", near, true),
            (Method::PUT, "/v1/agent/reload", remote, false),
            (Method::PUT, "/v1/agent/reload", None, false),
        ] {
            assert_eq!(check(&access, &method, path, peer).is_ok(), allowed, "{method} {path} {peer:?}");
            assert!(check(&Access::default(), &method, path, peer).is_ok());
        }
    }
}
