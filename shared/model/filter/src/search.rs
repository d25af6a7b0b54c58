//! Searches for a regular expression in steps that the caller counts, so that it can pause a search or give it up.
//!
//! A search of the `regex` crate cannot be interrupted, and its work is known only as the size of the expression times that of
//! the text. Most expressions need far less. Here, the library builds the automaton, and a step is a visit to one of its states.

use std::mem;

use regex_automata::{
    nfa::thompson::{self, NFA, State, WhichCaptures},
    util::primitives::StateID,
};

use crate::{MAX_PATTERN_BYTES, pattern::with_ascii_classes};

/// A compiled expression, which matches the same texts as a [`Pattern`](crate::Pattern).
#[derive(Debug)]
pub struct Automaton(NFA);

impl Automaton {
    /// `None` only for an expression that is no valid [`Pattern`](crate::Pattern).
    pub fn new(expression: &str) -> Option<Self> {
        let config =
            thompson::Config::new().which_captures(WhichCaptures::None).nfa_size_limit(Some(MAX_PATTERN_BYTES));
        NFA::compiler().configure(config).build(&with_ascii_classes(expression)).ok().map(Self)
    }

    /// Prepares a search for a match anywhere in `text`.
    pub fn search<'a>(&'a self, text: &'a str) -> Search<'a> {
        let visited_at = vec![usize::MAX; self.0.states().len()];
        Search { nfa: &self.0, text, position: 0, current: Vec::new(), next: Vec::new(), visited_at }
    }
}

/// A search in progress.
pub struct Search<'a> {
    nfa: &'a NFA,
    text: &'a str,
    position: usize,
    /// The states to visit at `position`.
    current: Vec<StateID>,
    /// The states to visit after the byte at `position`.
    next: Vec<StateID>,
    /// For each state, the position of its last visit.
    visited_at: Vec<usize>,
}

impl Search<'_> {
    /// Continues for `steps`, and to the end of that byte. Returns whether the text matches, or `None` if that is not known yet.
    pub fn advance(&mut self, mut steps: usize) -> Option<bool> {
        let is_anchored = self.nfa.is_always_start_anchored();
        while steps > 0 {
            // A match may begin before any character.
            if self.text.is_char_boundary(self.position) {
                self.current.push(self.nfa.start_anchored());
            }
            while let Some(state) = self.current.pop() {
                steps = steps.saturating_sub(1);
                if self.visit(state) {
                    return Some(true);
                }
            }

            if self.position == self.text.len() || (is_anchored && self.next.is_empty()) {
                return Some(false);
            }
            mem::swap(&mut self.current, &mut self.next);
            self.position += 1;
        }
        None
    }

    /// Adds the states that follow this one. Returns whether it ends a match.
    fn visit(&mut self, state: StateID) -> bool {
        let bytes = self.text.as_bytes();
        let at = self.position;
        if mem::replace(&mut self.visited_at[state], at) == at {
            return false;
        }

        match self.nfa.state(state) {
            State::Match { .. } => return true,
            State::ByteRange { trans } if trans.matches(bytes, at) => self.next.push(trans.next),
            State::Sparse(transitions) => self.next.extend(transitions.matches(bytes, at)),
            State::Dense(transitions) => self.next.extend(transitions.matches(bytes, at)),
            State::Look { look, next } if self.nfa.look_matcher().matches(*look, bytes, at) => self.current.push(*next),
            State::Union { alternates } => self.current.extend_from_slice(alternates),
            State::BinaryUnion { alt1, alt2 } => self.current.extend([*alt1, *alt2]),
            State::Capture { next, .. } => self.current.push(*next),
            State::ByteRange { .. } | State::Look { .. } | State::Fail => {}
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::Pattern;

    fn expression() -> impl Strategy<Value = String> {
        const ATOMS: &[&str] = &[
            "",
            "a",
            "b",
            "é",
            "(?i:É)",
            "[^a]",
            "[a&&b]",
            ".",
            "(?s:.)",
            r"\w",
            r"\S",
            r"\n",
            r"\p{Lt}",
            "^",
            "$",
            "(?m:^)",
            "(?m:$)",
            r"\b",
            r"\B",
            r"\<",
            r"(?-u:\b)",
        ];
        prop::sample::select(ATOMS).prop_map(String::from).prop_recursive(4, 16, 2, |inner| {
            let repetition = prop::sample::select(&["*", "+", "?", "*?", "{2}", "{0,3}"][..]);
            prop_oneof![
                (inner.clone(), inner.clone()).prop_map(|(first, second)| format!("{first}{second}")),
                (inner.clone(), inner.clone()).prop_map(|(one, other)| format!("(?:{one}|{other})")),
                (inner, repetition).prop_map(|(repeated, repetition)| format!("({repeated}){repetition}")),
            ]
        })
    }

    proptest! {
        #[test]
        fn a_search_finds_what_the_library_finds(
            expression in expression(),
            texts in prop::collection::vec("[abéǅ€ \n]{0,6}", 20),
            steps in 1..20_usize,
        ) {
            let pattern = Pattern::new(&expression).unwrap();
            let automaton = Automaton::new(&expression).unwrap();
            for text in texts {
                let mut search = automaton.search(&text);
                let found = (0..=text.len()).find_map(|_| search.advance(steps));
                prop_assert_eq!(found, Some(pattern.is_match(&text)), "{:?}", text);
            }
        }
    }
}
