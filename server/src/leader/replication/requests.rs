//! Lets another task wait until this datacenter has every revocation that the primary has made so far.
//!
//! A round reads the primary consistently. So a round that begins after a request, and skips no revocation, covers all earlier ones.
//! That needs no index of the primary, which would mean something else after a restore there.

use tokio::sync::watch;

/// A request for a round. Later ones are greater.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ticket(u64);

#[derive(Clone, Default)]
pub struct RoundRequests {
    requested: watch::Sender<Ticket>,
    served: watch::Sender<Ticket>,
}

impl RoundRequests {
    /// Starts a round as soon as the present one has ended.
    pub fn request(&self) -> Ticket {
        self.requested.send_modify(|last| last.0 += 1);
        self.last()
    }

    pub fn is_served(&self, ticket: Ticket) -> bool {
        *self.served.borrow() >= ticket
    }

    pub async fn until_served(&self, ticket: Ticket) {
        // It cannot fail, because `self` has a sender.
        drop(self.served.subscribe().wait_for(|served| *served >= ticket).await);
    }

    pub(super) fn last(&self) -> Ticket {
        *self.requested.borrow()
    }

    pub(super) async fn next_after(&self, ticket: Ticket) {
        drop(self.requested.subscribe().wait_for(|requested| *requested > ticket).await);
    }

    pub(super) fn serve(&self, ticket: Ticket) {
        self.served.send_replace(ticket);
    }

    /// For a datacenter that has nothing to replicate.
    pub(super) fn serve_all(&self) {
        self.serve(Ticket(u64::MAX));
    }
}
