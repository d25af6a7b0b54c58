//! A view of Raft's membership that does not keep the node alive.

use std::collections::BTreeMap;

use openraft::{async_runtime::WatchReceiver, metrics::RaftServerMetrics, type_config::alias::WatchReceiverOf};

use super::{RaftNode, ReadError};
use crate::raft::{ServerAddress, TypeConfig};

/// The voters and non-voters, as far as this server knows.
pub struct Members(WatchReceiverOf<TypeConfig, RaftServerMetrics<TypeConfig>>);

impl RaftNode {
    /// # Errors
    /// The node is stopping, or its storage has failed.
    pub async fn members(&self) -> Result<Members, ReadError> {
        // The metrics of a node that has just started are empty until it answers.
        self.is_initialized().await?;
        Ok(Members(self.inner.raft.server_metrics()))
    }
}

impl Members {
    /// By Raft ID.
    pub fn addresses(&self) -> BTreeMap<u64, ServerAddress> {
        self.0.borrow_watched().membership_config.nodes().map(|(id, address)| (*id, address.clone())).collect()
    }

    /// Whether this server is in no cluster yet.
    pub fn is_empty(&self) -> bool {
        self.0.borrow_watched().membership_config.nodes().next().is_none()
    }

    pub fn contains(&self, id: u64) -> bool {
        self.0.borrow_watched().membership_config.get_node(&id).is_some()
    }

    pub fn is_voter(&self, id: u64) -> bool {
        self.0.borrow_watched().membership_config.voter_ids().any(|voter| voter == id)
    }
}
