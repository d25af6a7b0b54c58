//! An agent's counters: the lookups of its clients, and their requests to the servers.

use std::{
    sync::{Arc, atomic::Ordering::Relaxed},
    time::{Duration, Instant},
};

use lictor_base::text::beginning;
use lictor_registry::{command::sizes::NAME_BYTES, model::Key, view::Reader};
use parking_lot::Mutex;
use smol_str::SmolStr;
use uuid::Uuid;

use crate::{
    ALL_SERVICES, Cost, Interface, MAX_REPORT_INTERVAL, Report, Traffic,
    report::{LOOKUP_PERIOD, Lookup, LookupRow, PeriodRow, RETENTION, Spender},
    table::{Counter, Interval, Period, Reading, Table},
};

/// Limit on the combinations of a registered service, an interface and a token.
pub(crate) const MAX_KNOWN: usize = 16_384;
/// Limit on the combinations with other names. They have a separate table, so that a flood of them displaces no
/// service.
pub(crate) const MAX_UNKNOWN: usize = 1024;
/// The most of these in a report.
pub(crate) const REPORTED_UNKNOWN: usize = 64;
/// Limit on the combinations of a token and a key prefix.
const MAX_SPENDERS: usize = 1024;
/// The most of these in a report. The others are summed up.
pub(crate) const REPORTED_SPENDERS: usize = 64;
/// Limit on the services with traffic through the proxy.
pub(crate) const MAX_PROXIED: usize = 1024;
/// The longest key prefix, in bytes.
pub(crate) const PREFIX_BYTES: usize = 128;
/// The longest time between two reports while a lookup has a rate or watches.
const ACTIVE_REPORT_INTERVAL: Duration = Duration::from_secs(10);
/// The period of costs.
const COST_PERIOD: Duration = Duration::from_secs(15);

/// The lookups that a report has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// All that the agent remembers.
    All,
    /// Those that were used since the last report, or have other watches.
    Changed,
    /// Those with a rate or with watches.
    // COMPAT(0.5.0): for its leaders.
    Active,
}

/// The counters of an agent.
pub struct Usage {
    is_enabled: bool,
    reader: Reader,
    pub(crate) known: Table<Lookup, 1>,
    pub(crate) unknown: Table<Lookup, 1>,
    /// Reads, writes and bytes.
    costs: Table<Spender, 3>,
    /// Requests, errors and microseconds of the proxy.
    traffic: Table<Key, 3>,
    started: Instant,
    last_report: Mutex<Instant>,
}

impl Usage {
    /// Creates the counters of the agent with this view. Unless enabled, they count nothing.
    pub fn new(is_enabled: bool, reader: Reader) -> Arc<Self> {
        let started = Instant::now();
        Arc::new(Self {
            is_enabled,
            reader,
            known: Table::new(MAX_KNOWN, LOOKUP_PERIOD, RETENTION),
            unknown: Table::new(MAX_UNKNOWN, LOOKUP_PERIOD, RETENTION),
            costs: Table::new(MAX_SPENDERS, COST_PERIOD, 2 * COST_PERIOD),
            traffic: Table::new(MAX_PROXIED, LOOKUP_PERIOD, 2 * LOOKUP_PERIOD),
            started,
            last_report: Mutex::new(started),
        })
    }

    pub fn is_enabled(&self) -> bool {
        self.is_enabled
    }

    /// Counts a lookup of a service, with the accessor ID of its token.
    pub fn count(&self, service: &str, interface: Interface, token: Option<Uuid>) {
        self.counter(service, interface, token).inspect(|counter| counter.add([1]));
    }

    /// Counts a lookup whose client then waits for changes, until the result is dropped.
    pub fn watch(&self, service: &str, interface: Interface, token: Option<Uuid>) -> Watching {
        Watching(self.counter(service, interface, token).inspect(|counter| {
            counter.add([1]);
            counter.watches.fetch_add(1, Relaxed);
        }))
    }

