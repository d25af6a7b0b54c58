//! The part of anti-entropy that bridges a restart: it adopts the registrations of an earlier process, and writes a
//! checkpoint for the next one.
//!
//! The checkpoint is the index from which the registry has all registrations of this host. With it, a process without
//! servers knows whether its stored state is complete (`Agent::loaded`).

use std::time::Duration;

use lictor_registry::{model::Index, state::Topic};
use tokio::time::Instant;

use super::Sync;
use crate::{host_file::Registered, proof::Leniency};

/// How long after the last new or removed registration the host's file records them as complete.
pub(super) const SETTLE_DELAY: Duration = Duration::from_millis(500);

impl Sync {
    /// Without a leader, restores registrations from the last known state.
    pub(super) fn adopt_last_known(&mut self) {
        let inner = &self.agent.inner;
        let last_known = inner.reader.base();
        if last_known.index() > Index(0) && !inner.backend.contact().known_leader {
            self.agent.change(|local| local.adopt_last_known(&last_known, Instant::now()));
        }
    }

    pub(super) fn adopt(&mut self) {
        let inner = &self.agent.inner;
        self.agent.change(|local| local.adopt(&inner.reader.base(), Instant::now()));
        self.adopted = true;
        inner.adopted.send_replace(true);
        self.next_pass = Instant::now();
        self.settle_at = Some(Instant::now() + SETTLE_DELAY);
    }

    /// Records that the registry has all registrations with their proofs, unless writes are under way.
    pub(super) async fn settle(&mut self) {
        let inner = &self.agent.inner;
        let was_due = self.settle_at.take().is_some();
        let Some((file, _)) = inner.host_file.get().filter(|_| was_due) else { return };
        let base = inner.reader.base();
        if !self.flying.is_empty() || self.outage.is_some() || base.index() < self.floor {
            self.settle_at = Some(Instant::now() + SETTLE_DELAY);
            return;
        }
        let registered = Registered::Until(base.index_of(&Topic::Node(inner.node.name.key())).min(base.index()));
        file.update(|content| (content.leniency, content.registered) = (Leniency::Strict, registered)).await;
    }
}
