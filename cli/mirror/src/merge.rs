//! Decides what to do with an item: a three-way merge of its content on both sides and the content that both had last.
//!
//! The last common content ([`Memory`]) tells a change from an outdated copy, and a deletion from an item that the other
//! side never had. A copy makes both sides equal, which is remembered, so a copy is never copied back.
//!
//! **Conflicts.** If an item changed on both sides since they were equal, a change wins over a deletion, and otherwise
//! Consul wins.
//!
//! **Outdated items.** After a restore, a side has content that is older than the other side's ([`Outdated`]). Whatever
//! the rule is, that content is never copied to the other side, but replaced.
//!
//! **Interrupted writes.** Before a write, the mirror remembers its intent ([`Write`]). If it is killed before the result
//! is known, the written side has either the content from before or the new one. Both count as unchanged, so the mirror
//! does not take its own copy for a new item. Keys have a number that tells which of them it is ([`super::fence`]). For
//! other objects Consul has no such means: one that the interrupted write has created, and that a client deletes before the
//! mirror runs again, is created again.

use serde::{Deserialize, Serialize};

use super::side::{Pair, Side};
use crate::memory::digest::Digest;

/// An item's content on one side; `None` if the item does not exist.
pub type Content = Option<Digest>;

/// What the mirror knows about an item from earlier.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Memory {
    /// The content that both sides had last.
    Agreed(Content),
    /// A write without a known result.
    Writing(Write),
    /// One side has gone back to an earlier state.
    Outdated(Outdated),
}

/// The content of an item on a side that has gone back to an earlier state. A client's change makes it current again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outdated {
    pub side: Side,
    /// The content there.
    pub content: Content,
    /// What to do if the other side does not have the item.
    pub leftover: Leftover,
}

/// What to do with an outdated item that the other side does not have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Leftover {
    /// Keep it: the other side may have deleted it, or may never have had it.
    Keep,
    Delete,
}

/// A write to one side.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Write {
    /// The written side.
    pub to: Side,
    /// The content there before the write.
    pub before: Content,
    /// The new content, which the other side had at that time.
    pub after: Content,
    /// The content that both sides had last.
    pub agreed: Content,
    /// The number of the write, if the side stores it with the items ([`super::fence`]); otherwise 0.
    pub number: u64,
    /// Present if the content before the write is [`Outdated`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outdated: Option<Leftover>,
}

impl Default for Memory {
    fn default() -> Self {
        Self::Agreed(None)
    }
}

impl Memory {
    /// The outdated content that a side has, or has unless a write was executed.
    pub fn outdated(&self) -> Option<Outdated> {
        match self {
            Self::Agreed(_) => None,
            Self::Writing(write) => Some(Outdated { side: write.to, content: write.before, leftover: write.outdated? }),
            Self::Outdated(outdated) => Some(*outdated),
        }
    }

    /// The content that both sides had last.
    pub fn agreed(&self) -> Content {
        match self {
            Self::Agreed(agreed) | Self::Writing(Write { agreed, .. }) => *agreed,
            Self::Outdated(_) => None,
        }
    }

    /// Whether both sides may have had the item.
    fn knows_item(&self) -> bool {
        !matches!(self, Self::Agreed(None) | Self::Outdated(_))
    }

    /// Whether the item has not changed on this side since the sides were equal.
    fn is_unchanged(&self, side: Side, content: Content) -> bool {
        match self {
            Self::Agreed(_) | Self::Outdated(_) => content == self.agreed(),
            Self::Writing(write) => content == write.after || (side == write.to && content == write.before),
        }
    }
}

/// The direction in which an item is copied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    /// Changes of either side are copied to the other one.
    BothWays,
    /// This side is always right. An item that it never had remains on the other side.
    From(Side),
    /// The same, and this side is not even written if it is outdated, because its copies are incomplete.
    OnlyFrom(Side),
    /// The item is written to this side, whatever it has there.
    To(Side),
    /// The item is locked on this side on behalf of the mirror ([`super::locks`]).
    Lock(Side),
    /// Nothing is copied.
    Leave,
}

