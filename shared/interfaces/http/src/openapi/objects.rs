//! The objects that have no Rust type to derive their schema from. Request bodies are decoded field by field, because
//! their keys have several spellings, and a few responses are written with `json!`.

use std::{borrow::Cow, collections::BTreeMap};

use lictor_consul_json::{
    acl::{NodeIdentityRow, ServiceIdentityRow, TemplatedPolicyRow, VariablesRow},
    coordinate::CoordinateRow,
    prepared::{DnsRow, TargetRow},
    rows::ServiceAddressRow,
    schema::{Base64, BehaviorName, Moment, Object, StatusName},
    schemas,
};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde_json::Value;
use uuid::Uuid;

use crate::json::agent::MemberRow;

/// An object with any keys.
pub type Map<T> = BTreeMap<String, T>;
type Texts = Map<String>;

schemas! {
    True = { "const": true };
    Filled = { "type": "string", "minLength": 1 };
    Weight = { "type": "integer", "minimum": 1, "maximum": 65535 };
    Pairs = {
        "type": "object", "additionalProperties": {"type": "string", "maxLength": 512},
        "propertyNames": {"pattern": "^[A-Za-z0-9_-]{1,128}$"}, "maxProperties": 64,
    };
    Span = {
        "anyOf": [{"type": "string", "pattern": "^([0-9]{1,6}(ms|s|m|h))*$"}, {"type": "integer", "minimum": 0}],
        "description": "A duration such as 1m30s, or a number of nanoseconds.", "examples": ["10s"],
    };
}

macro_rules! objects {
    ($($(#[doc = $text:literal])+ $name:ident $(extends $base:ident)?
        $(required { $($required:ident: $required_type:ty),* })?
        $(optional { $($optional:ident: $optional_type:ty),* })?;)*) => {$(
        pub enum $name {}

        impl JsonSchema for $name {
            fn schema_name() -> Cow<'static, str> {
                stringify!($name).into()
            }

            fn json_schema(generator: &mut SchemaGenerator) -> Schema {
                let base = [$($base::json_schema(generator))?];
                let fields = [
                    $($((stringify!($required), true, generator.subschema_for::<$required_type>()),)*)?
                    $($((stringify!($optional), false, generator.subschema_for::<$optional_type>()),)*)?
                ];
                object(concat!($($text),+).trim(), &base, &fields)
            }
        }
    )*};
}

/// `fields` has the name of each field, whether it is required, and its schema. Those of `bases` are optional.
fn object(description: &str, bases: &[Schema], fields: &[(&str, bool, Schema)]) -> Schema {
    let inherited = bases.iter().filter_map(|base| base.get("properties")?.as_object()).flatten();
    let own = fields.iter().map(|(name, _, schema)| (*name, schema.as_value()));
    let properties: BTreeMap<_, _> = inherited.map(|(name, schema)| (name.as_str(), schema)).chain(own).collect();
    let required: Vec<_> = fields.iter().filter_map(|(name, is_required, _)| is_required.then_some(name)).collect();
    json_schema!({"type": "object", "description": description, "properties": properties, "required": required})
}

