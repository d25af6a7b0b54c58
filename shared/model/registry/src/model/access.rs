//! Access control data: tokens, their policies and roles, and the rules that create tokens
//! at a login. Plain data: `acl` evaluates the permissions, `state` stores the rows.

use std::{fmt, sync::Arc};

use aws_lc_rs::{constant_time::verify_slices_are_equal, digest};
use lictor_base::time::Time;
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;
use uuid::{Uuid, uuid};

use super::{Capitals, Index, Invitee};

/// The ID of the policy that allows everything.
pub const MANAGEMENT_POLICY: Uuid = uuid!("00000000-0000-0000-0000-000000000001");
pub const MANAGEMENT_POLICY_NAME: &str = "global-management";
/// The accessor ID of the anonymous token, which applies to requests without a token.
pub const ANONYMOUS: Uuid = uuid!("00000000-0000-0000-0000-000000000002");
/// The placeholder for the anonymous token's secret.
pub const ANONYMOUS_SECRET: &str = "anonymous";
/// The text of the built-in management policy, for display only. The crate `lictor-acl` defines its effect.
pub const MANAGEMENT_RULES: &str = r#"acl = "write"
agent_prefix "" { policy = "write" }
event_prefix "" { policy = "write" }
key_prefix "" { policy = "write" }
keyring = "write"
node_prefix "" { policy = "write" }
operator = "write"
query_prefix "" { policy = "write" }
service_prefix "" { policy = "write" }
session_prefix "" { policy = "write" }
"#;

/// The SHA-256 digest of a secret, by which tokens are looked
/// up. Secrets are random, so the digest does not reveal them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct SecretDigest(pub [u8; 32]);

impl SecretDigest {
    /// Computes the digest of a secret.
    pub fn of(secret: &str) -> Self {
        let mut bytes = [0; 32];
        bytes.copy_from_slice(digest::digest(&digest::SHA256, secret.as_bytes()).as_ref());
        Self(bytes)
    }

    /// Whether this is the digest of `secret`. Runs in constant time.
    pub fn is_of(&self, secret: &str) -> bool {
        verify_slices_are_equal(&self.0, &Self::of(secret).0).is_ok()
    }
}

impl fmt::Debug for SecretDigest {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a digest")
    }
}

/// A token's secret. `Debug` does not print it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Secret {
    /// The secret itself. Only servers have it; it is omitted from archives.
    text: Option<SmolStr>,
    digest: SecretDigest,
}

impl Secret {
    pub fn new(text: impl Into<SmolStr>) -> Self {
        let text = text.into();
        Self { digest: SecretDigest::of(&text), text: Some(text) }
    }

    /// Creates a secret of which only the digest is known.
    pub fn digested(digest: SecretDigest) -> Self {
        Self { text: None, digest }
    }

    /// The secret itself, if known.
    pub fn text(&self) -> Option<&str> {
        self.text.as_deref()
    }

    pub fn digest(&self) -> SecretDigest {
        self.digest
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("<hidden>")
    }
}

/// The permission to act as a service: to register it and to discover the services that it calls.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ServiceIdentity {
    pub service: SmolStr,
    /// The datacenters where it applies; empty: all.
    pub datacenters: Vec<SmolStr>,
}

/// The permission to act as a node, which its agent needs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct NodeIdentity {
    pub node: SmolStr,
    pub datacenter: SmolStr,
}

/// Predefined rules for a given name ("templated policy").
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TemplatedPolicy {
    /// The template, such as `builtin/service`.
    pub template: SmolStr,
    /// The name for the template; empty if the template does not use one.
    pub name: SmolStr,
    /// The datacenters where it applies; empty: all.
    pub datacenters: Vec<SmolStr>,
}

/// The permissions of a token or role.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Grants {
    /// Policy IDs. Deleted policies are ignored.
    pub policies: Vec<Uuid>,
    /// Role IDs. Deleted roles are ignored. Empty for a role.
    pub roles: Vec<Uuid>,
    /// Services that the client may act as.
    pub services: Vec<ServiceIdentity>,
    /// Nodes that the client may act as.
    pub nodes: Vec<NodeIdentity>,
    pub templated: Vec<TemplatedPolicy>,
}

/// Nanoseconds, each below 1,000,000, that the times of a token have beyond their milliseconds. They are 0 unless the
/// token comes from an archive of Consul.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SubMillisecondNanos {
    pub created_ns: u32,
    pub expires_ns: u32,
}

/// A token, which identifies a client and grants permissions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessToken {
    /// The accessor ID, which refers to the token without revealing the secret.
    pub accessor: Uuid,
    #[serde(default)]
    pub accessor_capitals: Capitals,
    /// The secret that the client sends.
    pub secret: Secret,
    pub description: SmolStr,
    pub grants: Grants,
    /// Whether it is valid in this datacenter only.
    pub is_local: bool,
    /// The auth method that created the token at a login; empty if none did.
    pub auth_method: SmolStr,
    /// Makes the token an invitation.
    #[serde(default)]
    pub invitee: Option<Invitee>,
    /// When it expires; `None`: never.
    pub expires: Option<Time>,
    pub created: Time,
    /// The nanoseconds of those two times beyond the millisecond.
    #[serde(default)]
    pub beyond_ms: SubMillisecondNanos,
    /// The index of the creation.
    pub create_index: Index,
    /// The index of the last change.
    pub modify_index: Index,
}

