//! Looks for a smaller schedule that violates the same oracle. Runs are not deterministic, so the result is small, but
//! not always the smallest.

use std::{ops::Range, time::Duration};

use crate::schedule::Schedule;

/// Shorter pauses are not halved.
const SHORT_PAUSE: Duration = Duration::from_secs(2);

/// One way to make a schedule smaller.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Cut {
    Steps(Range<usize>),
    Features(Range<usize>),
    Clients(Range<usize>),
    LastDatacenter,
    TwoServers(usize),
    Sidecar(usize),
    HalfPause(usize),
}

/// `first_failing` runs some schedules, at most `jobs`, and returns the place of one that fails. `has_time` ends the search.
pub fn shrink(
    mut smallest: Schedule,
    jobs: usize,
    mut first_failing: impl FnMut(&[Schedule]) -> Option<usize>,
    has_time: impl Fn() -> bool,
) -> Schedule {
    let mut passed: Vec<Schedule> = Vec::new();
    // A cut that has passed once probably passes again, so the search continues with the next ones before it starts again.
    let mut position = 0;
    while has_time() {
        let cuts = cuts(&smallest);
        let order = (0..cuts.len()).map(|offset| (position + offset) % cuts.len());
        let candidates =
            order.map(|at| (at, cuts[at].apply(&smallest))).filter(|(_, schedule)| !passed.contains(schedule));
        let (positions, batch): (Vec<usize>, Vec<Schedule>) = candidates.take(jobs).unzip();
        let Some(&last) = positions.last() else { break };
        match first_failing(&batch) {
            Some(at) => (smallest, position) = (batch[at].clone(), positions[at]),
            None => {
                passed.extend(batch);
                position = last + 1;
            }
        }
    }
    smallest
}

/// Large cuts come first.
fn cuts(schedule: &Schedule) -> Vec<Cut> {
    let parts = |length: usize, count: usize| {
        let size = length.div_ceil(count).max(1);
        (0..length).step_by(size).map(move |start| start..length.min(start + size))
    };
    let mut cuts = Vec::from_iter((schedule.datacenters.len() > 1).then_some(Cut::LastDatacenter));
    for count in [1, 2, 4, usize::MAX] {
        cuts.extend(parts(schedule.steps.len(), count).map(Cut::Steps));
        cuts.extend(parts(schedule.features.len(), count).map(Cut::Features));
        cuts.extend(parts(schedule.clients.len(), count).map(Cut::Clients));
    }
    for (at, size) in schedule.datacenters.iter().enumerate() {
        cuts.extend((size.servers > 2).then_some(Cut::TwoServers(at)));
        cuts.extend((size.sidecars > 0).then_some(Cut::Sidecar(at)));
    }
    cuts.extend((0..schedule.steps.len()).filter(|&at| schedule.steps[at].pause > SHORT_PAUSE).map(Cut::HalfPause));
    let is_first = |(at, cut): &(usize, &Cut)| !cuts[..*at].contains(cut);
    cuts.iter().enumerate().filter(is_first).map(|(_, cut)| cut.clone()).collect()
}

impl Cut {
    fn apply(&self, schedule: &Schedule) -> Schedule {
        fn without<T: Copy, C: FromIterator<T>>(items: impl IntoIterator<Item = T>, range: &Range<usize>) -> C {
            items.into_iter().enumerate().filter(|(at, _)| !range.contains(at)).map(|(_, item)| item).collect()
        }
        let mut smaller = schedule.clone();
        match self {
            Self::Steps(range) => smaller.steps = without(smaller.steps, range),
            Self::Features(range) => smaller.features = without(smaller.features, range),
            Self::Clients(range) => smaller.clients = without(smaller.clients, range),
            Self::LastDatacenter => drop(smaller.datacenters.pop()),
            Self::TwoServers(at) => smaller.datacenters[*at].servers -= 2,
            Self::Sidecar(at) => smaller.datacenters[*at].sidecars -= 1,
            Self::HalfPause(at) => {
                smaller.steps[*at].pause =
                    Duration::from_millis(u64::try_from(smaller.steps[*at].pause.as_millis() / 2).unwrap_or(0))
            }
        }
        smaller.without_misfits()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schedule::{Action, Feature};

    #[test]
    fn only_what_the_failure_needs_is_left() {
        let fails = |schedule: &Schedule| {
            let actions = schedule.steps.iter().filter(|step| step.datacenter == 0).map(|step| step.action);
            schedule.has(Feature::Tls)
                && actions.skip_while(|action| *action != Action::Kill).any(|action| action == Action::Restore)
        };
        let large = (0..).map(Schedule::generate).find(fails).unwrap();
        let small = shrink(large, 3, |batch| batch.iter().position(fails), || true);
        assert_eq!(small.steps.iter().map(|step| step.action).collect::<Vec<_>>(), [Action::Kill, Action::Restore]);
        assert_eq!((small.features, small.clients.len()), ([Feature::Tls].into(), 0));
        assert_eq!(small.datacenters.iter().map(|size| size.servers + size.sidecars).sum::<usize>(), 1);
    }
}
