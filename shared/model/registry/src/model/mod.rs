//! The data model of the registry: nodes, services, checks, and the indexes that order their changes.
//!
//! Plain data, independent of wire formats: Consul's JSON is in `consul-json`, protobuf
//! in the `proto` crate, DNS in `dns`. Names are compared case-insensitively, as in
//! Consul. So maps use [`Key`], the folded form, while rows keep the name as written.
//!
//! The agent's journal stores services and checks as JSON. Their names in `#[serde(rename)]` never change.

mod access;
mod capitals;
mod check_tags;
mod config_entry;
mod consul;
mod coordination;
mod drain;
mod host;
pub mod mesh;
mod mesh_ca;
pub mod mirror_report;
mod placement;
mod prepared;
pub mod timeline;

use std::{borrow::Borrow, cmp::Ordering, collections::BTreeMap, fmt, ops::Deref, sync::LazyLock, time::Duration};

use lictor_base::{coordinate::Coordinate, time::Time};
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;
use uuid::Uuid;

pub use self::{
    access::{
        ANONYMOUS, ANONYMOUS_SECRET, AccessToken, AuthMethod, Bind, BindingRule, Grants, MANAGEMENT_POLICY,
        MANAGEMENT_POLICY_NAME, MANAGEMENT_RULES, NodeIdentity, Policy, Role, Secret, SecretDigest, ServiceIdentity,
        SubMillisecondNanos, TemplatedPolicy,
    },
    capitals::Capitals,
    check_tags::CheckTag,
    config_entry::{ConfigEntry, EntryId, EntryKind},
    consul::ConsulRecord,
    coordination::{Behavior, KeyValue, Session},
    drain::{Drain, NODE_MAINTENANCE, SERVICE_MAINTENANCE, SERVICE_MAINTENANCE_NAME, Selector},
    host::{Host, HostId, HostStatus, HostToken, Invitee, TokenPurpose},
    mesh::{Mesh, MeshFields},
    mesh_ca::{CaKey, DefaultPolicy, Intermediate, Lives, MeshCa, Root},
    placement::{Locality, NamedPort},
    prepared::{Failover, FailoverTarget, PreparedQuery, ServiceQuery, Template, Token},
};

/// The Raft log index of a change; 0 means "before any change". Clients see it as `X-Consul-Index`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Index(pub u64);

