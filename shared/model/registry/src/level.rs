//! The level of a cluster: what all of its servers can apply and store.
//!
//! A release that adds a command, a stored field or a table, or that applies a command differently, has a new level.
//! The leader commits the lowest level of all servers, and proposes nothing above it. So the previous release can take
//! over any data directory until the level rises. `proto/levels.txt` has the level of everything that is stored, and
//! [`Feature`] that of each behavior.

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
    /// Every cluster begins with it.
    pub const V1: Self = Self(1);
    /// The cluster has an ID. Release 0.2.0 stores no number.
    pub const V2: Self = Self(2);
    /// The cluster stores its level, and servers refuse programs below it.
    pub const V3: Self = Self(3);
    /// The cluster has records of hosts.
    pub const V4: Self = Self(4);
    /// Commands carry the premises of their authorization.
    pub const V5: Self = Self(5);
    /// All servers prove themselves to each other.
    pub const V6: Self = Self(6);
    /// The highest level of this program.
    pub const SUPPORTED: Self = Self(RELEASES.len() as u32);
    /// The highest level of the previous release.
    pub const PREVIOUS: Self = Self(Self::SUPPORTED.0 - 1);

    /// The first release with this level, if this program knows it.
    #[must_use]
    pub fn release(self) -> Option<&'static str> {
        RELEASES.get(self.0.checked_sub(1)? as usize).copied()
    }

    /// The releases of all lower levels.
    pub fn earlier_releases(self) -> impl Iterator<Item = &'static str> {
        (1..self.0).map(Self).map_while(Self::release)
    }

    #[must_use]
    pub fn has(self, feature: Feature) -> bool {
        self >= feature.level()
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

/// A behavior that depends on the cluster's level.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Feature {
    /// A repeated write is applied once.
    WriteIds,
    Timeline,
    Drains,
    /// Localities and named ports.
    Placement,
    /// Checks that follow a session.
    SessionChecks,
    /// A large tree of keys is deleted without tombstones.
    WholeTreeDeletion,
    /// The servers' secret can be replaced.
    SecretRotation,
    /// Policies may have the spellings that only Consul accepted before.
    PolicySpellings,
    /// A token keeps the letter case of its accessor ID.
    AccessorCapitals,
    /// The timeline knows when an excluded key was last deleted.
    ExcludedDeletions,
    /// Services may belong to the cluster, because every possible leader watches their TTLs.
    AgentlessRegistrations,
    /// Hosts and invitations are typed state, and the descriptions of their tokens have no effect.
    Hosts,
    /// Sidecars neither receive nor wait for changes without rows.
    SparseViews,
    /// Consecutive writes and barriers of a node share a stream.
    CallSeries,
    /// A prepared query without instances fails if it cannot ask a datacenter.
    FailoverErrors,
    /// A command is applied only to a state in which its caller has the permission.
    Premises,
    /// Only an explicit claim takes the name of a host, and no other name gets its node ID.
    ExplicitClaims,
    /// An expired deletion raises the index of its folder, and not that of all prefixes.
    FolderTombstones,
    /// Checks may decide about a tag, and expect a status code or a body.
    TagChecks,
    /// The service mesh can be turned on.
    Mesh,
    /// The replica of an auth method knows which method of that name it is.
    MethodOrigins,
    /// Under access control that denies, no server is accepted without the handshake.
    ServerProofs,
    /// The state refuses mistakes that it can see beforehand, and keeps an operator's decisions.
    Safeguards,
    /// The registry remembers the entries of `config_entries.bootstrap`, so that a deleted one stays deleted.
    BootstrapMemory,
    /// The leader refuses a write that removes the last management token, unless it is forced.
    ManagementGuard,
}

impl Feature {
    #[must_use]
    pub fn level(self) -> ClusterLevel {
        match self {
            Self::WriteIds
            | Self::Timeline
            | Self::Drains
            | Self::Placement
            | Self::SessionChecks
            | Self::WholeTreeDeletion
            | Self::SecretRotation => ClusterLevel::V2,
            Self::PolicySpellings | Self::AccessorCapitals | Self::ExcludedDeletions | Self::AgentlessRegistrations => {
                ClusterLevel::V3
            }
            Self::Hosts | Self::SparseViews | Self::CallSeries | Self::FailoverErrors => ClusterLevel::V4,
            Self::Premises
            | Self::ExplicitClaims
            | Self::FolderTombstones
            | Self::TagChecks
            | Self::Mesh
            | Self::MethodOrigins => ClusterLevel::V5,
            Self::ServerProofs | Self::Safeguards | Self::BootstrapMemory | Self::ManagementGuard => ClusterLevel::V6,
        }
    }
}

/// A cluster's rise to level 3 or higher.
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
