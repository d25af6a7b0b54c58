//! Translates the addresses of Consul's web page, which begin with the datacenter, to those of this page.

use lictor_base::query::{Query, encode};

/// The first segments of this page's own addresses. A datacenter with such a name is ambiguous.
const OWN_VIEWS: [&str; 12] = [
    "services", "map", "nodes", "kv", "sessions", "queries", "access", "numbers", "metrics", "timeline", "drains",
    "top",
];

/// The address of the matching view, relative to the page; `None` if `path` is no address of Consul's. A path of one segment
/// counts as Consul's only if `is_datacenter` accepts it.
pub(super) fn translated(path: &str, query: &Query, is_datacenter: impl Fn(&str) -> bool) -> Option<String> {
    let segments: Vec<&str> = path.trim_end_matches('/').split('/').collect();
    let (datacenter, rest) = segments.split_first().filter(|(first, _)| !OWN_VIEWS.contains(first))?;
    let status = query.filled("status").filter(|status| ["passing", "warning", "critical"].contains(status));
    let filters = [("state", status), ("filter", query.filled("filter"))];
    let filters: String = filters.into_iter().filter_map(|(name, text)| Some(parameter(name, text?))).collect();

    let (view, parameters) = match rest {
        [] if is_datacenter(datacenter) => (String::new(), None),
        ["overview", ..] => (String::new(), None),
        [view @ ("services" | "nodes" | "kv")] => ((*view).to_owned(), Some(filters)),
        ["nodes", node, "lock-sessions"] => ("sessions".to_owned(), Some(parameter("filter", node))),
        ["services", name, "instances", node, id, ..] => (
            format!("services/{}/instance", encode(name)),
            Some(parameter("node", node) + parameter("id", id).as_str()),
        ),
        [view @ ("services" | "nodes"), name, ..] => (format!("{view}/{}", encode(name)), Some(filters)),
        ["kv", "create"] => ("kv".to_owned(), None),
        ["kv", key @ .., "edit"] if !key.is_empty() => ("kv".to_owned(), Some(parameter("key", &key.join("/")))),
        ["kv", folder @ .., "create"] | ["kv", folder @ ..] => {
            ("kv".to_owned(), Some(parameter("prefix", &(folder.join("/") + "/"))))
        }
        ["acls"] => ("access".to_owned(), None),
        ["acls", kind] | ["acls", kind, "create"] => (format!("access/{}", encode(kind)), None),
        ["acls", kind, id, ..] => (format!("access/{}/{}", encode(kind), encode(id)), None),
        _ => return None,
    };
    Some(format!("{view}?dc={}{}", encode(datacenter), parameters.unwrap_or_default()))
}

fn parameter(name: &str, text: &str) -> String {
    format!("&{name}={}", encode(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_of_consul_lead_to_views() {
        for (path, expected) in [
            ("dc1", Some("?dc=dc1")),
            ("dc2/overview/server-status", Some("?dc=dc2")),
            ("dc1/services", Some("services?dc=dc1")),
            (
                "dc1/services/api/instances/n1/api-1/health-checks",
                Some("services/api/instance?dc=dc1&node=n1&id=api-1"),
            ),
            ("dc1/services?status=critical&filter=api", Some("services?dc=dc1&state=critical&filter=api")),
            ("dc1/services/api/instances?status=empty", Some("services/api?dc=dc1")),
            ("dc1/nodes/a b/health-checks", Some("nodes/a%20b?dc=dc1")),
            ("dc1/nodes/n1/lock-sessions", Some("sessions?dc=dc1&filter=n1")),
            ("dc1/kv/", Some("kv?dc=dc1")),
            ("dc1/kv/a/b/", Some("kv?dc=dc1&prefix=a%2Fb%2F")),
            ("dc1/kv/a/b&c/edit", Some("kv?dc=dc1&key=a%2Fb%26c")),
            ("dc1/kv/c++/edit", Some("kv?dc=dc1&key=c%2B%2B")),
            ("dc1/acls/policies/3f8a", Some("access/policies/3f8a?dc=dc1")),
            ("dc1/acls/tokens/create", Some("access/tokens?dc=dc1")),
            ("", None),
            ("nothing", None),
            ("dc1/intentions", None),
            ("services/nodes", None),
            ("kv/services/api", None),
        ] {
            let (path, query) = path.split_once('?').unwrap_or((path, ""));
            assert_eq!(translated(path, &Query::parse(query), |name| name == "dc1").as_deref(), expected, "{path}");
        }
    }
}
