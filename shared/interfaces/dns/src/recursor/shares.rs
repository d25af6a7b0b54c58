//! Limits the queries for the recursors of one domain. Unanswered queries add up, so neither one client nor the names of one silent site
//! may take everything.

use lictor_net::limits::{Capacity, Claimant, Lease};
use lictor_telemetry::metrics::ExceededLimit;

use super::ForwardedQuery;

/// Limit on the distinct queries in flight, each with a socket. One client gets three quarters.
pub(super) const MAX_IN_FLIGHT: usize = 512;
/// Limit on those of one client for names with the same last two labels.
const MAX_OF_SITE: usize = 256;
/// Limit on the waiting queries of one client. All together get half as many more.
const MAX_WAITING: usize = 4096;

pub(super) struct Shares {
    waiting: Capacity,
    in_flight: Capacity,
    sites: Capacity,
}

impl Shares {
    pub fn new() -> Self {
        let capacity = |total, per_client| Capacity::new(ExceededLimit::DnsQueries, total, per_client);
        Self {
            waiting: capacity(MAX_WAITING + MAX_WAITING / 2, MAX_WAITING),
            in_flight: capacity(MAX_IN_FLIGHT, MAX_IN_FLIGHT),
            sites: capacity(MAX_IN_FLIGHT, MAX_OF_SITE),
        }
    }

    /// The permit to wait for a response.
    pub fn wait(&self, claimant: Claimant) -> Option<Lease> {
        self.waiting.take(claimant, 1).ok()
    }

    /// The permits to send a query.
    pub fn send(&self, query: &ForwardedQuery, claimant: Claimant) -> Option<[Lease; 2]> {
        Some([self.sites.take(claimant.part(query.site()), 1).ok()?, self.in_flight.take(claimant, 1).ok()?])
    }
}
