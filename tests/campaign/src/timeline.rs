//! What the campaign has done to which agent since the last calm period. Oracles ask it what clients could expect at a time.

use std::{
    fmt,
    net::Ipv4Addr,
    sync::{LazyLock, Weak},
    time::{Duration, Instant, SystemTime},
};

use lictor_tests::mocks::engine::MockEngine;

use crate::schedule::Action;

/// How long after the end of a fault its agents need not work yet.
pub const RECOVERY: Duration = Duration::from_secs(15);
/// Gossip does not declare a server failed that is away for less, so sidecars can use it as soon as it is healthy.
const RESTART: Duration = Duration::from_secs(3);

/// A moment, as the time since 1970 on a clock that does not jump.
pub type Time = Duration;

pub fn now() -> Time {
    static START: LazyLock<(Time, Instant)> =
        LazyLock::new(|| (SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default(), Instant::now()));
    START.0 + START.1.elapsed()
}

/// The time of day, as in the agents' logs.
pub fn clock(time: Time) -> String {
    let seconds = time.as_secs() % 86_400;
    format!("{:02}:{:02}:{:02}.{:03}", seconds / 3600, seconds / 60 % 60, seconds % 60, time.subsec_millis())
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    pub from: Time,
    /// [`Time::MAX`] while it lasts.
    pub to: Time,
}

impl Span {
    pub const ALWAYS: Self = Self { from: Time::ZERO, to: Time::MAX };

    pub fn since(from: Time) -> Self {
        Self { from, to: now() }
    }

    pub fn overlaps(self, other: Self) -> bool {
        self.from <= other.to && other.from <= self.to
    }

    pub fn length(self) -> Duration {
        self.to.saturating_sub(self.from)
    }

    /// All time up to its end.
    pub fn so_far(self) -> Self {
        Self { from: Time::ZERO, ..self }
    }

    pub fn starting_earlier(self, by: Duration) -> Self {
        Self { from: self.from.saturating_sub(by), ..self }
    }
}

impl fmt::Display for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} for {:.2?}", clock(self.from), self.length())
    }
}

/// An agent as clients know it. Its number is its place in [`Timeline::members`].
#[derive(Clone, Debug)]
pub struct Member {
    pub name: String,
    pub datacenter: usize,
    pub is_server: bool,
    /// `None` while clients must not use it: it has left, or runs another cluster.
    pub address: Option<Ipv4Addr>,
    /// It has left before the last calm period.
    pub is_retired: bool,
    /// It has joined before the last calm period.
    pub is_established: bool,
    /// The container engine of its host, if it has one.
    pub engine: Weak<MockEngine>,
}

/// A reason for something not to work. The numbers are those of agents, except in `Procedure`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trouble {
    Down(usize),
    Frozen(usize),
    Isolated(usize),
    /// It may or may not work: it is throttled, its disk is full, it may abort, or it has left the cluster.
    Impaired(usize),
    /// Its disk or its link to the servers is slow. Gossip and lookups work.
    Lagging(usize),
    /// Its data directory was replaced, so it has lost its registrations.
    Replaced(usize),
    Lossy(usize),
    Cut(usize, usize),
    /// Writes in this datacenter may fail, because of an operation.
    Procedure(usize),
}

impl Trouble {
    /// The agent that the trouble affects as a whole.
    pub fn agent(self) -> Option<usize> {
        use Trouble::{Cut, Down, Frozen, Impaired, Isolated, Lagging, Lossy, Procedure, Replaced};
        match self {
            Down(agent) | Frozen(agent) | Isolated(agent) | Impaired(agent) | Lagging(agent) | Replaced(agent)
            | Lossy(agent) => Some(agent),
            Cut(..) | Procedure(_) => None,
        }
    }
}

/// An operation that returns a datacenter to an earlier state.
#[derive(Clone, Copy, Debug)]
pub struct Rollback {
    pub datacenter: usize,
    /// The writes of this time may be lost.
    pub discarded: Span,
    pub operation: Span,
    /// The servers have restored a snapshot over their state, which keeps its revocations.
    pub is_restore: bool,
}

