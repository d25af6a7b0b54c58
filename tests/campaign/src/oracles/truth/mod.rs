//! The one oracle for lookups and reports of health. It is a pure function of what truly runs, which roles it has, and who has
//! reached whom since when. It says which answers are allowed, under any faults, and where it cannot tell.
//!
//! `reach` derives who reaches whom from the timeline, `facts` has what the hosts were told, and `sightings` what the agents have answered.
//! `share` counts the verdicts.

mod facts;
mod reach;
mod share;
mod sightings;
#[cfg(test)]
mod tests;

use std::time::Duration;

pub use self::{
    facts::{Fact, HostFacts},
    share::Share,
    sightings::Sightings,
};
use crate::{
    schedule::{Action, Feature, Schedule},
    timeline::{RECOVERY, Span, Timeline, Trouble},
};

/// Longest time until other hosts know a result of a check. Its agent needs 4 seconds to notice that a server is silent.
pub const REPORTING: Duration = Duration::from_secs(10);
/// Longest time until a host's own lookups have it.
const OWN_REPORTING: Duration = Duration::from_millis(1500);
/// Longest time until a leader reports the only host that is gone. Gossip alone takes 4 to 6 seconds.
const QUICK_DETECTION: Duration = Duration::from_secs(12);
/// The same for any host, at an agent without a leader.
const DETECTION: Duration = Duration::from_secs(20);
/// The same at a leader, which waits 15 seconds for a host that its pool lacks.
pub const LEADER_DETECTION: Duration = Duration::from_secs(30);
/// Other hosts do not notice an absence up to this long.
const UNNOTICED: Duration = Duration::from_millis(2500);
/// Longest time until a sidecar has a row on its disk. It writes its copy every 30 seconds.
pub const STORING: Duration = Duration::from_secs(32);

/// What an answer must say about an instance or a host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expected {
    Present,
    Absent,
    /// Absent, unless the answer would be empty.
    Doubted,
    /// Present, unless the lookup fails.
    PresentOrFailure,
    /// The answer is not empty, unless the lookup fails.
    Undenied,
    Either,
}

/// One agent, asked during `span`.
#[derive(Clone, Copy, Debug)]
pub struct Asked {
    pub agent: usize,
    pub span: Span,
    /// From its first to its last answer that had the instance in question. The last is no older than the last calm period.
    pub seen: Option<Span>,
    /// Whether the answer says that a leader has just confirmed it. The oracle `age` judges that claim.
    pub is_current: bool,
}

pub struct Truth<'a> {
    pub timeline: &'a Timeline,
    /// `discovery_protection` may retain the instances of hosts that are gone.
    pub is_protected: bool,
    /// Servers on empty disks answer before a restore.
    pub may_be_empty: bool,
    /// COMPAT(0.5.0): its agents report neither roles nor names. Delete this field.
    pub has_former_agents: bool,
}

impl<'a> Truth<'a> {
    pub fn new(timeline: &'a Timeline, schedule: &Schedule) -> Self {
        Self {
            timeline,
            is_protected: schedule.has(Feature::Protection),
            // With access control, they have `expected_cluster_id`.
            may_be_empty: !schedule.has(Feature::AccessControl)
                && [Action::Rebuild, Action::Recover].iter().any(|action| timeline.actions.contains(action)),
            has_former_agents: schedule.has(Feature::PreviousRelease),
        }
    }

    /// An instance without an agent, which the registry and all its backups have.
    pub fn external(&self, asked: Asked) -> Expected {
        let Asked { agent, span, .. } = asked;
        let has_restarted = !self.timeline.has_run(agent, span.so_far());
        let has_it = !has_restarted || self.is_in_copy(asked) || self.is_fed(agent, span);
        let was_empty = self.may_be_empty && self.is_rolled_back(agent, span.so_far());

        if self.answers(agent, span) && has_it && !self.follows_rollback(agent, span) {
            Expected::Present
        } else if was_empty && (has_restarted || self.has_former_agents) {
            // A new process cannot know what an empty cluster lacks.
            Expected::Either
        } else {
            Expected::PresentOrFailure
        }
    }

