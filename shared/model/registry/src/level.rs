//! The level of a cluster: what all of its servers can apply and store.
//!
//! A release that adds a command, a stored field or a table, or that applies a command differently, has a new level.
//! The leader commits the lowest level of all servers, and proposes nothing above it. So the previous release can take
//! over any data directory until the level rises. `proto/levels.txt` has the level of everything that is stored, and
//! [`Feature`] that of each behavior.
//!
//! A running cluster has at least [`ClusterLevel::FLOOR`]. A new cluster and older data have less until their leader raises
//! them, which it does before the first write. Only `state/replay` knows what lower levels did.

use std::fmt;

use serde::{Deserialize, Serialize};
use smol_str::SmolStr;

use crate::model::NodeName;

/// The first release with each level.
const RELEASES: [&str; 6] = ["0.1.0", "0.2.0", "0.3.0", "0.4.0", "0.5.0", "0.6.0"];

/// A level. Another node may name a higher one than [`Self::SUPPORTED`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ClusterLevel(pub u32);

impl ClusterLevel {
    /// A new cluster begins with it.
    pub const V1: Self = Self(1);
    /// The cluster has an ID, and stores no level yet.
    pub const V2: Self = Self(2);
    /// Commands carry the premises of their authorization.
    pub const V5: Self = Self(5);
    /// All servers prove themselves to each other.
    pub const V6: Self = Self(6);
    /// The highest level of this program.
    pub const SUPPORTED: Self = Self(RELEASES.len() as u32);
    /// The lowest level at which this program writes: the highest of the previous release.
    pub const FLOOR: Self = Self(Self::SUPPORTED.0 - 1);

    /// The first release with this level, if this program knows it.
    #[must_use]
    pub fn release(self) -> Option<&'static str> {
        RELEASES.get(self.0.checked_sub(1)? as usize).copied()
    }

    #[must_use]
    pub fn has(self, feature: Feature) -> bool {
        self >= feature.level()
    }

    /// Whether it is below [`Self::FLOOR`], and none of those that a new cluster passes.
    #[must_use]
    pub fn is_outdated(self) -> bool {
        Self::V2 < self && self < Self::FLOOR
    }
}

impl fmt::Display for ClusterLevel {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.release() {
            Some(release) => write!(formatter, "level {} (Lictor {release})", self.0),
            None => write!(formatter, "level {}", self.0),
        }
    }
}

/// The previous release runs a cluster at this level, which is too low for this program.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the cluster has level {}, but this release needs level {}: run Lictor {} on all servers, finish that upgrade with \
     `lictor operator upgrade finish`, and then start this release",
    .0.0,
    ClusterLevel::FLOOR.0,
    RELEASES[RELEASES.len() - 2]
)]
pub struct BelowFloor(pub ClusterLevel);

/// A behavior that a cluster at [`ClusterLevel::FLOOR`] lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Feature {
    /// Under access control that denies, no server is accepted without the handshake.
    ServerProofs,
    /// The state refuses mistakes that it can see beforehand, and keeps an operator's decisions.
    Safeguards,
    /// The registry remembers the entries of `config_entries.bootstrap`, so that a deleted one stays deleted.
    BootstrapMemory,
    /// The mesh's CA remembers the keys of distrusted roots, so that none returns.
    DistrustedKeys,
    /// The leader refuses a write that removes the last management token, unless it is forced.
    ManagementGuard,
    /// The registry remembers deleted tokens and narrowed intentions, so that they outlast a restore.
    Revocations,
}

impl Feature {
    #[must_use]
    pub fn level(self) -> ClusterLevel {
        match self {
            Self::ServerProofs
            | Self::Safeguards
            | Self::BootstrapMemory
            | Self::DistrustedKeys
            | Self::ManagementGuard
            | Self::Revocations => ClusterLevel::V6,
        }
    }
}

/// A rise of a cluster's level.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LevelRise {
    pub level: ClusterLevel,
    /// The server that has the archive of the state before the rise.
    pub server: NodeName,
    /// The archive's path. Empty in a new cluster, and without a data directory.
    pub archive: SmolStr,
}

impl LevelRise {
    pub fn without_archive(level: ClusterLevel) -> Self {
        Self { level, server: NodeName::default(), archive: SmolStr::default() }
    }
}
