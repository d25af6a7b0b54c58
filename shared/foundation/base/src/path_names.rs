//! Decides whether a name can be part of a URL's path.
//!
//! Agents, browsers and reverse proxies normalize paths, some of them after decoding. Escaping therefore does not keep `a//b` from
//! becoming `a/b`, or `../acl/token` from selecting another route. The routes of services, checks and nodes take such a name in the query.

use crate::query::{Query, decode_path, encode};

const NAME_PARAMETER: &str = "path-name";
/// The routes that take [`NAME_PARAMETER`]. Consul ignores it, so none of them may write anything for an empty name.
const ROUTES_WITH_PARAMETER: [&str; 9] = [
    "/v1/agent/check/deregister/",
    "/v1/agent/service/deregister/",
    "/v1/agent/service/maintenance/",
    "/v1/catalog/node/",
    "/v1/catalog/node-services/",
    "/v1/catalog/service/",
    "/v1/health/node/",
    "/v1/health/service/",
    "/v1/lictor/drains/",
];

/// A name that would select another object or route.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the name {0:?} cannot be part of a URL, where a leading or doubled slash, \".\" and \"..\" lead elsewhere; \
     use a name without them. Only /v1/txn reaches a key that has such a name, and a node or service needs an agent of Lictor"
)]
pub struct UnfitName(pub String);

/// Whether normalization keeps the name at the end of a path. It may be empty, or end with a slash.
pub fn fits_in_path(name: &str) -> bool {
    name.split_terminator('/').all(|part| !matches!(part, "" | "." | ".."))
}

/// The request target for a name after a route, which ends with a slash.
pub fn target_of(route: &str, name: &str) -> String {
    if !fits_in_path(name) && ROUTES_WITH_PARAMETER.contains(&route) {
        format!("{route}?{NAME_PARAMETER}={}", encode(name))
    } else {
        format!("{route}{}", encode(name))
    }
}

/// The name that [`target_of`] has put into the query. Other names stay in the path, where the rules of a reverse proxy see them.
pub fn name_in_query(target: &str) -> Option<String> {
    let (path, query) = target.split_once('?')?;
    if !path.ends_with('/') || !ROUTES_WITH_PARAMETER.contains(&path) {
        return None;
    }
    Query::parse(query).get(NAME_PARAMETER).filter(|name| !fits_in_path(name)).map(str::to_owned)
}

/// The key that a user means in a command or a watch, where a leading slash is ignored.
pub fn key_of_argument(argument: &str) -> &str {
    argument.trim_prefix('/')
}

/// Checks a path with an optional query string, in which each name is escaped as one segment.
pub fn check_names(target: &str) -> Result<(), UnfitName> {
    let path = target.split_once('?').map_or(target, |(path, _)| path);
    match path.split('/').map(decode_path).find(|name| !fits_in_path(name)) {
        Some(name) => Err(UnfitName(name)),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unfit_names_of_some_routes_are_in_the_query() {
        for (route, name, target, is_in_query) in [
            ("/v1/lictor/drains/", "/a b", "/v1/lictor/drains/?path-name=%2Fa%20b", true),
            ("/v1/lictor/drains/", "a/b", "/v1/lictor/drains/a%2Fb", false),
            ("/v1/kv/", "/a", "/v1/kv/%2Fa", false),
        ] {
            assert_eq!(target_of(route, name), target);
            assert_eq!(name_in_query(target).as_deref(), is_in_query.then_some(name));
        }
        for target in ["/v1/kv/?path-name=..", "/v1/lictor/drains/?path-name=a", "/v1/lictor/drains/a?path-name=.."] {
            assert_eq!(name_in_query(target), None);
        }
    }

    #[test]
    fn only_names_that_normalization_changes_are_unfit() {
        let check = |name| check_names(&format!("/v1/kv/{}?separator=/..", encode(name)));
        for name in ["", "a", "a/", "a/b", "a/.b", "...", "a..", "%2e%2e", "%2F", "a?b#c", r"..\a"] {
            assert_eq!(check(name), Ok(()));
        }
        for name in ["/", "/a", "a//", "a//b", ".", "./", "a/.", "..", "../a", "a/../b"] {
            assert_eq!(check(name), Err(UnfitName(name.into())));
        }
    }
}
