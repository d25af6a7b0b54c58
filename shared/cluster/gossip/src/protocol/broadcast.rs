//! Lictor's own items in foca's packets, next to foca's member updates: descriptions, notices,
//! departures, user events and failed probes.
//!
//! [`Relay`] is foca's broadcast handler. It passes each received item to the protocol, which merges it and, if it is
//! new, queues it again for others. A new kind of item is a new variant; nodes that do not know it drop it.

use std::{net::SocketAddr, sync::mpsc};

use foca::{BroadcastHandler, Incarnation, Invalidates};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{
    identity::{Identity, is_reachable},
    limits::MAX_BROADCAST_BYTES,
    member::{DepartureFacts, Record},
    user_event::UserEvent,
    wire,
};

/// One item of the dissemination queue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Broadcast {
    /// A member's description of itself.
    Description(Record),
    /// A member has a description that is too large for a packet; fetch it over TCP.
    Notice {
        identity: Identity,
        revision: u64,
    },
    /// An identity leaves or was forced to leave. The facts are merged with the known ones.
    Departure {
        identity: Identity,
        facts: DepartureFacts,
    },
    Event(UserEvent),
    /// A probe of `identity` by the member at `by` has failed.
    Suspicion {
        identity: Identity,
        incarnation: Incarnation,
        by: SocketAddr,
    },
}

impl Broadcast {
    /// The description of `record`, or a notice if the description is too large for a packet.
    pub fn describing(record: &Record) -> Self {
        let description = Self::Description(record.clone());
        if description.encode().len() <= MAX_BROADCAST_BYTES {
            description
        } else {
            Self::Notice { identity: record.identity, revision: record.revision }
        }
    }

    pub fn encode(&self) -> Vec<u8> {
        wire::encode(self)
    }

    /// Returns `None` for an item of unknown kind or format, or with an invalid member.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let item: Self = postcard::from_bytes(bytes).ok()?;
        let good = match &item {
            Self::Description(record) => record.check().is_ok(),
            Self::Notice { identity, .. } | Self::Departure { identity, .. } => identity.is_plausible(),
            Self::Event(event) => event.is_plausible(),
            Self::Suspicion { identity, by, .. } => identity.is_plausible() && is_reachable(*by),
        };
        good.then_some(item)
    }

    fn key(&self) -> Key {
        match self {
            Self::Description(record) => Key::Member { address: record.identity.address, departs: false },
            Self::Notice { identity, .. } => Key::Member { address: identity.address, departs: false },
            Self::Departure { identity, .. } => Key::Member { address: identity.address, departs: true },
            Self::Event(event) => Key::Event(event.id),
            Self::Suspicion { identity, by, .. } => Key::Suspicion { of: identity.address, by: *by },
        }
    }
}

/// The key of a queued item, which replaces an older item with the same key. So the queue has at most two items per
/// address, plus the events and suspicions that the protocol queues.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Key {
    Member { address: SocketAddr, departs: bool },
    Event(Uuid),
    Suspicion { of: SocketAddr, by: SocketAddr },
}

impl Invalidates for Key {
    fn invalidates(&self, other: &Self) -> bool {
        self == other
    }
}

/// Foca's broadcast handler: forwards received items and accepts those that the protocol queues.
#[derive(Debug)]
pub(crate) struct Relay {
    received: mpsc::Sender<Broadcast>,
}

impl Relay {
    /// Creates the handler and the receiver for its items. The receiver is drained after
    /// every packet, which limits its length.
    pub fn new() -> (Self, mpsc::Receiver<Broadcast>) {
        let (received, items) = mpsc::channel();
        (Self { received }, items)
    }
}

impl BroadcastHandler<Identity> for Relay {
    type Key = Key;
    type Error = !;

    fn receive_item(&mut self, data: &[u8], sender: Option<&Identity>) -> Result<Option<Key>, !> {
        let Some(item) = Broadcast::decode(data) else { return Ok(None) };
        if sender.is_none() {
            return Ok(Some(item.key()));
        }
        // Cannot fail: the foca instance that owns this handler is dropped before the receiver.
        let _ = self.received.send(item);
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(tag_bytes: usize) -> Record {
        let identity = Identity { address: SocketAddr::from(([10, 0, 0, 1], 8301)), generation: 7, renewal: 0 };
        let tags = [("tag".to_owned(), "x".repeat(tag_bytes))].into();
        Record { name: "node-a".into(), identity, tags, revision: 3, facts: DepartureFacts::default(), age_s: 0 }
    }

    #[test]
    fn a_description_that_would_fill_a_packet_becomes_a_notice() {
        for (tag_bytes, whole) in [(10, true), (700, true), (1000, false), (4000, false)] {
            let item = Broadcast::describing(&record(tag_bytes));
            assert_eq!(matches!(item, Broadcast::Description(_)), whole, "{tag_bytes} bytes of tags");
            assert!(item.encode().len() <= MAX_BROADCAST_BYTES);
            assert_eq!(Broadcast::decode(&item.encode()), Some(item));
        }
    }

    #[test]
    fn unknown_cut_and_impossible_items_are_dropped() {
        let good = Broadcast::describing(&record(10)).encode();
        let mut unknown = good.clone();
        unknown[0] = 77;
        let nameless = Broadcast::Description(Record { name: String::new(), ..record(10) }).encode();
        let oversized = Broadcast::Description(record(5000)).encode();
        for bytes in [&unknown[..], &good[..good.len() - 1], &nameless, &oversized, b""] {
            assert_eq!(Broadcast::decode(bytes), None);
        }
    }
}
