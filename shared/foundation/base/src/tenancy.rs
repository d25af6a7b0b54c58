//! The namespaces and partitions of Consul's enterprise edition. Lictor has only the default ones, and refuses all others:
//! a request for one would read or change the data of the default one.

use crate::text::beginning;

/// In a read, it stands for all namespaces or partitions.
pub const ALL: &str = "*";
/// The headers that select them, also in the metadata of gRPC.
pub const HEADERS: [&str; 2] = ["x-consul-namespace", "x-consul-partition"];
/// The most bytes of a name in an error.
const SHOWN_BYTES: usize = 64;

/// Another namespace or partition than the default one.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{origin} is {name:?}, but there is only \"default\": namespaces and partitions are not supported (remove it)")]
pub struct OtherTenant {
    origin: String,
    name: String,
}

/// Accepts `default` and the empty name. `origin` is the parameter, field or flag with the name.
pub fn require_default(origin: &str, name: &str) -> Result<(), OtherTenant> {
    if name.is_empty() || name.eq_ignore_ascii_case("default") {
        return Ok(());
    }
    Err(OtherTenant { origin: origin.into(), name: beginning(name, SHOWN_BYTES).into() })
}

/// As [`require_default`], and also accepts [`ALL`].
pub fn require_default_or_all(origin: &str, name: &str) -> Result<(), OtherTenant> {
    if name == ALL { Ok(()) } else { require_default(origin, name) }
}
