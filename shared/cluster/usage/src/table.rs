//! A bounded table of counters with their recent rates. Counting takes a read lock, or none with the counter at hand.
//!
//! A key whose rates have faded keeps only the time of its last use. A regular reading does not visit it, so that an idle agent
//! pays nothing for its past.

use std::{
    array,
    collections::HashMap,
    hash::Hash,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use parking_lot::RwLock;

/// `N` amounts since the last reading, and the number of open watches.
#[derive(Debug)]
pub(crate) struct Counter<const N: usize> {
    amounts: [AtomicU64; N],
    pub watches: AtomicU32,
    /// Set when the table no longer reads it.
    pub is_retired: AtomicBool,
}

impl<const N: usize> Counter<N> {
    pub fn add(&self, amounts: [u64; N]) {
        for (own, amount) in self.amounts.iter().zip(amounts).filter(|(_, amount)| *amount > 0) {
            own.fetch_add(amount, Relaxed);
        }
    }
}

/// The sums since a moment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Period<const N: usize> {
    pub start: Instant,
    pub sums: [u64; N],
}

/// The time from the previous reading to this reading.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Interval {
    pub start: Instant,
    pub end: Instant,
}

#[derive(Debug)]
struct Entry<const N: usize> {
    counter: Arc<Counter<N>>,
    reading: Reading<N>,
    /// Whether a report has had no room for its last change.
    is_postponed: bool,
}

/// The state of a counter.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reading<const N: usize> {
    /// Per second, over one to two periods.
    pub rates: [f32; N],
    pub watches: u32,
    /// The time since it was last used.
    pub idle: Duration,
    /// The previous period and the current one. `None` until the first reading, and after its rates have faded.
    pub periods: Option<[Period<N>; 2]>,
    /// Whether it was used since the previous reading, or has other watches.
    pub has_changed: bool,
    pub has_lost_watches: bool,
}

impl<const N: usize> Reading<N> {
    fn unused_for(idle: Duration) -> Self {
        Self { rates: [0.0; N], watches: 0, idle, periods: None, has_changed: false, has_lost_watches: false }
    }

    pub fn is_active(&self) -> bool {
        self.watches > 0 || self.rates != [0.0; N]
    }

    /// Sorts the more important readings first: watched, busy, recently used.
    pub fn rank(&self, other: &Self) -> std::cmp::Ordering {
        let sum = |reading: &Self| reading.rates.iter().sum::<f32>();
        let watched = (other.watches > 0).cmp(&(self.watches > 0));
        watched.then(sum(other).total_cmp(&sum(self))).then(self.idle.cmp(&other.idle))
    }
}

impl<const N: usize> Entry<N> {
    /// Takes the amounts added during the interval.
    fn read(&mut self, Interval { start, end }: Interval, period: Duration) {
        let added: [u64; N] = array::from_fn(|at| self.counter.amounts[at].swap(0, Relaxed));
        let [previous, current] = self.reading.periods.get_or_insert([Period { start, sums: [0; N] }; 2]);
        current.sums = array::from_fn(|at| current.sums[at] + added[at]);

        let seconds = (end - previous.start).as_secs_f32().max(0.1);
        let rates = array::from_fn(|at| (previous.sums[at] + current.sums[at]) as f32 / seconds);
        if end - current.start >= period {
            *previous = std::mem::replace(current, Period { start: end, sums: [0; N] });
        }

        let watches = self.counter.watches.load(Relaxed);
        let is_used = watches > 0 || added != [0; N];
        let idle = if is_used { Duration::ZERO } else { self.reading.idle + (end - start) };
        let has_changed = std::mem::take(&mut self.is_postponed) || added != [0; N] || watches != self.reading.watches;
        let has_lost_watches = watches < self.reading.watches;
        self.reading = Reading { rates, watches, idle, periods: self.reading.periods, has_changed, has_lost_watches };
    }
}

#[derive(Debug)]
struct Entries<K, const N: usize> {
    active: HashMap<K, Entry<N>>,
    /// The other keys, with their last use.
    resting: HashMap<K, Instant>,
}

impl<K, const N: usize> Entries<K, N> {
    fn len(&self) -> usize {
        self.active.len() + self.resting.len()
    }
}

#[derive(Debug)]
pub(crate) struct Table<K, const N: usize> {
    entries: RwLock<Entries<K, N>>,
    /// The most entries.
    limit: usize,
    /// Rates are averages over one to two times this duration.
    period: Duration,
    /// How long an unused entry stays.
    retention: Duration,
}

