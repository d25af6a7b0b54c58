//! Reads the events. A flapping check is one event: the latest of its series, which has the count.

use std::collections::HashSet;

use lictor_base::time::Time;

use super::recording::SERIES_GAP_MS;
use crate::{
    model::{
        Index, Key,
        timeline::{Entry, Event, Log, Place, Series},
    },
    state::StateWithKeys,
};

impl StateWithKeys {
    /// The wanted events from a place back to those after an index, the newest first.
    pub fn events<'a>(
        &'a self,
        from: Place,
        after: Index,
        is_wanted: impl Fn(&Event) -> bool + 'a,
    ) -> impl Iterator<Item = Entry> + 'a {
        let mut flapping = HashSet::new();
        self.timeline.entries(Log::Events, self.end_of_series(from), after, "").filter(move |entry| {
            let Some(event) = entry.event().filter(|event| is_wanted(event)) else { return false };
            let is_superseded = event.series.is_some_and(|series| {
                let name = (event.node.key(), Key::new(&event.id), series.since.index);
                if series.is_flapping() { !flapping.insert(name) } else { flapping.contains(&name) }
            });
            !is_superseded && entry.place() <= from
        })
    }

    /// The place from which a scan sees whether the events up to `from` are superseded by a later event of a flapping
    /// check.
    fn end_of_series(&self, from: Place) -> Place {
        let last = (from != Place::END).then(|| self.timeline.entries(Log::Events, from, Index(0), "").next());
        let Some(last) = last.flatten() else { return from };
        let end = Time(last.stamp.at.time.0.saturating_add(u64::from(Series::FLAPPING - 1) * SERIES_GAP_MS));
        self.timeline.index_at(Log::Events, end, self.index).map_or(from, |index| Place::end_of(index).max(from))
    }
}
