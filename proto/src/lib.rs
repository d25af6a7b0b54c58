//! Lictor's protobuf interfaces and their conversions to and from the types of a node.
//!
//! The `.proto` files are in `proto/`, by package. The generated code is committed in `src/generated/` (see
//! `tests/generated.rs`), so builds do not need protoc. Only `convert` uses the generated model types; other
//! code uses `encode_command` and its counterparts. `client` sends requests to servers, `errors` encodes their errors,
//! `connection` accepts connections on a port, `metering` counts the memory of their calls, `frames` is the format of state files,
//! `levels` finds the level that a message needs, `origin` adds the caller's cluster to requests, and
//! `trace_spans` creates spans for them.
//!
//! Applications only need [`v1`]. Everything else requires the feature `node`.

#[cfg(feature = "node")]
pub mod client;
#[cfg(feature = "node")]
pub mod connection;
#[cfg(feature = "node")]
pub mod convert;
#[cfg(feature = "node")]
pub mod errors;
#[cfg(feature = "node")]
pub mod frames;
#[cfg(feature = "node")]
pub mod levels;
#[cfg(feature = "node")]
pub mod metering;
#[cfg(feature = "node")]
pub mod origin;
#[cfg(feature = "node")]
pub mod serving;
#[cfg(feature = "node")]
pub mod trace_spans;

#[cfg(feature = "node")]
pub use convert::{
    DecodeError, decode_change, decode_cluster, decode_command, decode_epoch, decode_known_record, decode_lineage,
    decode_part, decode_record, encode_change, encode_cluster, encode_command, encode_epoch, encode_lineage,
    encode_part, encode_record,
};

/// `lictor.internal.v1`: the protocol between servers and sidecars. Not stable for other clients.
#[cfg(feature = "node")]
#[allow(clippy::all, clippy::pedantic, rustdoc::all)]
pub mod internal {
    include!("generated/lictor.internal.v1.rs");
}

/// The part of Envoy's discovery API that agents serve.
#[cfg(feature = "node")]
#[allow(clippy::all, clippy::pedantic, rustdoc::all)]
pub mod discovery {
    include!("generated/envoy.service.discovery.v3.rs");
}

/// The part of Consul's gRPC API that servers serve.
#[cfg(feature = "node")]
#[allow(clippy::all, clippy::pedantic, rustdoc::all)]
pub mod consul {
    include!("generated/hashicorp.consul.acl.rs");
    include!("generated/hashicorp.consul.dataplane.rs");
    include!("generated/hashicorp.consul.serverdiscovery.rs");
}

/// `lictor.v1`: the API of an agent for applications on its host.
#[allow(clippy::all, clippy::pedantic, rustdoc::all)]
pub mod v1 {
    include!("generated/lictor.v1.rs");
}

/// The descriptors of `lictor.v1` for server reflection, as an encoded `google.protobuf.FileDescriptorSet`.
pub const V1_DESCRIPTORS: &[u8] = include_bytes!("generated/lictor.v1.binpb");
