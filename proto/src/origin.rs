//! The origin of a request to a server: the cluster of the calling node and the position of its view, in the metadata.

use std::{
    sync::Arc,
    task::{Context, Poll},
};

use lictor_base::cluster::{ClusterId, OwnCluster};
use lictor_registry::{
    lineage::{EpochId, Position},
    model::Index,
    view::Reader,
};
use lictor_telemetry::refusals::{self, Protocol};
use tonic::{
    Code, Status,
    codegen::{
        BoxFuture, Service,
        http::{HeaderMap, HeaderValue, Request, Response},
    },
    metadata::MetadataMap,
};

use crate::{decode_epoch, encode_epoch};

/// The status with which a server refuses a node of another cluster.
pub const OTHER_CLUSTER: Code = Code::Aborted;

const CLUSTER: &str = "x-lictor-cluster";
/// The epoch and the index, as decimal numbers with a hyphen.
const POSITION: &str = "x-lictor-position";
const RELAY: &str = "x-lictor-relay";

/// Whether a follower may pass the request on to the leader.
pub fn wants_relay(metadata: &MetadataMap) -> bool {
    metadata.contains_key(RELAY)
}

/// The cluster of the node that has sent a request, if it knows one.
pub fn cluster(headers: &HeaderMap) -> Option<ClusterId> {
    headers.get(CLUSTER)?.to_str().ok()?.parse().ok()
}

/// The position of the view of the node that has sent a request.
pub fn position(headers: &HeaderMap) -> Option<Position> {
    let (epoch, index) = headers.get(POSITION)?.to_str().ok()?.split_once('-')?;
    Some(Position { epoch: decode_epoch(epoch.parse().ok()?), index: Index(index.parse().ok()?) })
}

/// A node that sends requests.
#[derive(Clone)]
pub struct Origin {
    pub cluster: OwnCluster,
    /// Its view. `None` for the streams that bring the view to a server's lineage.
    pub view: Option<Reader>,
}

impl Origin {
    fn describe(&self, headers: &mut HeaderMap) {
        let position = self.view.as_ref().map(|view| view.position());
        let position = position.map(|Position { epoch, index }| (POSITION, format!("{}-{index}", encode_epoch(epoch))));
        for (name, text) in self.cluster.get().map(|id| (CLUSTER, id.to_string())).into_iter().chain(position) {
            // Digits, letters and hyphens are valid.
            if let Ok(value) = HeaderValue::try_from(text) {
                headers.insert(name, value);
            }
        }
    }
}

/// A channel to a server that adds the origin to each request, and reports if the server is of another cluster.
#[derive(Clone)]
pub(crate) struct OriginChannel<S> {
    pub service: S,
    /// `None` for requests that do not depend on a cluster.
    pub origin: Option<Origin>,
    /// See [`wants_relay`].
    pub wants_relay: bool,
    /// The server's address, `ip:port`.
    pub server: Arc<str>,
}

impl<S> OriginChannel<S> {
    /// The epoch of the position that the next request has.
    pub fn epoch(&self) -> Option<EpochId> {
        self.origin.as_ref()?.view.as_ref()?.position().epoch
    }
}

impl<S, Q, A> Service<Request<Q>> for OriginChannel<S>
where
    S: Service<Request<Q>, Response = Response<A>, Future: Send + 'static>,
{
    type Response = Response<A>;
    type Error = S::Error;
    type Future = BoxFuture<Response<A>, S::Error>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.service.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<Q>) -> Self::Future {
        self.origin.iter().for_each(|origin| origin.describe(request.headers_mut()));
        if self.wants_relay {
            request.headers_mut().insert(RELAY, HeaderValue::from_static("1"));
        }
        let response = self.service.call(request);
        let server = self.server.clone();
        Box::pin(async move {
            let response = response.await?;
            let refusal = Status::from_header_map(response.headers()).filter(|status| status.code() == OTHER_CLUSTER);
            refusal.iter().for_each(|status| refusals::report(Protocol::Rpc, &server, status.message()));
            Ok(response)
        })
    }
}