    fn counter(&self, service: &str, interface: Interface, token: Option<Uuid>) -> Option<Arc<Counter<1>>> {
        if !self.is_enabled || service.is_empty() || service.len() > NAME_BYTES {
            return None;
        }
        let lookup = Lookup(Key::new(service), interface, token);
        let found = self.known.get(&lookup).or_else(|| self.unknown.get(&lookup));
        found.or_else(|| if self.exists(&lookup) { &self.known } else { &self.unknown }.insert(lookup))
    }

    fn exists(&self, Lookup(service, interface, _): &Lookup) -> bool {
        let is_all = (service.as_str(), *interface) == (ALL_SERVICES, Interface::Xds);
        is_all || self.reader.load().service(service.as_str()).is_some()
    }

    /// Counts a call of a registered service through the proxy.
    pub fn count_call(&self, service: &Key, latency: Duration) {
        self.add_traffic(service, [1, 0, u64::try_from(latency.as_micros()).unwrap_or_default()]);
    }

    /// Counts the failure of such a call.
    pub fn count_call_error(&self, service: &Key) {
        self.add_traffic(service, [0, 1, 0]);
    }

    fn add_traffic(&self, service: &Key, amounts: [u64; 3]) {
        if self.is_enabled
            && let Some(counter) = self.traffic.get(service).or_else(|| self.traffic.insert(service.clone()))
        {
            counter.add(amounts);
        }
    }

    /// Counts a read that the servers have answered or confirmed. `key` is empty unless it reads keys.
    pub fn spend_read(&self, token: Option<Uuid>, key: &str, bytes: usize) {
        self.spend(token, key, [1, 0, bytes as u64]);
    }

    /// Counts a write. `key` is empty unless it writes a key.
    pub fn spend_write(&self, token: Option<Uuid>, key: &str, bytes: usize) {
        self.spend(token, key, [0, 1, bytes as u64]);
    }

    /// In a full table, a request loses its prefix, and then its token.
    fn spend(&self, token: Option<Uuid>, key: &str, amounts: [u64; 3]) {
        if self.is_enabled {
            let spenders = [Spender(token, prefix(key).into()), Spender(token, "".into())];
            let counter = spenders.into_iter().find_map(|own| self.costs.get(&own).or_else(|| self.costs.insert(own)));
            counter.unwrap_or_else(|| self.costs.insert_anyway(Spender::default())).add(amounts);
        }
    }

    /// The longest time until the next report, even without changes. Only a report shows that the leader has restarted, and lacks
    /// the rates and the watches of this agent.
    pub fn max_report_interval(&self) -> Duration {
        if self.known.has_active() || self.unknown.has_active() { ACTIVE_REPORT_INTERVAL } else { MAX_REPORT_INTERVAL }
    }

    /// Reads the counters.
    pub fn report(&self, node: &str, scope: Scope, now: Instant) -> Report {
        let interval = Interval { start: std::mem::replace(&mut *self.last_report.lock(), now), end: now };
        let readings = self.lookups(interval, scope);

        let period_row = |Period { start, sums: [sum] }| {
            PeriodRow(sum, u32::try_from((now - start).as_millis()).unwrap_or(u32::MAX))
        };
        let periods = readings.iter().map(|(_, own)| own.periods.map_or_default(|periods| periods.map(period_row)));
        let periods = if scope == Scope::Active { Vec::new() } else { periods.collect() };

        let row = |(lookup, own): (Lookup, Reading<1>)| LookupRow(lookup, own.rates[0], own.watches, seconds(own.idle));
        Report {
            node: node.into(),
            age: seconds(now - self.started),
            number: None,
            has_only_changes: scope == Scope::Changed,
            lookups: readings.into_iter().map(row).collect(),
            periods,
            costs: self.costs(interval),
            traffic: self.traffic(interval),
        }
    }

