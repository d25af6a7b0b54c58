//! How far the mirror is with each kind of object: messages for people, and the state that is reported to the cluster.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use lictor_registry::lineage::Position;
use lictor_terminal::warning::warn_line;
use parking_lot::{Mutex, MutexGuard};

use super::{
    node::{Comparison, Remaining},
    side::{Pair, Side},
};
use crate::memory::journal::Servers;

/// Minimum interval between two messages about the same copy.
const MESSAGE_INTERVAL: Duration = Duration::from_secs(2);
/// Maximum number of reported objects of one kind that depend on Consul.
const REMAINING_MAX: usize = 100;

impl Default for Progress {
    fn default() -> Self {
        Self { started: Instant::now(), kinds: Mutex::default(), announced: Mutex::default() }
    }
}

/// Prints a line on standard error.
pub fn say(line: &str) {
    warn_line(line);
}

/// The progress of all kinds of objects.
#[derive(Debug)]
pub struct Progress {
    started: Instant,
    kinds: Mutex<BTreeMap<&'static str, Kind>>,
    /// The last announced event of each registry.
    announced: Mutex<Pair<Option<Event>>>,
}

/// Identifies an event of a registry by its servers and its index.
pub type Event = (Servers, u64);

/// The result of a pass.
#[derive(Debug)]
pub struct Copied {
    /// The number of items.
    pub items: usize,
    /// The items that a registry refuses, with the reasons.
    pub refused: Vec<String>,
    /// What depends on Consul although Lictor's registry does not show that.
    pub remaining: Vec<Remaining>,
    /// The position of Lictor since which its lineage has had no election and no restore.
    pub since: Option<Position>,
}

#[derive(Debug, Default)]
struct Kind {
    /// The last pass; `None` until the first copy is complete.
    copied: Option<Copied>,
    /// All changes from before this moment are copied.
    copied_until: Option<Instant>,
    /// Whether no change has been noticed since.
    is_idle: bool,
    failure: Option<String>,
    next_message: Option<Instant>,
}

impl Progress {
    /// The first copy of a kind of object begins, or that with a new journal.
    pub fn begins(&self, name: &'static str) {
        self.kinds().entry(name).or_default().copied = None;
    }

    /// Whether the first copy is complete.
    pub fn has_copied(&self, name: &'static str) -> bool {
        self.kinds().get(name).is_some_and(|kind| kind.copied.is_some())
    }

    /// Prints a line about an event of a registry, unless another loop has done so.
    pub fn announce(&self, side: Side, event: Event, line: &str) {
        if self.announced.lock()[side].replace(event.clone()) != Some(event) {
            say(line);
        }
    }

    fn kinds(&self) -> MutexGuard<'_, BTreeMap<&'static str, Kind>> {
        self.kinds.lock()
    }

    /// Some items were written. Prints a message from time to time.
    pub fn writes(&self, name: &'static str, done: usize, all: usize) {
        let now = Instant::now();
        let mut kinds = self.kinds();
        let kind = kinds.entry(name).or_default();
        if kind.next_message.get_or_insert(now + MESSAGE_INTERVAL) <= &mut now.clone() {
            kind.next_message = Some(now + MESSAGE_INTERVAL);
            say(&format!("{name}: {done} of {all} changes written"));
        }
    }

    /// Everything that had changed before `until` is copied, except for the refused items.
    pub fn copied(&self, name: &'static str, until: Instant, copied: Copied) {
        let mut kinds = self.kinds();
        let kind = kinds.entry(name).or_default();
        if kind.copied.is_none() || kind.failure.take().is_some() {
            say(&format!("{name}: in step ({})", copied.items));
        }
        for reason in copied.refused.iter().filter(|reason| !kind.refused().contains(reason)) {
            say(reason);
        }
        *kind = Kind { copied_until: Some(until), copied: Some(copied), ..Kind::default() };
    }

    /// Nothing has changed since the last copy.
    pub fn is_idle(&self, name: &'static str, is_idle: bool) {
        let mut kinds = self.kinds();
        let kind = kinds.entry(name).or_default();
        if kind.is_idle && !is_idle {
            kind.copied_until = Some(Instant::now());
        }
        kind.is_idle = is_idle;
    }

    /// A pass has failed and is repeated.
    pub fn failed(&self, name: &'static str, failure: String) {
        let mut kinds = self.kinds();
        let kind = kinds.entry(name).or_default();
        if kind.failure.as_ref() != Some(&failure) {
            say(&format!("{name}: {failure}"));
        }
        if kind.is_idle {
            kind.copied_until = Some(Instant::now());
        }
        kind.is_idle = false;
        kind.failure = Some(failure);
    }

    /// Age of the oldest change that may not be copied yet.
    pub fn lag(&self) -> Duration {
        let kinds = self.kinds();
        let behind = kinds.values().filter(|kind| !kind.is_idle);
        behind.map(|kind| kind.copied_until.unwrap_or(self.started).elapsed()).max().unwrap_or_default()
    }

    /// What prevents the registries from becoming equal.
    pub fn problems(&self) -> Vec<String> {
        let kinds = self.kinds();
        let problems = kinds.iter().flat_map(|(name, kind)| {
            let first_copy = kind.copied.is_none().then(|| format!("{name}: the first copy is not complete"));
            let failure = kind.failure.as_ref().map(|failure| format!("{name}: {failure}"));
            first_copy.into_iter().chain(failure).chain(kind.refused().iter().cloned())
        });
        problems.collect()
    }

    /// Whether all kinds of objects are compared.
    pub fn comparison(&self) -> Comparison {
        let kinds = self.kinds();
        let copied: Option<Vec<&Copied>> = kinds.values().map(|kind| kind.copied.as_ref()).collect();
        copied.map_or(Comparison::Unknown, |all| Comparison::Since(all.iter().filter_map(|it| it.since).collect()))
    }

    /// What depends on Consul although Lictor's registry does not show that.
    pub fn remaining(&self) -> Vec<Remaining> {
        let kinds = self.kinds();
        let copied = kinds.values().filter_map(|kind| kind.copied.as_ref());
        copied.flat_map(|copied| copied.remaining.iter().take(REMAINING_MAX).cloned()).collect()
    }
}

impl Kind {
    fn refused(&self) -> &[String] {
        self.copied.as_ref().map_or(&[], |copied| &copied.refused)
    }
}