// Request bodies.
objects! {
    /// A node, optionally with a service and checks. The address is optional with `SkipNodeUpdate`.
    Registration required { Node: Filled } optional {
        Address: String, ID: String, Datacenter: String, TaggedAddresses: Texts, NodeMeta: Texts, SkipNodeUpdate: bool,
        Locality: LocalityDefinition, Service: RegisteredService, Check: RegisteredCheck, Checks: Vec<RegisteredCheck>
    };
    /// The common fields of services.
    ServiceBase optional {
        ID: String, Tags: Vec<String>, Address: String, Port: u16, Meta: Pairs, TaggedAddresses: Map<ServiceAddressRow>,
        Weights: WeightsDefinition, EnableTagOverride: bool, Kind: String, Proxy: Object, Connect: Object,
        SocketPath: String, Ports: Vec<PortDefinition>, Locality: LocalityDefinition
    };
    /// One of several ports, instead of `Port`. If none is marked as the default, the first one is.
    PortDefinition required { Name: String, Port: u16 } optional { Default: bool };
    /// A region and a zone.
    LocalityDefinition optional { Region: String, Zone: String };
    /// The weights in DNS answers, by status. The catalog replaces weights that are out of range by 1 and 1.
    WeightsDefinition required { Passing: Weight } optional { Warning: u16 };
    /// A service. The ID defaults to the name.
    RegisteredService extends ServiceBase optional { Service: String };
    /// A check. The ID defaults to the name. Without a service, it belongs to the node.
    RegisteredCheck optional {
        Node: String, CheckID: String, Name: String, Status: StatusName, Notes: String, Output: String,
        ServiceID: String, Type: String, Interval: Span, Timeout: Span, Definition: RegisteredCheckSettings
    };
    /// The definition of a check in the catalog. With `SessionName`, the check follows the sessions with that name.
    RegisteredCheckSettings extends CheckSettings optional { SessionName: String };
    /// The check, the service, or, without either, the node to remove.
    Deregistration required { Node: Filled } optional { Datacenter: String, ServiceID: String, CheckID: String };
    /// A service to register at an agent.
    ServiceDefinition extends ServiceBase required { Name: Filled } optional {
        Token: String, Check: ServiceCheckDefinition, Checks: Vec<ServiceCheckDefinition>
    };
    /// How a check runs: one kind of check with an interval, or a TTL.
    CheckSettings optional {
        HTTP: String, Header: Map<Vec<String>>, Method: String, Body: String, DisableRedirects: bool,
        TLSServerName: String, TLSSkipVerify: bool, TCP: String, TCPUseTLS: bool, UDP: String, GRPC: String,
        GRPCUseTLS: bool, H2PING: String, H2PingUseTLS: bool, Args: Vec<String>, ScriptArgs: Vec<String>,
        DockerContainerID: String, Shell: String, AliasNode: String, AliasService: String, OSService: String, TTL: Span,
        Interval: Span, Timeout: Span, DeregisterCriticalServiceAfter: Span, OutputMaxSize: u64,
        SuccessBeforePassing: u64, FailuresBeforeWarning: u64, FailuresBeforeCritical: u64, ExpectStatus: Vec<u64>,
        ExpectBody: String, Tag: String
    };
    /// A check of a service.
    ServiceCheckDefinition extends CheckSettings optional {
        Name: String, ID: String, CheckID: String, Status: StatusName, Notes: String
    };
    /// A check of the agent's node, or of the service in `ServiceID`.
    CheckDefinition extends CheckSettings required { Name: Filled } optional {
        ID: String, CheckID: String, ServiceID: String, Status: StatusName, Notes: String, Token: String
    };
    /// The new status of a TTL check.
    CheckReport optional { Status: StatusName, Output: String };
    /// The secret of a token; an empty string removes it.
    OwnToken optional { Token: String };
    /// An operation; it has one of these fields.
    TransactionOperation optional {
        KV: KeyOperation, Node: NodeOperation, Service: ServiceOperation, Check: CheckOperation,
        Session: SessionOperation
    };
    /// An operation on a key: `set`, `cas`, `lock`, `unlock`, `delete`, `delete-cas`, `delete-tree`, `get`,
    /// `get-or-empty`, `get-tree`, `check-index`, `check-session` or `check-not-exists`.
    KeyOperation required { Verb: String, Key: Filled } optional {
        Value: Base64, Flags: u64, Index: u64, Session: String
    };
    /// An operation on a node: `get`, `set`, `cas`, `delete` or `delete-cas`.
    NodeOperation required { Verb: String, Node: NodeRow };
    /// A node.
    NodeRow required { Node: Filled } optional {
        ID: String, Address: String, TaggedAddresses: Texts, Meta: Texts, Locality: LocalityDefinition,
        ModifyIndex: u64
    };
    /// An operation on a service of that node, with the same verbs.
    ServiceOperation required { Verb: String, Node: Filled, Service: ServiceRow };
    /// A service.
    ServiceRow extends RegisteredService optional { ModifyIndex: u64 };
    /// An operation on a check, with the same verbs.
    CheckOperation required { Verb: String, Check: CheckRow };
    /// A check.
    CheckRow extends RegisteredCheck optional { ModifyIndex: u64 };
    /// An operation on a session: `delete`.
    SessionOperation required { Verb: String, Session: SessionName };
    /// The ID of a session.
    SessionName required { ID: Filled };
    /// A service check that ends the session when it becomes critical.
    SessionCheckDefinition required { ID: String } optional { Namespace: String };
    /// A session. By default, it belongs to this agent's node and depends on the check `serfHealth`.
    SessionDefinition optional {
        Name: String, Node: String, LockDelay: Span, Behavior: BehaviorName, TTL: String, NodeChecks: Vec<String>,
        Checks: Vec<String>, ServiceChecks: Vec<SessionCheckDefinition>
    };
    /// A prepared query or a query template.
    QueryDefinition required { Service: QueriedServiceDefinition } optional {
        Name: Filled, Session: String, Token: String, Template: QueryTemplateDefinition, DNS: DnsRow
    };
    /// The names that the template matches. `Type` is `name_prefix_match`.
    QueryTemplateDefinition optional { Type: String, Regexp: String, RemoveEmptyTags: bool };
    /// The service and the conditions for its instances. Instances with a tag prefixed with `!` are excluded.
    QueriedServiceDefinition required { Service: Filled } optional {
        Failover: QueryFailoverDefinition, OnlyPassing: bool, IgnoreCheckIDs: Vec<String>, Near: String,
        Tags: Vec<String>, NodeMeta: Texts, ServiceMeta: Texts, Connect: bool
    };
    /// The other datacenters to query if there is no matching instance.
    QueryFailoverDefinition optional { NearestN: u16, Datacenters: Vec<String>, Targets: Vec<TargetRow> };
    /// The network coordinate of a node.
    CoordinateUpdate required { Node: Filled, Coord: CoordinateRow } optional { Datacenter: String, Segment: String };
    /// The question about a client of the mesh.
    ClientCertificate required { Target: Filled, ClientCertURI: Filled } optional { ClientCertSerial: String };
    /// A change of the mesh's CA. `Config` takes `PrivateKey`, `LeafCertTTL`, `IntermediateCertTTL` and `RootCertTTL`.
    CADefinition optional { Provider: String, Config: Object };
    /// An intention. `Action` is `allow` or `deny`. A write by names takes them from the query.
    IntentionDefinition required { Action: Filled } optional {
        SourceName: String, DestinationName: String, Description: String, Meta: Texts
    };
    /// The autopilot configuration. Missing fields get their defaults.
    AutopilotDefinition optional {
        CleanupDeadServers: bool, LastContactThreshold: Span, MaxTrailingLogs: u64, MinQuorum: u64,
        ServerStabilizationTime: Span, RedundancyZoneTag: String, DisableUpgradeMigration: bool,
        UpgradeVersionTag: String
    };
    /// A gossip encryption key of 16 or 32 bytes.
    GossipKey required { Key: Base64 };
    /// The secret for the first token.
    Bootstrap optional { BootstrapSecret: String };
    /// A reference to a policy or role by ID or, without an ID, by name.
    Named optional { ID: String, Name: String };
    /// The sources of permissions.
    GrantsDefinition optional {
        Policies: Vec<Named>, Roles: Vec<Named>, ServiceIdentities: Vec<ServiceIdentityRow>,
        NodeIdentities: Vec<NodeIdentityRow>, TemplatedPolicies: Vec<TemplatedPolicyRow>
    };
    /// A token.
    TokenDefinition extends GrantsDefinition optional {
        AccessorID: String, SecretID: String, Description: String, Local: bool, ExpirationTime: String,
        ExpirationTTL: Span
    };
    /// A policy.
    PolicyDefinition required { Name: Filled } optional {
        ID: String, Description: String, Rules: String, Datacenters: Vec<String>
    };
    /// A role.
    RoleDefinition extends GrantsDefinition required { Name: Filled } optional { ID: String, Description: String };
    /// An auth method. `Type` is `jwt` or `kubernetes`, and `TokenLocality` is `local` or `global`.
    AuthMethodDefinition required { Type: String, Config: Object } optional {
        Name: String, DisplayName: String, Description: String, MaxTokenTTL: Span, TokenLocality: String
    };
    /// A binding rule. `BindType` is `service`, `node`, `role`, `policy` or `templated-policy`.
    BindingRuleDefinition required { AuthMethod: Filled, BindType: String, BindName: Filled } optional {
        ID: String, Description: String, Selector: String, BindVars: VariablesRow
    };
    /// The variables of a policy template.
    TemplateValues optional { Name: String };
    /// A permission to check: `read`, `list` or `write` access to a resource such as `key`, and its name.
    Authorization required { Resource: String, Access: String } optional { Segment: String };
    /// The credentials for a login.
    Login required { AuthMethod: Filled, BearerToken: Filled } optional { Meta: Texts };
}

