//! Assembles the set of instances from the messages of a watch. Does no I/O.

use std::{collections::BTreeMap, sync::Arc};

use lictor_proto::v1::{
    Instance, InstanceId, Position, ServiceState, WatchServiceResponse, watch_service_response::Event,
};

use crate::endpoints::InstanceKey;

/// The most instances accepted for one service. Far above the size of a real one.
const MAX_INSTANCES: usize = 1_000_000;

/// Why a stream cannot be continued.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum SetError {
    /// A delta arrived before the whole set.
    #[error("the agent sent a delta before the complete set")]
    OutOfPlace,
    /// The index has decreased.
    #[error("the agent's index went back from {had} to {found}")]
    WentBack { had: u64, found: u64 },
    /// The service exceeds the limit of instances.
    #[error("the service has more than {MAX_INSTANCES} instances")]
    TooLarge,
}

/// The effect of a message.
#[derive(Debug, PartialEq, Eq)]
pub enum SetChange {
    /// The set has changed.
    Changed,
    /// The set is unchanged and up to date.
    Same,
    /// The message was a part of a set or delta, or arrived before the set.
    Part,
}

/// A set that is kept up to date across streams.
#[derive(Debug, Default)]
pub struct Set {
    instances: BTreeMap<InstanceKey, Arc<Instance>>,
    state: ServiceState,
    position: Option<Position>,
    /// The received parts of an incomplete set or delta.
    pending: Pending,
    /// The index of the last message in this stream.
    last_index: u64,
    /// Whether this stream has sent the whole set, or has confirmed that it is known.
    has_whole_set: bool,
}

#[derive(Debug, Default)]
struct Pending {
    upserted: Vec<Instance>,
    removed: Vec<InstanceId>,
}

impl Set {
    /// Prepares for a new stream. Drops incomplete parts from the previous one.
    pub fn begin(&mut self) {
        self.pending = Pending::default();
        self.last_index = 0;
        self.has_whole_set = false;
    }

    /// The position from which a watch can resume. `None` without a set.
    pub fn position(&self) -> Option<Position> {
        self.position
    }

    /// The instances, sorted by key.
    pub fn instances(&self) -> impl Iterator<Item = (&InstanceKey, &Arc<Instance>)> {
        self.instances.iter()
    }

    /// The availability of the service.
    pub fn state(&self) -> ServiceState {
        self.state
    }

    /// Applies the next message of a stream.
    ///
    /// # Errors
    /// [`SetError`]. The set is then unchanged.
    pub fn take(&mut self, message: WatchServiceResponse) -> Result<SetChange, SetError> {
        let position = message.position.unwrap_or_default();
        if position.index < self.last_index {
            return Err(SetError::WentBack { had: self.last_index, found: position.index });
        }
        self.last_index = position.index;

        let change = match message.event {
            Some(Event::Whole(part)) => {
                let state = part.state();
                self.add(part.instances, Vec::new())?;
                self.finish(part.complete, state, true)
            }
            Some(Event::Delta(_)) if !self.has_whole_set => return Err(SetError::OutOfPlace),
            Some(Event::Delta(part)) => {
                let state = part.state();
                self.add(part.upserted, part.removed)?;
                self.finish(part.complete, state, false)
            }
            Some(Event::Resumed(_)) => {
                self.has_whole_set = true;
                SetChange::Same
            }
            Some(Event::Heartbeat(_)) if self.has_whole_set => SetChange::Same,
            // The first heartbeat arrives before the set. An unknown event is from a later version.
            Some(Event::Heartbeat(_)) | None => SetChange::Part,
        };

        // The digest is 0 before the set and in all parts except the last.
        if position.digest != 0 {
            self.position = Some(position);
        }
        Ok(change)
    }

    fn add(&mut self, upserted: Vec<Instance>, removed: Vec<InstanceId>) -> Result<(), SetError> {
        self.pending.upserted.extend(upserted);
        self.pending.removed.extend(removed);
        let reported = self.pending.upserted.len().max(self.pending.removed.len());
        if reported > MAX_INSTANCES { Err(SetError::TooLarge) } else { Ok(()) }
    }

