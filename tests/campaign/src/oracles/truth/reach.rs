//! Who has reached whom, by gossip or through a leader. Each answer is true only if it certainly held for a whole span.

use std::time::Duration;

use super::Truth;
use crate::timeline::{RECOVERY, Span, Time, Trouble};

/// Longest time until a new process answers, and has joined the pool.
const STARTING: Duration = Duration::from_secs(8);
/// For so long after its isolation, an agent judges no other host.
const DISTRUST: Duration = Duration::from_secs(90);
/// Longest time until all agents follow a cluster that has returned to an earlier state.
const FOLLOWING: Duration = Duration::from_secs(30);

impl Truth<'_> {
    pub(super) fn has(&self, span: Span, selected: impl Fn(Trouble) -> bool) -> bool {
        self.timeline.during(span).any(|(trouble, _)| selected(trouble))
    }

    fn lasts(&self, span: Span, selected: impl Fn(Trouble) -> bool) -> bool {
        let mut troubles = self.timeline.during(span);
        troubles.any(|(trouble, lasted)| selected(trouble) && lasted.from <= span.from && lasted.to >= span.to)
    }

    fn is_server(&self, agent: usize) -> bool {
        self.timeline.members[agent].is_server
    }

    fn neighbours(&self, agent: usize) -> impl Iterator<Item = usize> {
        let members = &self.timeline.members;
        (0..members.len())
            .filter(move |at| members[*at].datacenter == members[agent].datacenter && !members[*at].is_retired)
    }

    /// When the agent's process has started, if that was after the last calm period.
    pub(super) fn start_of(&self, agent: usize, span: Span) -> Option<Time> {
        let absences = self.timeline.during(span.so_far()).filter(|(trouble, _)| *trouble == Trouble::Down(agent));
        absences.map(|(_, lasted)| lasted.to).max().filter(|start| *start < span.from)
    }

    /// The troubles in the agent's datacenter.
    pub(super) fn near(&self, agent: usize, span: Span) -> impl Iterator<Item = (Trouble, Span)> {
        let datacenter = |at: usize| self.timeline.members[at].datacenter;
        self.timeline.during(span).filter(move |(trouble, _)| match *trouble {
            Trouble::Procedure(of) => of == datacenter(agent),
            Trouble::Cut(from, to) => [from, to].iter().all(|at| datacenter(*at) == datacenter(agent)),
            _ => trouble.agent().is_some_and(|at| datacenter(at) == datacenter(agent)),
        })
    }

    /// Whether the agent's datacenter has returned to an earlier state, or the first one, which has its tokens.
    pub(super) fn is_rolled_back(&self, agent: usize, span: Span) -> bool {
        let datacenter = self.timeline.members[agent].datacenter;
        let mut rollbacks = self.timeline.rollbacks.iter();
        rollbacks.any(|rollback| [0, datacenter].contains(&rollback.datacenter) && rollback.operation.overlaps(span))
    }

    /// Whether the agent and its neighbours may not have caught up with a rollback.
    pub(super) fn follows_rollback(&self, agent: usize, span: Span) -> bool {
        self.is_rolled_back(
            agent,
            if self.is_fed(agent, span) { span.starting_earlier(FOLLOWING) } else { span.so_far() },
        )
    }

    /// Whether the agent's process works, and knows its callers.
    pub(super) fn answers(&self, agent: usize, span: Span) -> bool {
        let is_starting = self.has(
            span.starting_earlier(STARTING),
            |trouble| matches!(trouble, Trouble::Down(at) | Trouble::Impaired(at) if at == agent),
        );
        let is_silent =
            self.has(span, |trouble| matches!(trouble, Trouble::Frozen(at) | Trouble::Lossy(at) if at == agent));
        !is_starting && !is_silent && self.timeline.has_tokens(agent, span.so_far())
    }

    /// Whether no other agent has reached it.
    pub(super) fn is_absent(&self, agent: usize, span: Span) -> bool {
        self.lasts(span, |trouble| absent(trouble) == Some(agent))
    }

    /// Whether two agents have exchanged gossip.
    pub(super) fn hears(&self, one: usize, other: usize, span: Span) -> bool {
        let is_party = |at| at == one || at == other;
        let has_started = self.has(span.starting_earlier(STARTING), |trouble| {
            matches!(trouble, Trouble::Down(at) | Trouble::Impaired(at) | Trouble::Replaced(at) if is_party(at))
        });
        let was_separated = self.has(span.starting_earlier(RECOVERY), |trouble| match trouble {
            Trouble::Frozen(at) | Trouble::Lossy(at) => is_party(at),
            Trouble::Isolated(at) => is_party(at) && one != other,
            Trouble::Cut(from, to) => is_party(from) && is_party(to),
            _ => false,
        });
        !has_started && !was_separated
    }

    /// Whether the agent has had gossip all the time, as far as it remembers.
    pub(super) fn has_company(&self, agent: usize, span: Span) -> bool {
        let start = self.start_of(agent, span).unwrap_or_default();
        let remembered = Span { from: start.max(span.from.saturating_sub(DISTRUST)), ..span };
        let has_lost_none = self.timeline.during(remembered).all(|(_, lasted)| lasted.from < remembered.from);
        let window = if has_lost_none { span } else { remembered };
        self.neighbours(agent).any(|other| other != agent && self.hears(agent, other, window))
    }

    pub(super) fn is_cut_from_a_server(&self, agent: usize, span: Span) -> bool {
        self.has(span.starting_earlier(RECOVERY), |trouble| match trouble {
            Trouble::Cut(from, to) => (from == agent && self.is_server(to)) || (to == agent && self.is_server(from)),
            _ => false,
        })
    }

    /// Whether each server of the agent's datacenter has either worked for it, or been absent for all.
    fn has_plain_servers(&self, agent: usize, span: Span) -> bool {
        let datacenter = self.timeline.members[agent].datacenter;
        let is_own_server = |at: usize| self.is_server(at) && self.timeline.members[at].datacenter == datacenter;
        let is_partial = |trouble| match trouble {
            Trouble::Lagging(at) | Trouble::Impaired(at) | Trouble::Lossy(at) => at == agent || is_own_server(at),
            Trouble::Cut(from, to) => is_own_server(from) && is_own_server(to),
            Trouble::Procedure(of) => of == datacenter,
            _ => false,
        };
        !self.has(span.starting_earlier(RECOVERY), is_partial) && !self.is_cut_from_a_server(agent, span)
    }

    /// Whether the agent's view has followed a leader, which has taken its writes.
    pub(super) fn is_fed(&self, agent: usize, span: Span) -> bool {
        self.timeline.has_majority(agent, span) && self.has_plain_servers(agent, span)
    }

    pub(super) fn are_fed(&self, agents: [usize; 2], span: Span) -> bool {
        agents.iter().all(|agent| self.is_fed(*agent, span))
    }

    /// Whether the agent has reached no server, or too few have worked for a quorum.
    pub(super) fn is_leaderless(&self, agent: usize, span: Span) -> bool {
        let servers: Vec<usize> = self.neighbours(agent).filter(|at| self.is_server(*at)).collect();
        let members = &self.timeline.members;
        // Servers may have joined and left since the last calm period.
        let voters =
            servers.iter().filter(|at| members[**at].is_established && members[**at].address.is_some()).count();
        if self.is_server(agent) && voters < 3 {
            return false;
        }

        let is_cut = |server| self.lasts(span, |trouble| trouble == Trouble::Cut(server, agent));
        let working = || servers.iter().filter(|server| !self.is_absent(**server, span));
        let is_isolated = self.lasts(span, |trouble| trouble == Trouble::Isolated(agent));
        is_isolated || working().count() <= voters / 2 || working().all(|server| is_cut(*server))
    }

    /// Whether two agents have exchanged gossip, and have had a leader at the same times.
    pub(super) fn share_fate(&self, one: usize, other: usize, span: Span) -> bool {
        let both = [one, other];
        let is_alike =
            both.iter().all(|at| self.has_plain_servers(*at, span) && self.timeline.has_tokens(*at, span.so_far()))
                || both.iter().all(|at| self.is_leaderless(*at, span));
        is_alike && self.hears(one, other, span)
    }
}

/// The agent that the trouble takes away from all others.
fn absent(trouble: Trouble) -> Option<usize> {
    match trouble {
        Trouble::Down(agent) | Trouble::Frozen(agent) | Trouble::Isolated(agent) => Some(agent),
        _ => None,
    }
}
