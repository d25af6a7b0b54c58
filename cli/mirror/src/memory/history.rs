//! Observes the histories of both registries, so that the mirror knows which history its reads and writes belong to.
//!
//! Only Lictor reports a history. A history can change only at an election or a restore. So all requests between two
//! reads of the history have reached the same one if neither has happened in between ([`is_uninterrupted`]). A loop
//! uses no other responses: the servers may have lost their content already.

use std::{convert::Infallible, time::Duration};

use lictor_registry::history::{Continuity, EpochCause, History, Position};
use tokio::{sync::watch, time::sleep};

use crate::{
    registry::Registry,
    side::{Pair, Side},
};

/// How often the histories are read while no loop has work.
const WATCH_EVERY: Duration = Duration::from_secs(1);

/// The history of each registry that reports one.
pub type Histories = Pair<Option<History>>;
/// The position of each registry that has one.
pub type Positions = Pair<Option<Position>>;

/// An election or a restore has happened during a pass, which must be repeated.
#[derive(Debug, thiserror::Error)]
#[error("a registry has elected a leader or restored a snapshot")]
pub struct Interrupted;

/// Reads both histories.
pub async fn read(registries: &Pair<Registry>) -> anyhow::Result<Histories> {
    let (consul, lictor) = tokio::try_join!(registries.consul.history(), registries.lictor.history())?;
    Ok(Pair { consul, lictor })
}

/// The current position. A server that was just upgraded has no epochs, and no history would continue its position.
pub fn position(history: &History) -> Option<Position> {
    Some(history.position()).filter(|position| position.epoch.is_some())
}

/// The current position of each registry.
pub fn positions(histories: &Histories) -> Positions {
    Pair::each(|side| histories[side].as_ref().and_then(position))
}

/// Whether the history has had neither an election nor a restore since it was at this position. Nothing can be known
/// about a registry without a history, so it is trusted.
pub fn is_uninterrupted(earlier: Option<Position>, history: Option<&History>) -> bool {
    let Some(history) = history else { return true };
    let Some(earlier) = earlier else { return position(history).is_none() };
    let extended = Position { index: history.index, ..earlier };
    [earlier, extended].into_iter().all(|position| history.continuity(position) == Continuity::Continues)
}

/// How a history relates to a journal's position; `None` if nothing is known. A journal without a position is older than the
/// upgrade that has begun the epochs, so it is older than every restore in them.
pub fn continuity(known: Option<Position>, history: &History) -> Option<Continuity> {
    let is_restored = history.epochs.first().is_some_and(|first| first.start < history.restored);
    known.map(|position| history.continuity(position)).or(is_restored.then_some(Continuity::Restored))
}

/// [`is_uninterrupted`] for both registries.
pub fn are_uninterrupted(earlier: &Positions, histories: &Histories) -> bool {
    Side::BOTH.into_iter().all(|side| is_uninterrupted(earlier[side], histories[side].as_ref()))
}

/// The index of the last election or restore. Rows with a lower index may be from a snapshot or an older disk.
pub fn last_interruption(history: &History) -> u64 {
    let election = history.epochs.iter().rfind(|epoch| epoch.cause != EpochCause::Command);
    election.map_or(history.restored, |epoch| epoch.start.max(history.restored)).0
}

/// Wakes the loops after each election and restore.
///
/// Their blocking queries may not return: the index that they wait for can be from another history. And a journal
/// needs a new position before the registry forgets the epoch of its last one.
pub async fn watch(registries: &Pair<Registry>, interruptions: &watch::Sender<()>) -> Infallible {
    let mut earlier = Positions::default();
    loop {
        // The loops report the failures of the registries.
        if let Ok(histories) = read(registries).await
            && !are_uninterrupted(&earlier, &histories)
        {
            earlier = positions(&histories);
            interruptions.send_replace(());
        }
        sleep(WATCH_EVERY).await;
    }
}

#[cfg(test)]
mod tests {
    use lictor_registry::{
        history::{Epoch, EpochId},
        model::Index,
    };

    use super::*;

    /// A history with an election and a leader's first command at each of these indexes.
    fn history(elections: &[u64], restored: u64, index: u64) -> History {
        let epoch = |start, cause| Epoch { id: EpochId::derive(&[start]), start: Index(start), cause };
        let of_leader = |start: &u64| [epoch(*start, EpochCause::Election), epoch(start + 1, EpochCause::Command)];
        let epochs = elections.iter().flat_map(of_leader).collect();
        History { cluster: None, index: Index(index), restored: Index(restored), epochs }
    }

    #[test]
    fn elections_and_restores_interrupt_a_history() {
        let earlier = position(&history(&[1], 0, 20));
        for (later, expected, interruption) in [
            (history(&[1], 0, 20), true, 1),
            (history(&[1], 0, 90), true, 1),
            // This continues the position, but may have lost what was read after it.
            (history(&[1, 30], 0, 90), false, 30),
            (history(&[1], 30, 90), false, 30),
            (history(&[1, 10], 5, 90), false, 10),
            (history(&[1], 0, 10), false, 1),
            (history(&[], 0, 90), false, 0),
        ] {
            assert_eq!(is_uninterrupted(earlier, Some(&later)), expected, "{later:?}");
            assert_eq!(last_interruption(&later), interruption, "{later:?}");
        }
    }

    #[test]
    fn a_restore_after_an_upgrade_is_noticed_without_a_position() {
        for (restored, expected) in [(0, None), (10, None), (30, Some(Continuity::Restored))] {
            assert_eq!(continuity(None, &history(&[20], restored, 90)), expected, "{restored}");
        }
    }

    #[test]
    fn a_registry_without_epochs_is_trusted() {
        let without = history(&[], 0, 20);
        let with = history(&[1], 0, 20);
        assert!(is_uninterrupted(None, None) && is_uninterrupted(position(&with), None));
        assert!(is_uninterrupted(position(&without), Some(&without)));
        assert!(!is_uninterrupted(position(&without), Some(&with)));
    }
}
