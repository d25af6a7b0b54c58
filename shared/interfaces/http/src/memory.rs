//! Counts the memory of open requests against their clients' shares.
//!
//! Requests that other nodes forward have a separate capacity, so the clients of a server cannot displace those of its sidecars.
//! `tests/system/access/capacity/` compares these estimates with the growth of the process.

use std::net::IpAddr;

use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt;
use hyper::body::Body;
use lictor_backend::{ByteStream, Fetch, Fetched};
use lictor_net::limits::{Capacity, Claimant, Exhausted, Lease};
use lictor_telemetry::metrics::ExceededLimit;

use crate::{
    Failure,
    answer::{Answer, with_lease},
    cache::shared_body::SharedBody,
    route::{Origin, Request},
};

/// The bytes of a stream of HTTP/2 with its task.
const STREAM_BYTES: usize = 4 << 10;
/// The bytes of a handler that waits.
const HANDLER_BYTES: usize = 6 << 10;
/// The bytes at either end of a call between two nodes.
const CALL_BYTES: usize = 12 << 10;
/// The bytes of a parsed parameter or header, without its text.
const PAIR_BYTES: usize = 128;
/// A response of up to this many bytes fits into what its stream counts.
const FREE_RESPONSE_BYTES: usize = 1024;
/// The same for a response that is repeated from a cache. Counting the usual ones would slow down the fastest lookups.
const FREE_REPEATED_BYTES: usize = 16 << 10;
/// The most bytes of a streamed response that wait here for its client: the current piece, and the window of the call to a server.
const STREAMED_BYTES: usize = 768 << 10;
/// A body that is collected and converted is in memory up to this many times.
const COLLECTED_EXPANSION: usize = 4;
/// A parsed filter takes up to this many times the bytes of its text.
const FILTER_EXPANSION: usize = 12;

/// The memory for the requests of a node.
#[derive(Debug)]
pub(crate) struct RequestMemory {
    clients: Capacity,
    forwarded: Capacity,
    /// For bodies that may exceed the share of a client, such as all checks of a million instances. Only the budget limits it.
    pub(super) large: Capacity,
}

impl RequestMemory {
    pub fn new(bytes_per_client: usize) -> Self {
        Self {
            clients: Capacity::memory(ExceededLimit::HttpMemory, bytes_per_client),
            forwarded: Capacity::memory(ExceededLimit::ForwardedMemory, bytes_per_client),
            large: Capacity::memory(ExceededLimit::HttpResponses, usize::MAX),
        }
    }

    /// Counts a stream of HTTP/2. With HTTP/1, the limit on connections covers this part.
    pub fn stream<B>(&self, claimant: Claimant, request: &http::Request<B>) -> Result<Lease, Exhausted> {
        let target = request.uri().path_and_query().map_or(0, |target| target.as_str().len());
        let headers = request.headers().iter().map(|(name, value)| PAIR_BYTES + name.as_str().len() + value.len());
        self.clients.take(claimant, STREAM_BYTES + target + headers.sum::<usize>())
    }

    /// Counts the execution of a client's request, without its body.
    pub fn handler(&self, claimant: Claimant, target: &str, waits: bool) -> Result<Lease, Exhausted> {
        self.clients.take_for(claimant, HANDLER_BYTES + parsed_bytes(target), waits)
    }

    /// Counts a request that another node has sent. `is_passed_on`: it goes to another datacenter.
    pub fn forwarded(&self, fetch: &Fetch, is_passed_on: bool) -> Result<Lease, Exhausted> {
        let work = if is_passed_on { CALL_BYTES } else { HANDLER_BYTES };
        let content = parsed_bytes(&fetch.path_and_query) + 2 * (fetch.body.len() + fetch.token.expose().len());
        self.forwarded.take_for(fetch.claimant, CALL_BYTES + work + content, fetch.is_blocking())
    }

    /// Counts a call to another node on behalf of a request.
    pub fn call(&self, request: &Request, waits: bool) -> Result<Lease, Exhausted> {
        let content = 2 * (request.target.len() + request.token.expose().len());
        self.of(request.origin).take_for(request.claimant, CALL_BYTES + content, waits)
    }

    /// Counts the response to a read until it is sent. A body that clients share counts for the first of them.
    pub fn response(&self, origin: Origin, claimant: Claimant, answer: Answer) -> Result<Answer, Failure> {
        let Some(length) = answer.length().filter(|length| *length > FREE_RESPONSE_BYTES) else { return Ok(answer) };
        if answer.large_body().is_some() {
            return answer.counted(|_| self.large.take(claimant, length)).map_err(Failure::TooManyLargeResponses);
        }

        Ok(answer.counted(|body| {
            let bytes = body.map_or(length.min(STREAMED_BYTES), SharedBody::weight_bytes);
            self.of(origin).take(claimant, bytes)
        })?)
    }

    /// As [`Self::response`], for a client's read that is answered without being parsed.
    pub fn repeated_response(&self, peer: Option<IpAddr>, answer: Answer) -> Result<Answer, Failure> {
        if answer.length().is_some_and(|length| length <= FREE_REPEATED_BYTES) {
            return Ok(answer);
        }
        self.response(Origin::Client, Claimant::client(peer), answer)
    }

    /// Counts a streamed response on its way from another datacenter to a sidecar.
    pub fn passed_on(&self, claimant: Claimant, mut fetched: Fetched) -> Result<Fetched, Failure> {
        if let Some(rest) = fetched.rest.take() {
            let lease = self.forwarded.take(claimant, fetched.body_bytes().min(STREAMED_BYTES))?;
            fetched.rest = Some(ByteStream::new(with_lease(rest, lease)));
        }
        Ok(fetched)
    }