    fn finish(&mut self, is_complete: bool, state: ServiceState, is_whole: bool) -> SetChange {
        if !is_complete {
            return SetChange::Part;
        }
        let Pending { upserted, removed } = std::mem::take(&mut self.pending);
        if is_whole {
            self.instances.clear();
        }
        for id in &removed {
            self.instances.remove(&id.into());
        }
        self.instances.extend(upserted.into_iter().map(|one| (InstanceKey::of(&one), Arc::new(one))));
        self.state = state;
        self.has_whole_set = true;
        SetChange::Changed
    }
}

#[cfg(test)]
mod tests {
    use lictor_proto::v1::{Heartbeat, Resumed, ServiceDelta, ServiceInstances};

    use super::*;

    fn message(index: u64, digest: u64, event: Event) -> WatchServiceResponse {
        WatchServiceResponse { position: Some(Position { index, digest }), event: Some(event) }
    }

    fn instance(id: &str) -> Instance {
        Instance { id: Some(id_of(id)), ..Instance::default() }
    }

    fn id_of(id: &str) -> InstanceId {
        InstanceId { node: "N".into(), instance: id.into() }
    }

    fn whole(ids: &[&str], complete: bool) -> Event {
        let state = if complete { ServiceState::Available } else { ServiceState::Unspecified };
        let instances = ids.iter().map(|id| instance(id)).collect();
        Event::Whole(ServiceInstances { instances, state: state.into(), complete })
    }

    fn delta(upserted: &[&str], removed: &[&str]) -> Event {
        Event::Delta(ServiceDelta {
            upserted: upserted.iter().map(|id| instance(id)).collect(),
            removed: removed.iter().map(|id| id_of(id)).collect(),
            state: ServiceState::Available.into(),
            complete: true,
        })
    }

    fn ids(set: &Set) -> Vec<&str> {
        set.instances().map(|(key, _)| key.instance.as_str()).collect()
    }

    #[test]
    fn a_set_is_swapped_in_whole_and_then_changed() {
        let mut set = Set::default();
        set.begin();
        assert_eq!(set.take(message(0, 0, Event::Heartbeat(Heartbeat::default()))), Ok(SetChange::Part));
        assert_eq!(set.position(), None);
        assert_eq!(set.take(message(5, 0, whole(&["B", "a"], false))), Ok(SetChange::Part));
        assert!(ids(&set).is_empty());
        assert_eq!(set.take(message(5, 7, whole(&["c"], true))), Ok(SetChange::Changed));
        assert_eq!(ids(&set), ["a", "b", "c"]);
        assert_eq!(set.take(message(6, 8, delta(&["d"], &["A"]))), Ok(SetChange::Changed));
        assert_eq!(ids(&set), ["b", "c", "d"]);
        assert_eq!(set.position(), Some(Position { index: 6, digest: 8 }));
    }

    #[test]
    fn a_stream_that_broke_off_leaves_the_set_as_it_was() {
        let mut set = Set::default();
        set.begin();
        set.take(message(5, 7, whole(&["a"], true))).unwrap();
        set.take(message(6, 0, whole(&["b"], false))).unwrap();
        set.begin();
        assert_eq!((ids(&set), set.position()), (vec!["a"], Some(Position { index: 5, digest: 7 })));
        set.take(message(9, 7, Event::Resumed(Resumed {}))).unwrap();
        set.take(message(10, 9, delta(&["c"], &[]))).unwrap();
        assert_eq!(ids(&set), ["a", "c"]);
    }

    #[test]
    fn inconsistent_messages_are_rejected() {
        let mut set = Set::default();
        set.begin();
        assert_eq!(set.take(message(5, 7, delta(&["a"], &[]))), Err(SetError::OutOfPlace));
        set.take(message(6, 7, whole(&[], true))).unwrap();
        let back = set.take(message(5, 7, whole(&["a"], true)));
        assert_eq!(back, Err(SetError::WentBack { had: 6, found: 5 }));
        assert!(ids(&set).is_empty());
    }
}
