//! The resources that clients of the HTTP interface currently use: connections, blocking queries,
//! and request rates. All listeners of a node share them, so several listeners do not multiply a limit.
//!
//! This module only enforces the limits. `error` and `listener` have the responses.

use std::{hash::Hash, net::IpAddr, time::Instant};

use http::request::Parts;
use lictor_base::query::Query;
use lictor_config::http::Limits;
use lictor_net::limits::{Buckets, Capacity, Claimant, Exhausted, Lease, Port, client, share};
use lictor_telemetry::metrics::{ExceededLimit, HTTP_WATCHING_CLIENTS};

use super::caller::Caller;
use crate::{Failure, cache::large_responses::LargeResponses};

/// Limit on concurrent rejections with a response. Above it, connections are just closed.
const REFUSALS: usize = 64;
/// Limit on the refusals over HTTP/2 whose text waits for its client. Above it, they have only a status.
const STREAM_REFUSALS: usize = 8192;

/// The resources in use. See the module documentation.
#[derive(Debug)]
pub struct ConnectionLimiter {
    places: Capacity,
    refusals: Capacity,
    stream_refusals: Capacity,
    watches: Capacity,
    pub(crate) large_responses: LargeResponses,
    of_client: Option<Buckets>,
    of_token: Option<Buckets>,
}

impl ConnectionLimiter {
    /// Creates the permits and rate limits, with nothing in use yet.
    pub fn new(limits: &Limits) -> Self {
        let connections = share(Port::Http, limits.connections);
        let watches_per_client = limits.watches_per_client.unwrap_or(usize::MAX);
        Self {
            places: Capacity::new(ExceededLimit::HttpConnections, connections, limits.connections_per_client),
            refusals: Capacity::new(ExceededLimit::HttpConnections, REFUSALS, REFUSALS),
            stream_refusals: Capacity::new(ExceededLimit::HttpMemory, STREAM_REFUSALS, STREAM_REFUSALS / 2),
            watches: Capacity::measured(
                ExceededLimit::HttpWatches,
                usize::MAX,
                watches_per_client,
                &HTTP_WATCHING_CLIENTS,
            ),
            large_responses: LargeResponses::default(),
            of_client: limits.rate_per_client.map(Buckets::new),
            of_token: limits.rate_per_token.map(Buckets::new),
        }
    }

    /// Acquires a permit for a connection.
    pub(crate) fn connection_permit(&self, peer: Option<IpAddr>) -> Result<Lease, Exhausted> {
        self.places.take(Claimant::client(peer), 1)
    }

    /// Acquires a permit to tell a client why its connection is refused.
    pub(crate) fn refusal(&self, peer: Option<IpAddr>) -> Option<Lease> {
        self.refusals.take_if_free(Claimant::client(peer), 1)
    }

    /// The same for a request over HTTP/2.
    pub(crate) fn stream_refusal(&self, peer: Option<IpAddr>) -> Option<Lease> {
        self.stream_refusals.take_if_free(Claimant::client(peer), 1)
    }

    /// Applies the rate limits to a request. Costs nothing without rate limits.
    pub(crate) fn check_limits(&self, peer: Option<IpAddr>, head: &Parts) -> Result<(), Failure> {
        if let (Some(buckets), Some(peer)) = (&self.of_client, peer) {
            take(buckets, &client(peer), Some(peer), "limits.http_rate_per_client")?;
        }
        let Some(buckets) = &self.of_token else { return Ok(()) };
        let shown = Caller::token_in(&head.headers);
        let query = shown.is_empty().then(|| Query::parse(head.uri.query().unwrap_or_default()));
        let token = query.as_ref().map_or(shown, |query| query.get("token").unwrap_or_default());
        if token.is_empty() { Ok(()) } else { take(buckets, &token, peer, "limits.http_rate_per_token") }
    }

    /// Acquires a permit for a blocking query.
    pub(crate) fn watch(&self, peer: Option<IpAddr>) -> Result<Lease, Exhausted> {
        self.watches.take(Claimant::client(peer), 1)
    }
}

fn take(buckets: &Buckets, key: &impl Hash, peer: Option<IpAddr>, setting: &'static str) -> Result<(), Failure> {
    buckets.take(key, Instant::now()).map_err(|after| {
        ExceededLimit::HttpRate.report(peer);
        Failure::TooOften { setting, retry_after_s: after.as_secs() + u64::from(after.subsec_nanos() > 0) }
    })
}
