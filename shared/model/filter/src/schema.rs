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
    pub(super) kind: Kind,
}

/// The type of a field; it decides which operators the field supports.
#[derive(Clone, Copy, Debug)]
pub(super) enum Kind {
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
        field("Node", Kind::Struct(NODE)),
        field("Service", Kind::Struct(SERVICE)),
        field("Checks", Kind::StructList(CHECK)),
    ],
};
/// `/internal/ui/nodes`: a node with its services and checks.
pub static NODE_DUMP: Schema = Schema {
    fields: &[
        field("ID", Kind::Text),
        field("Node", Kind::Text),
        field("Address", Kind::Text),
        field("TaggedAddresses", Kind::TextMap),
        field("Meta", Kind::TextMap),
        field("Services", Kind::StructList(SERVICE)),
        field("Checks", Kind::StructList(CHECK)),
    ],
};
/// `/agent/services`: each of the agent's services.
pub static AGENT_SERVICE: Schema = Schema { fields: SERVICE };
/// `/agent/checks`: each of the agent's checks.
pub static AGENT_CHECK: Schema = Schema { fields: CHECK };
/// `/agent/members`: a member of a pool.
pub static MEMBER: Schema = Schema {
    fields: &[
        field("Name", Kind::Text),
        field("Addr", Kind::Text),
        field("Port", Kind::Number),
        field("Tags", Kind::TextMap),
        field("Status", Kind::Number),
        field("ProtocolMin", Kind::Number),
        field("ProtocolMax", Kind::Number),
        field("ProtocolCur", Kind::Number),
        field("DelegateMin", Kind::Number),
        field("DelegateMax", Kind::Number),
        field("DelegateCur", Kind::Number),
    ],
};

/// The verified claims at a login (`acl::login`): `value.NAME` and `list.NAME`, as in Consul's binding rules.
pub static LOGIN: Schema = Schema { fields: &[field("value", Kind::TextMap), field("list", Kind::TextListMap)] };

/// The service account of a login with an auth method of type `kubernetes`, as in Consul's binding rules.
pub static KUBERNETES_LOGIN: Schema = Schema { fields: &[field("serviceaccount", Kind::Struct(SERVICE_ACCOUNT))] };

const SERVICE_ACCOUNT: &[Field] =
    &[field("namespace", Kind::Text), field("name", Kind::Text), field("uid", Kind::Text)];

const fn field(name: &'static str, kind: Kind) -> Field {
    Field { name, kind }
}

const NODE: &[Field] = &[
    field("ID", Kind::Text),
    field("Node", Kind::Text),
    field("Address", Kind::Text),
    field("Datacenter", Kind::Text),
    field("TaggedAddresses", Kind::TextMap),
    field("Meta", Kind::TextMap),
    field("Locality", Kind::Struct(LOCALITY)),
    field("PeerName", Kind::Text),
];

const SERVICE: &[Field] = &[
    field("Kind", Kind::Text),
    field("ID", Kind::Text),
    field("Service", Kind::Text),
    field("Tags", Kind::TextList),
    field("Address", Kind::Text),
    field("TaggedAddresses", Kind::StructMap(SERVICE_ADDRESS)),
    field("Meta", Kind::TextMap),
    field("Port", Kind::Number),
    field("Ports", Kind::StructList(NAMED_PORT)),
    field("Locality", Kind::Struct(LOCALITY)),
    field("SocketPath", Kind::Text),
    field("Weights", Kind::Struct(WEIGHTS)),
    field("EnableTagOverride", Kind::Flag),
    field("Proxy", Kind::Struct(PROXY)),
    field("Connect", Kind::Struct(CONNECT)),
    field("PeerName", Kind::Text),
];

const SERVICE_ON_NODE: &[Field] = &[
    field("ID", Kind::Text),
    field("Node", Kind::Text),
    field("Address", Kind::Text),
    field("Datacenter", Kind::Text),
    field("TaggedAddresses", Kind::TextMap),
    field("NodeMeta", Kind::TextMap),
    field("ServiceKind", Kind::Text),
    field("ServiceID", Kind::Text),
    field("ServiceName", Kind::Text),
    field("ServiceTags", Kind::TextList),
    field("ServiceAddress", Kind::Text),
    field("ServiceTaggedAddresses", Kind::StructMap(SERVICE_ADDRESS)),
    field("ServiceWeights", Kind::Struct(WEIGHTS)),
    field("ServiceMeta", Kind::TextMap),
    field("ServicePort", Kind::Number),
    field("ServicePorts", Kind::StructList(NAMED_PORT)),
    field("ServiceLocality", Kind::Struct(LOCALITY)),
    field("ServiceSocketPath", Kind::Text),
    field("ServiceEnableTagOverride", Kind::Flag),
    field("ServiceProxy", Kind::Struct(PROXY)),
    field("ServiceConnect", Kind::Struct(CONNECT)),
    field("PeerName", Kind::Text),
];

const CHECK: &[Field] = &[
    field("Node", Kind::Text),
    field("CheckID", Kind::Text),
    field("Name", Kind::Text),
    field("Status", Kind::Text),
    field("Notes", Kind::Text),
    field("Output", Kind::Text),
    field("ServiceID", Kind::Text),
    field("ServiceName", Kind::Text),
    field("ServiceTags", Kind::TextList),
    field("Type", Kind::Text),
    field("Interval", Kind::Text),
    field("Timeout", Kind::Text),
    field("ExposedPort", Kind::Number),
    field("PeerName", Kind::Text),
];

const SERVICE_ADDRESS: &[Field] = &[field("Address", Kind::Text), field("Port", Kind::Number)];

const NAMED_PORT: &[Field] = &[field("Name", Kind::Text), field("Port", Kind::Number), field("Default", Kind::Flag)];

const LOCALITY: &[Field] = &[field("Region", Kind::Text), field("Zone", Kind::Text)];

const WEIGHTS: &[Field] = &[field("Passing", Kind::Number), field("Warning", Kind::Number)];

const CONNECT: &[Field] = &[field("Native", Kind::Flag)];

const MESH_GATEWAY: &[Field] = &[field("Mode", Kind::Text)];

const PROXY: &[Field] = &[
    field("DestinationServiceName", Kind::Text),
    field("DestinationServiceID", Kind::Text),
    field("LocalServiceAddress", Kind::Text),
    field("LocalServicePort", Kind::Number),
    field("LocalServiceSocketPath", Kind::Text),
    field("Mode", Kind::Text),
    field("TransparentProxy", Kind::Struct(&[field("OutboundListenerPort", Kind::Number)])),
    field("MeshGateway", Kind::Struct(MESH_GATEWAY)),
    field("Upstreams", Kind::StructList(UPSTREAM)),
];

const UPSTREAM: &[Field] = &[
    field("DestinationType", Kind::Text),
    field("DestinationNamespace", Kind::Text),
    field("DestinationName", Kind::Text),
    field("Datacenter", Kind::Text),
    field("LocalBindAddress", Kind::Text),
    field("LocalBindPort", Kind::Number),
    field("MeshGateway", Kind::Struct(MESH_GATEWAY)),
];
