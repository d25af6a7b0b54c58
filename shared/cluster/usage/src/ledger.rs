//! The leader's memory of all reports.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
    time::Duration,
};

use lictor_base::time::{Time, moment};
use lictor_registry::{
    command::sizes::NAME_BYTES,
    model::{Key, NodeName, SERF_HEALTH, Status},
    state::State,
};
use parking_lot::Mutex;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    ALL_SERVICES, Cost, Interface, MAX_REPORT_INTERVAL, Receipt, Report, Traffic,
    counters::{MAX_KNOWN, MAX_PROXIED, MAX_UNKNOWN, PREFIX_BYTES, REPORTED_SPENDERS, REPORTED_UNKNOWN},
    report::{LOOKUP_PERIOD, Lookup, LookupRow, PeriodRow, RETENTION, Spender},
};

/// Limit on the rows of all hosts. Each takes about 190 bytes.
const MAX_ROWS: usize = 1_000_000;
/// Limit on the hosts, including those that have left.
const MAX_HOSTS: usize = 50_000;
/// Limit on the rows of one host for names that did not exist.
pub(crate) const MAX_UNKNOWN_ROWS: usize = 2 * REPORTED_UNKNOWN;
/// Limit on a reported rate. No host reaches it, and the sum of all hosts stays finite.
const MAX_RATE: f32 = 1e12;
/// Each node lengthens the interval of reports by this many milliseconds, so that the leader gets 125 a second.
const INTERVAL_MS_PER_NODE: usize = 8;
const MIN_INTERVAL_MS: usize = 2000;
const MAX_INTERVAL_MS: usize = 40_000;
/// A host without a report for this long no longer reports.
const OVERDUE: Duration = MAX_REPORT_INTERVAL.saturating_mul(2);
/// The time between two searches for rows to forget.
const SWEEP_PAUSE: Duration = Duration::from_mins(1);

/// What the leader knows about some lookups of a host.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LookupStats {
    pub rate: f32,
    pub watches: u32,
    pub last: Time,
}

/// The lookups of a host with one service, interface and token, as they were last reported.
#[derive(Clone, Copy, Debug)]
struct Row {
    stats: LookupStats,
    /// The number of lookups in the previous period and in the current one, with their starts.
    periods: Option<[(f32, Time); 2]>,
    /// The host's `generation` at that report.
    generation: u32,
    /// Whether the service existed at the first report.
    is_known: bool,
}

