//! Assembles the set of instances from the messages of a watch. Does no I/O.

use std::{collections::BTreeMap, sync::Arc};

use lictor_proto::v1::{
    Instance, InstanceId, Position, ServiceState, WatchServiceResponse, watch_service_response::Event,
};

use crate::{
    assembly::{self, Assembly, SetChange, SetError},
    endpoints::InstanceKey,
};

/// The most instances accepted for one service. Far above the size of a real one.
const MAX_INSTANCES: usize = 1_000_000;

/// A set that is kept up to date across streams.
#[derive(Debug)]
pub struct Set {
    instances: BTreeMap<InstanceKey, Arc<Instance>>,
    state: ServiceState,
    assembly: Assembly<Instance, InstanceId>,
    /// The index of the last message in this stream.
    last_index: u64,
}

impl Default for Set {
    fn default() -> Self {
        Self {
            instances: BTreeMap::new(),
            state: ServiceState::Unspecified,
            assembly: Assembly::new(MAX_INSTANCES),
            last_index: 0,
        }
    }
}

impl Set {
    /// Prepares for a new stream. Drops incomplete parts from the previous one.
    pub fn begin(&mut self) {
        self.assembly.begin();
        self.last_index = 0;
    }

    /// The position from which a watch can resume. `None` without a set.
    pub fn position(&self) -> Option<Position> {
        self.assembly.position()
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

        let (state, event) = match message.event {
            Some(Event::Whole(part)) => {
                (part.state(), assembly::Event::Whole { entries: part.instances, complete: part.complete })
            }
            Some(Event::Delta(part)) => (
                part.state(),
                assembly::Event::Delta { upserted: part.upserted, removed: part.removed, complete: part.complete },
            ),
            Some(Event::Resumed(_)) => (self.state, assembly::Event::Resumed),
            Some(Event::Heartbeat(_)) => (self.state, assembly::Event::Heartbeat),
            None => (self.state, assembly::Event::Unknown),
        };
        self.assembly.take(position, event, |step| {
            if step.is_whole {
                self.instances.clear();
            }
            for id in &step.removed {
                self.instances.remove(&id.into());
            }
            self.instances.extend(step.upserted.into_iter().map(|one| (InstanceKey::of(&one), Arc::new(one))));
            self.state = state;
        })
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
        Event::Whole(ServiceInstances { instances, state: state.into(), complete, ..Default::default() })
    }

    fn delta(upserted: &[&str], removed: &[&str]) -> Event {
        Event::Delta(ServiceDelta {
            upserted: upserted.iter().map(|id| instance(id)).collect(),
            removed: removed.iter().map(|id| id_of(id)).collect(),
            state: ServiceState::Available.into(),
            complete: true,
            ..Default::default()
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
