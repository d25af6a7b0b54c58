//! What `apply` did below [`ClusterLevel::FLOOR`], for the log entries of earlier releases.
//!
//! Servers stop at different applied indexes, so an entry must have the effect that it had in its own release, or they would differ.
//! No leader proposes anything at these levels any more. Each place with a former effect asks [`State::predates`], and
//! `tests/released/` has logs that reach them. `descriptions` converts the hosts of such a state, and of its archives.

mod descriptions;

pub use self::descriptions::describes_membership;
use super::State;
use crate::level::ClusterLevel;

/// A rule of `apply` that earlier levels lack.
#[derive(Clone, Copy)]
pub(super) enum Rule {
    /// Checks of the kind `session` follow sessions. Before, they were ordinary checks.
    SessionChecks,
    /// A large tree of keys is deleted as a whole. Before, each key got a tombstone and an entry of the timeline.
    WholeTreeDeletion,
    /// The timeline notes when an excluded key was last deleted.
    ExcludedDeletions,
    /// Hosts and invitations are typed state. Before, only the descriptions of tokens marked them.
    Hosts,
    /// Only an explicit claim takes the name of a host, and no other name gets its node ID. Before, any write with another
    /// address was a claim.
    ExplicitClaims,
    /// An expired deletion raises the index of its folder. Before, it raised that of all prefixes.
    FolderTombstones,
}

impl Rule {
    /// The first level with it.
    pub(super) fn level(self) -> ClusterLevel {
        ClusterLevel(match self {
            Self::SessionChecks | Self::WholeTreeDeletion => 2,
            Self::ExcludedDeletions => 3,
            Self::Hosts => 4,
            Self::ExplicitClaims | Self::FolderTombstones => 5,
        })
    }
}

impl State {
    /// Whether this state's level lacks a rule.
    pub(super) fn predates(&self, rule: Rule) -> bool {
        self.level() < rule.level()
    }
}
