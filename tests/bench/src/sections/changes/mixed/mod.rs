//! Deployments, logins, locks, deletions and watchers in one cluster, by turns with a cluster that has a tenth of the data and of the
//! watchers. The answers have the same size in both, so their costs should be about equal.

mod site;
mod watchers;

use std::{
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread,
    time::{Duration, Instant},
};

use self::site::{Event, Site};
use crate::{
    figure::Figure,
    processor::{Processes, Work},
    sections::{Effort, in_turn},
};

/// The sizes, as multiples of [`site::ROWS`].
const SCALES: [usize; 2] = [1, 10];
/// The budget of a cost at the larger size, as a multiple of that at the smaller one.
const MAX_GROWTH: f64 = 2.0;
const TURN: Duration = Duration::from_secs(2);
const LOADS: [(&str, &[Event]); 5] = [
    ("a deployment", &[Event::Deployment]),
    ("a login", &[Event::Login]),
    ("a lock", &[Event::Lock]),
    ("a deletion", &[Event::Deletion]),
    ("an event while all four kinds run", &[Event::Deployment, Event::Login, Event::Lock, Event::Deletion]),
];

/// Runs the section.
pub fn run(effort: Effort, give: &mut dyn FnMut(Figure)) {
    let sites = SCALES.map(Site::start);
    let [usual, large] = &sites;
    let has_ended = AtomicBool::new(false);
    thread::scope(|scope| {
        let _ending = EndOnDrop(&has_ended);
        sites.iter().for_each(|site| watchers::start(scope, site, &has_ended));

        for (what, events) in LOADS {
            let turn = |is_large| measure(if is_large { large } else { usual }, events);
            let (work, reference, note) = in_turn(effort.choose(1, 5), turn);
            let [cost, reference] = [work, reference].map(|work| 1000.0 / work.per_cpu_second());
            let figure = Figure::new(what, cost, "CPU-ms").at_most(MAX_GROWTH * reference).noted(note);
            give(Figure { reference: Some(reference), ..figure });
        }
    });

    give(count("failed requests", sites.iter().flat_map(Site::failures)));
    give(count("watchers that return without a change", sites.iter().flat_map(Site::needless_returns)));
}

/// Ends the watchers, also after a panic.
struct EndOnDrop<'a>(&'a AtomicBool);

impl Drop for EndOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
    }
}

/// Repeats each event in its own thread.
fn measure(site: &Site, events: &[Event]) -> (Work, String) {
    let end = Instant::now() + TURN;
    let repeat = |event| (0..).take_while(|_| Instant::now() < end).filter(|_| site.perform(event)).count();
    let work = Processes::of(&site.cluster).during(|| {
        thread::scope(|scope| {
            let callers: Vec<_> = events.iter().map(|event| scope.spawn(move || repeat(*event))).collect();
            callers.into_iter().map(|caller| caller.join().expect("a caller does not panic") as f64).sum()
        })
    });
    let note = format!("{:.0}/s; {}", work.per_second(), work.shares());
    (work, note)
}

fn count(what: &str, faults: impl Iterator<Item = String>) -> Figure {
    let faults: Vec<String> = faults.collect();
    Figure::new(what, faults.len() as f64, "").at_most(0.0).noted(faults.first().cloned().unwrap_or_default())
}
