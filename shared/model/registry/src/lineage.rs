//! Positions in the lineage of a registry, and their comparison.
//!
//! An index alone does not identify a state. A new cluster counts from 1 again, and servers that have lost the end of
//! their log (`peers.json`, older disks) use indexes a second time. So the log is divided into *epochs*, each with an
//! ID that no other lineage has, and a [`Position`] names an epoch and an index. Whatever resumes from a position, or
//! keeps data of it, asks [`Lineage::continuity`] first.
//!
//! Servers derive the epochs from their log, so all of them have the same ones. Every change of the leader begins two:
//! one with the election, and one with the leader's first command, whose timestamp makes the ID unique. A lineage can
//! only branch at an election, because a restarted leader needs a new election. So no operator's action has to announce
//! a new lineage.

use std::{fmt, num::NonZeroU64, sync::Arc};

use aws_lc_rs::digest::{Context, SHA256};
use lictor_base::cluster::ClusterId;
use serde::{Deserialize, Serialize};

use crate::model::Index;

/// The most epochs that a lineage remembers: those of 32 leaders.
pub const MAX_EPOCHS: usize = 64;

/// Identifies an epoch among those of all registries. Its text has 16 hexadecimal digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct EpochId(pub NonZeroU64);

impl EpochId {
    /// The ID that these numbers determine. The result is stored and compared between versions, so it must never
    /// change.
    pub fn derive(numbers: &[u64]) -> Self {
        let mut digest = Context::new(&SHA256);
        numbers.iter().for_each(|number| digest.update(&number.to_be_bytes()));
        let first = digest.finish().as_ref().first_chunk().copied().map(u64::from_be_bytes);
        Self(first.and_then(NonZeroU64::new).unwrap_or(NonZeroU64::MIN))
    }
}

impl fmt::Display for EpochId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:016x}", self.0)
    }
}

impl From<EpochId> for String {
    fn from(id: EpochId) -> Self {
        id.to_string()
    }
}

/// A text that is not a hexadecimal number above 0.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not the ID of an epoch")]
pub struct InvalidEpochId(String);

impl TryFrom<String> for EpochId {
    type Error = InvalidEpochId;

    fn try_from(text: String) -> Result<Self, InvalidEpochId> {
        let number = u64::from_str_radix(&text, 16).ok().and_then(NonZeroU64::new);
        number.map(Self).ok_or(InvalidEpochId(text))
    }
}

/// A part of the log. It ends where the next one starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Epoch {
    #[serde(rename = "ID")]
    pub id: EpochId,
    /// Its first index.
    pub start: Index,
    pub cause: EpochCause,
}

/// The first log entry of an epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum EpochCause {
    Command,
    /// The first entry of a leader.
    Election,
    /// The set of servers from an operator's `peers.json`.
    Recovery,
}

/// Identifies a state of a registry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Position {
    /// `None` if the state is empty, or comes from 0.1.0.
    pub epoch: Option<EpochId>,
    /// The state's index.
    pub index: Index,
}

impl fmt::Display for Position {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.epoch {
            Some(epoch) => write!(formatter, "index {} of epoch {epoch}", self.index),
            None => write!(formatter, "index {}", self.index),
        }
    }
}

/// How a state came about. Its JSON is the response of `/v1/status/cluster`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Lineage {
    /// `None` at level 1.
    #[serde(rename = "ClusterID")]
    pub cluster: Option<ClusterId>,
    /// The state's index.
    pub index: Index,
    /// The index of the last restore; 0 if there was none.
    pub restored: Index,
    /// The latest epochs, oldest first.
    pub epochs: Arc<[Epoch]>,
}

/// How a lineage relates to a position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Continuity {
    /// The lineage contains the position. The changes since then lead to its state.
    Continues,
    /// The lineage contains the position, but a restore has replaced the state since.
    Restored,
    /// The position belongs to another lineage.
    Diverged,
    /// The position has a higher index. If the lineage is the leader's current one, the position belongs to another.
    Ahead,
    /// The position is older than the remembered epochs, or one side has no epochs.
    Unknown,
}

impl Lineage {
    /// The position of the state.
    pub fn position(&self) -> Position {
        Position { epoch: self.epochs.last().map(|epoch| epoch.id), index: self.index }
    }

