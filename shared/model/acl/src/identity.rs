//! The rules for service identities and node identities, as in Consul.

use smol_str::SmolStr;

use super::{Level, Resource, Rules};

/// Length limit of an identity's name in bytes.
const MAX_NAME_BYTES: usize = 256;
/// Length limit of a policy's name in bytes.
const MAX_POLICY_NAME_BYTES: usize = 128;

/// Allows a service to register itself and to discover other services.
pub(super) fn service(name: &str) -> Rules {
    let mut rules = Rules::default();
    // The second name is that of the service's proxy, if any.
    for name in [name.into(), format!("{name}-sidecar-proxy").into()] {
        rules.exact.insert((Resource::Service, name), Level::Write);
    }
    for resource in [Resource::Service, Resource::Node] {
        rules.prefix.insert((resource, SmolStr::default()), Level::Read);
    }
    rules
}

/// Allows an agent to register its node and to discover services.
pub(super) fn node(name: &str) -> Rules {
    let mut rules = Rules::default();
    rules.exact.insert((Resource::Node, name.into()), Level::Write);
    rules.prefix.insert((Resource::Service, SmolStr::default()), Level::Read);
    rules
}

/// Whether the name is valid for a service identity: lower-case letters, digits, and inner `-` and `_`.
pub fn is_service_identity_name(name: &str) -> bool {
    is_name(name, |byte| byte.is_ascii_lowercase() || byte.is_ascii_digit())
}

/// Whether the name is valid for a node identity: lower-case letters, digits, and inner `-` and `_`.
pub fn is_node_identity_name(name: &str) -> bool {
    is_service_identity_name(name)
}

/// Whether the name is valid for a policy: letters, digits, `-` and `_`, and one `/` that is not at the start.
pub fn is_policy_name(name: &str) -> bool {
    let plain = name.replacen('/', "", 1);
    (1..=MAX_POLICY_NAME_BYTES).contains(&name.len())
        && !name.starts_with('/')
        && plain.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_'))
}

fn is_name(name: &str, is_plain: impl Fn(u8) -> bool) -> bool {
    let bytes = name.as_bytes();
    let sign = |byte| matches!(byte, b'-' | b'_');
    let ends = [bytes.first(), bytes.last()];
    (1..=MAX_NAME_BYTES).contains(&bytes.len())
        && bytes.iter().all(|byte| is_plain(*byte) || sign(*byte))
        && ends.into_iter().flatten().all(|byte| is_plain(*byte))
}
