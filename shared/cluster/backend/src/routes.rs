//! How nodes forward, cache and limit the requests of the HTTP API: one table, by the beginning of the path.
//!
//! A path without a row concerns only the agent that receives it.

use lictor_acl::Resource;

/// The path of a prepared query that fails over to another datacenter. It is not a public endpoint.
pub const FAILOVER_PATH: &str = "/internal/query";
/// The path at which a node asks a server for the changes of watched keys. It is not a public endpoint.
pub const KEY_CHANGES_PATH: &str = "/internal/key-changes";

/// A row of the table.
#[derive(Clone, Copy, Debug)]
pub struct Route {
    prefix: &'static str,
    /// The methods with which other nodes of this datacenter may call it. Such a call may be repeated at another server.
    pub within_datacenter: &'static [&'static str],
    /// Whether it is forwarded to other datacenters, with any method.
    pub crosses_datacenters: bool,
    pub relay: Relay,
    pub time: Time,
    /// Whether its data can change without a row in a view. A stale read then waits for its node's last write.
    pub is_beyond_view: bool,
    /// Whether a server answers although it is behind the caller. The response has no rows of the registry.
    pub allows_older_server: bool,
    /// Whether a read can return values of keys or secrets of tokens.
    pub has_secrets: bool,
    /// Whether an overloaded server still answers its reads.
    pub is_vital: bool,
    /// Whether a server may replace a host's token for DNS by its own. Other routes could return that token's secret.
    pub is_lookup: bool,
    /// Whether its responses have addresses, for `translate_wan_addrs`.
    pub has_addresses: bool,
    /// What the rest of the path names, if the empty successor of a datacenter must not deny that name.
    pub subject: Option<Resource>,
    /// Whether `cache.remote` can answer it.
    pub is_copied: bool,
}

/// The requests that a sidecar without a view leaves to a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Relay {
    /// They need no view, or depend on the agent that receives them.
    None,
    /// The writes become commands, which have an ID and can be repeated.
    Reads,
    All,
}

/// How long a server may need for its response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Time {
    Usual,
    /// It may wait for its turn among the scans.
    Scan,
    /// As `Scan` in this datacenter, and as `Usual` in another one.
    LocalScan,
    /// It saves or restores the whole registry.
    Snapshot,
}

const GET: &[&str] = &["GET"];
const ANY: &[&str] = &["GET", "PUT", "POST", "DELETE"];

const LOCAL: Route = Route {
    prefix: "",
    within_datacenter: &[],
    crosses_datacenters: false,
    relay: Relay::None,
    time: Time::Usual,
    is_beyond_view: false,
    allows_older_server: false,
    has_secrets: false,
    is_vital: false,
    is_lookup: false,
    has_addresses: false,
    subject: None,
    is_copied: false,
};
const REGISTRY: Route = Route { within_datacenter: GET, crosses_datacenters: true, relay: Relay::All, ..LOCAL };
const CATALOG: Route = Route { relay: Relay::Reads, is_lookup: true, has_addresses: true, ..REGISTRY };
const KEYS: Route = Route { relay: Relay::Reads, is_beyond_view: true, has_secrets: true, ..REGISTRY };
const HOSTS: Route = Route { is_beyond_view: true, ..LOCAL };
const OPERATOR: Route = Route { within_datacenter: &[], is_vital: true, ..REGISTRY };