impl fmt::Display for Index {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

macro_rules! names {
    ($($(#[$doc:meta])* $name:ident;)*) => {$(
        $(#[$doc])*
        #[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(transparent)]
        pub struct $name(pub SmolStr);

        impl $name {
            /// The text as written.
            pub fn as_str(&self) -> &str {
                &self.0
            }

            /// The folded form, for lookups.
            pub fn key(&self) -> Key {
                Key::from_name(&self.0)
            }
        }

        impl Deref for $name {
            type Target = str;
            fn deref(&self) -> &str {
                &self.0
            }
        }

        impl<T: Into<SmolStr>> From<T> for $name {
            fn from(text: T) -> Self {
                Self(text.into())
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    )*};
}

names! {
    /// A node's name: unique in a datacenter. It must be a DNS label for lookups over DNS.
    NodeName;
    /// A service's name, which clients look up.
    ServiceName;
    /// The ID of a service instance, unique on its node. By default the service's name.
    ServiceId;
    /// The ID of a check, unique on its node.
    CheckId;
}

/// A name folded to lower case: the key of the catalog's tables. For the key/value store, see [`KeyValue`].
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Key(SmolStr);

impl Key {
    /// Folds `name`.
    pub fn new(name: &str) -> Self {
        if is_folded(name) { Self(SmolStr::new(name)) } else { Self(name.to_lowercase().into()) }
    }

    fn from_name(name: &SmolStr) -> Self {
        if is_folded(name) { Self(name.clone()) } else { Self(name.to_lowercase().into()) }
    }

    /// The folded text.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Compares two names by their keys, without creating these.
    pub fn compare(name: &str, other: &str) -> Ordering {
        let mut rest = name.as_bytes();
        let mut other_rest = other.as_bytes();

        // Names in one table often have the same beginning, so compare eight bytes at a time.
        while let Some((bytes, after)) = rest.split_first_chunk::<8>()
            && let Some(other_after) = other_rest.strip_prefix(bytes)
            && bytes.is_ascii()
        {
            rest = after;
            other_rest = other_after;
        }

        for (byte, other_byte) in rest.iter().zip(other_rest) {
            if !(byte | other_byte).is_ascii() {
                return Self::new(name).cmp(&Self::new(other));
            }
            if byte != other_byte && !byte.eq_ignore_ascii_case(other_byte) {
                return byte.to_ascii_lowercase().cmp(&other_byte.to_ascii_lowercase());
            }
        }
        name.len().cmp(&other.len())
    }
}

fn is_folded(name: &str) -> bool {
    name.bytes().all(|b| b.is_ascii() && !b.is_ascii_uppercase())
}

impl Borrow<str> for Key {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// User-defined key-value pairs of a node or service, ordered by key.
pub type Meta = BTreeMap<SmolStr, SmolStr>;

/// A host. The name identifies it; the ID, if any, stays the same when the node is renamed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    pub name: NodeName,
    /// The host's UUID. Agents have one; nodes registered through the catalog may not.
    pub id: Option<Uuid>,
    /// An IP address, or a host name for an external node.
    pub address: SmolStr,
    /// Addresses by network: `lan`, `wan`, `lan_ipv4`, ...
    pub tagged_addresses: BTreeMap<SmolStr, SmolStr>,
    pub meta: Meta,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub locality: Option<Box<Locality>>,
    /// Whether the client sent `TaggedAddresses` and `Meta` empty.
    #[serde(default)]
    pub sent_empty: SentEmpty,
    /// The index of the first registration.
    pub create_index: Index,
    /// The index of this row's last change.
    pub modify_index: Index,
}

impl Node {
    /// Whether other hosts run the checks of this node, unless it has an agent.
    pub fn is_external(&self) -> bool {
        self.name.as_str() == AGENTLESS_NODE || self.meta.get(EXTERNAL_NODE).is_some_and(|value| value == "true")
    }
}

/// The lists and maps of a row that the client sent as `[]` or
/// `{}`. Responses show them as sent; omitted ones are null.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct SentEmpty(pub u32);

impl SentEmpty {
    /// The metadata of a node or service; in a prepared query, the required node metadata.
    pub const META: Self = Self(1);
    /// The service metadata that a prepared query requires.
    pub const SERVICE_META: Self = Self(1 << 1);
    /// The tags that a prepared query requires.
    pub const TAGS: Self = Self(1 << 2);
    /// The checks that a prepared query ignores.
    pub const IGNORED_CHECKS: Self = Self(1 << 3);
    /// The datacenters that a prepared query fails over to.
    pub const DATACENTERS: Self = Self(1 << 4);
    /// The service checks of a session.
    pub const SERVICE_CHECKS: Self = Self(1 << 5);
    /// The tagged addresses of a node.
    pub const TAGGED_ADDRESSES: Self = Self(1 << 6);
    /// `RemoveEmptyTags` of a prepared query that is no template. It has no effect there.
    pub const REMOVES_EMPTY_TAGS: Self = Self(1 << 7);

    /// Whether `field` is included.
    #[must_use]
    pub fn has(self, field: Self) -> bool {
        self.0 & field.0 != 0
    }
}

/// How a row was registered. This determines how it can be removed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Origin {
    /// By a client, through the catalog API.
    #[default]
    #[serde(rename = "Catalog")]
    Catalog,
    /// Through an agent's HTTP API. The node's own agent restores it after a restart.
    #[serde(rename = "Agent")]
    Agent,
    /// By the node's own agent, from its configuration files. Read again after a restart.
    #[serde(rename = "File")]
    File,
}

/// The address of a service on one network.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceAddress {
    /// An IP address or a host name.
    #[serde(rename = "address")]
    pub address: SmolStr,
    /// 0 if unused.
    #[serde(rename = "port")]
    pub port: u16,
}

/// The relative share of requests for an instance, by its status (SRV weight in DNS).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Weights {
    #[serde(rename = "passing")]
    pub passing: u32,
    #[serde(rename = "warning")]
    pub warning: u32,
}

impl Default for Weights {
    fn default() -> Self {
        Self { passing: 1, warning: 1 }
    }
}

/// One instance of a service on a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Service {
    #[serde(rename = "node")]
    pub node: NodeName,
    /// Unique on the node.
    #[serde(rename = "id")]
    pub id: ServiceId,
    /// The service it is an instance of.
    #[serde(rename = "name")]
    pub name: ServiceName,
    /// In the order in which they were registered. The catalog appends those that its checks give it ([`CheckTag`]).
    #[serde(rename = "tags")]
    pub tags: Vec<SmolStr>,
    /// An IP address or a host name; empty: the node's address.
    #[serde(rename = "address")]
    pub address: SmolStr,
    /// The only port, or the default among `ports`. 0 if unused.
    #[serde(rename = "port")]
    pub port: u16,
    /// Empty unless the instance has named ports.
    #[serde(rename = "ports", skip_serializing_if = "Vec::is_empty")]
    pub ports: Vec<NamedPort>,
    /// `None`: that of the node.
    #[serde(rename = "locality", skip_serializing_if = "Option::is_none")]
    pub locality: Option<Box<Locality>>,
    #[serde(rename = "meta")]
    pub meta: Meta,
    /// Addresses by network.
    #[serde(rename = "tagged_addresses")]
    pub tagged_addresses: BTreeMap<SmolStr, ServiceAddress>,
    /// Its relative share of requests, as registered. See [`Service::effective_weights`].
    #[serde(rename = "weights")]
    pub weights: Weights,
    /// The weight that a drain gives it, filled in by the catalog.
    #[serde(rename = "drain_weight", skip_serializing_if = "Option::is_none")]
    pub drain_weight: Option<u32>,
    /// Whether other clients may change its tags in the catalog without the agent reverting them.
    #[serde(rename = "enable_tag_override")]
    pub enable_tag_override: bool,
    #[serde(rename = "mesh")]
    pub mesh: Mesh,
    #[serde(rename = "origin")]
    pub origin: Origin,
    /// Whether the client sent `Meta` empty.
    #[serde(rename = "sent_empty", default)]
    pub sent_empty: SentEmpty,
    /// The index of the first registration.
    #[serde(rename = "create_index")]
    pub create_index: Index,
    /// The index of this row's last change.
    #[serde(rename = "modify_index")]
    pub modify_index: Index,
}

impl Service {
    /// Whether it is an instance of the service with this name. If not, a registration with its ID and that name takes the ID over.
    pub fn is_instance_of(&self, name: &ServiceName) -> bool {
        Key::compare(&self.name, name).is_eq()
    }
}

/// The status of a check, ordered from best to worst.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Status {
    /// Healthy.
    #[serde(rename = "Passing")]
    Passing,
    /// Included in lookups with a lower weight.
    #[serde(rename = "Warning")]
    Warning,
    /// Excluded from lookups.
    #[default]
    #[serde(rename = "Critical")]
    Critical,
}