    /// Compares a position with this lineage. Only [`Continuity::Continues`] allows resuming from it.
    pub fn continuity(&self, position: Position) -> Continuity {
        if position.index > self.index {
            let has_ended = self.epochs.iter().rev().skip(1).any(|epoch| Some(epoch.id) == position.epoch);
            return if has_ended { Continuity::Diverged } else { Continuity::Ahead };
        }
        let epoch = self.epochs.iter().rev().find(|epoch| epoch.start <= position.index);
        match epoch.zip(position.epoch) {
            None => Continuity::Unknown,
            Some((ours, theirs)) if ours.id != theirs => Continuity::Diverged,
            Some(_) if position.index < self.restored => Continuity::Restored,
            Some(_) => Continuity::Continues,
        }
    }

    /// Whether neither of two lineages is the beginning of the other.
    pub fn diverges_from(&self, other: &Self) -> bool {
        [self.continuity(other.position()), other.continuity(self.position())].contains(&Continuity::Diverged)
    }

    /// Appends an epoch. It replaces one with the same start, which has no entries.
    pub(crate) fn begin(&mut self, epoch: Epoch) {
        let earlier = self.epochs.partition_point(|earlier| earlier.start < epoch.start);
        let retained = &self.epochs[earlier.saturating_sub(MAX_EPOCHS - 1)..earlier];
        self.epochs = retained.iter().copied().chain([epoch]).collect();
    }
}

#[cfg(test)]
mod tests {
    use super::{Continuity::*, *};

    fn id(number: u64) -> EpochId {
        EpochId(NonZeroU64::new(number).unwrap())
    }

    /// Epochs by their IDs and starts.
    fn lineage(epochs: &[(u64, u64)], index: u64) -> Lineage {
        let mut lineage = Lineage { index: Index(index), ..Lineage::default() };
        for (number, start) in epochs {
            lineage.begin(Epoch { id: id(*number), start: Index(*start), cause: EpochCause::Command });
        }
        lineage
    }

    #[test]
    fn a_position_is_continued_only_inside_its_epoch() {
        let lineage = Lineage { restored: Index(15), ..lineage(&[(1, 10), (2, 20)], 30) };
        let cases = [
            (Some(2), 30, Continues),
            (Some(2), 20, Continues),
            (Some(1), 19, Continues),
            (Some(1), 15, Continues),
            (Some(1), 14, Restored),
            // The entries that the servers have lost.
            (Some(1), 20, Diverged),
            (Some(1), 30, Diverged),
            (Some(7), 25, Diverged),
            (Some(7), 12, Diverged),
            (Some(1), 31, Diverged),
            (Some(7), 31, Ahead),
            (Some(2), 31, Ahead),
            (None, 31, Ahead),
            (None, 25, Unknown),
            (Some(7), 9, Unknown),
        ];
        for (epoch, index, expected) in cases {
            let position = Position { epoch: epoch.map(id), index: Index(index) };
            assert_eq!(lineage.continuity(position), expected, "{position}");
        }
    }

    #[test]
    fn lineages_diverge_whichever_is_longer() {
        let common = lineage(&[(1, 1)], 50);
        let lost = lineage(&[(1, 1)], 100);
        let recovered = lineage(&[(1, 1), (2, 51)], 60);
        let grown = Lineage { index: Index(200), ..recovered.clone() };
        for (one, other, diverge) in [
            (&common, &lost, false),
            (&common, &grown, false),
            (&lost, &recovered, true),
            (&lost, &grown, true),
            (&lost, &Lineage::default(), false),
        ] {
            assert_eq!([one.diverges_from(other), other.diverges_from(one)], [diverge; 2], "{one:?} {other:?}");
        }
    }

    #[test]
    fn the_oldest_epochs_are_forgotten() {
        let epochs: Vec<_> = (1..=100).map(|number| (number, number * 10)).collect();
        let lineage = lineage(&epochs, 1000);
        assert_eq!((lineage.epochs.len(), lineage.epochs[0].id), (MAX_EPOCHS, id(37)));
        assert_eq!(lineage.continuity(Position { epoch: Some(id(36)), index: Index(369) }), Unknown);
    }

    #[test]
    fn derived_ids_and_the_json_are_stable() {
        let mut lineage = lineage(&[], 7);
        lineage.begin(Epoch { id: EpochId::derive(&[0]), start: Index(2), cause: EpochCause::Election });
        let json = r#"{"ClusterID":null,"Index":7,"Restored":0,"Epochs":[{"ID":"af5570f5a1810b7a","Start":2,"Cause":"election"}]}"#;
        assert_eq!(serde_json::to_string(&lineage).unwrap(), json);
        assert_eq!(serde_json::from_str::<Lineage>(json).unwrap(), lineage);
    }
}