/// The first row that matches applies.
static ROUTES: &[Route] = &[
    Route { prefix: "/v1/health/service/", subject: Some(Resource::Service), is_copied: true, ..CATALOG },
    Route { prefix: "/v1/health/", ..CATALOG },
    Route { prefix: "/v1/catalog/service/", subject: Some(Resource::Service), ..CATALOG },
    Route { prefix: "/v1/catalog/node/", subject: Some(Resource::Node), ..CATALOG },
    Route { prefix: "/v1/catalog/datacenters", allows_older_server: true, ..CATALOG },
    Route { prefix: "/v1/catalog/", ..CATALOG },
    Route { prefix: "/v1/query/", subject: Some(Resource::Query), relay: Relay::All, ..CATALOG },
    Route { prefix: "/v1/query", has_secrets: true, ..REGISTRY },
    Route { prefix: FAILOVER_PATH, is_lookup: true, ..LOCAL },
    Route { prefix: KEY_CHANGES_PATH, is_beyond_view: true, ..LOCAL },
    Route { prefix: "/v1/kv/", time: Time::LocalScan, ..KEYS },
    Route { prefix: "/v1/txn", within_datacenter: &["PUT"], ..KEYS },
    Route { prefix: "/v1/session/renew/", within_datacenter: &["PUT"], ..KEYS },
    Route { prefix: "/v1/session/", ..KEYS },
    Route { prefix: crate::tokens::PATH, within_datacenter: ANY, ..OPERATOR },
    Route { prefix: "/v1/acl/", within_datacenter: ANY, has_secrets: true, ..OPERATOR },
    Route {
        prefix: "/v1/status/cluster",
        within_datacenter: GET,
        is_lookup: true,
        allows_older_server: true,
        ..OPERATOR
    },
    Route { prefix: "/v1/status/", allows_older_server: true, ..OPERATOR },
    Route { prefix: "/v1/operator/keyring", within_datacenter: ANY, ..OPERATOR },
    Route { prefix: "/v1/operator/rotate-secret", within_datacenter: &["POST"], ..OPERATOR },
    Route { prefix: "/v1/operator/usage", within_datacenter: GET, ..OPERATOR },
    Route { prefix: "/v1/operator/", ..OPERATOR },
    Route { prefix: "/v1/connect/ca/", within_datacenter: &["PUT", "POST"], crosses_datacenters: true, ..LOCAL },
    Route { prefix: "/v1/connect/intentions", crosses_datacenters: true, ..LOCAL },
    Route { prefix: "/v1/config", crosses_datacenters: true, ..LOCAL },
    Route { prefix: "/v1/snapshot", crosses_datacenters: true, has_secrets: true, time: Time::Snapshot, ..LOCAL },
    Route { prefix: "/v1/event/fire/", crosses_datacenters: true, ..LOCAL },
    Route { prefix: "/v1/coordinate/datacenters", within_datacenter: GET, allows_older_server: true, ..LOCAL },
    Route { prefix: "/v1/coordinate/", ..REGISTRY },
    Route { prefix: "/v1/internal/ui/", ..REGISTRY },
    Route { prefix: "/v1/lictor/agentless/", within_datacenter: &[], ..REGISTRY },
    Route { prefix: "/v1/lictor/backups", crosses_datacenters: true, ..LOCAL },
    Route { prefix: "/v1/lictor/doctor", within_datacenter: &["GET", "POST"], ..OPERATOR },
    Route { prefix: "/v1/lictor/drains/", is_beyond_view: true, is_vital: true, ..REGISTRY },
    Route {
        prefix: "/v1/lictor/history/",
        within_datacenter: &["GET", "POST"],
        time: Time::Scan,
        has_secrets: true,
        is_beyond_view: true,
        ..REGISTRY
    },
    Route { prefix: "/v1/lictor/hosts", within_datacenter: &["GET", "DELETE"], crosses_datacenters: true, ..HOSTS },
    Route { prefix: "/v1/lictor/invitations", within_datacenter: &["GET", "PUT", "DELETE"], ..HOSTS },
    Route { prefix: "/v1/lictor/upgrade/finish", relay: Relay::None, time: Time::Snapshot, ..OPERATOR },
    Route { prefix: "/v1/lictor/upgrade", relay: Relay::None, ..OPERATOR },
    Route { prefix: "/v1/lictor/usage/top", is_vital: true, ..REGISTRY },
    Route { prefix: "/v1/lictor/usage/", within_datacenter: &["GET", "POST"], ..REGISTRY },
];

impl Route {
    /// The row of a path, which may have a query string.
    pub fn of(target: &str) -> &'static Self {
        ROUTES.iter().find(|route| target.starts_with(route.prefix)).unwrap_or(&LOCAL)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_row_hides_another() {
        for route in ROUTES {
            assert_eq!(Route::of(route.prefix).prefix, route.prefix);
        }
    }

    #[test]
    fn other_nodes_call_only_what_can_be_repeated_and_is_about_no_agent() {
        for (method, path, is_answered) in [
            ("GET", "/v1/kv/a", true),
            ("GET", "/v1/session/list", true),
            ("PUT", "/v1/session/renew/x", true),
            ("PUT", "/v1/txn", true),
            ("DELETE", "/v1/operator/keyring", true),
            ("POST", "/v1/operator/raft/transfer-leader", false),
            ("PUT", "/v1/kv/a", false),
            ("DELETE", "/v1/kv/a", false),
            ("PUT", "/v1/session/create", false),
            ("GET", "/v1/health/state/critical", true),
            ("PUT", "/v1/catalog/register", false),
            ("GET", "/v1/agent/self", false),
            ("PUT", "/v1/agent/leave", false),
        ] {
            assert_eq!(Route::of(path).within_datacenter.contains(&method), is_answered, "{method} {path}");
        }
    }
}
