//! The servers that this leader has allowed to leave. They still vote and answer until their removal.

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

use tokio::sync::MutexGuard;
use uuid::Uuid;

use super::RaftNode;

/// Longer than a server takes to leave the pool and to wait for its removal.
const DEPARTURE_LIMIT: Duration = Duration::from_secs(15);

/// The time of the permission, by node ID.
pub type Departures = HashMap<Uuid, Instant>;

impl RaftNode {
    /// The recent departures. The lock orders the decisions about further ones.
    pub async fn lock_departures(&self) -> MutexGuard<'_, Departures> {
        let mut departures = self.inner.departures.lock().await;
        departures.retain(|_, allowed| allowed.elapsed() < DEPARTURE_LIMIT);
        departures
    }
}