impl Row {
    /// The rate that the host has at this time, if no lookup has followed.
    fn rate(&self, now: Time) -> f32 {
        let Some([(previous, previous_start), (current, start)]) = self.periods else { return self.stats.rate };
        let per_second = |sum: f32, since: Time| {
            bounded(sum / Duration::from_millis(now.0.saturating_sub(since.0)).as_secs_f32().max(0.1))
        };
        if start > before(now, LOOKUP_PERIOD) {
            per_second(previous + current, previous_start)
        } else if start > before(now, 2 * LOOKUP_PERIOD) {
            per_second(current, start)
        } else {
            0.0
        }
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Host {
    pub name: NodeName,
    lookups: BTreeMap<Lookup, Row>,
    pub costs: Vec<(Spender, Cost)>,
    pub traffic: BTreeMap<Key, Traffic>,
    /// Since when its lookups are known.
    since: Time,
    last_report: Time,
    /// The number of its last report, which the next changes must follow.
    number: Option<u32>,
    /// Increases with each report that has more than changes. Rows of an earlier one have no rate and no watches.
    generation: u32,
}

impl Host {
    /// `room` is the number of rows that may be added. Returns whether the next report may have only changes.
    fn apply(&mut self, report: Report, state: &State, mut room: usize, now: Time) -> bool {
        if !report.has_only_changes {
            self.begin_generation();
        }
        self.last_report = now;

        let costs = report.costs.into_iter().filter(|(Spender(_, prefix), _)| prefix.len() <= PREFIX_BYTES);
        let costs = costs.map(|(spender, Cost { reads, writes, bytes })| {
            (spender, Cost { reads: bounded(reads), writes: bounded(writes), bytes: bounded(bytes) })
        });
        self.costs = costs.take(2 * REPORTED_SPENDERS + 1).collect();

        let traffic = report.traffic.into_iter().filter(|(service, _)| state.service(service.as_str()).is_some());
        let traffic = traffic.map(|(service, Traffic { requests, errors, latency_ms })| {
            (service, Traffic { requests: bounded(requests), errors: bounded(errors), latency_ms: bounded(latency_ms) })
        });
        self.traffic = traffic.take(MAX_PROXIED).collect();

        // An earlier report is missing, or this one is late.
        if report.has_only_changes && self.number.map(|last| last.wrapping_add(1)) != report.number {
            return false;
        }
        self.number = report.number;

        let mut has_grown = false;
        let period = |PeriodRow(sum, age_ms)| (sum as f32, before(now, Duration::from_millis(age_ms.into())));
        let mut periods = report.periods.into_iter().map(|periods| periods.map(period));
        for LookupRow(lookup, rate, watches, idle) in report.lookups {
            let stats =
                LookupStats { rate: bounded(rate), watches, last: before(now, Duration::from_secs(idle.into())) };
            let new = Row { stats, periods: periods.next(), generation: self.generation, is_known: true };
            if let Some(old) = self.lookups.get_mut(&lookup) {
                let stats = LookupStats { last: stats.last.max(old.stats.last), ..stats };
                *old = Row { stats, is_known: old.is_known, ..new };
            } else if room > 0 && lookup.service().as_str().len() <= NAME_BYTES {
                let is_known = state.service(lookup.service().as_str()).is_some();
                self.lookups.insert(lookup, Row { is_known, ..new });
                room -= 1;
                has_grown = true;
            }
        }
        if has_grown {
            self.limit(state, now);
        }
        self.number.is_some()
    }

    fn begin_generation(&mut self) {
        if self.number.is_some() {
            self.date_watches();
        }
        self.generation = self.generation.wrapping_add(1);
    }

    /// An open watch is a use at each report, also if that has only changes.
    fn date_watches(&mut self) {
        let watched =
            self.lookups.values_mut().filter(|row| row.generation == self.generation && row.stats.watches > 0);
        watched.for_each(|row| row.stats.last = self.last_report);
    }

    /// Drops the rows beyond the limits. Current and busy ones stay.
    fn limit(&mut self, state: &State, now: Time) {
        for (lookup, row) in self.lookups.iter_mut().filter(|(_, row)| !row.is_known) {
            row.is_known =
                lookup.service().as_str() == ALL_SERVICES || state.service(lookup.service().as_str()).is_some();
        }

        // A host does not report an open watch again, and its service may be registered later.
        let is_waiting = |row: &&Row| !row.is_known && row.generation == self.generation && row.stats.watches > 0;
        let waiting = self.lookups.values().filter(is_waiting).count();
        for (is_known, limit) in [(true, MAX_KNOWN), (false, waiting.clamp(MAX_UNKNOWN_ROWS, MAX_UNKNOWN))] {
            let mut rows: Vec<_> = self.lookups.iter().filter(|(_, row)| row.is_known == is_known).collect();
            if rows.len() > limit {
                rows.sort_by(|(_, one), (_, other)| {
                    let standing = |row: &Row| (row.generation, row.stats.watches > 0);
                    let by_rate = || other.rate(now).total_cmp(&one.rate(now));
                    standing(other).cmp(&standing(one)).then_with(by_rate).then(other.stats.last.cmp(&one.stats.last))
                });
                let dropped: Vec<_> = rows[limit..].iter().map(|(lookup, _)| (*lookup).clone()).collect();
                dropped.iter().for_each(|lookup| _ = self.lookups.remove(lookup));
            }
        }
    }
}

fn bounded(rate: f32) -> f32 {
    if rate.is_nan() { 0.0 } else { rate.clamp(0.0, MAX_RATE) }
}

fn before(time: Time, duration: Duration) -> Time {
    Time(time.0.saturating_sub(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)))
}

fn interval_ms(state: &State) -> usize {
    (state.node_count() * INTERVAL_MS_PER_NODE).clamp(MIN_INTERVAL_MS, MAX_INTERVAL_MS)
}

/// The reports that a server has received.
pub struct Ledger {
    id: u32,
    inner: Mutex<Inner>,
}

#[derive(Default)]
struct Inner {
    /// A question copies the pointers, so that it does not delay reports.
    hosts: HashMap<Key, Arc<Host>>,
    /// The number of lookup rows of all hosts.
    rows: usize,
    /// Since when reports have arrived without a break.
    since: Time,
    last_report: Time,
    last_sweep: Time,
}

impl Default for Ledger {
    fn default() -> Self {
        Self { id: rand::random(), inner: Mutex::default() }
    }
}

impl Ledger {
    /// Takes the report of an agent whose right to speak for its node is checked.
    pub fn record(&self, report: Report, state: &State, now: Time) -> Receipt {
        let mut inner = self.inner.lock();
        if std::mem::replace(&mut inner.last_report, now) < before(now, OVERDUE) {
            inner.since = now;
        }
        if inner.last_sweep < before(now, SWEEP_PAUSE) {
            inner.sweep(now);
        }

        let key = Key::new(&report.node);
        let room = MAX_ROWS.saturating_sub(inner.rows);
        let mut takes_changes = false;
        if report.node.len() <= NAME_BYTES && (inner.hosts.len() < MAX_HOSTS || inner.hosts.contains_key(&key)) {
            let since = before(now, Duration::from_secs(report.age.into()));
            let new = || Arc::new(Host { name: report.node.clone().into(), since, ..Host::default() });
            let host = Arc::make_mut(inner.hosts.entry(key).or_insert_with(new));
            let rows_before = host.lookups.len();
            takes_changes = host.apply(report, state, room, now);
            let rows_after = host.lookups.len();
            inner.rows = inner.rows + rows_after - rows_before;
        }
        Receipt { ledger: self.id, interval_ms: u32::try_from(interval_ms(state)).unwrap_or(u32::MAX), takes_changes }
    }

