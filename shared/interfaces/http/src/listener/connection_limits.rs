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
use crate::Failure;

/// What a connection counts in the memory budget: its buffers, without its requests.
const CONNECTION_BYTES: usize = 32 << 10;
/// Limit on concurrent rejections with a response. Above it, connections are just closed.
const REFUSALS: usize = 64;
/// Limit on the refusals over HTTP/2 whose text waits for its client. Above it, they have only a status.
const STREAM_REFUSALS: usize = 8192;

/// The resources in use. See the module documentation.
#[derive(Debug)]
pub struct ConnectionLimiter {
    connections: Capacity,
    refusals: Capacity,
    stream_refusals: Capacity,
    watches: Capacity,
    client_rates: Option<Buckets>,
    token_rates: Option<Buckets>,
}

impl ConnectionLimiter {
    /// Creates the permits and rate limits, with nothing in use yet.
    pub fn new(limits: &Limits) -> Self {
        let connections = share(Port::Http, limits.connections);
        let watches_per_client = limits.watches_per_client.unwrap_or(usize::MAX);
        Self {
            connections: Capacity::new(ExceededLimit::HttpConnections, connections, limits.connections_per_client)
                .weighing(CONNECTION_BYTES),
            refusals: Capacity::new(ExceededLimit::HttpConnections, REFUSALS, REFUSALS),
            stream_refusals: Capacity::new(ExceededLimit::HttpMemory, STREAM_REFUSALS, STREAM_REFUSALS / 2),
            watches: Capacity::measured(
                ExceededLimit::HttpWatches,
                usize::MAX,
                watches_per_client,
                &HTTP_WATCHING_CLIENTS,
            ),
            client_rates: limits.rate_per_client.map(Buckets::new),
            token_rates: limits.rate_per_token.map(Buckets::new),
        }
    }

    /// Acquires a permit for a connection.
    pub(crate) fn connection_permit(&self, peer: Option<IpAddr>) -> Result<Lease, Exhausted> {
        self.connections.take(Claimant::client(peer), 1)
    }

    /// Acquires a permit to tell a client why its connection is refused.
    pub(crate) fn refusal(&self, peer: Option<IpAddr>) -> Option<Lease> {
        self.refusals.take_if_free(Claimant::client(peer), 1)
    }

    /// Acquires a permit to tell a client why its request over HTTP/2 is refused.
    pub(crate) fn stream_refusal(&self, peer: Option<IpAddr>) -> Option<Lease> {
        self.stream_refusals.take_if_free(Claimant::client(peer), 1)
    }

    /// Applies the rate limits to a request. Costs nothing without rate limits.
    pub(crate) fn check_limits(&self, peer: Option<IpAddr>, head: &Parts) -> Result<(), Failure> {
        if let (Some(buckets), Some(peer)) = (&self.client_rates, peer) {
            take(buckets, &client(peer), Some(peer), "limits.http_rate_per_client")?;
        }
        let Some(buckets) = &self.token_rates else { return Ok(()) };
        let presented = Caller::token_in(&head.headers);
        let query = presented.is_empty().then(|| Query::parse(head.uri.query().unwrap_or_default()));
        let token = query.as_ref().map_or(presented, |query| query.get("token").unwrap_or_default());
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
        Failure::RateLimited { setting, retry_after_s: after.as_secs() + u64::from(after.subsec_nanos() > 0) }
    })
}
