//! The tokens of an installation with access control, and their policies. Without access control, agents ignore tokens.

use serde_json::{Value, json};

pub const MANAGEMENT: &str = "5ec2e700-0000-4000-8000-000000000001";
pub const AGENT: &str = "5ec2e700-0000-4000-8000-000000000002";
/// Answers DNS. It never sees private data.
pub const DNS: &str = "5ec2e700-0000-4000-8000-000000000003";
/// Writes keys, sessions, services and intentions, and runs agentless checks.
pub const WRITER: &str = "5ec2e700-0000-4000-8000-000000000004";
/// Reads public data, and private data while it has that policy.
pub const PROMOTED: &str = "5ec2e700-0000-4000-8000-000000000005";
/// Reads only public data.
pub const READER: &str = "5ec2e700-0000-4000-8000-000000000006";
/// Reads only public data, and is sometimes deleted.
pub const GUEST: &str = "5ec2e700-0000-4000-8000-000000000007";
/// Registers the service `host`, and nothing else.
pub const HOST: &str = "5ec2e700-0000-4000-8000-000000000008";
/// The token that the service `rotating` gets in a rotation.
pub const ROTATED: &str = "5ec2e700-0000-4000-8000-000000000009";
/// The start of every secret.
pub const SECRET_PREFIX: &str = "5ec2e700-";
/// A part of the name of every private key and of the content of every private service.
pub const PRIVATE_MARK: &str = "classified";

/// The names and rules of the policies.
pub const POLICIES: [(&str, &str); 5] = [
    ("rotating", r#"service "rotating" { policy = "write" }"#),
    ("host", r#"service "host" { policy = "write" }"#),
    (
        "writer",
        r#"key_prefix "" { policy = "write" } service_prefix "" { policy = "write" intentions = "write" }
           node_prefix "" { policy = "write" } session_prefix "" { policy = "write" } agentless = "write""#,
    ),
    (
        "public",
        r#"key_prefix "shared/public/" { policy = "read" } node_prefix "" { policy = "read" }
           service "app" { policy = "read" } service "web" { policy = "read" } service "steered" { policy = "read" }
           service "relay" { policy = "read" } service "application" { policy = "read" } service "beacon" { policy = "read" }"#,
    ),
    ("private", r#"key_prefix "shared/" { policy = "read" } service "private" { policy = "read" }"#),
];

/// The tokens and their policy at the start.
pub const TOKENS: [(&str, &str); 8] = [
    (ROTATED, "rotating"),
    (HOST, "host"),
    (AGENT, "writer"),
    (WRITER, "writer"),
    (DNS, "public"),
    (PROMOTED, "public"),
    (READER, "public"),
    (GUEST, "public"),
];

pub fn accessor(secret: &str) -> String {
    secret.replace(SECRET_PREFIX, "acce5500-")
}

pub fn path(secret: &str) -> String {
    format!("/v1/acl/token/{}", accessor(secret))
}

/// The body of a request that updates a token.
pub fn update(secret: &str, policies: &[&str]) -> Value {
    let policies: Vec<Value> = policies.iter().map(|name| json!({"Name": name})).collect();
    json!({"AccessorID": accessor(secret), "Policies": policies})
}

/// The body of a request that creates a token.
pub fn creation(secret: &str, policy: &str) -> Value {
    let mut body = update(secret, &[policy]);
    body["SecretID"] = secret.into();
    body
}

/// A name for messages.
pub fn name(secret: Option<&str>) -> &'static str {
    match secret {
        None => "no token",
        Some(MANAGEMENT) => "the management token",
        Some(PROMOTED) => "the promoted token",
        Some(READER) => "the reader's token",
        Some(GUEST) => "the guest's token",
        Some(_) => "a writer's token",
    }
}
