//! The members of the config entries other than intentions, in Consul's spelling.
//!
//! A member is refused if a user would rely on a protection or a route that Lictor does not provide. One is stored without an effect only
//! if it tunes a feature that cannot be turned on here, such as a time limit of layer 7.

use lictor_registry::fields::members::{
    Member,
    MemberType::{Flag, Free, List, Number, Object, Pairs, Refused, Text},
};

pub const LAYER_7: &str = "the mesh works at layer 4 and cannot enforce this (remove it)";
pub const PEERING: &str = "there is no peering (remove it)";
const ENVOY: &str = "the mesh cannot enforce this setting of Envoy (remove it)";

pub const SERVICE_DEFAULTS: &[Member] = &[
    ("Meta", Pairs),
    ("Protocol", Text),
    ("MaxInboundConnections", Number),
    ("LocalConnectTimeoutMs", Number),
    ("LocalRequestTimeoutMs", Number),
    ("BalanceInboundConnections", Text),
    ("UpstreamConfig", Object(&[("Defaults", Object(UPSTREAM)), ("Overrides", List(UPSTREAM))])),
    ("Destination", Object(&[("Addresses", Free), ("Port", Number)])),
    ("Mode", Text),
    ("MutualTLSMode", Text),
    ("TransparentProxy", Object(TRANSPARENT_PROXY)),
    ("MeshGateway", Object(MESH_GATEWAY)),
    ("Expose", Refused(LAYER_7)),
    ("ExternalSNI", Refused(ENVOY)),
    ("RateLimits", Refused(LAYER_7)),
    ("EnvoyExtensions", Refused(ENVOY)),
];

pub const PROXY_DEFAULTS: &[Member] = &[
    ("Meta", Pairs),
    ("Config", Free),
    ("Mode", Text),
    ("MutualTLSMode", Text),
    ("TransparentProxy", Object(TRANSPARENT_PROXY)),
    ("MeshGateway", Object(MESH_GATEWAY)),
    ("Expose", Refused(LAYER_7)),
    ("AccessLogs", Refused(ENVOY)),
    ("EnvoyExtensions", Refused(ENVOY)),
    ("FailoverPolicy", Refused(ENVOY)),
    ("PrioritizeByLocality", Refused(ENVOY)),
];

pub const MESH: &[Member] = &[
    ("Meta", Pairs),
    ("TransparentProxy", Object(&[("MeshDestinationsOnly", Flag)])),
    ("AllowEnablingPermissiveMutualTLS", Flag),
    ("ValidateClusters", Flag),
    ("TLS", Object(&[("Incoming", Object(TLS)), ("Outgoing", Object(TLS))])),
    ("HTTP", Refused(LAYER_7)),
    ("Peering", Refused(PEERING)),
];

/// The members whose values are limited, wherever they occur.
pub const CHOICES: [(&str, &[&str]); 4] = [
    // Of a proxy, and of the way to another datacenter.
    ("Mode", &["direct", "none"]),
    ("MutualTLSMode", &["strict"]),
    // Proxies always have TLS 1.2 and 1.3.
    ("TLSMinVersion", &["TLS_AUTO", "TLSv1_0", "TLSv1_1", "TLSv1_2"]),
    ("TLSMaxVersion", &["TLS_AUTO", "TLSv1_3"]),
];

const UPSTREAM: &[Member] = &[
    ("Name", Text),
    ("Protocol", Text),
    ("ConnectTimeoutMs", Number),
    ("BalanceOutboundConnections", Text),
    ("MeshGateway", Object(MESH_GATEWAY)),
    ("Peer", Refused(PEERING)),
    ("Limits", Refused(ENVOY)),
    ("PassiveHealthCheck", Refused(ENVOY)),
    ("EnvoyListenerJSON", Refused(ENVOY)),
    ("EnvoyClusterJSON", Refused(ENVOY)),
];

const TRANSPARENT_PROXY: &[Member] = &[("OutboundListenerPort", Number), ("DialedDirectly", Flag)];
const MESH_GATEWAY: &[Member] = &[("Mode", Text)];
const TLS: &[Member] = &[("TLSMinVersion", Text), ("TLSMaxVersion", Text), ("CipherSuites", Refused(ENVOY))];
