//! The fields by which each row type can be filtered: one table per type, from the "Filtering" tables
//! in Consul's HTTP API documentation (catalog, health, agent/service, agent/check). Fields of the JSON
//! that Consul does not filter by are missing (indexes, check definitions, opaque proxy configuration).

/// A row type.
#[derive(Debug)]
pub struct Schema {
    pub(super) fields: &'static [Field],
}

/// A field of a struct.
#[derive(Debug)]
pub(super) struct Field {
    /// The field's key in the JSON.
    pub(super) name: &'static str,
    pub(super) kind: FieldType,
}

/// The type of a field; it decides which operators the field supports.
#[derive(Clone, Copy, Debug)]
pub(super) enum FieldType {
    /// `==`, `in` (substring), `matches`.
    Text,
    /// An integer: `==`.
    Number,
    /// A boolean: `==`.
    Flag,
    /// A list of strings: `in`, `is empty`.
    TextList,
    /// A map from strings to strings: `in` (a key), `is empty`; each value is a `Text`.
    TextMap,
    /// A map from strings to lists of strings; each value is a `TextList`.
    TextListMap,
    /// Only its fields can be used.
    Struct(&'static [Field]),
    /// `is empty`; the fields of any element can be used.
    StructList(&'static [Field]),
    /// A map from strings to structs: `in` (a key), `is empty`; the fields of each value can be used.
    StructMap(&'static [Field]),
}

pub static CATALOG_NODE: Schema = Schema { fields: NODE };
/// `/catalog/service/:name`, `/catalog/connect/:name`, and the rows that `/catalog/services` is computed from.
pub static CATALOG_SERVICE: Schema = Schema { fields: SERVICE_ON_NODE };
/// `/catalog/node/:name` and `/catalog/node-services/:name`: each of the node's services.
pub static NODE_SERVICE: Schema = Schema { fields: SERVICE };
/// `/health/node/:name`, `/health/checks/:name`, `/health/state/:state`.
pub static HEALTH_CHECK: Schema = Schema { fields: CHECK };
/// `/health/service/:name`, `/health/connect/:name`: an instance with its node and checks.
pub static HEALTH_SERVICE: Schema = Schema {
    fields: &[
        field("Node", FieldType::Struct(NODE)),
        field("Service", FieldType::Struct(SERVICE)),
        field("Checks", FieldType::StructList(CHECK)),
    ],
};
/// `/internal/ui/nodes`: a node with its services and checks.
pub static NODE_DUMP: Schema = Schema {
    fields: &[
        field("ID", FieldType::Text),
        field("Node", FieldType::Text),
        field("Address", FieldType::Text),
        field("TaggedAddresses", FieldType::TextMap),
        field("Meta", FieldType::TextMap),
        field("Services", FieldType::StructList(SERVICE)),
        field("Checks", FieldType::StructList(CHECK)),
    ],
};
/// `/agent/services`: each of the agent's services.
pub static AGENT_SERVICE: Schema = Schema { fields: SERVICE };
/// `/agent/checks`: each of the agent's checks.
pub static AGENT_CHECK: Schema = Schema { fields: CHECK };
/// `/connect/intentions`.
pub static INTENTION: Schema = Schema {
    fields: &[
        field("ID", FieldType::Text),
        field("Description", FieldType::Text),
        field("SourceNS", FieldType::Text),
        field("SourceName", FieldType::Text),
        field("DestinationNS", FieldType::Text),
        field("DestinationName", FieldType::Text),
        field("SourceType", FieldType::Text),
        field("Action", FieldType::Text),
        field("Meta", FieldType::TextMap),
        field("Precedence", FieldType::Number),
    ],
};
/// `/config/:kind`.
pub static CONFIG_ENTRY: Schema = Schema {
    fields: &[
        field("Kind", FieldType::Text),
        field("Name", FieldType::Text),
        field("Protocol", FieldType::Text),
        field("Meta", FieldType::TextMap),
        field("Sources", FieldType::StructList(&[field("Name", FieldType::Text), field("Action", FieldType::Text)])),
    ],
};
/// `/agent/members`: a member of a pool.
pub static MEMBER: Schema = Schema {
    fields: &[
        field("Name", FieldType::Text),
        field("Addr", FieldType::Text),
        field("Port", FieldType::Number),
        field("Tags", FieldType::TextMap),
        field("Status", FieldType::Number),
        field("ProtocolMin", FieldType::Number),
        field("ProtocolMax", FieldType::Number),
        field("ProtocolCur", FieldType::Number),
        field("DelegateMin", FieldType::Number),
        field("DelegateMax", FieldType::Number),
        field("DelegateCur", FieldType::Number),
    ],
};

/// The verified claims at a login (`acl::login`): `value.NAME` and `list.NAME`, as in Consul's binding rules.
pub static LOGIN: Schema =
    Schema { fields: &[field("value", FieldType::TextMap), field("list", FieldType::TextListMap)] };

/// The service account of a login with an auth method of type `kubernetes`, as in Consul's binding rules.
pub static KUBERNETES_LOGIN: Schema = Schema { fields: &[field("serviceaccount", FieldType::Struct(SERVICE_ACCOUNT))] };

const SERVICE_ACCOUNT: &[Field] =
    &[field("namespace", FieldType::Text), field("name", FieldType::Text), field("uid", FieldType::Text)];

const fn field(name: &'static str, kind: FieldType) -> Field {
    Field { name, kind }
}

const NODE: &[Field] = &[
    field("ID", FieldType::Text),
    field("Node", FieldType::Text),
    field("Address", FieldType::Text),
    field("Datacenter", FieldType::Text),
    field("TaggedAddresses", FieldType::TextMap),
    field("Meta", FieldType::TextMap),
    field("Locality", FieldType::Struct(LOCALITY)),
    field("PeerName", FieldType::Text),
];

const SERVICE: &[Field] = &[
    field("Kind", FieldType::Text),
    field("ID", FieldType::Text),
    field("Service", FieldType::Text),
    field("Tags", FieldType::TextList),
    field("Address", FieldType::Text),
    field("TaggedAddresses", FieldType::StructMap(SERVICE_ADDRESS)),
    field("Meta", FieldType::TextMap),
    field("Port", FieldType::Number),
    field("Ports", FieldType::StructList(NAMED_PORT)),
    field("Locality", FieldType::Struct(LOCALITY)),
    field("SocketPath", FieldType::Text),
    field("Weights", FieldType::Struct(WEIGHTS)),
    field("EnableTagOverride", FieldType::Flag),
    field("Proxy", FieldType::Struct(PROXY)),
    field("Connect", FieldType::Struct(CONNECT)),
    field("PeerName", FieldType::Text),
];

const SERVICE_ON_NODE: &[Field] = &[
    field("ID", FieldType::Text),
    field("Node", FieldType::Text),
    field("Address", FieldType::Text),
    field("Datacenter", FieldType::Text),
    field("TaggedAddresses", FieldType::TextMap),
    field("NodeMeta", FieldType::TextMap),
    field("ServiceKind", FieldType::Text),
    field("ServiceID", FieldType::Text),
    field("ServiceName", FieldType::Text),
    field("ServiceTags", FieldType::TextList),
    field("ServiceAddress", FieldType::Text),
    field("ServiceTaggedAddresses", FieldType::StructMap(SERVICE_ADDRESS)),
    field("ServiceWeights", FieldType::Struct(WEIGHTS)),
    field("ServiceMeta", FieldType::TextMap),
    field("ServicePort", FieldType::Number),
    field("ServicePorts", FieldType::StructList(NAMED_PORT)),
    field("ServiceLocality", FieldType::Struct(LOCALITY)),
    field("ServiceSocketPath", FieldType::Text),
    field("ServiceEnableTagOverride", FieldType::Flag),
    field("ServiceProxy", FieldType::Struct(PROXY)),
    field("ServiceConnect", FieldType::Struct(CONNECT)),
    field("PeerName", FieldType::Text),
];

const CHECK: &[Field] = &[
    field("Node", FieldType::Text),
    field("CheckID", FieldType::Text),
    field("Name", FieldType::Text),
    field("Status", FieldType::Text),
    field("Notes", FieldType::Text),
    field("Output", FieldType::Text),
    field("ServiceID", FieldType::Text),
    field("ServiceName", FieldType::Text),
    field("ServiceTags", FieldType::TextList),
    field("Type", FieldType::Text),
    field("Interval", FieldType::Text),
    field("Timeout", FieldType::Text),
    field("ExposedPort", FieldType::Number),
    field("PeerName", FieldType::Text),
];

const SERVICE_ADDRESS: &[Field] = &[field("Address", FieldType::Text), field("Port", FieldType::Number)];

const NAMED_PORT: &[Field] =
    &[field("Name", FieldType::Text), field("Port", FieldType::Number), field("Default", FieldType::Flag)];

const LOCALITY: &[Field] = &[field("Region", FieldType::Text), field("Zone", FieldType::Text)];

const WEIGHTS: &[Field] = &[field("Passing", FieldType::Number), field("Warning", FieldType::Number)];

const CONNECT: &[Field] = &[field("Native", FieldType::Flag)];

const MESH_GATEWAY: &[Field] = &[field("Mode", FieldType::Text)];

const PROXY: &[Field] = &[
    field("DestinationServiceName", FieldType::Text),
    field("DestinationServiceID", FieldType::Text),
    field("LocalServiceAddress", FieldType::Text),
    field("LocalServicePort", FieldType::Number),
    field("LocalServiceSocketPath", FieldType::Text),
    field("Mode", FieldType::Text),
    field("TransparentProxy", FieldType::Struct(&[field("OutboundListenerPort", FieldType::Number)])),
    field("MeshGateway", FieldType::Struct(MESH_GATEWAY)),
    field("Upstreams", FieldType::StructList(UPSTREAM)),
];

const UPSTREAM: &[Field] = &[
    field("DestinationType", FieldType::Text),
    field("DestinationNamespace", FieldType::Text),
    field("DestinationName", FieldType::Text),
    field("Datacenter", FieldType::Text),
    field("LocalBindAddress", FieldType::Text),
    field("LocalBindPort", FieldType::Number),
    field("MeshGateway", FieldType::Struct(MESH_GATEWAY)),
];