    fn lookups(&self, interval: Interval, scope: Scope) -> Vec<(Lookup, Reading<1>)> {
        let read = |table: &Table<Lookup, 1>| {
            let mut readings = table.read(interval, scope == Scope::All);
            readings.retain(|(_, reading)| match scope {
                Scope::All => true,
                Scope::Changed => reading.has_changed,
                Scope::Active => reading.is_active(),
            });
            readings
        };

        let mut lookups = read(&self.known);
        let mut room = REPORTED_UNKNOWN;
        for (lookup, reading) in read(&self.unknown) {
            // A host with a partial view may have learned of a service after its first lookup. And the leader keeps a watch until it
            // learns of its end.
            if self.exists(&lookup) || reading.has_lost_watches {
                lookups.push((lookup, reading));
            } else if room > 0 {
                room -= 1;
                lookups.push((lookup, reading));
            } else {
                self.unknown.postpone(&lookup);
            }
        }
        lookups
    }

    fn traffic(&self, interval: Interval) -> Vec<(Key, Traffic)> {
        let active = self.traffic.read(interval, false).into_iter().filter(|(_, reading)| reading.is_active());
        let traffic = |[requests, errors, microseconds]: [f32; 3]| {
            let latency_ms = if requests > 0.0 { microseconds / requests / 1000.0 } else { 0.0 };
            Traffic { requests, errors, latency_ms }
        };
        active.map(|(service, reading)| (service, traffic(reading.rates))).collect()
    }

    fn costs(&self, interval: Interval) -> Vec<(Spender, Cost)> {
        let active = self.costs.read(interval, false).into_iter().filter(|(_, reading)| reading.is_active());
        let cost = |[reads, writes, bytes]: [f32; 3]| Cost { reads, writes, bytes };
        let mut costs: Vec<_> = active.map(|(spender, reading)| (spender, cost(reading.rates))).collect();
        costs.sort_by(|(_, one), (_, other)| other.load().total_cmp(&one.load()));
        if costs.len() > REPORTED_SPENDERS {
            let mut rest = sum_by_token(costs.split_off(REPORTED_SPENDERS));
            costs.append(&mut rest);
        }
        costs
    }
}

/// Sums up costs without their prefixes, so that a client that writes many prefixes remains visible by its token.
/// Tokens beyond [`REPORTED_SPENDERS`] share one last sum.
fn sum_by_token(costs: Vec<(Spender, Cost)>) -> Vec<(Spender, Cost)> {
    let mut sums: Vec<(Spender, Cost)> = Vec::new();
    for (Spender(token, _), cost) in costs {
        let of_token = sums.iter().position(|(Spender(other, _), _)| *other == token);
        let overflow = (sums.len() > REPORTED_SPENDERS).then_some(REPORTED_SPENDERS);
        match of_token.or(overflow) {
            Some(index) => sums[index].1 += cost,
            None => sums.push((Spender(token.filter(|_| sums.len() < REPORTED_SPENDERS), "".into()), cost)),
        }
    }
    sums
}

fn seconds(duration: Duration) -> u32 {
    u32::try_from(duration.as_secs()).unwrap_or(u32::MAX)
}

/// The first two folders of a key, or the key itself if it is in none.
pub(crate) fn prefix(key: &str) -> &str {
    let end = key.match_indices('/').take(2).last().map_or(key.len(), |(at, _)| at + 1);
    beginning(key, end.min(PREFIX_BYTES))
}

/// An open watch of a service.
#[derive(Debug, Default)]
pub struct Watching(Option<Arc<Counter<1>>>);

impl Drop for Watching {
    fn drop(&mut self) {
        self.0.iter().for_each(|counter| _ = counter.watches.fetch_sub(1, Relaxed));
    }
}

/// Counts the DNS queries that one cached response answers, without looking for their counter each time.
#[derive(Debug)]
pub struct Tally {
    service: SmolStr,
    counter: Option<Arc<Counter<1>>>,
}

impl Tally {
    pub fn new(service: SmolStr) -> Self {
        Self { service, counter: None }
    }

    pub fn count(&mut self, usage: &Usage) {
        if self.counter.as_ref().is_none_or(|counter| counter.is_retired.load(Relaxed)) {
            self.counter = usage.counter(&self.service, Interface::Dns, None);
        }
        self.counter.iter().for_each(|counter| counter.add([1]));
    }
}
