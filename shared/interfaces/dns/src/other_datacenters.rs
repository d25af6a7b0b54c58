//! DNS queries that need a server: for other datacenters, and for data that this node's view lacks.
//!
//! At most [`MAX_WAITING`] of one client run at a time; further ones get SERVFAIL immediately. An unreachable datacenter results
//! in SERVFAIL, an unknown one in NXDOMAIN.

use std::{sync::Arc, time::Duration};

use lictor_acl::Credential;
use lictor_config::dns::Settings;
use lictor_consul_json::remote::RemoteRows;
use lictor_net::limits::{Capacity, Claimant, Lease};
use lictor_reads::{Lookup, LookupError, Reads};
use lictor_telemetry::metrics::ExceededLimit;
use tokio::time::timeout;

use super::handler::PendingRemoteQuery;

/// Limit on the concurrent lookups of one client. All together get twice as many.
const MAX_WAITING: usize = 512;
/// Timeout of one query.
const LIMIT: Duration = Duration::from_secs(3);

/// Limits the lookups of all sockets. Cheap to clone.
#[derive(Clone)]
pub(super) struct RemoteLookups {
    reads: Arc<Reads>,
    permits: Capacity,
}

/// A permit for the lookups of one query.
pub(super) struct LookupPermit {
    pub reads: Arc<Reads>,
    _permit: Lease,
}

impl RemoteLookups {
    pub fn new(reads: Arc<Reads>) -> Self {
        Self { reads, permits: Capacity::new(ExceededLimit::DnsQueries, 2 * MAX_WAITING, MAX_WAITING) }
    }

    /// Acquires a permit; `None` if too many queries are waiting.
    pub fn query_permit(&self, claimant: Claimant) -> Option<LookupPermit> {
        Some(LookupPermit { _permit: self.permits.take(claimant, 1).ok()?, reads: self.reads.clone() })
    }
}

impl LookupPermit {
    /// Returns the response message, within the time limit.
    pub async fn reply(self, question: PendingRemoteQuery, settings: &Settings, by: Credential) -> Option<Vec<u8>> {
        match timeout(LIMIT, self.look_up(&question.lookup, &by)).await {
            Ok(Ok(Some(rows))) => question.finish(&rows, settings),
            Ok(Ok(None)) => question.give_up(),
            Ok(Err(_)) | Err(_) => question.fail(),
        }
    }

    pub async fn look_up(&self, lookup: &Lookup, by: &Credential) -> Result<Option<RemoteRows>, LookupError> {
        self.reads.look_up(lookup, by).await.inspect_err(|error| tracing::debug!(%error, ?lookup, "DNS: lookup failed"))
    }
}
