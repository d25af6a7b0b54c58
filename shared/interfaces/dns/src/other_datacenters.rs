//! DNS queries that need a server: for other datacenters, and for data that this node's view lacks.
//!
//! An unreachable datacenter results in SERVFAIL, an unknown one in NXDOMAIN.

use std::time::Duration;

use lictor_acl::Credential;
use lictor_config::dns::Settings;
use lictor_consul_json::remote::RemoteRows;
use lictor_reads::{Lookup, LookupError, Reads};
use tokio::time::timeout;

use super::handler::{PendingRemoteQuery, Reply, Step};

/// Timeout of one query.
pub(super) const TIMEOUT: Duration = Duration::from_secs(3);

/// Returns the next step, within the time limit.
pub(super) async fn answer(query: PendingRemoteQuery, reads: &Reads, settings: &Settings) -> Option<Step> {
    // A search list makes `db.service.consul.consul`, and musl ends its search at a failure. Only a server can tell whether a datacenter
    // really has the name of the domain.
    let is_from_search_list = is_domain(&query.lookup.datacenter, settings);
    if is_from_search_list && reads.backend.leader().is_none() {
        return query.give_up().map(Reply::uncached);
    }
    match timeout(TIMEOUT, look_up(reads, &query.lookup, &reads.authority.dns_credential())).await {
        Ok(Ok(Some(rows))) => query.finish(&rows, settings),
        Ok(Err(_)) | Err(_) if !is_from_search_list => query.fail().map(Reply::uncached),
        _ => query.give_up().map(Reply::uncached),
    }
}

fn is_domain(datacenter: &str, settings: &Settings) -> bool {
    let mut domains = settings.alt_domain.iter().chain([&settings.domain]);
    domains.any(|domain| domain.iter().all(|label| label.eq_ignore_ascii_case(datacenter.as_bytes())))
}

pub(super) async fn look_up(
    reads: &Reads,
    lookup: &Lookup,
    token: &Credential,
) -> Result<Option<RemoteRows>, LookupError> {
    reads.look_up(lookup, token).await.inspect_err(|error| tracing::debug!(%error, ?lookup, "DNS: lookup failed"))
}
