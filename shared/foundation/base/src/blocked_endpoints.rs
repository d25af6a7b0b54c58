//! Decides what `http_config.block_endpoints` refuses, for HTTP and gRPC.
//!
//! The setting has the beginnings of paths. Operators write it for Consul's routes, but the history, the web UI and gRPC
//! serve the same data. So such a request names its [`Data`], and is refused if one of Consul's paths for any of it is blocked.

use std::borrow::Cow;

use crate::query::decode_path;

const KEYS: &str = "/v1/kv/";
/// The routes that end with a key. All other names are case-insensitive.
const KEY_ROUTES: [&str; 5] = [
    KEYS,
    "/v1/lictor/history/diff/",
    "/v1/lictor/history/keys/",
    "/v1/lictor/history/restore/",
    "/v1/lictor/history/values/",
];
const SERVICE_ROUTES: [&str; 3] = ["/v1/catalog/service/", "/v1/health/checks/", "/v1/health/service/"];
const NODE_ROUTES: [&str; 3] = ["/v1/catalog/node/", "/v1/catalog/node-services/", "/v1/health/node/"];

/// What a request reads or changes. Paths and names are not percent-encoded.
#[derive(Clone, Copy, Debug)]
pub enum Data<'a> {
    /// That of one path.
    Path(&'a str),
    /// That of all paths with this beginning.
    Below(&'a str),
    Key(&'a str),
    /// All keys with this prefix.
    Keys(&'a str),
    /// The names of the keys with a prefix, each up to the next separator.
    KeyNames {
        prefix: &'a str,
        separator: &'a str,
    },
    /// The instances of a service, and their checks.
    Service(&'a str),
    /// Those of all services.
    Services,
    /// The names of all services.
    ServiceNames,
    /// A node and its checks.
    Node(&'a str),
    /// Those of all nodes.
    Nodes,
    /// The result of a prepared query.
    Query(&'a str),
}

/// The entry of the setting that blocks a request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "http_config.block_endpoints of this agent blocks {0:?}, and this request includes its data (ask for other data, or use another agent)"
)]
pub struct Blocked(String);

/// The value of the setting.
#[derive(Clone, Copy, Debug)]
pub struct BlockedEndpoints<'a>(pub &'a [String]);

impl BlockedEndpoints<'_> {
    /// Fails if any of the data is blocked.
    pub fn check(self, data: Data<'_>) -> Result<(), Blocked> {
        if self.0.is_empty() {
            return Ok(());
        }
        let named = |route: &str, name: &str| self.check(Data::Path(&format!("{route}{name}")));
        let below = |route: &&str| self.check(Data::Below(route));
        match data {
            Data::Path(path) => self.find(path, |_| false),
            Data::Below(path) => self.find(path, |_| true),
            Data::Key(key) => named(KEYS, key),
            Data::Keys(prefix) => self.check(Data::Below(&format!("{KEYS}{prefix}"))),
            // Of a blocked folder, the list has only the name.
            Data::KeyNames { prefix, separator } => {
                self.find(&format!("{KEYS}{prefix}"), |rest| separator.is_empty() || !rest.contains(separator))
            }
            Data::Service(name) => SERVICE_ROUTES.iter().try_for_each(|route| named(route, name)),
            Data::Services => {
                self.check(Data::ServiceNames)?;
                SERVICE_ROUTES.iter().try_for_each(below)
            }
            Data::ServiceNames => self.check(Data::Path("/v1/catalog/services")),
            Data::Node(name) => NODE_ROUTES.iter().try_for_each(|route| named(route, name)),
            Data::Nodes => {
                self.check(Data::Path("/v1/catalog/nodes"))?;
                self.check(Data::Below("/v1/health/state/"))?;
                NODE_ROUTES.iter().try_for_each(below)
            }
            Data::Query(name) => self.check(Data::Path(&format!("/v1/query/{name}/execute"))),
        }
    }

    /// Fails if the path begins with an entry, or if an entry continues the path with a rest that the request `includes`.
    fn find(self, path: &str, includes: impl Fn(&str) -> bool) -> Result<(), Blocked> {
        let path = folded(path);
        let blocks = |entry: &str| {
            let entry = folded(entry);
            path.starts_with(&*entry) || entry.strip_prefix(&*path).is_some_and(&includes)
        };
        // A percent sign may be an escape, or a part of a name.
        match self.0.iter().find(|entry| blocks(entry) || (entry.contains('%') && blocks(&decode_path(entry)))) {
            Some(entry) => Err(Blocked(entry.clone())),
            None => Ok(()),
        }
    }
}

/// The same text for all paths that name the same object.
fn folded(path: &str) -> Cow<'_, str> {
    let is_folded = path.bytes().all(|byte| byte.is_ascii() && !byte.is_ascii_uppercase());
    if is_folded || KEY_ROUTES.iter().any(|route| path.starts_with(route)) {
        return path.into();
    }
    // A sigma has another lower case at the end of a word, and an entry may end within a word.
    path.to_lowercase().replace('ς', "σ").into()
}

#[cfg(test)]
mod tests {
    use super::{Data::*, *};

    #[test]
    fn data_is_blocked_if_any_of_its_paths_is() {
        let names = |prefix, separator| KeyNames { prefix, separator };
        for (entry, data, is_allowed) in [
            ("/v1/kv", Key("a"), false),
            ("/v1/", Keys("a/"), false),
            ("/v1/agent/monitor", Keys(""), true),
            ("/v1/kv/secret/", Key("secret/a"), false),
            ("/v1/kv/secret/", Key("secret"), true),
            ("/v1/kv/secret/", Key("Secret/a"), true),
            ("/v1/kv/Secret/", Key("Secret/a"), false),
            ("/v1/kv/my%20app/", Key("my app/a"), false),
            ("/v1/kv/my%20app/", Key("my%20app/a"), false),
            ("/v1/kv/secret/", Keys("sec"), false),
            ("/v1/kv/secret/", Keys(""), false),
            ("/v1/kv/secret/", Keys("secrets/"), true),
            ("/v1/kv/secret/", names("", "/"), true),
            ("/v1/kv/secret/", names("", ""), false),
            ("/v1/kv/secret/", names("", "x"), false),
            ("/v1/kv/secret/", names("secret/", "/"), false),
            ("/v1/kv/secret", names("", "/"), false),
            ("/v1/health/service/db", Path("/v1/health/service/DB"), false),
            ("/v1/health/service/DB", Service("db"), false),
            ("/v1/catalog/service/%C3%84", Service("ä"), false),
            ("/v1/catalog/service/ΑΣ", Service("ασα"), false),
            ("/v1/health/service/db", Service("web"), true),
            ("/v1/health/service/db", Services, false),
            ("/v1/health/service/db", ServiceNames, true),
            ("/v1/health/service/db", Nodes, true),
            ("/v1/catalog/services", Service("db"), true),
            ("/v1/catalog/services", Services, false),
            ("/v1/catalog/register", Services, true),
            ("/v1/catalog/node/a", Node("A"), false),
            ("/v1/catalog/node/a", Node("b"), true),
            ("/v1/catalog/node/a", Nodes, false),
            ("/v1/query", Query("q"), false),
        ] {
            assert_eq!(BlockedEndpoints(&[entry.into()]).check(data).is_ok(), is_allowed, "{entry} and {data:?}");
        }
    }
}
