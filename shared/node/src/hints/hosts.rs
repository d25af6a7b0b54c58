//! Derives the condition of each host from the gossip pool. Pure: the caller passes the members and the time.
//!
//! Without a leader, the past only delays a change. Once the pool is stable, the result depends on the present alone.

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    net::IpAddr,
    time::Duration,
};

use lictor_base::backoff::slowdown;
use lictor_gossip::{Member, MemberStatus, tags};
use lictor_registry::{
    model::Key,
    state::{HostCondition, HostHint, InstanceDigest},
};
use tokio::time::Instant;

use super::{outages::Phase, tag};

/// How long a host keeps its former condition after it has failed, returned or restarted. A returning server spreads its
/// outdated verdicts, which the hosts need time to refute. A restarted agent needs time for its first report.
const SETTLING: Duration = Duration::from_secs(3);
/// How long the pool may lack a host, from the time that this node has found another member. It grows with the [`slowdown`] for
/// the number of such hosts, because many of them are more likely still joining.
const DISCOVERY: Duration = Duration::from_secs(10);

/// What this node knows now.
pub(super) struct Present<'a> {
    pub members: &'a [Member],
    /// The addresses of the hosts with an agent in the copy, by name.
    pub recorded: &'a HashMap<Key, IpAddr>,
    pub phase: Phase,
    pub verdicts: Verdicts,
}

impl Present<'_> {
    /// The hosts that the copy has and the pool lacks.
    pub fn missing(&self) -> Vec<(&Key, IpAddr)> {
        let known: HashSet<Key> = self.members.iter().map(|member| Key::new(&member.name)).collect();
        let missing = self.recorded.iter().filter(|(name, _)| !known.contains(*name));
        missing.map(|(name, address)| (name, *address)).collect()
    }

    /// The addresses at which missing hosts may be running.
    pub fn missing_addresses(&self) -> Vec<IpAddr> {
        let running = self.members.iter().filter(|member| member.status.is_running());
        let taken: HashSet<IpAddr> = running.map(|member| member.address.ip()).collect();
        self.missing().into_iter().map(|(_, address)| address).filter(|address| !taken.contains(address)).collect()
    }
}

/// Which verdicts of the pool's failure detector count. A host's own report or departure always does.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdicts {
    All,
    OnlyAlive,
    None,
}

impl Verdicts {
    /// The table of a node that was isolated may be wrong in both directions. `discovery_protection` decides about vanished
    /// hosts, and needs the servers for that.
    pub fn new(phase: Phase, was_isolated: bool, has_protection: bool) -> Self {
        match phase {
            Phase::Recovery(_) if was_isolated => Self::None,
            _ if was_isolated || has_protection => Self::OnlyAlive,
            _ => Self::All,
        }
    }
}

struct Host {
    /// `None` if only the servers judge it.
    hint: Option<HostHint>,
    /// Its last report, which counts even if its failure does not.
    last_report: Option<HostHint>,
    /// `None` if the pool lacks it.
    status: Option<MemberStatus>,
    incarnation: u64,
    /// When it has changed, while it keeps its former condition.
    changed_at: Option<Instant>,
}

impl Host {
    fn counts(&self, verdicts: Verdicts) -> bool {
        match self.hint.as_ref().map(|hint| &hint.condition) {
            Some(HostCondition::Gone) => verdicts == Verdicts::All || self.status == Some(MemberStatus::Left),
            Some(HostCondition::Alive(failed) | HostCondition::Silent(failed)) => {
                verdicts != Verdicts::None || !failed.is_empty()
            }
            None => false,
        }
    }

    fn has_failed(&self) -> bool {
        self.status == Some(MemberStatus::Failed)
    }
}

pub(super) struct Hosts {
    own: Key,
    by_name: HashMap<Key, Host>,
    /// Whether most sidecars had failed at the end of the outage. This node is then more likely to have been cut off itself.
    was_in_minority: bool,
    /// Whether no other member was running at the last update.
    was_alone: bool,
}

impl Hosts {
    pub fn new(own: Key) -> Self {
        Self { own, by_name: HashMap::new(), was_in_minority: false, was_alone: false }
    }

