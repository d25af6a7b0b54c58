//! The types of records in Consul's archives: their numbers and the names under which `consul snapshot inspect` lists
//! them.

use std::borrow::Cow;

/// A node, a service on it or a check on it.
pub const REGISTER: u8 = 0;
pub const KEY: u8 = 2;
pub const SESSION: u8 = 3;
/// A deleted key.
pub const TOMBSTONE: u8 = 5;
/// Coordinates of nodes.
pub const COORDINATES: u8 = 6;
/// A prepared query.
pub const QUERY: u8 = 7;
/// The autopilot configuration.
pub const AUTOPILOT: u8 = 9;
/// An intention, before Consul 1.9. Later releases convert it.
pub const INTENTION: u8 = 12;
pub const CA_ROOT: u8 = 13;
/// A key of the built-in CA.
pub const CA_PROVIDER_STATE: u8 = 14;
pub const CA_CONFIG: u8 = 15;
/// The index of a table's last change.
pub const INDEX: u8 = 16;
pub const TOKEN: u8 = 17;
pub const POLICY: u8 = 19;
pub const CONFIG_ENTRY: u8 = 22;
pub const ROLE: u8 = 23;
pub const BINDING_RULE: u8 = 25;
pub const AUTH_METHOD: u8 = 27;
/// Parts of incomplete log entries.
pub const CHUNKS: u8 = 29;
/// Marks a migration that has been done.
pub const SYSTEM_METADATA: u8 = 31;

/// The key of the index record that contains the index of the first token.
pub const BOOTSTRAPPED: &str = "acl-token-bootstrap";

/// The type of a prepared query template that matches all names with its name as prefix.
pub const PREFIX_TEMPLATE: &str = "name_prefix_match";

const NAMES: [&str; 44] = [
    "Register",
    "Deregister",
    "KVS",
    "Session",
    "ACL",
    "Tombstone",
    "CoordinateBatchUpdate",
    "PreparedQuery",
    "Txn",
    "Autopilot",
    "Area",
    "ACLBootstrap",
    "Intention",
    "ConnectCA",
    "ConnectCAProviderState",
    "ConnectCAConfig",
    "Index",
    "ACLToken",
    "ACLTokenDelete",
    "ACLPolicy",
    "ACLPolicyDelete",
    "ConnectCALeaf",
    "ConfigEntry",
    "ACLRole",
    "ACLRoleDelete",
    "ACLBindingRule",
    "ACLBindingRuleDelete",
    "ACLAuthMethod",
    "ACLAuthMethodDelete",
    "ChunkingState",
    "FederationState",
    "SystemMetadata",
    "ServiceVirtualIP",
    "FreeVirtualIP",
    "KindServiceNames",
    "Peering",
    "PeeringDelete",
    "PeeringTerminateByID",
    "PeeringTrustBundle",
    "PeeringTrustBundleDelete",
    "PeeringSecrets",
    "RaftLogVerifierCheckpoint",
    "Resource",
    "UpdateVirtualIPRequestType",
];

/// Consul's name for records of this type.
pub fn name(kind: u8) -> Cow<'static, str> {
    match NAMES.get(usize::from(kind)) {
        Some(name) => Cow::Borrowed(name),
        None => Cow::Owned(format!("Unknown({kind})")),
    }
}
