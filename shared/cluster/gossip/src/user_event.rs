//! User events: small messages to all nodes, ordered by a Lamport clock (Lamport 1978).
//!
//! Each member keeps the latest events by time and ID. Which events are kept does not depend on the order of arrival,
//! so members that exchange their events end with the same ones. A dropped event is not accepted again.

use std::{collections::BTreeMap, sync::Arc};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::limits::{MAX_EVENT_BYTES, MAX_EVENT_TIME, MAX_EVENTS};

/// A message to the nodes whose name, services and tags match its filters.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserEvent {
    /// A unique ID, set when the event is fired.
    pub id: Uuid,
    pub name: String,
    /// Arbitrary data.
    pub payload: Vec<u8>,
    /// A regular expression for the node's name; empty: all nodes.
    pub node_filter: String,
    /// A regular expression for the name of a service on the node; empty: all nodes.
    pub service_filter: String,
    /// A regular expression for a tag of such a service; empty: any tag.
    pub tag_filter: String,
    /// The Lamport time, which is later than that of all events known to the sender.
    pub time: u64,
}

/// Why an event cannot be sent.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EventError {
    /// It has no name.
    #[error("User event missing name")]
    Nameless,
    /// It is too large to share a packet with other items.
    #[error("user event of {0} bytes exceeds the limit of {MAX_EVENT_BYTES} for name, payload and filters together")]
    TooLarge(usize),
    /// This node has left the pool.
    #[error("this node has left the pool; restart it to fire events")]
    Left,
}

impl UserEvent {
    pub(super) fn check(&self) -> Result<(), EventError> {
        let texts = [&self.name, &self.node_filter, &self.service_filter, &self.tag_filter];
        let bytes = self.payload.len() + texts.map(String::len).iter().sum::<usize>();
        match bytes {
            _ if self.name.is_empty() => Err(EventError::Nameless),
            0..=MAX_EVENT_BYTES => Ok(()),
            _ => Err(EventError::TooLarge(bytes)),
        }
    }

    /// Whether a received event is valid.
    pub(super) fn is_plausible(&self) -> bool {
        self.check().is_ok() && (1..=MAX_EVENT_TIME).contains(&self.time)
    }

    fn order_key(&self) -> (u64, Uuid) {
        (self.time, self.id)
    }
}

/// The latest events of a pool, at most [`MAX_EVENTS`].
#[derive(Debug, Default)]
pub(super) struct EventBuffer {
    time: u64,
    /// Events up to this position are ignored.
    ignored_until: (u64, Uuid),
    /// Whether the pool's time at the start of this process is known.
    has_start: bool,
    events: BTreeMap<(u64, Uuid), Arc<UserEvent>>,
}

impl EventBuffer {
    /// The latest known time.
    pub fn time(&self) -> u64 {
        self.time
    }

    /// Advances the clock to the time of some event.
    pub fn observe(&mut self, time: u64) {
        self.time = self.time.max(time.min(MAX_EVENT_TIME));
    }

    /// Ignores all events up to this time.
    pub fn ignore_until(&mut self, time: u64) {
        self.observe(time);
        self.ignored_until = self.ignored_until.max((self.time, Uuid::max()));
        self.has_start = true;
    }

    /// Takes the time of a member that knows the pool. An earlier process may have handled the events before the first such time.
    pub fn observe_pool(&mut self, time: u64) {
        if self.has_start { self.observe(time) } else { self.ignore_until(time) }
    }

    /// Sets the time of a new event and stores it.
    pub fn stamp(&mut self, event: UserEvent) -> Arc<UserEvent> {
        self.observe(self.time.saturating_add(1));
        let event = Arc::new(UserEvent { time: self.time, ..event });
        self.store(event.clone());
        event
    }

    /// Stores an event from another member. Returns `None` if it is known, too old or invalid.
    pub fn take(&mut self, event: UserEvent) -> Option<Arc<UserEvent>> {
        if !event.is_plausible() {
            return None;
        }
        self.observe(event.time);
        if event.order_key() <= self.ignored_until || self.events.contains_key(&event.order_key()) {
            return None;
        }
        let event = Arc::new(event);
        self.store(event.clone());
        Some(event)
    }

    fn store(&mut self, event: Arc<UserEvent>) {
        self.events.insert(event.order_key(), event);
        while self.events.len() > MAX_EVENTS
            && let Some((order_key, _)) = self.events.pop_first()
        {
            self.ignored_until = self.ignored_until.max(order_key);
        }
    }

    /// All stored events, oldest first.
    pub fn events(&self) -> impl Iterator<Item = &Arc<UserEvent>> {
        self.events.values()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(time: u64, id: u128) -> UserEvent {
        UserEvent { id: Uuid::from_u128(id), name: "deploy".into(), time, ..UserEvent::default() }
    }

    #[test]
    fn events_are_taken_once_in_any_order_and_the_latest_are_kept() {
        let many: Vec<_> = (1..=300).map(|time| event(time, u128::from(time))).collect();
        let mut forwards = EventBuffer::default();
        let mut backwards = EventBuffer::default();
        for event in &many {
            assert!(forwards.take(event.clone()).is_some());
            assert!(forwards.take(event.clone()).is_none(), "known");
        }
        for event in many.iter().rev() {
            backwards.take(event.clone());
        }
        assert!(forwards.events().eq(backwards.events()));
        assert_eq!(forwards.events().count(), MAX_EVENTS);
        assert!(forwards.take(event(44, 44)).is_none(), "removed before");
        assert_eq!((forwards.time(), forwards.stamp(event(0, 9)).time), (300, 301));
    }

    #[test]
    fn impossible_events_change_nothing() {
        let mut buffer = EventBuffer::default();
        let nameless = UserEvent { name: String::new(), ..event(1, 1) };
        let large = UserEvent { payload: vec![0; MAX_EVENT_BYTES], ..event(1, 1) };
        for event in [event(0, 1), event(MAX_EVENT_TIME + 1, 1), event(u64::MAX, 1), nameless, large] {
            assert!(buffer.take(event).is_none());
        }
        assert_eq!((buffer.time(), buffer.events().count()), (0, 0));
        buffer.observe(u64::MAX);
        assert!(
            buffer.stamp(event(0, 2)).is_plausible(),
            "the clock has reached its maximum, but events are still accepted"
        );
    }

    #[test]
    fn new_member_ignores_earlier_events() {
        let mut buffer = EventBuffer::default();
        buffer.ignore_until(7);
        assert!(buffer.take(event(7, 1)).is_none());
        assert!(buffer.take(event(8, 1)).is_some());
    }
}