/// What to do with an item.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Nothing,
    /// Remember that both sides have the same content.
    Remember,
    /// Write the content of the other side to this one, or delete the item there.
    Copy(Side),
    /// Write like [`Step::Copy`], and lock the item.
    Lock(Side),
}

/// Decides what to do with an item.
pub fn decide(seen: &Pair<Content>, memory: &Memory, rule: Rule) -> Step {
    if let Some(outdated) = memory.outdated().filter(|outdated| seen[outdated.side] == outdated.content) {
        return decide_outdated(seen, outdated, rule);
    }
    match rule {
        Rule::Leave => return Step::Nothing,
        Rule::To(side) => return Step::Copy(side),
        Rule::Lock(side) => return Step::Lock(side),
        Rule::BothWays | Rule::From(_) | Rule::OnlyFrom(_) => {}
    }

    if seen.consul == seen.lictor {
        return if *memory == Memory::Agreed(seen.consul) { Step::Nothing } else { Step::Remember };
    }
    if let Rule::From(side) | Rule::OnlyFrom(side) = rule {
        let is_or_was_at_source = seen[side].is_some() || memory.knows_item();
        return if is_or_was_at_source { Step::Copy(side.other()) } else { Step::Nothing };
    }

    let is_unchanged = Pair::each(|side| memory.is_unchanged(side, seen[side]));
    match (is_unchanged.consul, is_unchanged.lictor) {
        (false, true) => Step::Copy(Side::Lictor),
        (true, false) => Step::Copy(Side::Consul),
        (false, false) if seen.consul.is_none() => Step::Copy(Side::Consul),
        (false, false) => Step::Copy(Side::Lictor),
        (true, true) => match memory {
            // The write was not executed.
            Memory::Writing(write) => Step::Copy(write.to),
            Memory::Agreed(_) | Memory::Outdated(_) => Step::Nothing,
        },
    }
}

