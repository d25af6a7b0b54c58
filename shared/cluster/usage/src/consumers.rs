//! Reports on lookups: the consumers of a service, unused services, missing names, and the map.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    time::Duration,
};

use lictor_base::{
    suggestion::nearest,
    time::{Time, moment},
};
use lictor_registry::model::{Key, SERVER_SERVICE};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{ALL_SERVICES, Coverage, Interface, Reports, Traffic, ledger::Host, report::Lookup};

/// The most names in a list of missing ones.
const MAX_MISSING: usize = 200;
/// In the map, a host with more services than this stands for itself: each of them is hardly a caller.
const MAX_CALLERS: usize = 16;

/// The lookups of a service at one host, through one interface, with one token.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct Consumer {
    pub node: String,
    /// The services that run on the host.
    pub services: Vec<String>,
    pub interface: Interface,
    #[serde(rename = "AccessorID")]
    pub accessor_id: Option<Uuid>,
    /// Of the token; empty without `acl:read`.
    pub description: String,
    /// Lookups per second, over the last one to two minutes.
    pub rate: f32,
    /// Open streams and blocking queries.
    pub watches: u32,
    /// Whether it is a proxy that follows all services.
    pub follows_all: bool,
    pub last_use: String,
}

/// The consumers of a service, the busiest first.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct Consumers {
    pub coverage: Coverage,
    /// Whether the service is registered.
    pub exists: bool,
    pub consumers: Vec<Consumer>,
    /// The hosts that call it through their proxies, the busiest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub proxies: Vec<ProxyTraffic>,
}

/// The calls of a service through the proxy of one host.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct ProxyTraffic {
    pub node: String,
    #[serde(flatten)]
    pub traffic: Traffic,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct UnusedService {
    pub service: String,
    pub instances: usize,
    /// Null if no lookup is known.
    pub last_use: Option<String>,
}

/// The services without lookups, by name.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename = "UnusedServices", rename_all = "PascalCase")]
pub struct Unused {
    pub coverage: Coverage,
    pub services: Vec<UnusedService>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct MissingName {
    pub name: String,
    /// The number of hosts that ask for it.
    pub hosts: usize,
    /// Up to five of them.
    pub nodes: Vec<String>,
    pub interfaces: BTreeSet<Interface>,
    pub rate: f32,
    pub last_use: String,
    /// A service with nearly this name.
    pub similar: Option<String>,
}

/// The names that are looked up and do not exist, the busiest first.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename = "MissingNames", rename_all = "PascalCase")]
pub struct Missing {
    pub coverage: Coverage,
    /// The number of names before the limit.
    pub total: usize,
    pub names: Vec<MissingName>,
}

/// What the caller of an [`Edge`] is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum CallerKind {
    /// The service identity of the token, or else a service on the asking host.
    Service,
    /// A host without services, or with very many.
    Node,
    /// Other datacenters.
    Wan,
}

/// The lookups of one service by one caller.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(rename = "UsageEdge", rename_all = "PascalCase")]
pub struct Edge {
    pub from: String,
    pub from_kind: CallerKind,
    pub to: String,
    /// Whether `To` is registered.
    pub exists: bool,
    pub hosts: usize,
    pub rate: f32,
    pub watches: u32,
}

/// Who looks up whom, the strongest edge first.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(rename = "UsageMap", rename_all = "PascalCase")]
pub struct Map {
    pub coverage: Coverage,
    /// The number of edges before the limit.
    pub total: usize,
    pub edges: Vec<Edge>,
}

#[derive(Default)]
struct MissingSums<'a> {
    missing: MissingName,
    /// The rows of a host are adjacent, so this is enough to count each host once.
    last_host: &'a str,
    last: Time,
}

#[derive(PartialEq, Eq, PartialOrd, Ord, Hash)]
struct EdgeKey<'a> {
    from_kind: CallerKind,
    from: &'a str,
    to: &'a str,
}

#[derive(Default)]
struct EdgeSums<'a> {
    last_host: &'a str,
    hosts: usize,
    rate: f32,
    watches: u32,
}