    /// The reports so far, for questions about this state.
    pub fn reports<'a>(&self, state: &'a State, now: Time) -> Reports<'a> {
        let inner = self.inner.lock();
        let since = if inner.hosts.is_empty() { now } else { inner.since };
        let mut hosts: Vec<_> = inner.hosts.iter().map(|(key, host)| (key.clone(), host.clone())).collect();
        drop(inner);
        hosts.sort_unstable_by(|one, other| one.0.cmp(&other.0));
        Reports { state, hosts, since, now }
    }
}

impl Inner {
    /// Forgets old rows. Near the limits, the retention gets shorter, so that there is room for new ones.
    fn sweep(&mut self, now: Time) {
        self.last_sweep = now;
        let mut retention = RETENTION;
        loop {
            let oldest = before(now, retention);
            self.hosts.retain(|_, host| host.last_report >= oldest);
            for host in self.hosts.values_mut().filter(|host| host.lookups.values().any(|row| row.stats.last < oldest))
            {
                let host = Arc::make_mut(host);
                host.date_watches();
                host.lookups.retain(|_, row| row.stats.last >= oldest);
            }
            self.rows = self.hosts.values().map(|host| host.lookups.len()).sum();
            if retention < RETENTION {
                self.since = self.since.max(oldest);
                self.hosts.values_mut().for_each(|host| Arc::make_mut(host).since = host.since.max(oldest));
            }
            retention /= 4;
            if (self.rows < MAX_ROWS / 10 * 9 && self.hosts.len() < MAX_HOSTS / 10 * 9) || retention < OVERDUE {
                return;
            }
        }
    }
}

/// A ledger's content at one moment.
pub struct Reports<'a> {
    pub(crate) state: &'a State,
    /// By folded name.
    hosts: Vec<(Key, Arc<Host>)>,
    since: Time,
    now: Time,
}