// Responses.
objects! {
    /// An agent.
    Agent required {
        Config: AgentConfiguration, DebugConfig: Object, Coord: CoordinateRow, Member: MemberRow, Meta: Texts,
        Stats: Map<Texts>
    } optional { xDS: Object };
    /// The identity and version of an agent.
    AgentConfiguration required {
        Datacenter: String, PrimaryDatacenter: String, NodeName: String, NodeID: Uuid, Revision: String, Server: bool,
        Version: String, LictorVersion: String, BuildDate: Moment
    };
    /// Information about the host, in bytes, seconds and percent.
    Host required {
        Memory: Map<f64>, CPU: Vec<Object>, Host: Object, Disk: Option<Object>, CollectionTime: u64,
        Errors: Option<Vec<String>>
    };
    /// The versions of Consul's interface and of Lictor.
    Version required { SHA: String, BuildDate: Moment, HumanVersion: String, FIPS: String, LictorVersion: String };
    /// All metrics. Counters and samples are totals since the start of the process.
    Metrics required {
        Timestamp: String, Gauges: Vec<Gauge>, Points: Vec<Value>, Counters: Vec<Sample>, Samples: Vec<Sample>
    };
    /// The current value of a metric.
    Gauge required { Name: String, Value: f64, Labels: Texts };
    /// The statistics of a counter or histogram.
    Sample required {
        Name: String, Count: u64, Rate: f64, Sum: f64, Min: f64, Max: f64, Mean: f64, Stddev: f64, Labels: Texts
    };
    /// Information about an agent for the web UI.
    PageAgent required {
        NodeName: String, Datacenter: String, Server: bool, Version: String, Access: bool, Domain: String, DNSPort: u16,
        DashboardURL: String
    } optional { Mesh: True };
    /// Confirms a successful request.
    Success required { Success: True };
    /// The cluster, the registry's index, that of its last restore, and its latest epochs.
    ClusterHistory required { ClusterID: Option<Uuid>, Index: u64, Restored: u64, Epochs: Vec<Epoch> };
    /// A part of the log. It begins with an `election`, a `command` or a `recovery`.
    Epoch required { ID: String, Start: u64, Cause: String };
}