impl Status {
    /// All statuses, from best to worst.
    pub const ALL: [Self; 3] = [Self::Passing, Self::Warning, Self::Critical];

    /// Consul's name of the status.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Passing => "passing",
            Self::Warning => "warning",
            Self::Critical => "critical",
        }
    }

    /// Parses a status, in any letter case.
    pub fn parse(text: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|s| s.as_str().eq_ignore_ascii_case(text))
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// What a check runs and how often: Consul's check definition. Empty and zero fields are unset.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CheckDefinition {
    /// Request this URL; 2xx passes, 429 warns.
    #[serde(rename = "http")]
    pub http: SmolStr,
    /// Headers of the request.
    #[serde(rename = "header")]
    pub header: BTreeMap<SmolStr, Vec<SmolStr>>,
    /// The request's method; empty: GET.
    #[serde(rename = "method")]
    pub method: SmolStr,
    #[serde(rename = "body")]
    pub body: SmolStr,
    /// Do not follow redirects.
    #[serde(rename = "disable_redirects")]
    pub disable_redirects: bool,
    /// The status codes that pass, in place of 2xx.
    #[serde(rename = "expect_status", skip_serializing_if = "Vec::is_empty")]
    pub expect_status: Vec<u16>,
    /// A regular expression that the body of the response must contain.
    #[serde(rename = "expect_body", skip_serializing_if = "SmolStr::is_empty")]
    pub expect_body: SmolStr,
    /// The server name for TLS handshakes.
    #[serde(rename = "tls_server_name")]
    pub tls_server_name: SmolStr,
    /// Accept any certificate.
    #[serde(rename = "tls_skip_verify")]
    pub tls_skip_verify: bool,
    /// Connect to this `host:port`.
    #[serde(rename = "tcp")]
    pub tcp: SmolStr,
    /// Use TLS for `tcp`.
    #[serde(rename = "tcp_use_tls", default)]
    pub tcp_use_tls: bool,
    /// Send a datagram to this `host:port`.
    #[serde(rename = "udp")]
    pub udp: SmolStr,
    /// Call the gRPC health service (v1) at this `host:port[/service]`.
    #[serde(rename = "grpc")]
    pub grpc: SmolStr,
    /// Use TLS for `grpc`.
    #[serde(rename = "grpc_use_tls")]
    pub grpc_use_tls: bool,
    /// Send an HTTP/2 ping to this `host:port`.
    #[serde(rename = "h2ping")]
    pub h2ping: SmolStr,
    /// Use TLS for `h2ping`.
    #[serde(rename = "h2ping_use_tls")]
    pub h2ping_use_tls: bool,
    /// Run this command; exit code 0 passes, 1 warns.
    #[serde(rename = "script_args")]
    pub script_args: Vec<SmolStr>,
    /// Run `script_args` inside this container.
    #[serde(rename = "docker_container_id")]
    pub docker_container_id: SmolStr,
    /// The shell for the command.
    #[serde(rename = "shell")]
    pub shell: SmolStr,
    /// Use the status of this node.
    #[serde(rename = "alias_node")]
    pub alias_node: SmolStr,
    /// Use the status of this service ID.
    #[serde(rename = "alias_service")]
    pub alias_service: SmolStr,
    /// Query the init system about this service.
    #[serde(rename = "os_service")]
    pub os_service: SmolStr,
    /// A check of the kind [`SESSION`] follows the beginning and the end of its node's sessions with this name.
    #[serde(rename = "session_name", skip_serializing_if = "SmolStr::is_empty")]
    pub session_name: SmolStr,
    /// The instance has this tag while the check passes, and its health does not depend on the check.
    #[serde(rename = "tag", skip_serializing_if = "SmolStr::is_empty")]
    pub tag: SmolStr,
    /// The check turns critical unless it is reported within this time.
    #[serde(rename = "ttl")]
    pub ttl: Duration,
    /// The interval between runs.
    #[serde(rename = "interval")]
    pub interval: Duration,
    /// The timeout of a run.
    #[serde(rename = "timeout")]
    pub timeout: Duration,
    /// Deregister the service after it was critical for this long.
    #[serde(rename = "deregister_critical_service_after")]
    pub deregister_critical_service_after: Duration,
    /// Maximum size of the output in bytes; 0: the default of 4096.
    #[serde(rename = "output_max_size")]
    pub output_max_size: u32,
    /// Consecutive successes before the check turns passing.
    #[serde(rename = "success_before_passing")]
    pub success_before_passing: u32,
    /// Consecutive failures before it turns warning.
    #[serde(rename = "failures_before_warning")]
    pub failures_before_warning: u32,
    /// Consecutive failures before it turns critical.
    #[serde(rename = "failures_before_critical")]
    pub failures_before_critical: u32,
}

