//! Waits for a copy of a service or a node, if this node copies only those that are used.

use std::{sync::Arc, time::Duration};

use lictor_registry::{
    state::{State, Topic},
    view::Reader,
};
use tokio::time::timeout;

use crate::{Backend, BackendError};

/// Time limit for a copy.
const LIMIT: Duration = Duration::from_secs(2);
/// The time limit without a known leader, because the servers are probably unreachable.
const LEADERLESS_LIMIT: Duration = Duration::from_millis(500);

impl dyn Backend + '_ {
    /// Returns a snapshot of this node's view (`reader`) with everything about a service or a node. On most nodes
    /// this is immediate; otherwise it takes a round trip to a server.
    ///
    /// # Errors
    /// [`BackendError::NoServers`] if no server sends it in time.
    pub async fn copy(&self, reader: &Reader, topic: &Topic) -> Result<Arc<State>, BackendError> {
        let limit = if self.contact().known_leader { LIMIT } else { LEADERLESS_LIMIT };
        timeout(limit, reader.copy(topic)).await.map_err(|_| BackendError::NoServers)
    }
}
