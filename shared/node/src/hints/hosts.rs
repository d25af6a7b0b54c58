//! Derives the condition of each host from the gossip pool. Pure: the caller passes the members and the time.

use std::{collections::HashMap, time::Duration};

use lictor_gossip::{Member, MemberStatus, tags};
use lictor_registry::{
    model::Key,
    state::{HostCondition, HostHint},
};
use tokio::time::Instant;

use super::{outages::Phase, report};

/// How long a host keeps its former condition after it has failed, returned or restarted. A returning server spreads its
/// outdated verdicts, which the hosts need time to refute. A restarted agent needs time for its first report.
const SETTLING: Duration = Duration::from_secs(3);

struct Host {
    /// `None` if only the servers judge it.
    hint: Option<HostHint>,
    incarnation: u64,
    status: MemberStatus,
    /// Set while it keeps its former condition.
    settles_at: Option<Instant>,
}

impl Host {
    fn counts(&self, verdicts: Verdicts) -> bool {
        match self.hint.as_ref().map(|hint| &hint.condition) {
            Some(HostCondition::Gone) => verdicts == Verdicts::All || self.status == MemberStatus::Left,
            Some(HostCondition::Alive(failed)) => verdicts != Verdicts::None || !failed.is_empty(),
            None => false,
        }
    }
}

/// Which verdicts of the pool's failure detector count. A host's own report or departure always does.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdicts {
    All,
    /// `discovery_protection` decides about vanished hosts, and needs the servers for that.
    OnlyAlive,
    /// This node was isolated itself.
    None,
}

pub(super) struct Hosts {
    own: Key,
    by_name: HashMap<Key, Host>,
    /// Whether most sidecars had failed at the end of the outage. This node is then more likely to have been cut off itself.
    was_in_minority: bool,
}

impl Hosts {
    pub fn new(own: Key) -> Self {
        Self { own, by_name: HashMap::new(), was_in_minority: false }
    }

    /// Whether the result of [`Hosts::update`] may change without a change of the members.
    pub fn is_settling(&self) -> bool {
        self.by_name.values().any(|host| host.settles_at.is_some())
    }

    pub fn update(
        &mut self,
        members: &[Member],
        phase: Phase,
        verdicts: Verdicts,
        now: Instant,
    ) -> HashMap<Key, HostHint> {
        if phase == Phase::Outage {
            let count = |status| members.iter().filter(|own| own.status == status && !tags::is_server(own)).count();
            self.was_in_minority = count(MemberStatus::Failed) >= count(MemberStatus::Alive);
        }

        // Names that differ only in case are one node. A running member takes precedence.
        let (running, gone): (Vec<_>, Vec<_>) = members.iter().partition(|member| member.status.is_running());
        let hosts =
            gone.into_iter().chain(running).map(|member| (Key::new(&member.name), self.next(member, phase, now)));
        self.by_name = hosts.collect();

        let trusted = self.by_name.iter().filter(|(name, host)| **name == self.own || host.counts(verdicts));
        trusted.filter_map(|(name, host)| Some((name.clone(), host.hint.clone()?))).collect()
    }

    fn next(&self, member: &Member, phase: Phase, now: Instant) -> Host {
        let former = self.by_name.get(&Key::new(&member.name));
        let former_hint = former.and_then(|former| former.hint.as_ref());
        let is_failed = member.status == MemberStatus::Failed;
        let settles_at = match former {
            Some(former)
                if former.incarnation != member.incarnation || (former.status == MemberStatus::Failed) != is_failed =>
            {
                Some(now + SETTLING)
            }
            Some(former) => former.settles_at.filter(|at| *at > now),
            None => None,
        };

        let mut hint = match former_hint {
            Some(hint) if settles_at.is_some() => Some(hint.clone()),
            _ => Some(HostHint { address: member.address.ip(), condition: self.condition(member) }),
        };
        let is_gone = hint.as_ref().is_some_and(|hint| hint.condition == HostCondition::Gone);
        if phase == Phase::Recovery && is_gone && (self.was_in_minority || hint.as_ref() != former_hint) {
            hint = None;
        }
        Host { hint, incarnation: member.incarnation, status: member.status, settles_at }
    }

