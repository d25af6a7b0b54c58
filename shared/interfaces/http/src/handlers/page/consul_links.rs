//! Translates the addresses of Consul's web page, which begin with the datacenter, to those of this page.

use lictor_base::query::encode;

/// The first segments of this page's own addresses. A datacenter with such a name is ambiguous.
const OWN_VIEWS: [&str; 8] = ["services", "map", "nodes", "kv", "sessions", "queries", "access", "numbers"];

/// The address of the matching view, relative to the page; `None` if `path` is no address of Consul's. A path of one segment
/// counts as Consul's only if `is_datacenter` accepts it.
pub(super) fn translated(path: &str, is_datacenter: impl Fn(&str) -> bool) -> Option<String> {
    let segments: Vec<&str> = path.trim_end_matches('/').split('/').collect();
    let (datacenter, rest) = segments.split_first().filter(|(first, _)| !OWN_VIEWS.contains(first))?;
    let (view, parameter) = match rest {
        [] if is_datacenter(datacenter) => (String::new(), None),
        ["overview", ..] => (String::new(), None),
        [view @ ("services" | "nodes" | "kv")] => ((*view).to_owned(), None),
        ["nodes", node, "lock-sessions"] => ("sessions".to_owned(), Some(("filter", (*node).to_owned()))),
        [view @ ("services" | "nodes"), name, ..] => (format!("{view}/{}", encode(name)), None),
        ["kv", "create"] => ("kv".to_owned(), None),
        ["kv", key @ .., "edit"] if !key.is_empty() => ("kv".to_owned(), Some(("key", key.join("/")))),
        ["kv", folder @ .., "create"] | ["kv", folder @ ..] => {
            ("kv".to_owned(), Some(("prefix", folder.join("/") + "/")))
        }
        ["acls"] => ("access".to_owned(), None),
        ["acls", kind] | ["acls", kind, "create"] => (format!("access/{}", encode(kind)), None),
        ["acls", kind, id, ..] => (format!("access/{}/{}", encode(kind), encode(id)), None),
        _ => return None,
    };
    let parameter = parameter.map(|(name, text)| format!("&{name}={}", encode(&text))).unwrap_or_default();
    Some(format!("{view}?dc={}{parameter}", encode(datacenter)))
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
            ("dc1/services/api/instances/n1/api-1/health-checks", Some("services/api?dc=dc1")),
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
            assert_eq!(translated(path, |name| name == "dc1").as_deref(), expected, "{path}");
        }
    }
}
