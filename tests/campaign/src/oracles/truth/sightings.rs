//! Since when each agent has had something in its answers, which tells whether its stored copy has it.

use std::{collections::HashMap, hash::Hash};

use crate::timeline::{Span, Timeline, Trouble, now};

/// By agent and subject: from the first to the last answer that had it.
pub struct Sightings<S>(HashMap<(usize, S), Span>);

impl<S> Default for Sightings<S> {
    fn default() -> Self {
        Self(HashMap::new())
    }
}

impl<S: Copy + Eq + Hash> Sightings<S> {
    pub fn of(&self, agent: usize, subject: S) -> Option<Span> {
        self.0.get(&(agent, subject)).copied()
    }

    pub fn record(&mut self, agent: usize, subject: S, span: Span) {
        self.0.entry((agent, subject)).or_insert(span).to = span.to;
    }

    /// Begins the next period, in which these agents have these subjects. `has_stayed` names the subjects that the catalog has kept.
    pub fn settle(
        &mut self,
        timeline: &Timeline,
        all: impl Iterator<Item = (usize, S)>,
        has_stayed: impl Fn(S) -> bool,
    ) {
        let may_have_lost = |agent| {
            let is_loss = |trouble| matches!(trouble, Trouble::Down(at) | Trouble::Impaired(at) if at == agent);
            !timeline.rollbacks.is_empty() || timeline.during(Span::ALWAYS).any(|(trouble, _)| is_loss(trouble))
        };
        let former = std::mem::take(&mut self.0);
        for (agent, subject) in all {
            let kept = former.get(&(agent, subject)).filter(|_| !may_have_lost(agent) && has_stayed(subject));
            self.0.insert((agent, subject), Span::since(kept.map_or_else(now, |seen| seen.from)));
        }
    }
}