impl AccessToken {
    /// Creates a token without permissions that is valid in all datacenters and does not expire.
    pub fn new(accessor: Uuid, secret: Secret) -> Self {
        Self {
            accessor,
            accessor_capitals: Capitals::NONE,
            secret,
            description: SmolStr::default(),
            grants: Grants::default(),
            is_local: false,
            auth_method: SmolStr::default(),
            invitee: None,
            expires: None,
            created: Time(0),
            beyond_ms: SubMillisecondNanos::default(),
            create_index: Index(0),
            modify_index: Index(0),
        }
    }

    /// A copy without the secret: the token can be verified, but its secret cannot be read.
    #[must_use]
    pub fn without_secret(self: &Arc<Self>) -> Arc<Self> {
        if self.secret.text.is_none() {
            return self.clone();
        }
        Arc::new(Self { secret: Secret::digested(self.secret.digest), ..(**self).clone() })
    }

    /// Whether the token has not expired.
    pub fn is_valid_at(&self, now: Time) -> bool {
        self.expires.is_none_or(|expires| now < expires)
    }
}

/// A named set of rules.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Policy {
    /// The unique ID. It is never reused.
    pub id: Uuid,
    /// Unique.
    pub name: SmolStr,
    pub description: SmolStr,
    /// The rules as written, in HCL or JSON.
    pub rules: SmolStr,
    /// The datacenters where it applies; empty: all.
    pub datacenters: Vec<SmolStr>,
    /// The index of the creation.
    pub create_index: Index,
    /// The index of the last change.
    pub modify_index: Index,
}

/// Permissions that several tokens share.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Role {
    /// The unique ID. It is never reused.
    pub id: Uuid,
    /// Unique.
    pub name: SmolStr,
    pub description: SmolStr,
    pub grants: Grants,
    /// The index of the creation.
    pub create_index: Index,
    /// The index of the last change.
    pub modify_index: Index,
}

/// An auth method: a way for clients to log in.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuthMethod {
    /// Unique.
    pub name: SmolStr,
    /// The type, `jwt` or `kubernetes`.
    pub kind: SmolStr,
    pub display_name: SmolStr,
    pub description: SmolStr,
    /// The lifetime of its tokens, in nanoseconds; 0: until the client logs out.
    pub max_token_ttl_ns: u64,
    /// Whether its tokens are valid in all datacenters.
    pub makes_global_tokens: bool,
    /// Whether the client that wrote the method set the token locality. Responses include the field only in that case.
    pub names_locality: bool,
    /// The type's configuration: a JSON object.
    pub config: SmolStr,
    /// In a replica, the index of the creation in the primary datacenter, which tells it from a later method with its name. Otherwise 0.
    #[serde(default)]
    pub primary_create_index: Index,
    /// The index of the creation.
    pub create_index: Index,
    /// The index of the last change.
    pub modify_index: Index,
}

impl AuthMethod {
    /// Consul's `TokenLocality`; `None` if the client did not set it. Terraform would plan a change on every run if a
    /// response had a value that is not set.
    pub fn token_locality(&self) -> Option<&'static str> {
        if self.makes_global_tokens { Some("global") } else { self.names_locality.then_some("local") }
    }
}

/// A binding rule: the permissions of clients that log in with an auth method.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BindingRule {
    /// The unique ID. It is never reused.
    pub id: Uuid,
    pub description: SmolStr,
    pub auth_method: SmolStr,
    /// A filter on the verified claims that selects the clients; empty: all.
    pub selector: SmolStr,
    /// The type of permission.
    pub bind: Bind,
    /// The name of the service, node, role, policy or template. `${...}` is replaced by verified claims, except in the
    /// name of a template.
    pub bind_name: SmolStr,
    /// The name for the template; empty if the rule grants something else or the template does not use one. `${...}` is
    /// replaced.
    #[serde(default)]
    pub template_variable: SmolStr,
    /// The index of the creation.
    pub create_index: Index,
    /// The index of the last change.
    pub modify_index: Index,
}

/// The type of permission that a binding rule grants.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Bind {
    /// Acting as a service.
    #[default]
    Service,
    /// Acting as a node.
    Node,
    Role,
    Policy,
    TemplatedPolicy,
}

impl Bind {
    /// All types with their names in Consul's interface.
    const NAMES: [(&'static str, Self); 5] = [
        ("service", Self::Service),
        ("node", Self::Node),
        ("role", Self::Role),
        ("policy", Self::Policy),
        ("templated-policy", Self::TemplatedPolicy),
    ];

    /// The type with this name (`BindType`).
    pub fn parse(name: &str) -> Option<Self> {
        Self::NAMES.iter().find(|(known, _)| *known == name).map(|(_, bind)| *bind)
    }

    /// The name of the type.
    #[must_use]
    pub fn name(self) -> &'static str {
        Self::NAMES.iter().find(|(_, bind)| *bind == self).map_or("", |(name, _)| name)
    }

    /// The names of all types, separated by commas.
    pub fn names() -> String {
        Self::NAMES.map(|(name, _)| name).join(", ")
    }
}