/// Decides what to do with an item whose content on one side is outdated. Only that side is written.
fn decide_outdated(seen: &Pair<Content>, outdated: Outdated, rule: Rule) -> Step {
    let Outdated { side, leftover, .. } = outdated;
    match rule {
        Rule::Leave => Step::Nothing,
        Rule::Lock(_) => Step::Lock(side),
        _ if seen.consul == seen.lictor => Step::Remember,
        Rule::OnlyFrom(source) if source == side => Step::Nothing,
        _ if seen[side.other()].is_some() || rule == Rule::To(side) => Step::Copy(side),
        // The agent of a host knows whether it still has the item.
        _ if leftover == Leftover::Keep || rule == Rule::From(side) => Step::Nothing,
        _ => Step::Copy(side),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const OLD: Content = Some(Digest::sample(1));
    const NEW: Content = Some(Digest::sample(2));
    const OTHER: Content = Some(Digest::sample(3));

    #[test]
    fn conflicts_follow_the_documented_rule() {
        let to_consul = Step::Copy(Side::Consul);
        let to_lictor = Step::Copy(Side::Lictor);
        for (agreed, consul, lictor, both_ways, one_way) in [
            (None, None, None, Step::Nothing, Step::Nothing),
            (OLD, OLD, OLD, Step::Nothing, Step::Nothing),
            (OLD, NEW, NEW, Step::Remember, Step::Remember),
            (OLD, None, None, Step::Remember, Step::Remember),
            // One side has changed.
            (None, NEW, None, to_lictor, to_lictor),
            (None, None, NEW, to_consul, Step::Nothing),
            (OLD, NEW, OLD, to_lictor, to_lictor),
            (OLD, OLD, NEW, to_consul, to_lictor),
            (OLD, None, OLD, to_lictor, to_lictor),
            (OLD, OLD, None, to_consul, to_lictor),
            // Both have changed.
            (OLD, NEW, OTHER, to_lictor, to_lictor),
            (None, NEW, OTHER, to_lictor, to_lictor),
            (OLD, None, NEW, to_consul, to_lictor),
            (OLD, NEW, None, to_lictor, to_lictor),
        ] {
            let seen = Pair { consul, lictor };
            let memory = Memory::Agreed(agreed);
            assert_eq!(decide(&seen, &memory, Rule::BothWays), both_ways, "{agreed:?} {seen:?}");
            assert_eq!(decide(&seen, &memory, Rule::From(Side::Consul)), one_way, "{agreed:?} {seen:?}");
        }
    }

    #[test]
    fn outdated_content_is_replaced_and_never_copied() {
        use Leftover::{Delete, Keep};
        let consul = Side::Consul;
        let lictor = Side::Lictor;
        for (content, in_consul, rule, leftover, expected) in [
            (OLD, NEW, Rule::BothWays, Keep, Step::Copy(lictor)),
            (None, NEW, Rule::BothWays, Keep, Step::Copy(lictor)),
            (OLD, OLD, Rule::BothWays, Keep, Step::Remember),
            (OLD, None, Rule::BothWays, Keep, Step::Nothing),
            (OLD, None, Rule::BothWays, Delete, Step::Copy(lictor)),
            (OLD, None, Rule::From(consul), Delete, Step::Copy(lictor)),
            // A host or a lock whose home is Lictor.
            (OLD, NEW, Rule::From(lictor), Keep, Step::Copy(lictor)),
            (None, NEW, Rule::From(lictor), Keep, Step::Copy(lictor)),
            (OLD, None, Rule::From(lictor), Delete, Step::Nothing),
            (OLD, NEW, Rule::To(consul), Keep, Step::Copy(lictor)),
            (OLD, OLD, Rule::Lock(consul), Keep, Step::Lock(lictor)),
            (OLD, NEW, Rule::OnlyFrom(lictor), Keep, Step::Nothing),
            (None, NEW, Rule::OnlyFrom(lictor), Keep, Step::Nothing),
            (OLD, NEW, Rule::Leave, Keep, Step::Nothing),
        ] {
            let seen = Pair { consul: in_consul, lictor: content };
            let write =
                Write { to: lictor, before: content, after: NEW, agreed: None, number: 0, outdated: Some(leftover) };
            for memory in [Memory::Outdated(Outdated { side: lictor, content, leftover }), Memory::Writing(write)] {
                assert_eq!(decide(&seen, &memory, rule), expected, "{seen:?} {memory:?} {rule:?}");
            }
        }
        let memory = Memory::Outdated(Outdated { side: lictor, content: OLD, leftover: Keep });
        assert_eq!(decide(&Pair { consul: None, lictor: NEW }, &memory, Rule::BothWays), Step::Copy(consul));
    }

    /// When a mirror is killed.
    #[derive(Clone, Copy, Debug, PartialEq)]
    enum Killed {
        BeforeTheWrite,
        BeforeTheNote,
        Never,
    }

    /// One item in two registries, and the memory of the mirror.
    #[derive(Debug, Default)]
    struct Model {
        seen: Pair<Content>,
        memory: Memory,
        written: u64,
    }

    impl Model {
        /// Does one step. Returns whether there was something to write.
        fn step(&mut self, killed: Killed) -> bool {
            let to = match decide(&self.seen, &self.memory, Rule::BothWays) {
                Step::Copy(to) => to,
                Step::Remember => {
                    self.memory = Memory::Agreed(self.seen.consul);
                    return false;
                }
                _ => return false,
            };
            let before = self.seen[to];
            let after = self.seen[to.other()];
            let Memory::Agreed(agreed) = self.memory else { panic!("the result of the last write is not settled") };
            let write = Write { to, before, after, agreed, number: self.written + 1, outdated: None };
            self.memory = Memory::Writing(write);
            if killed == Killed::BeforeTheWrite {
                return true;
            }
            self.seen[to] = after;
            self.written = write.number;
            if killed != Killed::BeforeTheNote {
                self.memory = Memory::Agreed(after);
            }
            true
        }

        /// Starts a mirror, which settles the interrupted write, and lets it finish.
        fn finish(&mut self) {
            if let Memory::Writing(write) = self.memory {
                self.memory = Memory::Agreed(if write.number <= self.written { write.after } else { write.agreed });
            }
            for _ in 0..2 {
                if !self.step(Killed::Never) {
                    return;
                }
            }
            panic!("it does not come to an end: {self:?}");
        }
    }

    #[test]
    fn an_item_that_is_deleted_while_the_mirror_is_down_does_not_return() {
        for killed in [Killed::BeforeTheWrite, Killed::BeforeTheNote, Killed::Never] {
            for (before, changed_on, deleted_on) in [None, OLD]
                .into_iter()
                .flat_map(|before| Side::BOTH.map(|side| (before, side)))
                .flat_map(|(before, side)| Side::BOTH.map(|other| (before, side, other)))
            {
                let mut model =
                    Model { seen: Pair::each(|_| before), memory: Memory::Agreed(before), ..Model::default() };
                model.seen[changed_on] = NEW;
                model.step(killed);
                let was_there = model.seen[deleted_on];
                model.seen[deleted_on] = None;
                model.finish();
                // A change without a copy wins over the deletion of the old content.
                let expected = if was_there == NEW { None } else { NEW };
                assert_eq!(model.seen, Pair::each(|_| expected), "{killed:?} {before:?} {changed_on} {deleted_on}");
            }
        }
    }

    #[test]
    fn an_unknown_result_is_no_change() {
        let write = Write { to: Side::Lictor, before: None, after: NEW, agreed: None, number: 0, outdated: None };
        for (consul, lictor, expected) in [
            (NEW, None, Step::Copy(Side::Lictor)),
            (NEW, NEW, Step::Remember),
            (None, NEW, Step::Copy(Side::Lictor)),
            (None, None, Step::Remember),
            (OTHER, NEW, Step::Copy(Side::Lictor)),
            (OTHER, None, Step::Copy(Side::Lictor)),
            (NEW, OTHER, Step::Copy(Side::Consul)),
        ] {
            assert_eq!(decide(&Pair { consul, lictor }, &Memory::Writing(write), Rule::BothWays), expected);
        }
    }

    proptest! {
        /// Whatever clients do, and whenever the mirror is killed, both sides become equal. An item that one client changed
        /// since they were last equal has that client's content.
        #[test]
        fn the_sides_become_equal(
            steps in prop::collection::vec((0..3_u8, any::<bool>(), prop::option::of(1..4_u128)), 1..12),
        ) {
            let mut model = Model::default();
            let mut changed: Pair<Option<Content>> = Pair::default();
            for (action, in_consul, content) in steps {
                let side = if in_consul { Side::Consul } else { Side::Lictor };
                match action {
                    0 => {
                        model.finish();
                        changed = Pair::default();
                    }
                    1 => {
                        model.finish();
                        model.seen[side] = content.map(Digest::sample);
                        model.step(if in_consul { Killed::BeforeTheWrite } else { Killed::BeforeTheNote });
                        model.finish();
                        changed = Pair::default();
                    }
                    _ => {
                        model.seen[side] = content.map(Digest::sample);
                        changed[side] = Some(model.seen[side]);
                    }
                }
            }
            model.finish();
            prop_assert_eq!(model.seen.consul, model.seen.lictor);
            if let (Some(content), None) | (None, Some(content)) = (changed.consul, changed.lictor) {
                prop_assert_eq!(model.seen.consul, content);
            }
            prop_assert!(!model.step(Killed::Never), "equal sides are not written");
        }
    }
}