    /// Whether the result of [`Hosts::update`] may change without a change of its arguments.
    pub fn is_settling(&self) -> bool {
        self.by_name.values().any(|host| host.changed_at.is_some())
    }

    pub fn update(&mut self, present: &Present<'_>, now: Instant) -> HashMap<Key, HostHint> {
        let members = present.members;
        if present.phase == Phase::Outage {
            let count = |status| members.iter().filter(|own| own.status == status && !tags::is_server(own)).count();
            self.was_in_minority = count(MemberStatus::Failed) >= count(MemberStatus::Alive);
        }

        // Names that differ only in case are one node. A running member takes precedence.
        let (running, gone): (Vec<_>, Vec<_>) = members.iter().partition(|member| member.status.is_running());
        let is_alone = running.len() <= 1;
        let mut hosts: HashMap<Key, Host> =
            gone.into_iter().chain(running).map(|member| (Key::new(&member.name), self.member(member, now))).collect();

        let missing = present.missing();
        let delay = (!is_alone && !self.was_alone).then(|| DISCOVERY * slowdown(missing.len()));
        hosts
            .extend(missing.into_iter().map(|(name, address)| (name.clone(), self.missing(name, address, delay, now))));
        self.was_alone = is_alone;

        if present.phase != Phase::Outage {
            self.leave_failures_to_servers(&mut hosts);
        }
        self.by_name = hosts;
        let trusted = self.by_name.iter().filter_map(|(name, host)| {
            let counts = *name == self.own || host.counts(present.verdicts);
            let hint = if counts { &host.hint } else { &host.last_report };
            Some((name.clone(), hint.clone()?))
        });
        trusted.collect()
    }

    fn member(&self, member: &Member, now: Instant) -> Host {
        let address = member.address.ip();
        let failed = self.failures(member);
        let last_report = HostHint { address, condition: HostCondition::Silent(failed.clone()) };
        let mut host = Host {
            last_report: (!failed.is_empty()).then_some(last_report),
            hint: Some(HostHint {
                address,
                condition: if member.status.is_running() { HostCondition::Alive(failed) } else { HostCondition::Gone },
            }),
            status: Some(member.status),
            incarnation: member.incarnation,
            changed_at: None,
        };
        let Some(former) = self.by_name.get(&Key::new(&member.name)) else { return host };

        let has_changed = former.incarnation != host.incarnation || former.has_failed() != host.has_failed();
        host.changed_at = if has_changed { Some(now) } else { former.changed_at.filter(|at| now - *at < SETTLING) };
        if host.changed_at.is_some() && former.hint.is_some() {
            host.hint.clone_from(&former.hint);
        }
        host
    }

    /// A host that the pool lacks is gone after `delay`. Without one, it keeps its former condition.
    fn missing(&self, name: &Key, address: IpAddr, delay: Option<Duration>, now: Instant) -> Host {
        let former = self.by_name.get(name);
        let changed_at = match (former, delay) {
            (Some(former), Some(delay)) if former.status.is_none() => former.changed_at.filter(|at| now - *at < delay),
            _ => Some(now),
        };
        let hint = match changed_at {
            Some(_) => former.and_then(|former| former.hint.clone()),
            None => Some(HostHint { address, condition: HostCondition::Gone }),
        };
        Host { hint, last_report: None, status: None, incarnation: 0, changed_at }
    }

    /// In a recovery, a host counts as gone only if it did so in the outage, and this node was not cut off.
    fn leave_failures_to_servers(&self, hosts: &mut HashMap<Key, Host>) {
        for (name, host) in hosts {
            let is_gone = host.hint.as_ref().is_some_and(|hint| hint.condition == HostCondition::Gone);
            let is_new = self.by_name.get(name).is_none_or(|former| former.hint != host.hint);
            if is_gone && (is_new || self.was_in_minority) {
                host.hint = None;
            }
        }
    }

    fn failures(&self, member: &Member) -> BTreeSet<InstanceDigest> {
        // The view has the failures of this host as pending commands.
        let report = member.tags.get(tags::FAILURES).filter(|_| Key::new(&member.name) != self.own);
        report.map_or_default(|report| tag::read(report))
    }
}