#[derive(Clone, Debug, Default)]
pub struct Timeline {
    pub members: Vec<Member>,
    pub rollbacks: Vec<Rollback>,
    /// The actions of all steps, in their order.
    pub actions: Vec<Action>,
    troubles: Vec<(Trouble, Span)>,
    /// When a server was seen to be healthy. That ends its time for recovery.
    healthy: Vec<(usize, Time)>,
    /// Whether other datacenters need the primary one for their tokens.
    depends_on_primary: bool,
}

impl Timeline {
    pub fn new(depends_on_primary: bool) -> Self {
        Self { depends_on_primary, ..Self::default() }
    }

    pub fn begin(&mut self, trouble: Trouble) {
        self.troubles.push((trouble, Span { from: now(), to: Time::MAX }));
    }

    /// Adds an agent that has not run so far.
    pub fn add(&mut self, member: Member) {
        self.troubles.push((Trouble::Down(self.members.len()), Span::ALWAYS));
        self.members.push(member);
    }

    /// Ends the lasting troubles for which `selected` is true.
    pub fn end(&mut self, selected: impl Fn(Trouble) -> bool) {
        for (trouble, span) in &mut self.troubles {
            if span.to == Time::MAX && selected(*trouble) {
                span.to = now();
            }
        }
    }

    /// Records a trouble that began at `from` and is over.
    pub fn record(&mut self, trouble: Trouble, from: Time) {
        self.record_ongoing(trouble, from, Duration::ZERO);
    }

    /// Records a trouble that began at `from` and ends automatically after `remaining`.
    pub fn record_ongoing(&mut self, trouble: Trouble, from: Time, remaining: Duration) {
        self.record_span(trouble, Span { from, to: now() + remaining });
    }

    pub fn record_span(&mut self, trouble: Trouble, span: Span) {
        self.troubles.push((trouble, span));
    }

    pub fn confirm_health(&mut self, servers: &[usize]) {
        self.healthy.extend(servers.iter().map(|server| (*server, now())));
    }

    /// Forgets the troubles that are over, because the installation has been seen to work.
    pub fn forget(&mut self) {
        self.rollbacks.clear();
        self.actions.clear();
        self.healthy.clear();
        for member in &mut self.members {
            member.is_retired = member.address.is_none();
            member.is_established = true;
        }
        let is_retired = |agent: usize| self.members[agent].is_retired;
        self.troubles.retain(|(trouble, span)| span.to == Time::MAX && !trouble.agent().is_some_and(is_retired));
    }

