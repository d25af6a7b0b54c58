//! Both variants of the protocol as one.
//!
//! In the *incremental* variant, a client adds and removes names, and a response has the changes. In the other one, each
//! request has all names, and a response has all clusters or listeners, or those endpoints or routes that have changed.

use std::collections::BTreeMap;

use lictor_proto::discovery::{
    Any, Client, DeltaDiscoveryRequest, DeltaDiscoveryResponse, DiscoveryRequest, DiscoveryResponse, Resource, Status,
};
use prost::Message;

use super::resources::ResourceType;
use crate::chunks::FRAMING_BYTES;

/// The most bytes of a response without its resources.
const ENVELOPE_BYTES: usize = 192;

/// A request of either variant.
#[derive(Debug, Default)]
pub(super) struct XdsRequest {
    /// In the first request only.
    pub client: Option<Client>,
    pub type_url: String,
    pub names: Names,
    /// The versions of the resources that the client has from an earlier stream.
    pub versions: BTreeMap<String, String>,
    /// The response that the client accepts or rejects.
    pub nonce: String,
    pub error: Option<Status>,
}

impl XdsRequest {
    /// The names of all resources in the request.
    pub fn all_names(&self) -> impl Iterator<Item = &String> {
        let (names, removed) = match &self.names {
            Names::All(names) => (names, &[][..]),
            Names::Changes { added, removed } => (added, &removed[..]),
        };
        names.iter().chain(removed).chain(self.versions.keys())
    }
}

/// The requested names.
#[derive(Debug)]
pub(super) enum Names {
    All(Vec<String>),
    Changes { added: Vec<String>, removed: Vec<String> },
}

impl Default for Names {
    fn default() -> Self {
        Self::All(Vec::new())
    }
}

/// A response of either variant.
#[derive(Debug)]
pub(super) struct Update {
    pub kind: ResourceType,
    /// The number of the response.
    pub nonce: String,
    /// The index of the registry.
    pub index: u64,
    pub resources: Vec<NamedResource>,
    pub removed: Vec<String>,
}

impl Update {
    /// The most bytes of its message.
    pub fn bytes(&self) -> usize {
        let removed = self.removed.iter().map(|name| name.len() + FRAMING_BYTES);
        ENVELOPE_BYTES + removed.chain(self.resources.iter().map(NamedResource::bytes)).sum::<usize>()
    }
}

#[derive(Debug)]
pub(super) struct NamedResource {
    pub name: String,
    /// A digest of the resource. Only the incremental variant sends it.
    pub version: u64,
    pub resource: Any,
}

impl NamedResource {
    /// The most bytes that it takes in a message, with its version.
    pub fn bytes(&self) -> usize {
        self.name.len() + self.resource.encoded_len() + 5 * FRAMING_BYTES
    }
}

/// The text of a resource's version.
pub(super) fn version_text(version: u64) -> String {
    format!("{version:016x}")
}

/// A variant of the protocol, named by its responses.
pub(super) trait Variant: From<Update> + Message + Clone + Default + 'static {
    type Request: Into<XdsRequest> + Send + 'static;
    const IS_INCREMENTAL: bool;
}

impl Variant for DiscoveryResponse {
    type Request = DiscoveryRequest;
    const IS_INCREMENTAL: bool = false;
}

impl Variant for DeltaDiscoveryResponse {
    type Request = DeltaDiscoveryRequest;
    const IS_INCREMENTAL: bool = true;
}

impl From<DiscoveryRequest> for XdsRequest {
    fn from(request: DiscoveryRequest) -> Self {
        Self {
            client: request.node,
            type_url: request.type_url,
            names: Names::All(request.resource_names),
            versions: BTreeMap::new(),
            nonce: request.response_nonce,
            error: request.error_detail,
        }
    }
}

impl From<DeltaDiscoveryRequest> for XdsRequest {
    fn from(request: DeltaDiscoveryRequest) -> Self {
        Self {
            client: request.node,
            type_url: request.type_url,
            names: Names::Changes {
                added: request.resource_names_subscribe,
                removed: request.resource_names_unsubscribe,
            },
            versions: request.initial_resource_versions,
            nonce: request.response_nonce,
            error: request.error_detail,
        }
    }
}

impl From<Update> for DiscoveryResponse {
    fn from(update: Update) -> Self {
        Self {
            version_info: update.index.to_string(),
            resources: update.resources.into_iter().map(|named| named.resource).collect(),
            type_url: update.kind.url().to_owned(),
            nonce: update.nonce,
        }
    }
}

impl From<Update> for DeltaDiscoveryResponse {
    fn from(update: Update) -> Self {
        let resource = |NamedResource { name, version, resource }| Resource {
            name,
            version: version_text(version),
            resource: Some(resource),
        };
        Self {
            system_version_info: update.index.to_string(),
            resources: update.resources.into_iter().map(resource).collect(),
            type_url: update.kind.url().to_owned(),
            nonce: update.nonce,
            removed_resources: update.removed,
        }
    }
}