/// How complete the reports are.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename = "UsageCoverage", rename_all = "PascalCase")]
pub struct Coverage {
    /// The number of live agents.
    pub agents: usize,
    /// How many of them report.
    pub reporting: usize,
    /// Up to ten that do not.
    pub silent: Vec<String>,
    /// The lookups at reporting agents are known since this time.
    pub since: String,
    /// The number of hosts with a proxy that follows all services.
    pub proxies_of_all: usize,
}

impl Reports<'_> {
    pub(crate) fn hosts(&self) -> impl Iterator<Item = &Host> {
        self.hosts.iter().map(|(_, host)| &**host)
    }

    /// The moment that lies this long in the past.
    pub(crate) fn ago(&self, duration: Duration) -> Time {
        before(self.now, duration)
    }

    /// Whether the costs and the traffic in a host's last report still hold. An agent that has any reports in every interval.
    pub(crate) fn is_current(&self, host: &Host) -> bool {
        host.last_report.0 + 3 * interval_ms(self.state) as u64 >= self.now.0
    }

    /// Whether the rates and the watches of a host's lookups still hold. An agent without changes reports rarely.
    fn are_lookups_current(&self, host: &Host) -> bool {
        let is_quiet = || host.number.is_some() && host.last_report >= self.ago(OVERDUE) && self.is_alive(&host.name);
        self.is_current(host) || is_quiet()
    }

    fn is_alive(&self, node: &str) -> bool {
        self.state.node_check(node, SERF_HEALTH).is_some_and(|check| check.status == Status::Passing)
    }

    /// A host's lookups of one service, or of all. Those that are not current have no rate and no watches.
    pub(crate) fn lookups_of<'h>(
        &self,
        host: &'h Host,
        service: Option<&Key>,
    ) -> impl Iterator<Item = (&'h Lookup, LookupStats)> + use<'h> {
        let is_current = self.are_lookups_current(host);
        let now = self.now;
        let service = service.cloned();
        let rows = host.lookups.range(Lookup(service.clone().unwrap_or_default(), Interface::Dns, None)..);
        let rows =
            rows.take_while(move |(lookup, _)| service.as_ref().is_none_or(|service| lookup.service() == service));
        rows.map(move |(lookup, row)| {
            let LookupStats { watches, last, .. } = row.stats;
            let stats = match (row.generation == host.generation, is_current) {
                (true, true) => {
                    LookupStats { rate: row.rate(now), watches, last: if watches > 0 { now } else { last } }
                }
                (true, false) if watches > 0 => LookupStats { rate: 0.0, watches: 0, last: host.last_report },
                _ => LookupStats { rate: 0.0, watches: 0, last },
            };
            (lookup, stats)
        })
    }

    pub fn coverage(&self) -> Coverage {
        let mut reporting = Vec::new();
        let mut silent = Vec::new();
        for node in self.state.nodes().filter(|node| self.is_alive(&node.name)) {
            let host = self.hosts.binary_search_by_key(&&node.name.key(), |(key, _)| key).map(|at| &self.hosts[at].1);
            match host.ok().filter(|host| host.last_report >= self.ago(OVERDUE)) {
                Some(host) => reporting.push(host),
                None => silent.push(node.name.to_string()),
            }
        }

        // What a host forgets when it restarts is known only if this ledger already existed.
        let since = reporting.iter().map(|host| host.since.min(self.since)).max().unwrap_or(self.since);
        let all = Key::new(ALL_SERVICES);
        let proxies = self.hosts().filter(|host| self.lookups_of(host, Some(&all)).any(|(_, row)| row.watches > 0));
        Coverage {
            agents: reporting.len() + silent.len(),
            reporting: reporting.len(),
            silent: silent.into_iter().take(10).collect(),
            since: moment(since.max(self.ago(RETENTION))),
            proxies_of_all: proxies.count(),
        }
    }

    /// The description of a token; empty unless `is_readable`.
    pub(crate) fn description(&self, token: Option<uuid::Uuid>, is_readable: bool) -> String {
        let token = token.filter(|_| is_readable).and_then(|accessor| self.state.access_token(accessor));
        token.map_or_default(|token| token.description.to_string())
    }
}