    pub fn during(&self, span: Span) -> impl Iterator<Item = (Trouble, Span)> + '_ {
        self.troubles.iter().copied().filter(move |(_, lasted)| lasted.overlaps(span))
    }

    /// How often the trouble has begun.
    pub fn times(&self, trouble: Trouble) -> usize {
        self.troubles.iter().filter(|(other, _)| *other == trouble).count()
    }

    pub fn is_lasting(&self, trouble: Trouble) -> bool {
        self.troubles.iter().any(|(other, span)| *other == trouble && span.to == Time::MAX)
    }

    /// Whether the agent has had a process for all of `span`.
    pub fn has_run(&self, agent: usize, span: Span) -> bool {
        self.during(span).all(|(trouble, _)| trouble != Trouble::Down(agent))
    }

    pub fn rollbacks_in(&self, datacenter: usize) -> impl Iterator<Item = &Rollback> {
        self.rollbacks.iter().filter(move |rollback| rollback.datacenter == datacenter)
    }

    /// Whether the agent reached a majority of servers that reached each other, from [`RECOVERY`] before `span` to its end.
    pub fn has_majority(&self, agent: usize, span: Span) -> bool {
        let has_recovered = |(trouble, lasted): &(Trouble, Span)| {
            let confirms = |&(server, time): &(usize, Time)| {
                *trouble == Trouble::Down(server) && (lasted.to..span.from).contains(&time)
            };
            lasted.length() < RESTART && self.healthy.iter().any(confirms)
        };
        let span = span.starting_earlier(RECOVERY);
        let datacenter = self.members[agent].datacenter;
        let troubles: Vec<Trouble> =
            self.during(span).filter(|trouble| !has_recovered(trouble)).map(|(trouble, _)| trouble).collect();
        let connected = |a: usize, b: usize| {
            let separates = |trouble: &Trouble| {
                [Trouble::Cut(a, b), Trouble::Cut(b, a), Trouble::Procedure(datacenter)].contains(trouble)
                    || trouble.agent().is_some_and(|affected| affected == a || affected == b)
            };
            !troubles.iter().any(separates)
        };
        let is_voter = |member: &Member| member.datacenter == datacenter && member.is_server && !member.is_retired;
        let servers: Vec<usize> = (0..self.members.len()).filter(|&at| is_voter(&self.members[at])).collect();
        let works = |subset: u32| {
            let chosen: Vec<usize> =
                (0..).zip(&servers).filter(|(bit, _)| subset >> bit & 1 == 1).map(|(_, at)| *at).collect();
            chosen.len() > servers.len() / 2
                && chosen.iter().all(|&a| connected(a, agent) && chosen.iter().all(|&b| connected(a, b)))
        };
        // Any server may be the leader. One that it cannot reach gets no changes, and it may keep its lease with few packets.
        let is_cut = |trouble: &Trouble| match *trouble {
            Trouble::Cut(a, b) => servers.contains(&a) && servers.contains(&b) && (a == agent || b == agent),
            Trouble::Lossy(server) => servers.contains(&server),
            _ => false,
        };
        !troubles.iter().any(is_cut) && self.has_tokens(agent, span) && (0..1 << servers.len()).any(works)
    }

    /// Whether the agent could learn about tokens. Answers of the primary datacenter are kept only in memory.
    pub fn has_tokens(&self, agent: usize, span: Span) -> bool {
        let is_dependent = self.depends_on_primary && self.members[agent].datacenter != 0;
        !is_dependent || self.during(span).next().is_none()
    }
}

#[cfg(test)]
mod tests {
    use super::{Trouble::*, *};

    /// Three servers and the sidecar 3.
    fn timeline(troubles: &[Trouble]) -> Timeline {
        let member = |at| Member {
            name: String::new(),
            datacenter: 0,
            is_server: at < 3,
            address: None,
            is_retired: false,
            is_established: true,
            engine: Weak::new(),
        };
        let mut timeline = Timeline { members: (0..4).map(member).collect(), ..Timeline::default() };
        troubles.iter().for_each(|trouble| timeline.begin(*trouble));
        timeline
    }

    #[test]
    fn a_majority_must_be_connected_and_reachable() {
        for (troubles, expected) in [
            (&[][..], [true; 4]),
            (&[Frozen(0)], [false, true, true, true]),
            (&[Down(0), Isolated(1)], [false; 4]),
            (&[Cut(0, 1)], [false, false, true, true]),
            (&[Cut(0, 1), Down(2)], [false; 4]),
            (&[Cut(3, 0), Cut(1, 3)], [true, true, true, false]),
            (&[Procedure(0)], [false; 4]),
            (&[Procedure(1)], [true; 4]),
        ] {
            let timeline = timeline(troubles);
            let found = [0, 1, 2, 3].map(|agent| timeline.has_majority(agent, Span::since(now())));
            assert_eq!(found, expected, "{troubles:?}");
        }
    }

    #[test]
    fn a_fault_counts_until_its_agent_has_had_time_to_recover() {
        let mut timeline = timeline(&[Down(3)]);
        timeline.end(|_| true);
        let after = |time| Span { from: now() + time, to: now() + time };
        assert!(!timeline.has_majority(3, after(RECOVERY / 2)));
        assert!(timeline.has_majority(3, after(RECOVERY * 2)));
        timeline.confirm_health(&[3]);
        assert!(timeline.has_majority(3, after(RECOVERY / 2)));
    }
}
