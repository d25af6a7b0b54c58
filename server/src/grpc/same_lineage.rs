//! Refuses requests from nodes of another cluster, or whose view belongs to another lineage. An address in their memory may
//! have passed to this server, and they would write to the wrong registry or take its indexes for their own.

use std::{
    sync::Arc,
    task::{Context, Poll},
};

use lictor_proto::{
    connection::ConnectInfo,
    origin::{self, OTHER_CLUSTER},
};
use lictor_registry::lineage::{Continuity, Position};
use lictor_telemetry::refusals::{self, Protocol};
use tonic::{
    Status,
    codegen::{BoxFuture, Service, http},
    server::NamedService,
};

use super::Inner;

/// Wraps the Registry service.
#[derive(Clone)]
pub struct SameLineage<S> {
    pub(super) service: S,
    pub(super) inner: Arc<Inner>,
}

impl<S> SameLineage<S> {
    fn check<B>(&self, request: &http::Request<B>) -> Result<(), Status> {
        if let Err(other) = self.inner.cluster.check(origin::cluster(request.headers())) {
            let peer = request.extensions().get::<ConnectInfo>().and_then(|info| info.remote);
            refusals::report(Protocol::Rpc, peer.map_or_default(|peer| peer.ip().to_string()), other);
            return Err(Status::new(OTHER_CLUSTER, other.to_string()));
        }
        // It has no data, and tells a sidecar that servers with another lineage have a leader.
        if request.uri().path().ends_with("/Describe") {
            return Ok(());
        }
        match origin::position(request.headers()).filter(|position| self.is_of_other_lineage(*position)) {
            // The caller tries again, and its stream replaces its view in the meantime.
            Some(position) => {
                Err(Status::resource_exhausted(format!("the caller's view ({position}) has another lineage")))
            }
            None => Ok(()),
        }
    }

    fn is_of_other_lineage(&self, position: Position) -> bool {
        let lineage = self.inner.reader.load().lineage();
        match lineage.continuity(position) {
            Continuity::Diverged => true,
            // A follower and its sidecars may apply an entry a moment before the leader does, but rarely a new epoch.
            Continuity::Ahead => {
                let epochs = position.epoch.zip(lineage.position().epoch);
                epochs.is_some_and(|(theirs, ours)| theirs != ours)
                    && self.inner.executor.consensus.report(false).is_ok()
            }
            Continuity::Continues | Continuity::Restored | Continuity::Unknown => false,
        }
    }
}

impl<S: NamedService> NamedService for SameLineage<S> {
    const NAME: &'static str = S::NAME;
}

impl<S, B> Service<http::Request<B>> for SameLineage<S>
where
    S: Service<
            http::Request<B>,
            Response = http::Response<tonic::body::Body>,
            Error = !,
            Future = BoxFuture<http::Response<tonic::body::Body>, !>,
        >,
{
    type Response = S::Response;
    type Error = !;
    type Future = S::Future;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), !>> {
        self.service.poll_ready(context)
    }

    fn call(&mut self, request: http::Request<B>) -> Self::Future {
        match self.check(&request) {
            Ok(()) => self.service.call(request),
            Err(status) => Box::pin(async move { Ok(status.into_http()) }),
        }
    }
}
