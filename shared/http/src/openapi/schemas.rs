//! The schemas of responses and request bodies, and the parameters.
//!
//! An object is a list of its fields in the order of the JSON: `Name` is a string, `Name: Type` has another type, and
//! `..Other` includes all fields of another object. A type is a name, `[Type]` an array, `{Type}` an object with
//! arbitrary keys, `Type?` can be null, and `A|B` is one of two types. In a response, only fields marked `Name?` are
//! optional; in a request body, only fields marked `Name!` are required.

// Each table is a single string: separate strings would take 40 bytes more for each part in the binary.
macro_rules! lines {
    ($(($($part:literal),+ $(,)?)),+ $(,)?) => { concat!($($($part, "\t",)+ "\n",)+) };
}

/// The rows of a table.
pub(super) fn rows<const PARTS: usize>(table: &'static str) -> impl Iterator<Item = [&'static str; PARTS]> {
    table.lines().map(|line| {
        let mut parts = line.split('\t');
        std::array::from_fn(|_| parts.next().unwrap_or_default())
    })
}

/// The JSON schemas of simple types, which are inserted where they are used.
pub(super) const PLAIN: &str = lines![
    ("string", r#"{"type":"string"}"#),
    ("bool", r#"{"type":"boolean"}"#),
    ("int", r#"{"type":"integer","minimum":0}"#),
    ("number", r#"{"type":"number"}"#),
    ("object", r#"{"type":"object"}"#),
    ("any", "{}"),
    ("Weight", r#"{"type":"integer","minimum":1,"maximum":65535}"#),
    ("true", r#"{"const":true}"#),
    ("Name", r#"{"type":"string","minLength":1}"#),
    ("Port", r#"{"type":"integer","minimum":0,"maximum":65535}"#),
];

/// The JSON schemas of simple types that have their own entry in the document.
pub(super) const NAMED: &str = lines![
    ("Uuid", r#"{"type":"string","format":"uuid"}"#),
    (
        "Index",
        r#"{"type":"integer","minimum":0,"description":"Increases with every change. Used for `index` and `cas`."}"#
    ),
    ("Texts", r#"{"type":"object","additionalProperties":{"type":"string"}}"#),
    (
        "Pairs",
        r#"{"type":"object","additionalProperties":{"type":"string","maxLength":512},"propertyNames":{"pattern":"^[A-Za-z0-9_-]{1,128}$"},"maxProperties":64}"#,
    ),
    ("Vector", r#"{"type":"array","items":{"type":"number"},"minItems":8,"maxItems":8}"#),
    ("Status", r#"{"type":"string","enum":["passing","warning","critical"]}"#),
    (
        "Behavior",
        r#"{"type":"string","enum":["release","delete"],"description":"What happens to its keys when it ends."}"#,
    ),
    ("Moment", r#"{"type":"string","format":"date-time"}"#),
    ("Base64", r#"{"type":"string","contentEncoding":"base64"}"#),
    (
        "Duration",
        r#"{"anyOf":[{"type":"string","pattern":"^([0-9]{1,6}(ms|s|m|h))*$"},{"type":"integer","minimum":0}],"description":"A duration such as 1m30s, or a number of nanoseconds.","examples":["10s"]}"#,
    ),
];

/// The objects in responses.
pub(super) const ANSWERS: &str = lines![
    ("Indexes", "The indexes of its creation and its last change.", "CreateIndex: Index, ModifyIndex: Index"),
    ("Node", "A node.", "ID, Node, Address, Datacenter, TaggedAddresses: Texts?, Meta: Texts?, ..Indexes"),
    ("Weights", "The weights in DNS answers, by status.", "Passing: Port, Warning: Port"),
    ("ServiceAddress", "An address in a network.", "Address, Port: Port"),
    (
        "Service",
        "An instance of a service.",
        "Kind?, ID, Service, Tags: [string]?, Address, TaggedAddresses?: {ServiceAddress}, Meta: Texts?, Port: Port, SocketPath?, \
         Weights: Weights, EnableTagOverride: bool, Proxy: object, Connect: object, ..Indexes",
    ),
    (
        "ServiceOnNode",
        "An instance with the fields of its node.",
        "ID, Node, Address, Datacenter, TaggedAddresses: Texts?, NodeMeta: Texts?, ServiceKind, ServiceID, ServiceName, \
         ServiceTags: [string], ServiceAddress, ServiceTaggedAddresses?: {ServiceAddress}, ServiceWeights: Weights, \
         ServiceMeta: Texts, ServicePort: Port, ServiceSocketPath, ServiceEnableTagOverride: bool, ServiceProxy: object, \
         ServiceConnect: object, ..Indexes",
    ),
    (
        "Check",
        "A check of a node or of a service on it.",
        "Node, CheckID, Name, Status: Status, Notes, Output, ServiceID, ServiceName, ServiceTags: [string]?, Type, Interval, \
         Timeout, ExposedPort: Port, Definition: CheckRun, ..Indexes, Since?: Moment",
    ),
    (
        "CheckRun",
        "How a check runs.",
        "HTTP?, TLSServerName?, TLSSkipVerify?: bool, Header?: {[string]}, Method?, Body?, TCP?, UDP?, H2PING?, \
         OutputMaxSize?: int, ScriptArgs?: [string], DockerContainerID?, Shell?, GRPC?, GRPCUseTLS?: bool, AliasNode?, \
         AliasService?, OSService?, TTL?, Interval?, Timeout?, DeregisterCriticalServiceAfter?",
    ),
    ("Instance", "An instance with its node and checks.", "Node: Node, Service: Service, Checks: [Check]?"),
    ("NodeServices", "A node with its services by ID.", "Node: Node, Services: {Service}"),
    (
        "NodeServiceList",
        "A node with a list of its services; both are null if the node does not exist.",
        "Node: Node?, Services: [Service]?",
    ),
    (
        "AgentService",
        "A service of this agent.",
        "Kind?, ID, Service, Tags: [string], Meta: Texts, Port: Port, Address, SocketPath?, \
         TaggedAddresses?: {ServiceAddress}, Weights: Weights, EnableTagOverride: bool, ContentHash?, Proxy?: object, \
         Connect?: object, Datacenter",
    ),
    (
        "AgentHealth",
        "A service of this agent, its worst status (`maintenance` is the worst), and the checks that determine it.",
        "AggregatedStatus, Service: AgentService?, Checks: [AgentHealthCheck]?",
    ),
    (
        "AgentHealthCheck",
        "A check that determines the status.",
        "Node, CheckID, Name, Status: Status, Notes, Output, ServiceID, ServiceName, ServiceTags: [string]?, Type, \
         Definition: object, ..Indexes",
    ),
    (
        "Member",
        "A member of a gossip pool. The status is 1 (alive), 2 (leaving), 3 (left) or 4 (failed).",
        "Name, Addr, Port: Port, Tags: Texts, Status: int, ProtocolMin: int, ProtocolMax: int, ProtocolCur: int, \
         DelegateMin: int, DelegateMax: int, DelegateCur: int",
    ),
    (
        "Agent",
        "An agent.",
        "Config: AgentConfiguration, DebugConfig: object, Coord: Coordinate, Member: Member, Meta: Texts, Stats: {Texts}",
    ),
    (
        "AgentConfiguration",
        "The identity and version of an agent.",
        "Datacenter, PrimaryDatacenter, NodeName, NodeID: Uuid, Revision, Server: bool, Version, LictorVersion",
    ),
    ("Coordinate", "A network coordinate.", "Vec: Vector, Error: number, Adjustment: number, Height: number"),
    ("NodeCoordinate", "The network coordinate of a node.", "Node, Segment, Coord: Coordinate"),
    (
        "DatacenterCoordinates",
        "The network coordinates of a datacenter's servers.",
        "Datacenter, AreaID, Coordinates: [NodeCoordinate]",
    ),
    (
        "Host",
        "Information about the host, in bytes, seconds and percent.",
        "Memory: {number}, CPU: [object], Host: object, Disk: object?, CollectionTime: int, Errors: [string]?",
    ),
    (
        "Version",
        "The versions of Consul's interface and of Lictor.",
        "SHA, BuildDate: Moment, HumanVersion, FIPS, LictorVersion"
    ),
    (
        "Metrics",
        "All metrics. Counters and samples are totals since the start of the process.",
        "Timestamp, Gauges: [Gauge], Points: [any], Counters: [Sample], Samples: [Sample]",
    ),
    ("Gauge", "The current value of a metric.", "Name, Value: number, Labels: Texts"),
    (
        "Sample",
        "The statistics of a counter or histogram.",
        "Name, Count: int, Rate: number, Sum: number, Min: number, Max: number, Mean: number, Stddev: number, \
         Labels: Texts",
    ),
    (
        "PageAgent",
        "Information about an agent for the web page.",
        "NodeName, Datacenter, Server: bool, Version, Access: bool, Domain, DNSPort: Port, DashboardURL",
    ),
    ("Tally", "The number of objects with each status.", "Passing: int, Warning: int, Critical: int"),
    (
        "Overview",
        "The number of services, instances, nodes and checks.",
        "Services: Tally, Instances: Tally, Nodes: Tally, Checks: Tally"
    ),
    (
        "NodeDump",
        "A node with its services and checks.",
        "ID, Node, Address, TaggedAddresses: Texts?, Meta: Texts?, Services: [Service], Checks: [Check]",
    ),
    (
        "ChecksCounted",
        "The number of checks with each status.",
        "ChecksPassing: int, ChecksWarning: int, ChecksCritical: int"
    ),
    ("NodeSummary", "A summary of a node.", "ID, Node, Address, Meta: Texts?, Services: int, ..ChecksCounted"),
    (
        "ServiceSummary",
        "A summary of a service.",
        "Name, Datacenter, Tags: [string]?, Nodes: [string], ExternalSources: [string]?, InstanceCount: int, \
         ..ChecksCounted, GatewayConfig: object, TransparentProxy: bool, ConnectedWithProxy: bool, \
         ConnectedWithGateway: bool",
    ),
    ("Key", "A key.", "LockIndex: int, Key, Flags: int, Value: Base64?, Session?: Uuid, ..Indexes"),
    (
        "Transaction",
        "The results or the errors of the operations; the other field is null. Only responses to transactions without \
         writes have the remaining fields.",
        "Results: [TransactionResult]?, Errors: [TransactionError]?, Index?: Index, LastContact?: int, KnownLeader?: bool, \
         ConsistencyLevel?, NotModified?: bool, Backend?: int",
    ),
    (
        "TransactionResult",
        "The result of an operation; it has one of these fields.",
        "KV?: Key, Node?: Node, Service?: Service, Check?: Check"
    ),
    ("TransactionError", "The error of an operation.", "OpIndex: int, What"),
    ("Created", "The created object.", "ID: Uuid"),
    (
        "Session",
        "A session. `LockDelay` is in nanoseconds.",
        "ID: Uuid, Name, Node, LockDelay: int, Behavior: Behavior, TTL, NodeChecks: [string], \
         Checks?: [string], ServiceChecks: [SessionServiceCheck]?, ..Indexes",
    ),
    ("SessionServiceCheck", "A service check that ends the session when it becomes critical.", "ID, Namespace?"),
    (
        "Query",
        "A prepared query. Its token is `<hidden>` for callers without `acl:write`.",
        "ID: Uuid, Name, Session, Token, Template: QueryTemplate, Service: QueriedService, DNS: QueryDNS, ..Indexes",
    ),
    ("QueryTemplate", "The names that a query template matches.", "Type, Regexp, RemoveEmptyTags: bool"),
    ("QueryDNS", "The TTL of the query's DNS answers.", "TTL"),
    (
        "QueriedService",
        "The service and the conditions for its instances.",
        "Service, Failover: QueryFailover, OnlyPassing: bool, IgnoreCheckIDs: [string]?, Near, Tags: [string]?, \
         NodeMeta: Texts?, ServiceMeta: Texts?, Connect: bool",
    ),
    (
        "QueryFailover",
        "The other datacenters to query if there is no matching instance.",
        "NearestN: int, Datacenters: [string]?, Targets?: [QueryTarget]",
    ),
    ("QueryTarget", "A failover target; it has one of these fields.", "Peer?, Datacenter?"),
    (
        "Freshness",
        "The consistency of a response. `LastContact` is in nanoseconds.",
        "Backend: int, ConsistencyLevel, Index: Index, KnownLeader: bool, LastContact: int, NotModified: bool",
    ),
    (
        "QueryAnswer",
        "The result of a prepared query.",
        "Service, Nodes: [Instance]?, DNS: QueryDNS, Datacenter, Failovers: int, ..Freshness",
    ),
    ("QueryExplanation", "A prepared query with its template filled in.", "Query: Query, ..Freshness"),
    (
        "Event",
        "A user event.",
        "ID: Uuid, Name, Payload: Base64?, NodeFilter, ServiceFilter, TagFilter, Version: int, LTime: int",
    ),
    ("RaftConfiguration", "The servers of the Raft cluster.", "Servers: [RaftServer], Index: Index"),
    ("RaftServer", "A server.", "ID: Uuid, Node, Address, Leader: bool, ProtocolVersion, Voter: bool"),
    ("Success", "Confirms a successful request.", "Success: true"),
    (
        "Autopilot",
        "The autopilot configuration.",
        "CleanupDeadServers: bool, LastContactThreshold, MaxTrailingLogs: int, MinQuorum: int, ServerStabilizationTime, \
         RedundancyZoneTag, DisableUpgradeMigration: bool, UpgradeVersionTag, ..Indexes",
    ),
    ("ServersHealth", "The health of the servers.", "Healthy: bool, FailureTolerance: int, Servers: [ServerHealth]"),
    (
        "ServerState",
        "The Raft state of a server.",
        "ID: Uuid, Name, Address, Version, LastContact, LastTerm: int, LastIndex: Index, Healthy: bool, StableSince: Moment",
    ),
    ("ServerHealth", "The health of a server.", "..ServerState, SerfStatus, Leader: bool, Voter: bool"),
    (
        "ServersState",
        "The health and roles of the servers, by ID.",
        "Healthy: bool, FailureTolerance: int, OptimisticFailureTolerance: int, Servers: {ServerPart}, Leader, \
         Voters: [Uuid]",
    ),
    (
        "ServerPart",
        "The health and role of a server.",
        "..ServerState, NodeStatus, ReadReplica: bool, Status, Meta: Texts?, NodeType",
    ),
    (
        "ClusterHistory",
        "The cluster, the registry's index, that of its last restore, and its latest epochs.",
        "ClusterID: Uuid?, Index: Index, Restored: Index, Epochs: [Epoch]"
    ),
    (
        "Epoch",
        "A part of the log. It begins with an `election`, a `command` or a `recovery`.",
        "ID, Start: Index, Cause"
    ),
    (
        "Usage",
        "The number of registered objects, by datacenter.",
        "Usage: {UsageCounts}, ..Freshness, ResultsFilteredByACLs: bool"
    ),
    (
        "UsageCounts",
        "The number of registered objects.",
        "Services: int, ServiceInstances: int, ConnectServiceInstances: {int}, BillableServiceInstances: int, Nodes: int",
    ),
    (
        "Keyring",
        "The gossip encryption keys of a pool, each with the number of members that have it.",
        "WAN: bool, Datacenter, Segment, Messages?: Texts, Keys: {int}, PrimaryKeys: {int}, NumNodes: int",
    ),
    ("Link", "A reference to a policy or role.", "ID: Uuid, Name"),
    ("ServiceIdentity", "Grants the permissions that a service needs.", "ServiceName, Datacenters?: [string]"),
    ("NodeIdentity", "Grants the permissions that an agent needs.", "NodeName, Datacenter"),
    (
        "TemplatedPolicy",
        "Grants the permissions of a built-in policy template.",
        "TemplateName, TemplateVariables?: TemplateVariables, Datacenters?: [string]",
    ),
    ("TemplateVariables", "The variables of a policy template.", "Name"),
    (
        "Grants",
        "The sources of permissions.",
        "Policies?: [Link], Roles?: [Link], ServiceIdentities?: [ServiceIdentity], NodeIdentities?: [NodeIdentity], \
         TemplatedPolicies?: [TemplatedPolicy]",
    ),
    (
        "Token",
        "A token. Its secret is `<hidden>` for callers that may only read tokens, and if the servers know only its SHA-256. \
         In that case, lists have `SecretDigest` for callers that may write tokens.",
        "AccessorID: Uuid, SecretID, SecretDigest?, Description, ..Grants, Local: bool, AuthMethod?, ExpirationTime?: Moment, \
         CreateTime: Moment, Hash, ..Indexes",
    ),
    ("FirstToken", "The first token. `ID` contains the secret, too, under its former name.", "ID, ..Token"),
    (
        "ExpandedToken",
        "A token with its policies and roles in full.",
        "..Token, ExpandedPolicies: [Policy], ExpandedRoles: [Role], AgentACLDefaultPolicy, AgentACLDownPolicy, \
         ResolvedByAgent",
    ),
    ("Policy", "A policy.", "ID: Uuid, Name, Description, Rules, Datacenters?: [string], Hash, ..Indexes"),
    ("PolicyLine", "A policy in a list.", "ID: Uuid, Name, Description, Datacenters: [string]?, Hash, ..Indexes"),
    ("Role", "A role.", "ID: Uuid, Name, Description, ..Grants, Hash, ..Indexes"),
    (
        "Replication",
        "The status of ACL replication.",
        "Enabled: bool, Running: bool, SourceDatacenter, ReplicationType, ReplicatedIndex: Index, \
         ReplicatedRoleIndex: Index, ReplicatedTokenIndex: Index, LastSuccess: Moment, LastError: Moment, LastErrorMessage?",
    ),
    (
        "AuthMethodLine",
        "An auth method in a list.",
        "Name, Type, DisplayName?, Description?, MaxTokenTTL?, TokenLocality?, ..Indexes",
    ),
    ("AuthMethod", "An auth method.", "..AuthMethodLine, Config: object"),
    ("Authorized", "Whether a permission is granted.", "Resource, Access, Segment?, Allow: bool"),
    (
        "BindingRule",
        "Grants permissions to users that an auth method has authenticated.",
        "ID: Uuid, Description, AuthMethod, Selector, BindType, BindName, BindVars?: TemplateVariables, ..Indexes",
    ),
];

/// The objects in request bodies.
pub(super) const BODIES: &str = lines![
    (
        "Registration",
        "A node, optionally with a service and checks. The address is optional with `SkipNodeUpdate`.",
        "Node!: Name, Address, ID, Datacenter, TaggedAddresses: Texts, NodeMeta: Texts, SkipNodeUpdate: bool, \
         Service: RegisteredService, Check: RegisteredCheck, Checks: [RegisteredCheck]",
    ),
    (
        "ServiceBase",
        "The common fields of services.",
        "ID, Tags: [string], Address, Port: Port, Meta: Pairs, TaggedAddresses: {ServiceAddress}, Weights: WeightsDefinition, \
         EnableTagOverride: bool, Kind, Proxy: object, Connect: object, SocketPath",
    ),
    (
        "WeightsDefinition",
        "The weights in DNS answers, by status. The catalog replaces weights that are out of range by 1 and 1.",
        "Passing!: Weight, Warning: Port"
    ),
    ("RegisteredService", "A service. The ID defaults to the name.", "Service, ..ServiceBase"),
    (
        "RegisteredCheck",
        "A check. The ID defaults to the name. Without a service, it belongs to the node.",
        "Node, CheckID, Name, Status: Status, Notes, Output, ServiceID, Type, Interval: Duration, Timeout: Duration, \
         Definition: CheckSettings",
    ),
    (
        "Deregistration",
        "The check, the service, or, without either, the node to remove.",
        "Node!: Name, Datacenter, ServiceID, CheckID"
    ),
    (
        "ServiceDefinition",
        "A service to register at an agent.",
        "Name!: Name, ..ServiceBase, Token, Check: ServiceCheckDefinition, Checks: [ServiceCheckDefinition]",
    ),
    (
        "CheckSettings",
        "How a check runs: one kind of check with an interval, or a TTL.",
        "HTTP, Header: {[string]}, Method, Body, DisableRedirects: bool, TLSServerName, TLSSkipVerify: bool, TCP, \
         TCPUseTLS: bool, UDP, GRPC, GRPCUseTLS: bool, H2PING, H2PingUseTLS: bool, Args: [string], ScriptArgs: [string], DockerContainerID, Shell, \
         AliasNode, AliasService, OSService, TTL: Duration, Interval: Duration, Timeout: Duration, \
         DeregisterCriticalServiceAfter: Duration, OutputMaxSize: int, SuccessBeforePassing: int, \
         FailuresBeforeWarning: int, FailuresBeforeCritical: int",
    ),
    ("ServiceCheckDefinition", "A check of a service.", "Name, ID, CheckID, Status: Status, Notes, ..CheckSettings"),
    (
        "CheckDefinition",
        "A check of the agent's node, or of the service in `ServiceID`.",
        "Name!: Name, ID, CheckID, ServiceID, Status: Status, Notes, Token, ..CheckSettings",
    ),
    ("CheckReport", "The new status of a TTL check.", "Status: Status, Output"),
    ("OwnToken", "The secret of a token; an empty string removes it.", "Token"),
    (
        "TransactionOperation",
        "An operation; it has one of these fields.",
        "KV: KeyOperation, Node: NodeOperation, Service: ServiceOperation, \
         Check: CheckOperation, Session: SessionOperation",
    ),
    (
        "KeyOperation",
        "An operation on a key: `set`, `cas`, `lock`, `unlock`, `delete`, `delete-cas`, `delete-tree`, `get`, \
         `get-or-empty`, `get-tree`, `check-index`, `check-session` or `check-not-exists`.",
        "Verb!, Key!: Name, Value: Base64, Flags: int, Index: Index, Session",
    ),
    (
        "NodeOperation",
        "An operation on a node: `get`, `set`, `cas`, `delete` or `delete-cas`.",
        "Verb!, Node!: NodeRow"
    ),
    ("NodeRow", "A node.", "Node!: Name, ID, Address, TaggedAddresses: Texts, Meta: Texts, ModifyIndex: Index"),
    (
        "ServiceOperation",
        "An operation on a service of that node, with the same verbs.",
        "Verb!, Node!: Name, Service!: ServiceRow"
    ),
    ("ServiceRow", "A service.", "..RegisteredService, ModifyIndex: Index"),
    ("CheckOperation", "An operation on a check, with the same verbs.", "Verb!, Check!: CheckRow"),
    ("CheckRow", "A check.", "..RegisteredCheck, ModifyIndex: Index"),
    ("SessionOperation", "An operation on a session: `delete`.", "Verb!, Session!: SessionName"),
    ("SessionName", "The ID of a session.", "ID!: Name"),
    (
        "SessionDefinition",
        "A session. By default, it belongs to this agent's node and depends on the check `serfHealth`.",
        "Name, Node, LockDelay: Duration, Behavior: Behavior, TTL, NodeChecks: [string], Checks: [string], \
         ServiceChecks: [SessionServiceCheck]",
    ),
    (
        "QueryDefinition",
        "A prepared query or a query template.",
        "Name: Name, Session, Token, Template: QueryTemplateDefinition, Service!: QueriedServiceDefinition, DNS: QueryDNS",
    ),
    (
        "QueryTemplateDefinition",
        "The names that the template matches. `Type` is `name_prefix_match`.",
        "Type, Regexp, RemoveEmptyTags: bool"
    ),
    (
        "QueriedServiceDefinition",
        "The service and the conditions for its instances. Instances with a tag prefixed with `!` are excluded.",
        "Service!: Name, Failover: QueryFailoverDefinition, OnlyPassing: bool, IgnoreCheckIDs: [string], Near, Tags: [string], \
         NodeMeta: Texts, ServiceMeta: Texts, Connect: bool",
    ),
    (
        "QueryFailoverDefinition",
        "The other datacenters to query if there is no matching instance.",
        "NearestN: Port, Datacenters: [string], Targets: [QueryTarget]",
    ),
    ("CoordinateUpdate", "The network coordinate of a node.", "Node!: Name, Datacenter, Segment, Coord!: Coordinate"),
    (
        "AutopilotDefinition",
        "The autopilot configuration. Missing fields are set to zero.",
        "CleanupDeadServers: bool, LastContactThreshold: Duration, MaxTrailingLogs: int, MinQuorum: int, \
         ServerStabilizationTime: Duration, RedundancyZoneTag, DisableUpgradeMigration: bool, UpgradeVersionTag",
    ),
    ("GossipKey", "A gossip encryption key of 16 or 32 bytes.", "Key!: Base64"),
    ("Bootstrap", "The secret for the first token.", "BootstrapSecret"),
    ("Named", "A reference to a policy or role by ID or, without an ID, by name.", "ID, Name"),
    (
        "GrantsDefinition",
        "The sources of permissions.",
        "Policies: [Named], Roles: [Named], ServiceIdentities: [ServiceIdentity], NodeIdentities: [NodeIdentity], \
         TemplatedPolicies: [TemplatedPolicy]",
    ),
    (
        "TokenDefinition",
        "A token.",
        "AccessorID, SecretID, Description, ..GrantsDefinition, Local: bool, ExpirationTime, ExpirationTTL: Duration",
    ),
    ("PolicyDefinition", "A policy.", "Name!: Name, ID, Description, Rules, Datacenters: [string]"),
    ("RoleDefinition", "A role.", "Name!: Name, ID, Description, ..GrantsDefinition"),
    (
        "AuthMethodDefinition",
        "An auth method. `Type` is `jwt` or `kubernetes`, and `TokenLocality` is `local` or `global`.",
        "Name, Type!, DisplayName, Description, MaxTokenTTL: Duration, TokenLocality, Config!: object",
    ),
    (
        "BindingRuleDefinition",
        "A binding rule. `BindType` is `service`, `node`, `role`, `policy` or `templated-policy`.",
        "ID, Description, AuthMethod!: Name, Selector, BindType!, BindName!: Name, BindVars: TemplateVariables",
    ),
    (
        "Authorization",
        "A permission to check: `read`, `list` or `write` access to a resource such as `key`, and its name.",
        "Resource!, Access!, Segment"
    ),
    ("Login", "The credentials for a login.", "AuthMethod!: Name, BearerToken!: Name, Meta: Texts"),
];

/// The path parameters: name, type and description.
pub(super) const PATH: &str = lines![
    ("accessor", "Uuid", "The accessor ID of a token."),
    ("address", "string", "An address, with or without a port."),
    ("check-id", "string", "The ID of a check."),
    ("config-entry", "string", "A kind of config entry, optionally followed by a slash and a name."),
    ("event", "string", "The name of an event."),
    ("file", "string", "The path of a file or a view of the web page."),
    ("key", "string", "A key or a key prefix."),
    ("go-profile", "string", "The name of a profile of the Go runtime."),
    ("legacy-id", "string", "The secret of a token."),
    ("mesh", "string", "The rest of the path."),
    ("method", "string", "The name of an auth method."),
    ("node", "string", "The name of a node."),
    ("policy-id", "Uuid", "The ID of a policy."),
    ("policy-name", "string", "The name of a policy."),
    ("query", "Uuid", "The ID of a prepared query."),
    ("query-name", "string", "The ID of a prepared query, or a name that it matches."),
    ("role-id", "Uuid", "The ID of a role."),
    ("role-name", "string", "The name of a role."),
    ("rule", "Uuid", "The ID of a binding rule."),
    ("service", "string", "The name of a service."),
    ("service-id", "string", "The ID of a service."),
    ("session", "Uuid", "The ID of a session."),
    ("state", "string", "`passing`, `warning`, `critical` or `any`."),
    ("token-kind", "string", "`default`, `agent`, `recovery`, `replication` or `dns`."),
];

/// The query parameters: name, type and description. A parameter with several meanings has one row for each, with a
/// prefix and a dot. A `flag` is set if it is present, whatever its value; a `switch` can also be `true` or `false`.
pub(super) const QUERY: &str = lines![
    ("acquire", "string", "Locks the key for this session."),
    ("authmethod", "string", "Only objects that belong to this auth method."),
    ("cached", "flag", "Accepts data that may be outdated, like a response from a cache."),
    ("cas", "int", "Only if the object still has this index. 0: only if it does not exist."),
    ("connect", "switch", "Only mesh proxies."),
    ("consistent", "flag", "Answers with the leader's state, after the leader has verified its leadership."),
    (
        "dc",
        "string",
        "The datacenter that answers the request. Defaults to this one. Can also be written as `datacenter`."
    ),
    ("enable", "string", "`true` enables maintenance mode, `false` disables it."),
    ("event.name", "string", "Only events with this name."),
    ("event.node", "string", "Only nodes whose name matches this regular expression."),
    ("event.service", "string", "Only nodes with a service whose name matches this regular expression."),
    ("event.tag", "string", "Only nodes whose service has a tag that matches this regular expression."),
    ("expanded", "flag", "Includes the policies and roles in full."),
    ("filter", "string", "Only entries that match this filter expression."),
    ("flags", "int", "A number to store with the key."),
    ("format", "string", "`text`, or `prometheus`, in place of JSON; `consul` for a snapshot that Consul can restore."),
    ("hash", "string", "Waits until the content has another hash."),
    (
        "index",
        "int",
        "Waits for a change after this index, which is from the header `X-Consul-Index` of an earlier response."
    ),
    ("keys", "flag", "Returns only the names of the keys."),
    ("limit", "string", "The maximum number of results."),
    ("local-only", "switch", "Only the keys of this agent."),
    ("logjson", "switch", "Writes each line as JSON."),
    ("loglevel", "string", "The minimum level: `trace`, `debug`, `info`, `warn` or `error`."),
    ("max_stale", "string", "Accepts data that is outdated by at most this duration."),
    ("near", "string", "Sorts the results by the network distance to this node. `_agent` means this agent's node."),
    ("node-meta", "[string]", "Only nodes with this metadata, `KEY:VALUE`."),
    ("note", "string", "A message that is stored as the check's output."),
    ("passing", "switch", "Only instances whose checks are all passing."),
    ("policy", "string", "Only objects with the policy of this ID."),
    ("pretty", "flag", "Returns indented JSON."),
    ("prune", "flag", "Also removes the member from the list."),
    ("raft.address", "string", "The server at this address."),
    ("raft.id", "string", "The server with this ID."),
    ("raw", "flag", "Returns only the value."),
    ("reason", "string", "The reason, for display."),
    ("recurse", "flag", "Applies to all keys with this prefix."),
    ("relay-factor", "int", "Has no effect."),
    ("release", "string", "Releases the lock that this session holds on the key."),
    ("replace-existing-checks", "switch", "Removes checks of the service that are not in the request."),
    ("role", "string", "Only tokens with the role of this ID."),
    ("seconds", "int", "The duration in seconds, 1 to 300. Defaults to 30."),
    ("separator", "string", "Returns names only up to the next separator after the prefix."),
    ("servicename", "string", "Only tokens with the identity of this service."),
    ("since", "flag", "Includes the time of each check's last status change, if it is known."),
    ("stale", "flag", "Accepts data that may be outdated."),
    ("summary", "flag", "Returns only the number of services and checks."),
    ("tag", "[string]", "Only instances with this tag."),
    ("wait", "string", "The maximum waiting time, such as `30s`. Defaults to `5m`, and is at most `10m`."),
    ("wan", "string", "If not empty, applies to the WAN pool between datacenters."),
];
