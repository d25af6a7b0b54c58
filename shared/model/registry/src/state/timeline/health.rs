//! The health of a service's instances over time: their present checks, with the events undone one by one.

use std::{collections::HashMap, sync::Arc};

use lictor_base::time::Time;

use super::Incomplete;
use crate::{
    model::{
        Key, Status,
        timeline::{Action, Event, EventKind, Log, Place},
    },
    state::{Instance, StateWithKeys},
};

/// The worst state of an instance in a period.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Slot {
    /// The period is before the beginning of the events, or before a restore.
    Unknown,
    Unregistered,
    Registered(Status),
}

/// An instance with its states in equal periods, the oldest first.
#[derive(Debug)]
pub struct InstanceHealth {
    pub instance: Arc<Instance>,
    pub slots: Vec<Slot>,
}

/// An instance while its events are undone.
struct Replay {
    health: InstanceHealth,
    /// The time up to which the slots are not filled yet.
    until: Time,
    is_registered: bool,
    /// By folded ID.
    checks: HashMap<Key, Status>,
}

impl Replay {
    /// Notes that the instance has had its state from `since` on. The slots span `start` to `end`.
    fn fill(&mut self, since: Time, start: Time, end: Time) {
        let since = since.clamp(start, self.until);
        let slots = &mut self.health.slots;
        let count = slots.len() as u128;
        let length = u128::from(end.0 - start.0).max(1);
        let slot_of = |time: Time| (u128::from(time.0 - start.0) * count / length).min(count - 1) as usize;

        let worst = self.checks.values().copied().max().unwrap_or(Status::Passing);
        let state = if self.is_registered { Slot::Registered(worst) } else { Slot::Unregistered };
        // The states between the events of one command never existed.
        if since < self.until || self.until == end {
            slots[slot_of(since)..=slot_of(self.until)].iter_mut().for_each(|slot| *slot = state.max(*slot));
        }
        self.until = since;
    }

    fn undo(&mut self, event: &Event) {
        match (event.kind, event.action) {
            (EventKind::Service, Action::Added) => self.is_registered = false,
            (EventKind::Service, Action::Removed) => self.is_registered = true,
            _ if !event.id.is_empty() => {
                _ = self.checks.insert(Key::new(&event.id), event.was.unwrap_or(Status::Passing))
            }
            _ => {}
        }
    }
}

impl StateWithKeys {
    /// The health of a service's present instances in `slots` equal parts of a period that ends now. `slots` must not
    /// be 0.
    ///
    /// # Errors
    /// No timeline is recorded.
    pub fn health_over(
        &self,
        service: &str,
        period: (Time, Time),
        slots: usize,
    ) -> Result<Vec<InstanceHealth>, Incomplete> {
        let head = &self.timeline.head;
        let name = Key::new(service);
        head.exclusions.as_ref().ok_or(Incomplete::NotRecorded)?;
        let (start, end) = period;
        let start = start.min(end);
        let complete_since = head.forgotten[Log::Events as usize].max(head.restored);

        let mut by_node: HashMap<Key, Vec<Replay>> = HashMap::new();
        for instance in self.instances(service) {
            let checks = instance.checks.iter().map(|check| (check.id.key(), check.status)).collect();
            let health = InstanceHealth { instance: instance.clone(), slots: vec![Slot::Unknown; slots] };
            let replay = Replay { health, until: end, is_registered: true, checks };
            by_node.entry(instance.node.name.key()).or_default().push(replay);
        }

        let entries = self.timeline.entries(Log::Events, Place::END, complete_since.index, "");
        for entry in entries.take_while(|entry| entry.stamp.at.time > start) {
            let Some(event) = entry.event().filter(|event| event.service.is_empty() || event.service.key() == name)
            else {
                continue;
            };
            for replay in by_node.get_mut(&event.node.key()).into_iter().flatten() {
                if event.service_id.is_empty() || event.service_id.key() == replay.health.instance.service.id.key() {
                    replay.fill(entry.stamp.at.time, start, end);
                    replay.undo(event);
                }
            }
        }

        let mut replays: Vec<Replay> = by_node.into_values().flatten().collect();
        replays.iter_mut().for_each(|replay| replay.fill(complete_since.time, start, end));
        replays.sort_by_cached_key(|replay| {
            (replay.health.instance.node.name.key(), replay.health.instance.service.id.key())
        });
        Ok(replays.into_iter().map(|replay| replay.health).collect())
    }
}
