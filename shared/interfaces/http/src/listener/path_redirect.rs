//! Normalizes paths like Go's HTTP server, which Consul's clients rely on.
//!
//! `//v1/kv/a`, `/v1/./kv/a` and `/v1/kv/%2Fa` all mean `/v1/kv/a`; requests for them are redirected (301). Clients repeat a
//! redirected write with its body and token. So a write is refused if a name in its path, which another user may have chosen,
//! could lead it elsewhere.

use bytes::Bytes;
use http::{HeaderValue, Method, StatusCode, Uri, header, request::Parts};
use lictor_base::{
    path_names::{fits_in_path, name_in_query},
    query::{decode_path, encode},
};

use crate::{Failure, answer::Answer};

/// Marks a request whose path must not be normalized.
#[derive(Clone)]
pub(super) struct ExactPath;

/// Moves a name from the query into the path. Restrictions, logs, handlers and servers of any release then find it in its usual place.
pub(super) fn adopt_name_in_query(head: &mut Parts) {
    let Some(name) = head.uri.path_and_query().and_then(|target| name_in_query(target.as_str())) else { return };
    let target = format!("{}{}?{}", head.uri.path(), encode(&name), head.uri.query().unwrap_or_default());

    // If it is too long, the name counts as missing.
    let Ok(target) = target.parse() else { return };
    let mut parts = head.uri.clone().into_parts();
    parts.path_and_query = Some(target);
    if let Ok(uri) = Uri::from_parts(parts) {
        head.uri = uri;
        head.extensions.insert(ExactPath);
    }
}

/// The redirect to the normalized path, or the refusal of a write; `None` if the path is already normalized.
pub(crate) fn redirect(method: &Method, path: &str, query: Option<&str>) -> Option<Answer> {
    if !may_be_unclean(path) {
        return None;
    }
    let decoded = decode_path(path);
    let clean = clean(&decoded);
    if clean == decoded {
        return None;
    }

    // Without its last slash, the prefix `app//` would have more keys. A restore deletes keys, too.
    let deletes = method == Method::DELETE || clean.starts_with("/v1/lictor/history/restore/");
    let deletes_more = deletes && decoded.ends_with("//");
    if method.is_safe() || (has_only_surplus_slashes(path) && !deletes_more) {
        return Some(redirect_to(&clean, query));
    }
    let reason = format!(
        "Nothing was changed, because the path {decoded:?} would be taken for {clean:?}. \
         Correct the name, or give it in a request body, as for /v1/txn"
    );
    Some(Failure::BadRequest(reason).into())
}

/// Whether the path is unclean only as a result of joining a base URL, a prefix and a name. Such a path keeps its route.
fn has_only_surplus_slashes(path: &str) -> bool {
    // Some clients escape the leading slash of a key. In other names, such as the ID `/web`, it has a meaning.
    let path = path.to_ascii_lowercase().replacen("/v1/kv/%2f", "/v1/kv/", 1);
    let mut after_base = path.split('/').skip_while(|segment| matches!(*segment, "" | "." | "v1"));
    after_base.all(|name| fits_in_path(&decode_path(name)))
}

/// Redirects to an unescaped path, with the query string of the request.
pub(crate) fn redirect_to(path: &str, query: Option<&str>) -> Answer {
    let mut location = escape(path);
    if let Some(query) = query {
        location.push('?');
        location += query;
    }
    match HeaderValue::from_maybe_shared(Bytes::from(location)) {
        Ok(location) => {
            Answer::empty().with_status(StatusCode::MOVED_PERMANENTLY).with_header(header::LOCATION, location)
        }
        Err(_) => Answer::empty().with_status(StatusCode::BAD_REQUEST),
    }
}

/// Whether [`clean`] may change a path. This fast check is sufficient for most paths.
fn may_be_unclean(path: &str) -> bool {
    let mut before = 0;
    path.starts_with('/')
        && path.bytes().any(|byte| {
            let is_after_slash = std::mem::replace(&mut before, byte) == b'/';
            byte == b'%' || is_after_slash && matches!(byte, b'/' | b'.')
        })
}

/// Removes empty segments, `.` and `..` from a path. A trailing slash is kept.
pub(crate) fn clean(path: &str) -> String {
    let mut parts: Vec<&str> = Vec::new();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." => drop(parts.pop()),
            part => parts.push(part),
        }
    }
    let mut clean: String = parts.iter().flat_map(|part| ["/", part]).collect();
    if clean.is_empty() || path.ends_with('/') {
        clean.push('/');
    }
    clean
}

/// Percent-encodes characters that are not allowed in a path (RFC 3986, 3.3).
fn escape(path: &str) -> String {
    let mut escaped = String::with_capacity(path.len());
    for byte in path.bytes() {
        match byte {
            b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' => escaped.push(byte.into()),
            _ if b"/-_.~$&+,:;=@".contains(&byte) => escaped.push(byte.into()),
            _ => escaped.push_str(&format!("%{byte:02X}")),
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unclean_paths_are_redirected() {
        for (path, query, location) in [
            ("/v1/kv/a", None, None),
            ("/v1/kv/a/", Some("recurse"), None),
            ("/v1/kv/a.b/.c", None, None),
            ("/v1/kv/a%20b%3F", None, None),
            ("/", None, None),
            ("*", None, None),
            ("//v1/catalog/services", Some("stale&x=%2F"), Some("/v1/catalog/services?stale&x=%2F")),
            ("/v1//kv/a", None, Some("/v1/kv/a")),
            ("/v1/kv/%2Fa", None, Some("/v1/kv/a")),
            ("/v1/kv//a%20b/", Some("raw"), Some("/v1/kv/a%20b/?raw")),
            ("/v1/./kv/a/.", None, Some("/v1/kv/a")),
            ("/v1/kv/a/../b", None, Some("/v1/kv/b")),
            ("/v1/kv/%2e%2e/%2E%2E/%2E%2E/x", None, Some("/x")),
            ("/..", None, Some("/")),
        ] {
            let answer = redirect(&Method::GET, path, query).map(|answer| answer.into_response(false));
            let found = answer.map(|answer| {
                assert_eq!(answer.status(), StatusCode::MOVED_PERMANENTLY);
                answer.headers()[header::LOCATION].to_str().unwrap().to_owned()
            });
            assert_eq!(found.as_deref(), location, "{path}");
        }
    }
}