    /// An instance of `owner` whose checks always pass.
    pub fn steady(&self, asked: Asked, owner: usize, facts: &HostFacts) -> Expected {
        let Asked { agent, span, .. } = asked;
        let is_registered = self.known(owner, &facts.is_registered, span) == Some(true);
        if self.follows_rollback(agent, span) {
            Expected::Either
        } else if self.is_kept(asked, owner) || (is_registered && self.are_fed([agent, owner], span)) {
            self.present_at(agent, span)
        } else if agent == owner
            && self.own(agent, &facts.is_registered, span) == Some(true)
            && self.is_member(agent, span)
        {
            Expected::PresentOrFailure
        } else if is_registered && self.hears_of_names(agent, owner, span) {
            Expected::Undenied
        } else {
            self.if_gone(agent, owner, span)
        }
    }

    /// An instance of `owner` whose check passes and fails.
    pub fn changing(&self, asked: Asked, owner: usize, facts: &HostFacts) -> Expected {
        let Asked { agent, span, .. } = asked;
        let window = span.starting_earlier(REPORTING);
        if self.follows_rollback(agent, span) {
            return Expected::Either;
        }
        match (self.known(owner, &facts.is_healthy, span), self.since_calm(asked, &facts.is_healthy)) {
            (Some(true), _) if self.are_fed([agent, owner], window) => self.present_at(agent, span),
            (_, Some(true)) if self.is_kept(asked, owner) => self.present_at(agent, span),
            (Some(false), _) if self.are_fed([agent, owner], window) || self.share_fate(agent, owner, window) => {
                Expected::Doubted
            }
            (_, Some(false)) if self.stays_in_catalog(owner, span) => Expected::Absent,
            _ => self.if_gone(agent, owner, span),
        }
    }

    /// The steady instance of `owner`, in a lookup of a role.
    pub fn role(&self, asked: Asked, owner: usize, facts: &HostFacts) -> Expected {
        let Asked { agent, span, .. } = asked;
        let window = span.starting_earlier(REPORTING);
        let are_fed = self.are_fed([agent, owner], window);
        let since_calm = self.since_calm(asked, &facts.is_primary);
        let has_given_it_up = agent == owner && self.own(agent, &facts.is_primary, span) == Some(false);
        if since_calm == Some(false) || has_given_it_up {
            return Expected::Absent;
        }
        if self.follows_rollback(agent, span) || (self.has_former_agents && !are_fed) {
            return Expected::Either;
        }

        // What an agent has learned stays true while it runs, whatever happens to the owner.
        let learns = |window| self.are_fed([agent, owner], window) || self.hears(agent, owner, window);
        let has_learned_of_loss = facts.is_primary.since(span).is_some_and(|(is_primary, since)| {
            let first = Span { from: since, to: since + REPORTING };
            let has_run_since = self.timeline.has_run(agent, Span { to: span.to, ..first });
            !is_primary && first.to <= span.from && (learns(window) || (learns(first) && has_run_since))
        });
        let learns_of_gain = are_fed
            || self.share_fate(agent, owner, window)
            || (self.is_leaderless(agent, window) && self.hears(agent, owner, window));
        let has_gained = learns_of_gain && self.known(owner, &facts.is_primary, span) == Some(true);
        let has_kept = since_calm == Some(true) && self.timeline.has_run(owner, span.so_far());

        match self.steady(asked, owner, facts) {
            _ if has_learned_of_loss => Expected::Absent,
            Expected::Absent | Expected::Doubted => Expected::Absent,
            Expected::Present if has_gained || has_kept => Expected::Present,
            _ => Expected::Either,
        }
    }

