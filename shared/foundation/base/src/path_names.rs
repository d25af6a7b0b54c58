//! Decides whether a name can be part of a URL's path.
//!
//! Agents, browsers and reverse proxies normalize paths, some of them after decoding. Escaping therefore does not keep `a//b` from
//! becoming `a/b`, or `../acl/token` from selecting another route.

use crate::query::decode_path;

/// A name that would select another object or route.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the name {0:?} cannot be part of a URL, where a leading or doubled slash, \".\" and \"..\" lead elsewhere; \
     use a name without them. Only /v1/txn reaches a key, node or instance that has such a name"
)]
pub struct UnfitName(pub String);

/// Whether normalization keeps the name at the end of a path. It may be empty, or end with a slash.
pub fn fits_in_path(name: &str) -> bool {
    name.split_terminator('/').all(|part| !matches!(part, "" | "." | ".."))
}

/// The key that a user means in a command or a watch, where a leading slash is ignored.
pub fn key_of_argument(argument: &str) -> &str {
    argument.strip_prefix('/').unwrap_or(argument)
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
    use crate::query::encode;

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