impl<K: Clone + Eq + Hash, const N: usize> Table<K, N> {
    pub fn new(limit: usize, period: Duration, retention: Duration) -> Self {
        let entries = Entries { active: HashMap::new(), resting: HashMap::new() };
        Self { entries: RwLock::new(entries), limit, period, retention }
    }

    /// The counter of a key that was used recently.
    pub fn get(&self, key: &K) -> Option<Arc<Counter<N>>> {
        self.entries.read().active.get(key).map(|entry| entry.counter.clone())
    }

    /// The counter of a key, which is added if necessary. `None` if the table is full.
    pub fn insert(&self, key: K) -> Option<Arc<Counter<N>>> {
        let entries = self.entries.read();
        let has_room = entries.len() < self.limit || entries.resting.contains_key(&key);
        drop(entries);
        has_room.then(|| self.insert_anyway(key))
    }

    /// As [`Table::insert`], beyond the limit.
    pub fn insert_anyway(&self, key: K) -> Arc<Counter<N>> {
        let new = || {
            let amounts = array::from_fn(|_| AtomicU64::new(0));
            let counter = Arc::new(Counter { amounts, watches: AtomicU32::new(0), is_retired: AtomicBool::new(false) });
            Entry { counter, reading: Reading::unused_for(Duration::ZERO), is_postponed: false }
        };
        let mut entries = self.entries.write();
        entries.resting.remove(&key);
        entries.active.entry(key).or_insert_with(new).counter.clone()
    }

    /// Reads the counters at the end of an interval, and returns the most important first. Unless `is_whole`, it may leave out
    /// those that are not active. Then drops the entries beyond three quarters of the limit, so that there is room for new ones.
    pub fn read(&self, interval: Interval, is_whole: bool) -> Vec<(K, Reading<N>)> {
        let mut entries = self.entries.write();
        let kept = self.limit / 4 * 3;
        entries.active.values_mut().for_each(|entry| entry.read(interval, self.period));

        let mut all: Vec<_> = entries.active.iter().map(|(key, entry)| (key.clone(), entry.reading)).collect();
        if is_whole || entries.len() > kept {
            entries.resting.retain(|_, used| interval.end - *used <= self.retention);
            all.extend(
                entries.resting.iter().map(|(key, used)| (key.clone(), Reading::unused_for(interval.end - *used))),
            );
        }
        all.sort_unstable_by(|(_, one), (_, other)| one.rank(other));

        for (place, (key, reading)) in all.iter_mut().enumerate() {
            if place < kept && reading.is_active() {
                continue;
            }
            let active = entries.active.remove(key);
            active.iter().for_each(|entry| entry.counter.is_retired.store(true, Relaxed));
            if place >= kept {
                entries.resting.remove(key);
                // No later reading would have the end of these watches.
                if std::mem::take(&mut reading.watches) > 0 {
                    reading.has_changed = true;
                    reading.has_lost_watches = true;
                }
            } else if active.is_some() {
                entries.resting.insert(key.clone(), interval.end - reading.idle);
            }
        }
        all
    }

    /// Whether any key has a rate or watches.
    pub fn has_active(&self) -> bool {
        !self.entries.read().active.is_empty()
    }

    /// Lets the next reading of this key count as changed.
    pub fn postpone(&self, key: &K) {
        if let Some(entry) = self.entries.write().active.get_mut(key) {
            entry.is_postponed = true;
        }
    }

    #[cfg(test)]
    pub fn len(&self) -> usize {
        self.entries.read().len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PERIOD: Duration = Duration::from_mins(1);

    #[test]
    fn only_a_whole_reading_visits_keys_whose_rates_have_faded() {
        let table = Table::<u32, 1>::new(100, PERIOD, 100 * PERIOD);
        let counters: Vec<_> = (0..50).map(|key| table.insert(key).unwrap()).collect();
        counters.iter().for_each(|counter| counter.add([1]));
        let start = Instant::now();
        let read = |minute: u32, is_whole| {
            table.read(Interval { start: start + (minute - 1) * PERIOD, end: start + minute * PERIOD }, is_whole)
        };
        assert_eq!([1, 2, 3, 4].map(|minute| read(minute, false).len()), [50, 50, 50, 0]);
        assert!(counters[0].is_retired.load(Relaxed));

        table.insert(7).unwrap().add([1]);
        let whole = read(5, true);
        assert_eq!((whole.len(), whole[0].0, whole[1].1.idle), (50, 7, 4 * PERIOD));
        assert_eq!(read(102, true).len(), 1, "the others have expired");
    }
}
