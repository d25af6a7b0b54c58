//! What a node has learned about access control from answers, and not from its view.

use lictor_registry::{lineage::Position, model::Index};

/// The last change of tokens, roles or policies that the answers of one datacenter have shown. Requests name it, and a
/// server that lacks it answers only after its leader has confirmed its state.
#[derive(Clone, Copy, Debug, Default)]
pub struct SeenPosition(Position);

impl SeenPosition {
    /// No state has this position, so a request that names it is answered only from a confirmed state.
    pub const CONFIRMED: Position = Position { epoch: None, index: Index(u64::MAX) };

    pub fn get(self) -> Position {
        self.0
    }

    /// The position for a request that must also have `wanted`.
    pub fn at_least(self, wanted: Position) -> Position {
        if wanted.index > self.0.index { wanted } else { self.0 }
    }

    /// Takes the position of an answer. `sent` is the value from before its request. Returns false if a newer answer has
    /// overtaken it.
    pub fn advance(&mut self, sent: Self, answered: Option<Position>) -> bool {
        let Some(answered) = answered else { return true };
        // The server has accepted `sent`. So a lower index is that of another lineage, which a leader has confirmed.
        let is_latest = self.0 == sent.0 || answered.index >= self.0.index;
        if is_latest {
            self.0 = answered;
        }
        is_latest
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_answer_to_the_present_position_lowers_it() {
        let at = |index| Position { epoch: None, index: Index(index) };
        for (case, present, sent, answered, expected, is_taken) in [
            ("a later change", 10, 10, Some(20), 20, true),
            ("another lineage", 10, 10, Some(5), 5, true),
            ("a server that names no position", 10, 10, None, 10, true),
            ("overtaken by a newer answer", 20, 10, Some(15), 20, false),
            ("overtaken by an equal answer", 20, 10, Some(20), 20, true),
        ] {
            let mut seen = SeenPosition(at(present));
            assert_eq!(seen.advance(SeenPosition(at(sent)), answered.map(at)), is_taken, "{case}");
            assert_eq!(seen.get(), at(expected), "{case}");
        }
    }
}