    /// `owner` in a list of the healthy hosts according to the leader.
    pub fn liveness(&self, asked: Asked, owner: usize) -> Expected {
        let Asked { agent, span, .. } = asked;
        if self.follows_rollback(agent, span) {
            return Expected::Either;
        }
        if self.is_gone_for_leader(agent, owner, span) {
            return Expected::Absent;
        }

        let troubles: Vec<_> = self.near(agent, span.so_far()).collect();
        let is_unnoticed = match troubles[..] {
            [(Trouble::Lossy(at), _)] if at == owner => !self.timeline.members[at].is_server,
            [(Trouble::Down(at), lasted)] if at == owner => lasted.length() < UNNOTICED,
            _ => self.is_undisturbed(owner, span),
        };
        let is_there = (is_unnoticed && self.is_past_calm(asked)) || self.are_fed([agent, owner], span);
        if is_there && self.timeline.members[owner].is_established { Expected::Present } else { Expected::Either }
    }

    /// Whether the agent must know that it has no leader.
    pub fn knows_of_no_leader(&self, agent: usize, span: Span) -> bool {
        self.is_leaderless(agent, span.starting_earlier(QUICK_DETECTION)) && !self.follows_rollback(agent, span)
    }

    /// Whether there was a fault during the lookup, or shortly before.
    pub fn is_under_faults(&self, span: Span) -> bool {
        self.has(span.starting_earlier(RECOVERY), |_| true)
    }

    fn present_at(&self, agent: usize, span: Span) -> Expected {
        if self.answers(agent, span) { Expected::Present } else { Expected::PresentOrFailure }
    }

    /// Whether the agent has an instance of `owner`, and no reason to leave it out.
    pub fn is_kept(&self, asked: Asked, owner: usize) -> bool {
        // No leader has marked such a host as failed, so the agent need not hear it.
        let is_undoubted = asked.is_current && self.is_undisturbed(owner, asked.span);
        self.is_in_copy(asked)
            && self.stays_in_catalog(owner, asked.span)
            && (is_undoubted || self.seems_alive(asked.agent, owner, asked.span))
    }

    /// Whether the agent's view has the state of the last calm period, or a later one. A new process may begin with an older one.
    pub fn is_past_calm(&self, Asked { agent, span, is_current, .. }: Asked) -> bool {
        (is_current || self.timeline.has_run(agent, span.so_far())) && !self.is_rolled_back(agent, span.so_far())
    }

    /// The value that has not changed since all agents agreed on it.
    fn since_calm(&self, asked: Asked, fact: &Fact) -> Option<bool> {
        fact.unchanged(asked.span).filter(|_| self.is_past_calm(asked))
    }

    /// The value that the agent's present process has acknowledged. A rollback takes it out of its view for a moment.
    fn own(&self, agent: usize, fact: &Fact, span: Span) -> Option<bool> {
        let (value, since) = fact.since(span.starting_earlier(OWN_REPORTING))?;
        let has_kept_it = self.timeline.has_run(agent, Span { from: since, to: span.to });
        (has_kept_it && !self.follows_rollback(agent, span)).then_some(value)
    }

    /// Whether the agent has neither left the cluster recently, nor lost its identity.
    fn is_member(&self, agent: usize, span: Span) -> bool {
        let is_change = |trouble| matches!(trouble, Trouble::Impaired(at) | Trouble::Replaced(at) if at == agent);
        !self.has(span.starting_earlier(RECOVERY), is_change)
    }

    /// The value that `owner` has had for [`REPORTING`]. A new process may have another one.
    fn known(&self, owner: usize, fact: &Fact, span: Span) -> Option<bool> {
        let (value, since) = fact.since(span)?;
        let has_kept_it = self.timeline.has_run(owner, Span { from: since, to: span.to });
        (since + REPORTING <= span.from && has_kept_it).then_some(value)
    }

