//! The resources that clients of the HTTP interface currently use: connections, blocking queries, memory for bodies,
//! and request rates. All listeners of a node share them, so several listeners do not multiply a limit.
//!
//! This module only enforces the limits. `error` and `listener` have the responses.

use std::{hash::Hash, net::IpAddr, sync::Arc, time::Instant};

use bytes::{Bytes, BytesMut};
use http::request::Parts;
use http_body_util::BodyExt;
use hyper::body::Body;
use lictor_base::query::Query;
use lictor_config::http::Limits;
use lictor_net::limits::{
    Buckets, ClientPermit, ConnectionPermit, Full, PermitPool, PermitsByClient, Port, client, share,
};
use lictor_telemetry::metrics::{ExceededLimit, HTTP_WATCHING_CLIENTS};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::Caller;
use crate::{Failure, cache::large_responses::LargeResponses, log_interval::LogInterval};

/// Limit on the memory for the bodies of all concurrent requests, in bytes.
const BODIES_BYTES: usize = 64 * 1024 * 1024;
/// The part of each body that does not count towards the limit, in bytes.
const SMALL_BODY_BYTES: usize = 16 * 1024;
/// Limit on concurrent rejections with a response. Above it, connections are just closed.
const REFUSALS: usize = 64;
/// Limit on the concurrent requests of all connections with HTTP/2.
const STREAMS: usize = 32_768;

/// The resources in use. See the module documentation.
#[derive(Debug)]
pub struct ConnectionLimiter {
    places: PermitPool,
    streams: PermitPool,
    refusals: Arc<Semaphore>,
    watches: PermitsByClient,
    watches_per_client: usize,
    bodies: Arc<Semaphore>,
    pub(crate) large_responses: LargeResponses,
    of_client: Option<Buckets>,
    of_token: Option<Buckets>,
}

/// A received body with its permit for the memory.
#[derive(Debug, Default)]
pub(crate) struct ReceivedBody {
    pub body: Bytes,
    _room: Option<OwnedSemaphorePermit>,
}

impl ConnectionLimiter {
    /// Creates the permits and rate limits, with nothing in use yet.
    #[must_use]
    pub fn new(limits: &Limits) -> Self {
        Self {
            places: PermitPool::new(share(Port::Http, limits.connections), limits.connections_per_client),
            streams: PermitPool::new(STREAMS, usize::MAX),
            refusals: Arc::new(Semaphore::new(REFUSALS)),
            watches: PermitsByClient::measured(&HTTP_WATCHING_CLIENTS),
            watches_per_client: limits.watches_per_client.unwrap_or(usize::MAX),
            bodies: Arc::new(Semaphore::new(BODIES_BYTES)),
            large_responses: LargeResponses::default(),
            of_client: limits.rate_per_client.map(Buckets::new),
            of_token: limits.rate_per_token.map(Buckets::new),
        }
    }

    /// Acquires a permit for a connection.
    pub(crate) fn connection_permit(&self, peer: Option<IpAddr>) -> Result<ConnectionPermit, Full> {
        self.places.connection_permit(peer).inspect_err(|full| {
            let (limit, remedy) = match full {
                Full::All => (ExceededLimit::HttpConnections, "raise the limit on open files"),
                Full::OfClient => (ExceededLimit::HttpConnectionsOfClient, "raise limits.http_max_conns_per_client"),
            };
            limit.count();
            log_refusal("connections", peer, remedy);
        })
    }

    /// Acquires a permit for a request over HTTP/2.
    pub(crate) fn stream_permit(&self, peer: Option<IpAddr>) -> Result<ConnectionPermit, Failure> {
        self.streams.connection_permit(peer).map_err(|_| {
            ExceededLimit::HttpWatches.count();
            log_refusal("concurrent requests", peer, "spread the clients over more agents");
            Failure::TooManyStreams(STREAMS)
        })
    }

    /// Acquires a permit to send a rejection.
    pub(crate) fn refusal(&self) -> Option<OwnedSemaphorePermit> {
        self.refusals.clone().try_acquire_owned().ok()
    }

    /// Applies the rate limits to a request. Costs nothing without rate limits.
    pub(crate) fn check_limits(&self, peer: Option<IpAddr>, head: &Parts) -> Result<(), Failure> {
        if let (Some(buckets), Some(peer)) = (&self.of_client, peer) {
            take(buckets, &client(peer), "limits.http_rate_per_client")?;
        }
        let Some(buckets) = &self.of_token else { return Ok(()) };
        let shown = Caller::token_in(&head.headers);
        let query = shown.is_empty().then(|| Query::parse(head.uri.query().unwrap_or_default()));
        let token = query.as_ref().map_or(shown, |query| query.get("token").unwrap_or_default());
        if token.is_empty() { Ok(()) } else { take(buckets, &token, "limits.http_rate_per_token") }
    }

