//! How far the mirror is with each kind of object: messages for people, and the state that is reported to the cluster.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use lictor_registry::lineage::Position;
use lictor_terminal::warning::warn_line;
use parking_lot::Mutex;

use super::{
    node::{Comparison, Remaining},
    side::{Pair, Side},
};
use crate::memory::journal::Servers;

/// Minimum interval between two messages about the same copy.
const MESSAGE_INTERVAL: Duration = Duration::from_secs(2);
/// Maximum number of reported objects of one kind that depend on Consul.
const REMAINING_MAX: usize = 100;

/// The progress of all kinds of objects.
#[derive(Debug)]
pub struct Progress {
    started: Instant,
    domains: Mutex<BTreeMap<&'static str, DomainProgress>>,
    /// The last announced event of each registry.
    announced: Mutex<Pair<Option<Event>>>,
}

/// Identifies an event of a registry by its servers and its index.
pub type Event = (Servers, u64);

/// The result of a pass.
#[derive(Debug)]
pub struct PassSummary {
    /// The number of items.
    pub items: usize,
    /// The items that a registry refuses, with the reasons.
    pub refused: Vec<String>,
    /// The dependencies on Consul that Lictor's registry does not show.
    pub remaining: Vec<Remaining>,
    /// The position of Lictor since which its lineage has had no election and no restore.
    pub since: Option<Position>,
}

#[derive(Debug, Default)]
struct DomainProgress {
    /// The last pass; `None` until the first copy is complete.
    copied: Option<PassSummary>,
    /// All changes from before this moment are copied.
    copied_until: Option<Instant>,
    /// Whether no change has been noticed since.
    is_idle: bool,
    failure: Option<String>,
    next_message: Option<Instant>,
}

impl Default for Progress {
    fn default() -> Self {
        Self { started: Instant::now(), domains: Mutex::default(), announced: Mutex::default() }
    }
}

impl Progress {
    /// Marks a kind of object as not copied: at the start, and after its journal is replaced.
    pub fn start_first_copy(&self, name: &'static str) {
        self.domains.lock().entry(name).or_default().copied = None;
    }

    /// Whether the first copy is complete.
    pub fn has_copied(&self, name: &'static str) -> bool {
        self.domains.lock().get(name).is_some_and(|domain| domain.copied.is_some())
    }

    /// Prints a line about an event of a registry, unless another loop has done so.
    pub fn announce(&self, side: Side, event: Event, line: &str) {
        if self.announced.lock()[side].replace(event.clone()) != Some(event) {
            warn_line(line);
        }
    }

    /// Some items were written. Prints a message from time to time.
    pub fn report_writes(&self, name: &'static str, done: usize, all: usize) {
        let now = Instant::now();
        let mut domains = self.domains.lock();
        let domain = domains.entry(name).or_default();
        if *domain.next_message.get_or_insert(now + MESSAGE_INTERVAL) <= now {
            domain.next_message = Some(now + MESSAGE_INTERVAL);
            warn_line(&format!("{name}: {done} of {all} changes written"));
        }
    }

    /// Everything that had changed before `until` is copied, except for the refused items.
    pub fn copied(&self, name: &'static str, until: Instant, copied: PassSummary) {
        let mut domains = self.domains.lock();
        let domain = domains.entry(name).or_default();
        if domain.copied.is_none() || domain.failure.take().is_some() {
            warn_line(&format!("{name}: in step ({})", copied.items));
        }
        for reason in copied.refused.iter().filter(|reason| !domain.refused().contains(reason)) {
            warn_line(reason);
        }
        *domain = DomainProgress { copied_until: Some(until), copied: Some(copied), ..DomainProgress::default() };
    }

    /// Sets whether the loop waits for changes. An idle loop has no lag.
    pub fn set_idle(&self, name: &'static str, is_idle: bool) {
        let mut domains = self.domains.lock();
        let domain = domains.entry(name).or_default();
        if domain.is_idle && !is_idle {
            domain.copied_until = Some(Instant::now());
        }
        domain.is_idle = is_idle;
    }

    /// A pass has failed and is repeated.
    pub fn failed(&self, name: &'static str, failure: String) {
        let mut domains = self.domains.lock();
        let domain = domains.entry(name).or_default();
        if domain.failure.as_ref() != Some(&failure) {
            warn_line(&format!("{name}: {failure}"));
        }
        if domain.is_idle {
            domain.copied_until = Some(Instant::now());
        }
        domain.is_idle = false;
        domain.failure = Some(failure);
    }

    /// Age of the oldest change that may not be copied yet.
    pub fn lag(&self) -> Duration {
        let domains = self.domains.lock();
        let behind = domains.values().filter(|domain| !domain.is_idle);
        behind.map(|domain| domain.copied_until.unwrap_or(self.started).elapsed()).max().unwrap_or_default()
    }

    /// What prevents the registries from becoming equal.
    pub fn problems(&self) -> Vec<String> {
        let domains = self.domains.lock();
        let problems = domains.iter().flat_map(|(name, domain)| {
            let first_copy = domain.copied.is_none().then(|| format!("{name}: the first copy is not complete"));
            let failure = domain.failure.as_ref().map(|failure| format!("{name}: {failure}"));
            first_copy.into_iter().chain(failure).chain(domain.refused().iter().cloned())
        });
        problems.collect()
    }

    /// Whether all kinds of objects are compared.
    pub fn comparison(&self) -> Comparison {
        let domains = self.domains.lock();
        let copied: Option<Vec<&PassSummary>> = domains.values().map(|domain| domain.copied.as_ref()).collect();
        copied.map_or(Comparison::Unknown, |all| Comparison::Since(all.iter().filter_map(|it| it.since).collect()))
    }

    /// The dependencies on Consul that Lictor's registry does not show.
    pub fn remaining(&self) -> Vec<Remaining> {
        let domains = self.domains.lock();
        let copied = domains.values().filter_map(|domain| domain.copied.as_ref());
        copied.flat_map(|copied| copied.remaining.iter().take(REMAINING_MAX).cloned()).collect()
    }
}

impl DomainProgress {
    fn refused(&self) -> &[String] {
        self.copied.as_ref().map_or(&[], |copied| &copied.refused)
    }
}
