//! Bounds the work of telling refused addresses their reason.

use std::{net::IpAddr, time::Duration};

use lictor_telemetry::metrics::ExceededLimit;
use tokio::time::timeout;

use crate::limits::{Capacity, Claimant};

/// The most connections of a port that get their reason at the same time.
const MAX_EXPLANATIONS: usize = 32;
/// The time for a handshake and the first requests.
const LIMIT: Duration = Duration::from_secs(2);

/// The refused connections of one port that are still open.
#[derive(Clone)]
pub struct Explanations(Capacity);

impl Explanations {
    /// Returns the task that runs `exchange` for a limited time, or `None` if the connection must be closed without a reason.
    pub fn admit<F: Future>(&self, peer: IpAddr, exchange: F) -> Option<impl Future<Output = ()> + use<F>> {
        let lease = self.0.take_if_free(Claimant::client(peer), 1)?;
        Some(async move {
            // A peer that does not listen is no concern of the operator.
            drop(timeout(LIMIT, exchange).await);
            drop(lease);
        })
    }
}

impl Default for Explanations {
    fn default() -> Self {
        Self(Capacity::new(ExceededLimit::Sources, MAX_EXPLANATIONS, MAX_EXPLANATIONS / 4))
    }
}