impl Reports<'_> {
    /// `shows_tokens` says whether the caller may see the descriptions of tokens.
    pub fn consumers(&self, service: &str, shows_tokens: bool) -> Consumers {
        let name = Key::new(service);
        let all = Key::new(ALL_SERVICES);
        let exists = self.state.service(service).is_some();
        let mut consumers = Vec::new();
        for host in self.hosts() {
            let of_all = self.lookups_of(host, Some(&all)).filter(|(_, row)| exists && row.watches > 0);
            consumers.extend(self.lookups_of(host, Some(&name)).chain(of_all).map(
                |(Lookup(own, interface, token), row)| Consumer {
                    node: host.name.to_string(),
                    services: self.services_on(host).into_iter().map(String::from).collect(),
                    interface: *interface,
                    accessor_id: *token,
                    description: self.description(*token, shows_tokens),
                    rate: row.rate,
                    watches: row.watches,
                    follows_all: *own == all,
                    last_use: moment(row.last),
                },
            ));
        }

        consumers.sort_by(|one, other| other.rate.total_cmp(&one.rate).then_with(|| other.last_use.cmp(&one.last_use)));
        Consumers { coverage: self.coverage(), exists, consumers, proxies: self.proxies(&name) }
    }

    fn proxies(&self, service: &Key) -> Vec<ProxyTraffic> {
        let of_host =
            |host: &Host| Some(ProxyTraffic { traffic: *host.traffic.get(service)?, node: host.name.to_string() });
        let mut proxies: Vec<_> = self.hosts().filter(|host| self.is_current(host)).filter_map(of_host).collect();
        proxies.sort_by(|one, other| other.traffic.requests.total_cmp(&one.traffic.requests));
        proxies
    }

    fn services_on(&self, host: &Host) -> BTreeSet<&str> {
        let names = self.state.node_services(&host.name).map(|service| service.name.as_str());
        names.filter(|name| *name != SERVER_SERVICE).collect()
    }

    /// The services without a lookup in this time; `None`: all remembered lookups count.
    pub fn unused(&self, period: Option<Duration>) -> Unused {
        let mut last_uses: HashMap<&Key, Time> = HashMap::new();
        for (lookup, row) in self.hosts().flat_map(|host| self.lookups_of(host, None)) {
            let last = last_uses.entry(lookup.service()).or_default();
            *last = (*last).max(row.last);
        }

        let oldest = period.map_or(Time(0), |period| self.ago(period));
        let services =
            self.state.services().filter(|service| service.name.as_str() != SERVER_SERVICE).filter_map(|service| {
                let last = last_uses.get(&service.name.key()).copied();
                let is_unused = last.is_none_or(|last| last < oldest);
                is_unused.then(|| UnusedService {
                    service: service.name.to_string(),
                    instances: service.instances,
                    last_use: last.map(moment),
                })
            });
        Unused { coverage: self.coverage(), services: services.collect() }
    }

    /// The names that clients have looked up in this time, and that no service has.
    pub fn missing(&self, period: Duration) -> Missing {
        let mut found: BTreeMap<&str, MissingSums<'_>> = BTreeMap::new();
        for host in self.hosts() {
            for (Lookup(name, interface, _), row) in
                self.lookups_of(host, None).filter(|(_, row)| row.last >= self.ago(period))
            {
                if name.as_str() == ALL_SERVICES || self.state.service(name.as_str()).is_some() {
                    continue;
                }
                let MissingSums { missing, last_host, last } = found.entry(name.as_str()).or_default();
                if std::mem::replace(last_host, host.name.as_str()) != host.name.as_str() {
                    missing.hosts += 1;
                    missing.nodes.extend((missing.hosts <= 5).then(|| host.name.to_string()));
                }
                missing.interfaces.insert(*interface);
                missing.rate += row.rate;
                *last = row.last.max(*last);
            }
        }

        let mut found: Vec<_> = found.into_iter().collect();
        found.sort_by(|(_, one), (_, other)| {
            other.missing.rate.total_cmp(&one.missing.rate).then(other.last.cmp(&one.last))
        });
        let total = found.len();

        let services = || self.state.services().map(|service| service.name.as_str());
        let names = found.into_iter().take(MAX_MISSING).map(|(name, MissingSums { missing, last, .. })| {
            // Names of another length are not near, and comparing long ones takes time.
            let similar =
                nearest(name, services().filter(|own| own.len().abs_diff(name.len()) <= 3 && own.len() <= 64));
            MissingName { name: name.into(), last_use: moment(last), similar: similar.map(String::from), ..missing }
        });
        Missing { coverage: self.coverage(), total, names: names.collect() }
    }

    /// The strongest edges; with a `focus`, only those from and to this service.
    pub fn map(&self, focus: Option<&str>, limit: usize) -> Map {
        let is_focus = |name: &str| focus.is_none_or(|focus| Key::compare(focus, name).is_eq());
        let mut sums: HashMap<EdgeKey<'_>, EdgeSums<'_>> = HashMap::new();
        for host in self.hosts() {
            let local = self.services_on(host);
            for (lookup, row) in
                self.lookups_of(host, None).filter(|(lookup, _)| lookup.service().as_str() != ALL_SERVICES)
            {
                let to = lookup.service().as_str();
                for (kind, from) in self.callers(host, &local, lookup) {
                    if is_focus(to) || (kind == CallerKind::Service && is_focus(from)) {
                        let sum = sums.entry(EdgeKey { from_kind: kind, from, to }).or_default();
                        sum.hosts +=
                            usize::from(std::mem::replace(&mut sum.last_host, &host.name) != host.name.as_str());
                        sum.rate += row.rate;
                        sum.watches = sum.watches.saturating_add(row.watches);
                    }
                }
            }
        }

        let mut sums: Vec<_> = sums.into_iter().collect();
        let weight = |sum: &EdgeSums<'_>| sum.rate + sum.watches as f32;
        sums.sort_unstable_by(|(one_key, one), (other_key, other)| {
            weight(other).total_cmp(&weight(one)).then(other.hosts.cmp(&one.hosts)).then(one_key.cmp(other_key))
        });

        let total = sums.len();
        let edges = sums.into_iter().take(limit).map(|(EdgeKey { from_kind, from, to }, sum)| {
            let EdgeSums { hosts, rate, watches, .. } = sum;
            let service = self.state.service(to);
            let to = service.map_or(to, |service| &service.name).into();
            Edge { from: from.into(), from_kind, to, exists: service.is_some(), hosts, rate, watches }
        });
        Map { coverage: self.coverage(), total, edges: edges.collect() }
    }

    /// The possible callers at a host with these services.
    fn callers<'a>(&'a self, host: &'a Host, local: &BTreeSet<&'a str>, lookup: &Lookup) -> Vec<(CallerKind, &'a str)> {
        let Lookup(_, interface, accessor) = lookup;
        let token = accessor.and_then(|accessor| self.state.access_token(accessor));
        match token.map(|token| &token.grants.services[..]) {
            Some([identity]) => vec![(CallerKind::Service, identity.service.as_str())],
            _ if *interface == Interface::Wan => vec![(CallerKind::Wan, "other datacenters")],
            _ if (1..=MAX_CALLERS).contains(&local.len()) => {
                local.iter().map(|name| (CallerKind::Service, *name)).collect()
            }
            _ => vec![(CallerKind::Node, host.name.as_str())],
        }
    }
}
