//! Envoy's discovery API (xDS, version 3): proxies and gRPC clients follow the instances of services.
//!
//! Every service is a *cluster* with its *endpoints*. A proxy also gets a *listener* with *routes* for requests to
//! `http://NAME.service.consul/`; a gRPC client gets a listener for each `xds:///NAME` that it uses.
//!
//! `cluster_name` defines what names select, `client` the settings of a client, and `lictor_reads::ServiceSettings` what the
//! metadata of a service sets. `resources` and `endpoints` make the messages. `subscription` knows what a client has,
//! `request` unites both variants of the protocol, and `stream` sends the changes.
//!
//! Envoy can also be a proxy of the service mesh. `connection` tells such a client, and `mesh` serves it.
//!
//! Like the rest of this interface, it answers from the node's view, with the rights of the caller, also without servers.

mod client;
mod cluster_name;
mod connection;
mod endpoints;
mod mesh;
mod request;
mod resources;
mod service_list;
mod stream;
mod subscription;

use lictor_proto::discovery::{
    DeltaDiscoveryRequest, DeltaDiscoveryResponse, DiscoveryRequest, DiscoveryResponse,
    aggregated_discovery_service_server::AggregatedDiscoveryService,
};
use tonic::{Request, Response, Status, Streaming};

pub use self::mesh::MeshHost;
pub(crate) use self::service_list::ServiceLists;
use crate::{queue::Events, service::RegistryService};

/// The largest request, in bytes: the names of some ten thousand clusters.
pub(crate) const MAX_REQUEST_BYTES: usize = 1 << 20;

/// Serves the discovery API.
#[derive(Clone)]
pub(crate) struct DiscoveryService {
    /// Knows the callers and limits their streams.
    pub registry: RegistryService,
    /// The domain of DNS names, without a dot at the end.
    pub domain: String,
    /// The names of all services.
    pub lists: ServiceLists,
    pub mesh: Option<MeshHost>,
}

#[tonic::async_trait]
impl AggregatedDiscoveryService for DiscoveryService {
    type StreamAggregatedResourcesStream = Events<DiscoveryResponse>;
    type DeltaAggregatedResourcesStream = Events<DeltaDiscoveryResponse>;

    async fn stream_aggregated_resources(
        &self,
        request: Request<Streaming<DiscoveryRequest>>,
    ) -> Result<Response<Self::StreamAggregatedResourcesStream>, Status> {
        connection::start(self, request).await.map(Response::new)
    }

    async fn delta_aggregated_resources(
        &self,
        request: Request<Streaming<DeltaDiscoveryRequest>>,
    ) -> Result<Response<Self::DeltaAggregatedResourcesStream>, Status> {
        connection::start(self, request).await.map(Response::new)
    }
}