    fn condition(&self, member: &Member) -> HostCondition {
        if !member.status.is_running() {
            return HostCondition::Gone;
        }
        // The view has the failures of this host as pending commands.
        let tag = member.tags.get(tags::FAILURES).filter(|_| Key::new(&member.name) != self.own);
        HostCondition::Alive(tag.map(|tag| report::parse(tag)).unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `+` is alive, `!` reports a failure, `r` has restarted, `f` has failed, and `l` has left.
    fn member((number, letter): (usize, char)) -> Member {
        Member {
            name: format!("Host-{number}"),
            address: ([10, 0, 0, 1], 8301).into(),
            tags: (letter == '!').then(|| (tags::FAILURES.into(), "00000001".into())).into_iter().collect(),
            status: match letter {
                'f' => MemberStatus::Failed,
                'l' => MemberStatus::Left,
                _ => MemberStatus::Alive,
            },
            incarnation: u64::from(letter == 'r'),
        }
    }

    /// Each step has its second, the members, and their conditions: `-` is gone, and `?` is left to the servers.
    fn check_with(verdicts: Verdicts, steps: &[(u64, Phase, &str, &str)]) {
        let start = Instant::now();
        let mut hosts = Hosts::new(Key::new("host-0"));
        for (second, phase, members, expected) in steps {
            let members: Vec<_> = members.chars().enumerate().map(member).collect();
            let hints = hosts.update(&members, *phase, verdicts, start + Duration::from_secs(*second));
            let letters =
                members.iter().map(|member| match hints.get(&Key::new(&member.name)).map(|hint| &hint.condition) {
                    Some(HostCondition::Alive(failed)) if failed.is_empty() => '+',
                    Some(HostCondition::Alive(_)) => '!',
                    Some(HostCondition::Gone) => '-',
                    None => '?',
                });
            assert_eq!(letters.collect::<String>(), *expected, "at second {second}");
        }
    }

    fn check(steps: &[(u64, Phase, &str, &str)]) {
        check_with(Verdicts::All, steps);
    }

    #[test]
    fn without_verdicts_only_the_statements_of_hosts_count() {
        check_with(Verdicts::None, &[(0, Phase::Outage, "++!fl", "+?!?-")]);
        check_with(Verdicts::OnlyAlive, &[(0, Phase::Outage, "++!fl", "++!?-")]);
    }

    #[test]
    fn reports_departures_and_earlier_failures_count_at_once() {
        check(&[(0, Phase::Outage, "!!f++", "+!-++"), (1, Phase::Outage, "++f!l", "++-!-")]);
    }

    #[test]
    fn a_new_failure_counts_unless_it_is_refuted() {
        check(&[(0, Phase::Outage, "+++", "+++"), (1, Phase::Outage, "+ff", "+++"), (4, Phase::Outage, "+rf", "++-")]);
    }

    #[test]
    fn a_restart_leaves_time_for_a_report() {
        check(&[(0, Phase::Outage, "+!f", "+!-"), (1, Phase::Outage, "+rr", "+!-"), (4, Phase::Outage, "+rr", "+++")]);
    }

    #[test]
    fn in_a_recovery_the_servers_judge_new_failures_and_those_that_a_minority_saw() {
        check(&[
            (0, Phase::Outage, "+f+", "+-+"),
            (1, Phase::Recovery, "+ff", "+-+"),
            (4, Phase::Recovery, "+ff", "+-?"),
        ]);
        check(&[
            (0, Phase::Outage, "+ff", "+--"),
            (1, Phase::Recovery, "+rf", "+??"),
            (2, Phase::Recovery, "+rf", "++?"),
        ]);
    }
}
