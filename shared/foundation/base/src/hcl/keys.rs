//! Which spellings mean the same key.

use super::{Member, Node};

/// The maps whose keys are data, such as names of headers, so that `a_b` and `AB` are two keys. The names are folded.
const MAPS: [&str; 18] = [
    "claimmappings",
    "dashboardurltemplates",
    "forward",
    "header",
    "headers",
    "httpapiresponseheaders",
    "legacymeta",
    "listclaimmappings",
    "meta",
    "nodemeta",
    "responseheaders",
    "servicemeta",
    "servicetaggedaddresses",
    "servicettl",
    "state",
    "taggedaddresses",
    "teststate",
    "zonefiles",
];

/// Folds a key: converts it to lower case and removes underscores.
pub fn fold(key: &str) -> String {
    let mut folded =
        if key.is_ascii() { key.to_ascii_lowercase() } else { key.chars().flat_map(char::to_lowercase).collect() };
    folded.retain(|c| c != '_');
    folded
}

/// Whether the keys within the field of this folded name are data.
pub fn is_map(name: &str) -> bool {
    MAPS.contains(&name)
}

/// What an object is, as far as that decides about its keys.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    Fields,
    /// The fields of a proxy or an upstream, whose `config` is opaque.
    Proxy,
    /// Its keys are data, and its values have fields.
    Map,
    /// Its keys are data at any depth.
    Opaque,
}

impl Scope {
    /// Recognises a config entry for proxies, which only its kind tells from other objects with a `Config`.
    pub fn of_object(self, members: &[Member]) -> Self {
        let is_proxy_kind = |member: &Member| {
            member.key.eq_ignore_ascii_case("kind")
                && matches!(&member.value, Node::Scalar(kind) if kind == "proxy-defaults")
        };
        if self == Self::Fields && members.iter().any(is_proxy_kind) { Self::Proxy } else { self }
    }

    /// The name that all spellings of a key have in common.
    pub fn name(self, key: &str) -> String {
        match self {
            Self::Fields | Self::Proxy => fold(key),
            Self::Map | Self::Opaque => key.into(),
        }
    }

    /// The scope of the value with this name.
    pub fn within(self, name: &str) -> Self {
        match (self, name) {
            (Self::Opaque, _) | (Self::Proxy, "config") => Self::Opaque,
            (Self::Fields | Self::Proxy, "proxy" | "upstreams") => Self::Proxy,
            (Self::Fields | Self::Proxy, _) if is_map(name) => Self::Map,
            _ => Self::Fields,
        }
    }
}
