//! Updates the member table from foca's member list, for the members that foca has reported on.
//!
//! Only these are examined: foca keeps its members in a list, and if a thousand members came up one after the other,
//! examining all of them each time would mean a million steps.

use std::{collections::HashSet, net::SocketAddr, time::Duration};

use foca::State;

use super::{FETCH_TURNS, Presence, Protocol};
use crate::{identity::Identity, member::DepartureFacts};

/// The addresses of members that the table may not reflect yet. At most as many as foca has members.
#[derive(Debug, Default)]
pub(crate) struct PendingUpdates {
    addresses: HashSet<SocketAddr>,
}

impl PendingUpdates {
    /// Records that foca has reported on the member at this address.
    pub fn note(&mut self, address: SocketAddr) {
        self.addresses.insert(address);
    }
}

impl Protocol {
    /// Updates the table from foca. Returns false if there was nothing to do.
    pub(crate) fn apply_pending_updates(&mut self, now: Duration) -> bool {
        let noted = std::mem::take(&mut self.pending_updates.addresses);
        if noted.is_empty() {
            return false;
        }

        let own = *self.foca.identity();
        // Always examine this node's own address, because foca does not report another process there.
        let wanted = |address: SocketAddr| address == own.address || noted.contains(&address);
        let members = self.foca.iter_membership_state().filter(|member| wanted(member.id().address));
        let members: Vec<_> = members.map(|member| (*member.id(), member.state() == State::Down)).collect();
        for (identity, down) in members {
            if identity.address != own.address {
                self.update_member(now, identity, down);
            } else if identity.order() > own.order() && self.presence != Presence::Left {
                self.advance_generation(now, identity);
            }
        }

        let size = self.foca.num_members() + 1;
        if size != self.sized_for {
            self.sized_for = size;
            if let Err(error) = self.foca.set_config(self.timing.foca(size)) {
                tracing::debug!(%error, size, "cannot adapt the failure detector to the pool size");
            }
        }
        true
    }

    fn update_member(&mut self, now: Duration, identity: Identity, down: bool) {
        if self.table.observe(identity, DepartureFacts { down, ..DepartureFacts::default() }, now) {
            self.forward_departure(identity);
        }
        if !down && !self.table.describes(identity) {
            self.missing_descriptions.entry(identity.address).or_insert(now + self.timing.gossip * FETCH_TURNS);
        }
    }
}
