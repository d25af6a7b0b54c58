//! Observes the lineages of both registries, so that the mirror knows which lineage its reads and writes belong to.
//!
//! Only Lictor reports a lineage. A lineage can change only at an election or a restore. So all requests between two
//! reads of the lineage have reached the same one if neither has happened in between ([`is_uninterrupted`]). A loop
//! uses no other responses: the servers may have lost their content already.

use std::time::Duration;

use lictor_registry::lineage::{Continuity, EpochCause, Lineage, Position};
use tokio::{sync::watch, time::sleep};

use crate::{
    registry::Registry,
    side::{Pair, Side},
};

/// How often the lineages are read while no loop has work.
const WATCH_EVERY: Duration = Duration::from_secs(1);

/// The lineage of each registry that reports one.
pub type Lineages = Pair<Option<Lineage>>;
/// The position of each registry that has one.
pub type Positions = Pair<Option<Position>>;

/// An election or a restore has happened during a pass, which must be repeated.
#[derive(Debug, thiserror::Error)]
#[error("a registry has elected a leader or restored a snapshot")]
pub struct Interrupted;

/// Reads both lineages.
pub async fn read(registries: &Pair<Registry>) -> anyhow::Result<Lineages> {
    let (consul, lictor) = tokio::try_join!(registries.consul.lineage(), registries.lictor.lineage())?;
    Ok(Pair { consul, lictor })
}

/// The current position. A newly upgraded server has no epochs, and no lineage would continue its position.
pub fn position(lineage: &Lineage) -> Option<Position> {
    Some(lineage.position()).filter(|position| position.epoch.is_some())
}

/// The current position of each registry.
pub fn positions(lineages: &Lineages) -> Positions {
    Pair::each(|side| lineages[side].as_ref().and_then(position))
}

/// Whether the lineage has had neither an election nor a restore since it was at this position. Nothing can be known
/// about a registry without a lineage, so it is trusted.
pub fn is_uninterrupted(earlier: Option<Position>, lineage: Option<&Lineage>) -> bool {
    let Some(lineage) = lineage else { return true };
    let Some(earlier) = earlier else { return position(lineage).is_none() };
    let extended = Position { index: lineage.index, ..earlier };
    [earlier, extended].into_iter().all(|position| lineage.continuity(position) == Continuity::Continues)
}

/// How a lineage relates to a journal's position; `None` if nothing is known.
///
/// A journal without a position is older than the upgrade that has begun the epochs, so it is older than every restore
/// in them. The exception is the journal of a first copy, which describes nothing that a restore could have changed.
pub fn continuity(known: Option<Position>, lineage: &Lineage, is_first_copy: bool) -> Option<Continuity> {
    if let Some(position) = known {
        return Some(lineage.continuity(position));
    }
    let is_restored = lineage.epochs.first().is_some_and(|first| first.start < lineage.restored);
    (is_restored && !is_first_copy).then_some(Continuity::Restored)
}

/// [`is_uninterrupted`] for both registries.
pub fn are_uninterrupted(earlier: &Positions, lineages: &Lineages) -> bool {
    Side::BOTH.into_iter().all(|side| is_uninterrupted(earlier[side], lineages[side].as_ref()))
}

/// The index of the last election or restore. Rows with a lower index may be from a snapshot or an older disk.
pub fn last_interruption(lineage: &Lineage) -> u64 {
    let election = lineage.epochs.iter().rfind(|epoch| epoch.cause != EpochCause::Command);
    election.map_or(lineage.restored, |epoch| epoch.start.max(lineage.restored)).0
}

/// Wakes the loops after each election and restore.
///
/// Their blocking queries may not return: the index that they wait for can be from another lineage. And a journal
/// needs a new position before the registry forgets the epoch of its last one.
pub async fn watch(registries: &Pair<Registry>, interruptions: &watch::Sender<()>) -> ! {
    let mut earlier = Positions::default();
    loop {
        // The loops report the failures of the registries.
        if let Ok(lineages) = read(registries).await
            && !are_uninterrupted(&earlier, &lineages)
        {
            earlier = positions(&lineages);
            interruptions.send_replace(());
        }
        sleep(WATCH_EVERY).await;
    }
}

#[cfg(test)]
mod tests {
    use lictor_registry::{
        lineage::{Epoch, EpochId},
        model::Index,
    };

    use super::*;

    /// A lineage with an election and a leader's first command at each of these indexes.
    fn lineage(elections: &[u64], restored: u64, index: u64) -> Lineage {
        let epoch = |start, cause| Epoch { id: EpochId::derive(&[start]), start: Index(start), cause };
        let of_leader = |start: &u64| [epoch(*start, EpochCause::Election), epoch(start + 1, EpochCause::Command)];
        let epochs = elections.iter().flat_map(of_leader).collect();
        Lineage { cluster: None, index: Index(index), restored: Index(restored), epochs }
    }

    #[test]
    fn elections_and_restores_interrupt_a_lineage() {
        let earlier = position(&lineage(&[1], 0, 20));
        for (later, expected, interruption) in [
            (lineage(&[1], 0, 20), true, 1),
            (lineage(&[1], 0, 90), true, 1),
            // This continues the position, but may have lost the rows read after it.
            (lineage(&[1, 30], 0, 90), false, 30),
            (lineage(&[1], 30, 90), false, 30),
            (lineage(&[1, 10], 5, 90), false, 10),
            (lineage(&[1], 0, 10), false, 1),
            (lineage(&[], 0, 90), false, 0),
        ] {
            assert_eq!(is_uninterrupted(earlier, Some(&later)), expected, "{later:?}");
            assert_eq!(last_interruption(&later), interruption, "{later:?}");
        }
    }

    #[test]
    fn a_restore_after_an_upgrade_is_noticed_without_a_position() {
        for (restored, expected) in [(0, None), (10, None), (30, Some(Continuity::Restored))] {
            assert_eq!(continuity(None, &lineage(&[20], restored, 90), false), expected, "{restored}");
            assert_eq!(continuity(None, &lineage(&[20], restored, 90), true), None, "{restored}");
        }
    }

    #[test]
    fn a_registry_without_epochs_is_trusted() {
        let without = lineage(&[], 0, 20);
        let with = lineage(&[1], 0, 20);
        assert!(is_uninterrupted(None, None) && is_uninterrupted(position(&with), None));
        assert!(is_uninterrupted(position(&without), Some(&without)));
        assert!(!is_uninterrupted(position(&without), Some(&with)));
    }
}