/// Minimum of `deregister_critical_service_after`, as in Consul.
const REMOVAL_DELAY_MIN: Duration = Duration::from_mins(1);

impl CheckDefinition {
    /// How long the check must be critical before the service is deregistered; at least one minute. `None`: never.
    pub fn removes_service_after(&self) -> Option<Duration> {
        let after = self.deregister_critical_service_after;
        (!after.is_zero() && self.tag.is_empty()).then(|| after.max(REMOVAL_DELAY_MIN))
    }

    /// Whether it says what an HTTP response must be.
    pub fn has_expectations(&self) -> bool {
        !self.expect_status.is_empty() || !self.expect_body.is_empty()
    }

    /// Whether it has fields that Consul lacks.
    pub fn has_tag_or_expectations(&self) -> bool {
        !self.tag.is_empty() || self.has_expectations()
    }
}

/// A check's definition that responses return, and the node's agent does not run. Most are empty, and those take only the space of a
/// pointer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct RegisteredDefinition(Option<Box<CheckDefinition>>);

impl RegisteredDefinition {
    /// The definition, unless it is empty.
    pub fn get(&self) -> Option<&CheckDefinition> {
        self.0.as_deref()
    }
}

impl From<CheckDefinition> for RegisteredDefinition {
    fn from(definition: CheckDefinition) -> Self {
        Self((definition != *EMPTY_DEFINITION).then(|| Box::new(definition)))
    }
}

impl Deref for RegisteredDefinition {
    type Target = CheckDefinition;
    fn deref(&self) -> &CheckDefinition {
        self.0.as_deref().unwrap_or(&EMPTY_DEFINITION)
    }
}

static EMPTY_DEFINITION: LazyLock<CheckDefinition> = LazyLock::new(CheckDefinition::default);

