//! The part of anti-entropy that bridges a restart: it adopts the registrations of an earlier process, and writes a
//! checkpoint for the next one.
//!
//! The checkpoint is the index from which the registry has all registrations of this host. With it, a process without
//! servers knows whether its stored state is complete (`Agent::loaded`).

use std::time::Duration;

use lictor_registry::{model::Index, state::Topic};
use tokio::time::Instant;

use super::AntiEntropy;
use crate::{host_file::Registered, proof::Leniency};

/// How long after the last new or removed registration the host's file records them as complete.
pub(super) const CHECKPOINT_DELAY: Duration = Duration::from_millis(500);

impl AntiEntropy {
    /// Without a leader, restores registrations from the last known state.
    pub(super) fn adopt_last_known(&mut self) {
        let inner = &self.agent.inner;
        let last_known = inner.reader.base();
        if last_known.index() > Index(0) && !inner.backend.contact().known_leader {
            self.agent.change(|local| local.adopt_last_known(&last_known, Instant::now()));
        }
    }

    /// Restores registrations from the view, which must be current, and allows writes from now on.
    pub(super) fn adopt(&mut self) {
        let inner = &self.agent.inner;
        self.agent.change(|local| local.adopt(&inner.reader.base(), Instant::now()));
        self.adopted = true;
        inner.adopted.send_replace(true);
        self.next_full_comparison = Instant::now();
        self.checkpoint_at = Some(Instant::now() + CHECKPOINT_DELAY);
    }

    /// Records in the host's file that the registry has all registrations with their proofs. Postpones that while
    /// writes are under way.
    pub(super) async fn checkpoint(&mut self) {
        let inner = &self.agent.inner;
        let is_needed = self.checkpoint_at.take().is_some();
        let Some((file, _)) = inner.host_file.get().filter(|_| is_needed) else { return };

        let base = inner.reader.base();
        if !self.in_flight.is_empty() || self.outage.is_some() || self.unseen.is_some() {
            self.checkpoint_at = Some(Instant::now() + CHECKPOINT_DELAY);
            return;
        }

        let registered = Registered::Since(base.index_of(&Topic::Node(inner.node.name.key())).min(base.index()));
        file.update(|content| {
            content.leniency = Leniency::Strict;
            content.registered = registered;
        })
        .await;
    }
}
