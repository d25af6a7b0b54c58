//! A bounded table of counters with their recent rates. Counting takes a read lock, or none with the counter at hand.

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
    /// Set when the table has dropped it.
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
struct Period<const N: usize> {
    start: Instant,
    sums: [u64; N],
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
    /// The previous period and the current one. `None` until the first reading.
    periods: Option<[Period<N>; 2]>,
    reading: Reading<N>,
}

/// The state of a counter.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reading<const N: usize> {
    /// Per second, over one to two periods.
    pub rates: [f32; N],
    pub watches: u32,
    /// The time since it was last used.
    pub idle: Duration,
}

impl<const N: usize> Reading<N> {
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
        let [previous, current] = self.periods.get_or_insert([Period { start, sums: [0; N] }; 2]);
        current.sums = array::from_fn(|at| current.sums[at] + added[at]);

        let seconds = (end - previous.start).as_secs_f32().max(0.1);
        let rates = array::from_fn(|at| (previous.sums[at] + current.sums[at]) as f32 / seconds);
        if end - current.start >= period {
            *previous = std::mem::replace(current, Period { start: end, sums: [0; N] });
        }

        let watches = self.counter.watches.load(Relaxed);
        let is_used = watches > 0 || added != [0; N];
        let idle = if is_used { Duration::ZERO } else { self.reading.idle + (end - start) };
        self.reading = Reading { rates, watches, idle };
    }
}

#[derive(Debug)]
pub(crate) struct Table<K, const N: usize> {
    entries: RwLock<HashMap<K, Entry<N>>>,
    /// The most entries.
    limit: usize,
    /// Rates are averages over one to two times this duration.
    period: Duration,
    /// How long an unused entry stays.
    retention: Duration,
}

impl<K: Clone + Eq + Hash, const N: usize> Table<K, N> {
    pub fn new(limit: usize, period: Duration, retention: Duration) -> Self {
        Self { entries: RwLock::default(), limit, period, retention }
    }

    pub fn get(&self, key: &K) -> Option<Arc<Counter<N>>> {
        self.entries.read().get(key).map(|entry| entry.counter.clone())
    }

    /// The counter of a key, which is added if necessary. `None` if the table is full.
    pub fn insert(&self, key: K) -> Option<Arc<Counter<N>>> {
        let has_room = self.entries.read().len() < self.limit;
        has_room.then(|| self.insert_anyway(key))
    }

    /// As [`Table::insert`], beyond the limit.
    pub fn insert_anyway(&self, key: K) -> Arc<Counter<N>> {
        let new = || {
            let amounts = array::from_fn(|_| AtomicU64::new(0));
            let counter = Arc::new(Counter { amounts, watches: AtomicU32::new(0), is_retired: AtomicBool::new(false) });
            Entry { counter, periods: None, reading: Reading { rates: [0.0; N], watches: 0, idle: Duration::ZERO } }
        };
        self.entries.write().entry(key).or_insert_with(new).counter.clone()
    }

    /// Reads all counters at the end of an interval. Returns the most important first. Then
    /// drops the entries that are unused, or beyond three quarters of the limit, so that there is room for new ones.
    pub fn read(&self, interval: Interval) -> Vec<(K, Reading<N>)> {
        let mut entries = self.entries.write();
        entries.values_mut().for_each(|entry| entry.read(interval, self.period));
        let mut all: Vec<_> = entries.iter().map(|(key, entry)| (key.clone(), entry.reading)).collect();
        all.sort_unstable_by(|(_, one), (_, other)| one.rank(other));

        for (place, (key, reading)) in all.iter().enumerate() {
            let is_dropped = place >= self.limit / 4 * 3 || reading.idle > self.retention;
            if let Some(entry) = is_dropped.then(|| entries.remove(key)).flatten() {
                entry.counter.is_retired.store(true, Relaxed);
            }
        }
        all
    }

    #[cfg(test)]
    pub fn len(&self) -> usize {
        self.entries.read().len()
    }
}