    /// Whether the agent still has an instance from its earlier answers: in its memory, or from its disk.
    fn is_in_copy(&self, Asked { agent, span, seen, is_current }: Asked) -> bool {
        let Some(seen) = seen else { return false };
        if is_current {
            return true;
        }
        let is_lost = |trouble| matches!(trouble, Trouble::Impaired(at) | Trouble::Replaced(at) if at == agent);
        if self.has(Span { from: seen.from, to: span.to }, is_lost) {
            return false;
        }

        // A file that is older than `discovery_max_stale` answers only stale reads.
        let may_be_old = [Action::DaysLater, Action::JumpClock].iter().any(|own| self.timeline.actions.contains(own));
        if may_be_old && !self.timeline.has_run(agent, span.so_far()) {
            return false;
        }

        let storing = Span { from: seen.from, to: seen.from + STORING };
        let is_stored = !self.has(
            storing,
            |trouble| matches!(trouble, Trouble::Down(at) | Trouble::Frozen(at) | Trouble::Lagging(at) if at == agent),
        );
        self.timeline.has_run(agent, Span { from: seen.to, to: span.to }) || is_stored
    }

    /// Whether the faults since the last calm period have given no leader a reason to take `owner` for failed. After a partition or
    /// a freeze, a server may take any host for failed. After a restart, it does not.
    fn is_undisturbed(&self, owner: usize, span: Span) -> bool {
        let is_sidecar = |at: usize| !self.timeline.members[at].is_server;
        self.near(owner, span.so_far()).all(|(trouble, _)| match trouble {
            Trouble::Down(at) => at != owner,
            Trouble::Lagging(at) => is_sidecar(at),
            _ => trouble.agent().is_some_and(|at| at != owner && is_sidecar(at)),
        })
    }

    fn stays_in_catalog(&self, owner: usize, span: Span) -> bool {
        let may_remove = |trouble| matches!(trouble, Trouble::Impaired(at) | Trouble::Replaced(at) if at == owner);
        !self.has(span.so_far(), may_remove) && !self.is_rolled_back(owner, span.so_far())
    }

    /// Whether neither the agent nor its leader has a reason to take `owner` for failed.
    fn seems_alive(&self, agent: usize, owner: usize, span: Span) -> bool {
        // An agent that is cut off keeps its last verdicts.
        let isolation = self.timeline.during(span).find(|(trouble, _)| *trouble == Trouble::Isolated(agent));
        let window = match isolation {
            Some((_, lasted)) if self.timeline.has_run(agent, Span { to: span.to, ..lasted }) => {
                let before = lasted.from.saturating_sub(Duration::from_millis(1));
                Span { from: before, to: before }
            }
            _ => span,
        };
        let window = window.starting_earlier(REPORTING);
        self.hears(agent, owner, window)
            && (!self.is_cut_from_a_server(owner, window) || self.is_leaderless(agent, window))
    }

    /// Whether gossip tells the agent that `owner` has services, because either has started without a leader.
    fn hears_of_names(&self, agent: usize, owner: usize, span: Span) -> bool {
        let window = span.starting_earlier(REPORTING);
        let has_had_no_leader =
            |at| self.start_of(at, span).is_some_and(|from| self.is_leaderless(at, Span { from, ..span }));
        !self.has_former_agents
            && self.hears(agent, owner, window)
            && self.is_leaderless(agent, window)
            && (has_had_no_leader(agent) || has_had_no_leader(owner))
    }

    fn if_gone(&self, agent: usize, owner: usize, span: Span) -> Expected {
        let window = span.starting_earlier(DETECTION);
        if self.is_protected || agent == owner {
            Expected::Either
        } else if self.is_gone_for_leader(agent, owner, span) {
            Expected::Absent
        } else if self.is_absent(owner, window) && self.is_leaderless(agent, window) && self.has_company(agent, window)
        {
            Expected::Doubted
        } else {
            Expected::Either
        }
    }

    fn is_gone_for_leader(&self, agent: usize, owner: usize, span: Span) -> bool {
        let long = span.starting_earlier(LEADER_DETECTION);
        let is_only_fault = self.near(agent, long).all(|(trouble, _)| trouble.agent() == Some(owner));
        if is_only_fault {
            self.is_absent(owner, span.starting_earlier(QUICK_DETECTION)) && self.timeline.has_majority(agent, span)
        } else {
            self.is_absent(owner, long) && self.is_fed(agent, span.starting_earlier(LEADER_DETECTION - RECOVERY))
        }
    }
}