    /// Counts a body of this length before this agent collects it.
    pub fn collected(&self, claimant: Claimant, length: Option<usize>) -> Result<Lease, Failure> {
        let bytes = length.unwrap_or(0).saturating_mul(COLLECTED_EXPANSION);
        self.large.take(claimant, bytes).map_err(Failure::TooManyLargeResponses)
    }

    fn of(&self, origin: Origin) -> &Capacity {
        if origin == Origin::Client { &self.clients } else { &self.forwarded }
    }
}

/// The bytes of a target as text, as parameters, and as the handler's parsed values.
fn parsed_bytes(target: &str) -> usize {
    let pair_bytes = |pair: &str| {
        let may_be_filter = pair.split_once('=').is_some_and(|(name, _)| name == "filter" || name.contains('%'));
        PAIR_BYTES + pair.len() * if may_be_filter { FILTER_EXPANSION } else { 3 }
    };
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    4 * path.len() + query.split('&').map(pair_bytes).sum::<usize>()
}

/// Adds a part of a body to a lease. A body is in memory twice: as received, and decoded or forwarded.
pub(crate) fn count_body(lease: &mut Lease, bytes: usize) -> Result<(), Exhausted> {
    lease.grow(2 * bytes, ExceededLimit::HttpBodies)
}

/// Receives a complete body of at most `limit` bytes. It is counted as it arrives, so a client that announces a large body without
/// sending it uses little.
pub(crate) async fn receive<B>(mut body: B, limit: usize, lease: &mut Lease) -> Result<Bytes, Failure>
where
    B: Body<Data = Bytes, Error: std::fmt::Display> + Unpin,
{
    if body.size_hint().lower() > limit as u64 {
        return Err(Failure::TooLarge(limit));
    }

    // A copy, because a part of the connection's buffer would keep all of it.
    let mut whole = BytesMut::new();
    while let Some(frame) = body.frame().await {
        let broken = |error| Failure::BadRequest(format!("The request body was not received completely: {error}"));
        let Ok(data) = frame.map_err(broken)?.into_data() else { continue };
        if whole.len() + data.len() > limit {
            return Err(Failure::TooLarge(limit));
        }
        count_body(lease, data.len())?;
        whole.extend_from_slice(&data);
    }
    Ok(whole.freeze())
}

#[cfg(test)]
mod tests {
    use http::StatusCode;
    use http_body_util::{Full, StreamBody};
    use hyper::body::Frame;

    use super::*;

    #[tokio::test]
    async fn bodies_count_against_the_share_of_their_client() {
        let memory = RequestMemory::new(5 << 20);
        let send = async |claimant, bytes| {
            let mut lease = memory.handler(claimant, "/", false).unwrap();
            let body = receive(Full::new(Bytes::from(vec![7; bytes])), 1 << 20, &mut lease).await?;
            assert_eq!(body.len(), bytes);
            Ok::<_, Failure>(lease)
        };
        let client = Claimant::client(None);
        let held = [send(client, 1 << 20).await.unwrap(), send(client, 1 << 20).await.unwrap()];
        assert_eq!(send(client, 1 << 20).await.unwrap_err().status(), StatusCode::TOO_MANY_REQUESTS);
        assert!(send(client, 16 << 10).await.is_ok(), "small requests continue");
        assert!(send(Claimant::AGENT, 1 << 20).await.is_ok(), "other clients continue");

        drop(held);
        assert!(send(client, 1 << 20).await.is_ok());
        assert_eq!(send(client, 2 << 20).await.unwrap_err(), Failure::TooLarge(1 << 20));
    }

    #[test]
    fn a_cached_response_counts_once_while_any_client_receives_it() {
        let memory = RequestMemory::new(1 << 20);
        let cached = Answer::json(vec![7; 100_000].into());
        let send = || memory.repeated_response(None, cached.try_clone().unwrap()).unwrap().into_response(false);

        let first = send();
        let second = send();
        drop(first);
        assert_eq!(memory.clients.used(), 150_000);
        drop(second);
        assert_eq!(memory.clients.used(), 0);
    }

    #[test]
    fn a_relayed_response_counts_its_buffers_until_it_is_dropped() {
        let memory = RequestMemory::new(1 << 20);
        let relay = || {
            let fetched = Fetched { rest: Some(ByteStream::default()), rest_bytes: 1 << 30, ..Fetched::default() };
            memory.response(Origin::Client, Claimant::AGENT, fetched.into()).map(|answer| answer.into_response(false))
        };

        let first = relay().unwrap();
        assert_eq!(relay().err().unwrap().status(), StatusCode::TOO_MANY_REQUESTS);
        drop(first);
        assert!(relay().is_ok());
    }

    #[tokio::test]
    async fn a_body_in_pieces_is_put_together() {
        let mut lease = RequestMemory::new(1 << 20).handler(Claimant::AGENT, "/", false).unwrap();
        let piece = |piece| Ok::<_, std::io::Error>(Frame::data(Bytes::from(piece)));
        let body = || StreamBody::new(futures_util::stream::iter(["a", "", "bc", "d"].map(piece)));
        assert_eq!(receive(body(), 4, &mut lease).await.unwrap(), "abcd");
        assert_eq!(receive(body(), 3, &mut lease).await.unwrap_err(), Failure::TooLarge(3));
    }
}
