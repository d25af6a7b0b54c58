//! Decides whether the journal still describes both registries, and begins a new one if it does not.
//!
//! A registry that has gone back to an earlier state looks as if clients had deleted and changed its items. The mirror
//! recognizes this by the registry's lineage, which must continue the journal's position. A registry without a lineage
//! is recognized only if it was recreated, because it then has other servers.
//!
//! The new journal has no common content, so nothing is deleted on the other side. It marks what the registry has kept
//! from its earlier state as [`Outdated`], so that this is not copied to the other side either.

use lictor_registry::lineage::{Continuity, Lineage};

use super::{
    journal::{Journal, Memories, Origins, Servers},
    lineage::{self, Lineages},
};
use crate::{
    domain::{Domain, Ownership},
    follow::Shared,
    item::{Items, Lock, join},
    merge::{Leftover, Memory, Outdated},
    side::{Pair, Side},
};

/// The inputs for checking a journal against the reads of a pass.
pub struct Review<'a, D> {
    /// The kind of object.
    pub domain: &'a D,
    /// The registries and the flags.
    pub shared: &'a Shared,
    /// All items of both sides.
    pub seen: &'a Pair<Items>,
    /// The lineages that the items belong to.
    pub lineages: &'a Lineages,
    /// Whether this is the first review since the mirror was started.
    pub is_start: bool,
}

/// How a registry relates to the registry in the journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Relation {
    /// It is the same, as far as the mirror can know.
    Same,
    /// Its lineage does not continue the journal's position.
    Discontinued(Continuity),
    /// It has other servers.
    Recreated,
}

impl<D: Domain> Review<'_, D> {
    /// Records the current positions. Returns true if the journal was replaced.
    ///
    /// `deletes` is whether the pass is about to delete items. The servers are compared only then, or if the positions
    /// give a reason.
    ///
    /// # Errors
    /// A request fails, or the journal cannot be written.
    pub async fn run(&self, journal: &mut Journal, deletes: bool) -> anyhow::Result<bool> {
        let known = journal.origins().clone();
        let is_first_copy = known.servers.consul.is_empty() || (self.is_start && self.shared.has_foreign_fence);
        let continuity =
            Pair::each(|side| lineage::continuity(known.positions[side], self.lineages[side].as_ref()?, is_first_copy));
        let current = lineage::positions(self.lineages);

        let may_be_recreated =
            |side| continuity[side].map_or(current[side].is_some(), |it| it != Continuity::Continues);
        let mut servers = known.servers.clone();
        if is_first_copy || deletes || Side::BOTH.into_iter().any(may_be_recreated) {
            let registries = &self.shared.registries;
            (servers.consul, servers.lictor) =
                tokio::try_join!(registries.consul.servers(), registries.lictor.servers())?;
        }

        let relations = Pair::each(|side| match continuity[side] {
            Some(Continuity::Continues) => Relation::Same,
            _ if !known.servers[side].is_empty() && known.servers[side].is_disjoint(&servers[side]) => {
                Relation::Recreated
            }
            Some(continuity) => Relation::Discontinued(continuity),
            None => Relation::Same,
        });

        // During an upgrade, only some agents report the lineage.
        let keeps_position = |side| self.lineages[side].is_none() && relations[side] == Relation::Same;
        let positions = Pair::each(|side| if keeps_position(side) { known.positions[side] } else { current[side] });
        let origins = Origins { servers, positions };

        if !is_first_copy && relations == Pair::each(|_| Relation::Same) {
            journal.set_origins(origins);
            return Ok(false);
        }
        journal.replace(origins, self.memories(journal, relations, is_first_copy))?;
        self.shared.progress.start_first_copy(D::NAME);
        Side::BOTH.into_iter().for_each(|side| self.announce(side, relations[side], &journal.origins().servers[side]));
        Ok(true)
    }

    /// The content of a new journal.
    fn memories(&self, former: &Journal, relations: Pair<Relation>, is_first_copy: bool) -> Memories {
        let is_recreated = Side::BOTH.into_iter().any(|side| relations[side] == Relation::Recreated);
        let mut memories = if is_recreated { Memories::new() } else { former.outdated() };
        let is_restored = self.shared.restored && self.is_start;
        if is_restored && is_first_copy && !D::HAS_BUILT_IN_ITEMS {
            let agreed = self.seen.lictor.iter().map(|(name, item)| (name.clone(), Memory::Agreed(Some(item.digest))));
            memories.extend(agreed);
        }

        let restored = self.lineages.lictor.as_ref().map_or(0, |lineage| lineage.restored.0);
        // Only one side is marked. A recreated registry has nothing newer than the other one.
        let rolled_back = [Side::Lictor, Side::Consul].into_iter().find_map(|side| {
            let lineage = self.lineages[side].as_ref().filter(|_| relations[side.other()] != Relation::Recreated)?;
            Some((side, relations[side].current_from(lineage)?))
        });
        let rolled_back = rolled_back.or((is_restored && restored > 0).then_some((Side::Lictor, restored)));
        let Some((side, current_from)) = rolled_back else { return memories };

        let discards_below = if is_restored && side == Side::Lictor && !D::HAS_BUILT_IN_ITEMS { restored } else { 0 };
        for (name, items) in join(self.seen) {
            let content = items[side].map(|item| item.digest);
            let is_equal = content == items[side.other()].map(|item| item.digest);
            // An outdated holder of a lock would make its side the lock's home.
            let is_lock = items[side].is_some_and(|item| item.lock != Lock::Unused);
            let index = items[side].map(|item| item.index);
            if (is_equal && !is_lock) || index.is_some_and(|index| index >= current_from) {
                continue;
            }

            let leftover = match self.domain.ownership(self.seen, side, name) {
                Ownership::Maintained => continue,
                Ownership::Copy => Leftover::Delete,
                Ownership::Own if index.is_some_and(|index| index < discards_below) => Leftover::Delete,
                Ownership::Own => Leftover::Keep,
            };
            memories.insert(name.into(), Memory::Outdated(Outdated { side, content, leftover }));
        }
        memories
    }

    fn announce(&self, side: Side, relation: Relation, servers: &Servers) {
        let lineage = self.lineages[side].as_ref();
        let event = match relation {
            Relation::Same => return,
            Relation::Recreated => "is another registry than before",
            Relation::Discontinued(Continuity::Restored) => "was restored from a snapshot",
            Relation::Discontinued(Continuity::Unknown) => "cannot confirm the state that the mirror knows",
            Relation::Discontinued(_) => "has lost changes that the mirror has seen",
        };
        let other = side.other();
        let effect = if self.shared.targets.contains(&side) {
            format!("nothing is deleted or rolled back in {other}; what {other} has is copied back")
        } else {
            format!("nothing is deleted in {other}")
        };

        let index = lineage.map_or(0, lineage::last_interruption);
        self.shared.progress.announce(side, (servers.clone(), index), &format!("{side} {event}: {effect}"));
    }
}

impl Relation {
    /// The index from which the registry's rows are certainly new writes; `None` if it has not gone back.
    fn current_from(self, lineage: &Lineage) -> Option<u64> {
        match self {
            Self::Same => None,
            Self::Recreated | Self::Discontinued(Continuity::Restored) => Some(lineage.restored.0),
            Self::Discontinued(_) => Some(lineage::last_interruption(lineage)),
        }
    }
}