/// A check of a node or of a service on it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Check {
    #[serde(rename = "node")]
    pub node: NodeName,
    /// Unique on the node.
    #[serde(rename = "id")]
    pub id: CheckId,
    /// A display name.
    #[serde(rename = "name")]
    pub name: SmolStr,
    /// Its effect on the health. Always passing if it has a tag.
    #[serde(rename = "status")]
    pub status: Status,
    #[serde(rename = "tag", skip_serializing_if = "Option::is_none")]
    pub tag: Option<Box<CheckTag>>,
    /// Notes for operators.
    #[serde(rename = "notes")]
    pub notes: SmolStr,
    /// The output of the last reported run.
    #[serde(rename = "output")]
    pub output: SmolStr,
    /// The service that it checks; empty: the node.
    #[serde(rename = "service_id")]
    pub service_id: ServiceId,
    /// That service's name, filled in by the catalog.
    #[serde(rename = "service_name")]
    pub service_name: ServiceName,
    /// `ttl`, `http`, `tcp`, ...; empty if unknown.
    #[serde(rename = "kind")]
    pub kind: SmolStr,
    /// The interval shown in responses: a Go duration, or empty.
    #[serde(rename = "interval")]
    pub interval: SmolStr,
    /// The timeout shown in responses: a Go duration, or empty.
    #[serde(rename = "timeout")]
    pub timeout: SmolStr,
    /// The definition from a registration in the catalog. Responses return it. It is run only on an external node.
    #[serde(rename = "definition")]
    pub definition: RegisteredDefinition,
    /// The definition from a registration at an agent. It is stored so that the agent can restore the check after a
    /// restart, or the leader can assign it. Responses omit it.
    #[serde(rename = "runs")]
    pub runs: Option<Box<CheckDefinition>>,
    #[serde(rename = "origin")]
    pub origin: Origin,
    /// When the result last changed, filled in by the catalog.
    #[serde(rename = "since")]
    pub since: Time,
    /// The index of the first registration.
    #[serde(rename = "create_index")]
    pub create_index: Index,
    /// The index of this row's last change.
    #[serde(rename = "modify_index")]
    pub modify_index: Index,
}

impl Check {
    /// Its definition, whether it was registered at an agent or in the catalog.
    pub fn any_definition(&self) -> &CheckDefinition {
        self.runs.as_deref().unwrap_or(&self.definition)
    }

    /// Whether it is the servers' verdict on the node's agent.
    pub fn is_liveness(&self) -> bool {
        self.service_id.is_empty() && self.id.as_str() == SERF_HEALTH
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeCoordinate {
    pub node: NodeName,
    pub coordinate: Coordinate,
}

/// How the set of servers is managed: Consul's autopilot configuration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Autopilot {
    /// Remove failed servers from the cluster when others have replaced them.
    pub cleanup_dead_servers: bool,
    /// A server is unhealthy if its last contact with the leader is longer ago.
    pub last_contact_threshold: Duration,
    /// A server is unhealthy if its log is more entries behind the leader's.
    pub max_trailing_logs: u64,
    /// Never remove servers if fewer than this number would remain.
    pub min_quorum: u32,
    /// How long a new server must be healthy before it votes.
    pub server_stabilization_time: Duration,
    /// Stored and returned, without effect.
    pub redundancy_zone_tag: SmolStr,
    /// Stored and returned, without effect.
    pub disable_upgrade_migration: bool,
    /// Stored and returned, without effect.
    pub upgrade_version_tag: SmolStr,
    /// The index of the first write.
    pub create_index: Index,
    /// The index of the last change.
    pub modify_index: Index,
}

impl Default for Autopilot {
    /// Consul's defaults, with the indexes of an unwritten configuration.
    fn default() -> Self {
        Self {
            cleanup_dead_servers: true,
            last_contact_threshold: Duration::from_millis(200),
            max_trailing_logs: 250,
            min_quorum: 0,
            server_stabilization_time: Duration::from_secs(10),
            redundancy_zone_tag: SmolStr::default(),
            disable_upgrade_migration: false,
            upgrade_version_tag: SmolStr::default(),
            create_index: Index(0),
            modify_index: Index(0),
        }
    }
}

/// The check for a node's liveness. The leader updates it from gossip.
pub const SERF_HEALTH: &str = "serfHealth";
/// Its copy, which `lictor mirror` writes: a registry removes a node with a `serfHealth` that is no member there.
pub const MIRRORED_SERF_HEALTH: &str = "mirrored-serfHealth";
/// The description of the token that the first leader creates for `acl.tokens.initial_dns`.
pub const INITIAL_DNS_DESCRIPTION: &str = "Initial DNS Token";
/// The kind of the checks that agents create for maintenance.
pub const MAINTENANCE: &str = "maintenance";
/// The kind of the checks that follow a session.
pub const SESSION: &str = "session";
/// The name of the service whose instances are the servers.
pub const SERVER_SERVICE: &str = "consul";
/// The node of the services that belong to the cluster. No agent can have this name.
pub const AGENTLESS_NODE: &str = "_agentless";
/// The metadata with the value `true` on nodes whose checks other hosts run, as for consul-esm.
pub const EXTERNAL_NODE: &str = "external-node";
