//! An open stream of the discovery API. Its first request decides which session serves it.

use lictor_net::limits::Claimant;
use lictor_proto::connection::ConnectInfo;
use lictor_registry::{model::Index, state::Topic, view::Reader};
use tonic::{Request, Status, Streaming};
use tracing::{debug_span, warn};

use super::{
    DiscoveryService,
    client::{ClientSettings, require_default_tenant},
    mesh,
    request::{Variant, XdsRequest},
    resources::ResourceType,
    stream,
};
use crate::{
    queue::{Events, Sender},
    service::other_tenant,
    stream::{Authorization, CloseReason, spawn_stream},
};

/// The memory for a name that a client has sent, without its text, in bytes.
const NAME_BYTES: usize = 768;
/// The most characters of a client's text in the log.
const MAX_LOGGED_CHARACTERS: usize = 1024;

pub(super) struct Connection<V: Variant> {
    pub service: DiscoveryService,
    pub authorization: Authorization,
    pub claimant: Claimant,
    pub requests: Streaming<V::Request>,
    pub sender: Sender<V>,
}

/// Starts the task of a stream. It ends when the client disconnects or the node stops.
///
/// # Errors
/// The caller is unknown, or has too many streams.
pub(super) async fn start<V: Variant>(
    service: &DiscoveryService,
    request: Request<Streaming<V::Request>>,
) -> Result<Events<V>, Status> {
    let (metadata, extensions, requests) = request.into_parts();
    let claimant = ConnectInfo::claimant(&extensions);
    let (authorization, stream_permits) =
        service.registry.admit(&Request::from_parts(metadata, extensions, ())).await?;

    let tasks = service.registry.tasks();
    let service = service.clone();
    Ok(spawn_stream(tasks, debug_span!("discovery"), stream_permits, move |sender| {
        Connection { service, authorization, claimant, requests, sender }.serve()
    }))
}

impl<V: Variant> Connection<V> {
    async fn serve(mut self) -> Result<!, CloseReason> {
        let first = next_request::<V>(&mut self.requests).await?;
        let client = first.client.clone().map(ClientSettings::from).filter(|client| client.is_of_mesh);
        let Some((client, host)) = client.zip(self.service.mesh.clone()) else {
            return stream::serve(self, first).await;
        };

        // The listener for clients outside the mesh would replace those of a running proxy.
        let reader = self.service.registry.reads().reader.clone();
        tokio::select! {
            () = reader.reach(Index(1)) => {}
            () = self.sender.closed() => return Err(CloseReason::Disconnected),
        }
        if reader.load().mesh_ca().is_some() {
            return Box::pin(mesh::serve(self, host, client.id, first)).await;
        }
        tokio::select! {
            ended = Box::pin(stream::serve(self, first)) => ended,
            () = start_of_mesh(&reader) => Err(CloseReason::Refused(Status::unavailable("the mesh has begun (connect again)"))),
        }
    }
}

async fn start_of_mesh(reader: &Reader) {
    let changes = reader.wait_for(&Topic::Roots);
    loop {
        let change = changes.next();
        if reader.load().mesh_ca().is_some() {
            return;
        }
        change.await;
    }
}

/// Cancel-safe.
pub(super) async fn next_request<V: Variant>(requests: &mut Streaming<V::Request>) -> Result<XdsRequest, CloseReason> {
    let request: XdsRequest =
        requests.message().await.map_err(CloseReason::Refused)?.ok_or(CloseReason::Disconnected)?.into();
    if let Some(client) = &request.client {
        require_default_tenant(client).map_err(|other| CloseReason::Refused(other_tenant(other)))?;
    }
    Ok(request)
}

/// Which of these kinds a request is about.
pub(super) fn kind_of(request: &XdsRequest, kinds: &[ResourceType], client: &str) -> Option<ResourceType> {
    let kind = kinds.iter().copied().find(|kind| kind.url() == request.type_url);
    if kind.is_none() {
        tracing::debug!(client, kind = for_log(&request.type_url), "unsupported kind of resources");
    }
    kind
}

pub(super) fn log_rejection(request: &XdsRequest, kind: ResourceType, client: &str) {
    if let Some(error) = &request.error {
        warn!(client, ?kind, reason = for_log(&error.message), "a client rejected resources");
    }
}

/// The bytes that a stream keeps for these names.
pub(super) fn memory_of<'a>(names: impl Iterator<Item = &'a String>) -> usize {
    names.map(|name| NAME_BYTES + 8 * name.len()).sum()
}

pub(super) fn for_log(text: &str) -> String {
    text.chars().take(MAX_LOGGED_CHARACTERS).collect()
}
