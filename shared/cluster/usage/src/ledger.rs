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
    counters::{MAX_KNOWN, MAX_PROXIED, PREFIX_BYTES, REPORTED_SPENDERS, REPORTED_UNKNOWN},
    report::{Lookup, LookupRow, RETENTION, Spender},
};

/// Limit on the rows of all hosts. Each takes about 150 bytes.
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
    /// The number of the host's last report that had it.
    report: u32,
    /// Whether the service existed at the first report.
    is_known: bool,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Host {
    pub name: NodeName,
    pub lookups: BTreeMap<Lookup, LookupStats>,
    pub costs: Vec<(Spender, Cost)>,
    pub traffic: BTreeMap<Key, Traffic>,
    /// Since when its lookups are known.
    since: Time,
    last_report: Time,
    reports: u32,
}

impl Host {
    /// `room` is the number of rows that may be added.
    fn apply(&mut self, report: Report, state: &State, mut room: usize, now: Time) {
        self.last_report = now;
        self.reports = self.reports.wrapping_add(1);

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

        let mut has_grown = false;
        for LookupRow(lookup, rate, watches, idle) in report.lookups {
            let last = before(now, Duration::from_secs(idle.into()));
            let new = LookupStats { rate: bounded(rate), watches, last, report: self.reports, is_known: true };
            if let Some(old) = self.lookups.get_mut(&lookup) {
                *old = LookupStats { last: last.max(old.last), is_known: old.is_known, ..new };
            } else if room > 0 && lookup.service().as_str().len() <= NAME_BYTES {
                let is_known = state.service(lookup.service().as_str()).is_some();
                self.lookups.insert(lookup, LookupStats { is_known, ..new });
                room -= 1;
                has_grown = true;
            }
        }
        if has_grown {
            self.limit(state);
        }
    }

    /// Drops the rows beyond the limits. Current and busy ones stay.
    fn limit(&mut self, state: &State) {
        for (lookup, row) in self.lookups.iter_mut().filter(|(_, row)| !row.is_known) {
            row.is_known =
                lookup.service().as_str() == ALL_SERVICES || state.service(lookup.service().as_str()).is_some();
        }
        for (is_known, limit) in [(true, MAX_KNOWN), (false, MAX_UNKNOWN_ROWS)] {
            let mut rows: Vec<_> = self.lookups.iter().filter(|(_, row)| row.is_known == is_known).collect();
            if rows.len() > limit {
                rows.sort_by(|(_, one), (_, other)| {
                    other.report.cmp(&one.report).then(other.rate.total_cmp(&one.rate))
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
        if report.node.len() <= NAME_BYTES && (inner.hosts.len() < MAX_HOSTS || inner.hosts.contains_key(&key)) {
            let since = before(now, Duration::from_secs(report.age.into()));
            let new = || Arc::new(Host { name: report.node.clone().into(), since, ..Host::default() });
            let host = Arc::make_mut(inner.hosts.entry(key).or_insert_with(new));
            let rows_before = host.lookups.len();
            host.apply(report, state, room, now);
            let rows_after = host.lookups.len();
            inner.rows = inner.rows + rows_after - rows_before;
        }
        Receipt { ledger: self.id, interval_ms: u32::try_from(interval_ms(state)).unwrap_or(u32::MAX) }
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
            for host in self.hosts.values_mut().filter(|host| host.lookups.values().any(|row| row.last < oldest)) {
                Arc::make_mut(host).lookups.retain(|_, row| row.last >= oldest);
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

    /// Whether the rates in a host's last report still hold. An agent with any activity reports in every interval.
    pub(crate) fn is_current(&self, host: &Host) -> bool {
        host.last_report.0 + 3 * interval_ms(self.state) as u64 >= self.now.0
    }

    /// A host's lookups of one service, or of all. Those that are not in a current report have no rate and no watches.
    pub(crate) fn lookups_of<'h>(
        &self,
        host: &'h Host,
        service: Option<&Key>,
    ) -> impl Iterator<Item = (&'h Lookup, LookupStats)> + use<'h> {
        let is_current = self.is_current(host);
        let service = service.cloned();
        let rows = host.lookups.range(Lookup(service.clone().unwrap_or_default(), Interface::Dns, None)..);
        let rows =
            rows.take_while(move |(lookup, _)| service.as_ref().is_none_or(|service| lookup.service() == service));
        rows.map(move |(lookup, row)| match is_current && row.report == host.reports {
            true => (lookup, *row),
            false => (lookup, LookupStats { rate: 0.0, watches: 0, ..*row }),
        })
    }

    pub fn coverage(&self) -> Coverage {
        let is_alive =
            |node: &str| self.state.node_check(node, SERF_HEALTH).is_some_and(|check| check.status == Status::Passing);
        let mut reporting = Vec::new();
        let mut silent = Vec::new();
        for node in self.state.nodes().filter(|node| is_alive(&node.name)) {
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