    /// Acquires a permit for a blocking query.
    pub(crate) fn watch(&self, peer: Option<IpAddr>) -> Result<ClientPermit, Failure> {
        self.watches.enter(peer, self.watches_per_client).ok_or_else(|| {
            ExceededLimit::HttpWatches.count();
            Failure::TooManyWatches(self.watches_per_client)
        })
    }

    /// Receives a complete body of at most `limit` bytes. Its memory is counted as data arrives, so a client that
    /// announces a large body without sending it uses little.
    pub(crate) async fn receive<B>(&self, mut body: B, limit: usize) -> Result<ReceivedBody, Failure>
    where
        B: Body<Data = Bytes, Error: std::fmt::Display> + Unpin,
    {
        if body.size_hint().lower() > limit as u64 {
            return Err(Failure::TooLarge(limit));
        }
        let (mut first, mut whole, mut room) = (Bytes::new(), BytesMut::new(), None::<OwnedSemaphorePermit>);
        let mut length = 0;
        while let Some(frame) = body.frame().await {
            let broken = |error| Failure::BadRequest(format!("The request body was not received completely: {error}"));
            let Ok(data) = frame.map_err(broken)?.into_data() else { continue };
            length += data.len();
            if length > limit {
                return Err(Failure::TooLarge(limit));
            }
            let wanted = length.saturating_sub(SMALL_BODY_BYTES).min(data.len());
            self.take_room(&mut room, wanted)?;
            if whole.is_empty() && first.is_empty() {
                first = data;
            } else {
                if whole.is_empty() {
                    whole.extend_from_slice(&std::mem::take(&mut first));
                }
                whole.extend_from_slice(&data);
            }
        }
        let body = if whole.is_empty() { first } else { whole.freeze() };
        Ok(ReceivedBody { body, _room: room })
    }

    fn take_room(&self, room: &mut Option<OwnedSemaphorePermit>, bytes: usize) -> Result<(), Failure> {
        if bytes == 0 {
            return Ok(());
        }
        let permits = u32::try_from(bytes).ok();
        let taken = permits.and_then(|permits| self.bodies.clone().try_acquire_many_owned(permits).ok());
        let taken = taken.ok_or_else(|| {
            ExceededLimit::HttpBodies.count();
            Failure::NoRoom(BODIES_BYTES)
        })?;
        match room {
            Some(room) => room.merge(taken),
            None => *room = Some(taken),
        }
        Ok(())
    }
}

fn log_refusal(what: &str, peer: Option<IpAddr>, remedy: &str) {
    static INTERVAL: LogInterval = LogInterval::seconds(60);
    if INTERVAL.is_over() {
        tracing::warn!(
            from = peer.map(|address| address.to_string()),
            "HTTP: refusing a client: too many {what} ({remedy})"
        );
    }
}

fn take(buckets: &Buckets, key: &impl Hash, setting: &'static str) -> Result<(), Failure> {
    buckets.take(key, Instant::now()).map_err(|after| {
        ExceededLimit::HttpRate.count();
        Failure::TooOften { setting, retry_after_s: after.as_secs() + u64::from(after.subsec_nanos() > 0) }
    })
}

#[cfg(test)]
mod tests {
    use http_body_util::{Full as Whole, StreamBody};
    use hyper::body::Frame;

    use super::*;

    #[tokio::test]
    async fn bodies_share_their_memory() {
        let connection_limiter = ConnectionLimiter::new(&Limits::default());
        let large = || Whole::new(Bytes::from(vec![7; 1 << 20]));
        let mut held = Vec::new();
        loop {
            match connection_limiter.receive(large(), 1 << 20).await {
                Ok(received) => {
                    assert_eq!(received.body.len(), 1 << 20);
                    held.push(received);
                }
                Err(failure) => {
                    assert_eq!(failure, Failure::NoRoom(BODIES_BYTES));
                    break;
                }
            }
        }
        assert!((64..=66).contains(&held.len()), "{}", held.len());
        let small = connection_limiter.receive(Whole::new(Bytes::from(vec![7; SMALL_BODY_BYTES])), 1 << 20).await;
        assert_eq!(small.unwrap().body.len(), SMALL_BODY_BYTES, "small requests continue");
        held.clear();
        assert!(connection_limiter.receive(large(), 1 << 20).await.is_ok());
        assert_eq!(connection_limiter.receive(large(), 1000).await.unwrap_err(), Failure::TooLarge(1000));
    }

    #[tokio::test]
    async fn a_body_in_pieces_is_put_together() {
        let connection_limiter = ConnectionLimiter::new(&Limits::default());
        let piece = |piece| Ok::<_, std::io::Error>(Frame::data(Bytes::from(piece)));
        let body = || StreamBody::new(futures_util::stream::iter(["a", "", "bc", "d"].map(piece)));
        assert_eq!(connection_limiter.receive(body(), 4).await.unwrap().body, "abcd");
        assert_eq!(connection_limiter.receive(body(), 3).await.unwrap_err(), Failure::TooLarge(3));
    }
}
