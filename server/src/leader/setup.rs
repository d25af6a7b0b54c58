//! The first commands of a new cluster and of a new leader.

use lictor_backend::{forward::AskError, upgrade::LevelSupport};
use lictor_base::cluster::ClusterId;
use lictor_registry::{
    command::Command,
    level::{ClusterLevel, LevelRise},
    model::{Autopilot, Index},
};

use super::{Duties, propose, timeline};
use crate::raft::{Initiator, RaiseError};

impl Duties {
    /// Proposes the cluster's ID, a level from the floor on, the start of this term in the timeline, and the settings of autopilot,
    /// if the state lacks them.
    ///
    /// # Errors
    /// The level is still below the floor, so nothing can be written.
    pub(super) async fn set_up(&self) -> Result<(), AskError> {
        let Self { raft, reader, .. } = self;
        if reader.base().cluster().is_none() {
            raft.propose(Command::Identify(self.cluster.get().unwrap_or_else(ClusterId::random))).await?;
        }
        if reader.base().level() < ClusterLevel::FLOOR {
            if reader.base().autopilot().is_none() {
                self.set_first_level().await?;
            } else {
                self.upgrades.finish(Initiator::Leader).await?;
            }
        }

        if let Some(lead) = timeline::command(&reader.base(), &self.address.name, raft.term(), self.exclusions.clone())
        {
            propose(raft, lead).await;
        }
        // Last, because it marks the cluster as set up.
        let autopilot = autopilot_command(reader.base().autopilot().map(|stored| &**stored), &self.autopilot);
        if let Some(command) = autopilot {
            propose(raft, command).await;
        }
        Ok(())
    }

    /// Gives a new cluster its level, without an archive. If a server is older or does not answer, `upgrade` raises it later.
    async fn set_first_level(&self) -> Result<(), RaiseError> {
        let raise = |level, initiator| self.raft.raise_level(LevelRise::without_archive(level), initiator);
        let level = match raise(ClusterLevel::SUPPORTED, Initiator::Leader).await {
            Err(RaiseError::Held) => held_level(self.raft.local_report().supports()),
            Err(RaiseError::Unconfirmed(_) | RaiseError::Interrupted(_)) => ClusterLevel::FLOOR,
            raised => return raised,
        };
        raise(level, Initiator::Operator).await
    }
}

/// The first level of a cluster with a hold. A hold keeps the way back to the release before that of its own server, whose
/// features a rebuilt cluster may need.
fn held_level(supports: impl Iterator<Item = LevelSupport>) -> ClusterLevel {
    match supports.filter(|support| support.holds).map(|support| support.program).min() {
        Some(oldest) if oldest > ClusterLevel::SUPPORTED => ClusterLevel::SUPPORTED,
        _ => ClusterLevel::FLOOR,
    }
}

/// Stores the `configured` settings of autopilot, unless the cluster has others than its first defaults. Releases up to 0.5.0 stored
/// these whatever their files said.
fn autopilot_command(stored: Option<&Autopilot>, configured: &Autopilot) -> Option<Command> {
    let expected = match stored {
        None => Index(0),
        Some(stored) => {
            let index = stored.create_index;
            let is_untouched =
                *stored == Autopilot { create_index: index, modify_index: index, ..Autopilot::default() };
            if !is_untouched || *configured == Autopilot::default() {
                return None;
            }
            index
        }
    };
    Some(Command::SetAutopilot { autopilot: Box::new(configured.clone()), expected: Some(expected) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hold_of_a_later_release_allows_the_level_of_this_one() {
        let own = ClusterLevel::SUPPORTED;
        let server = |program, holds| LevelSupport { program, data: ClusterLevel::V2, holds };
        let later = server(ClusterLevel(own.0 + 1), true);
        assert_eq!(held_level([server(own, false), later].into_iter()), own);
        assert_eq!(held_level([server(own, true), later].into_iter()), ClusterLevel::FLOOR);
    }

    #[test]
    fn the_file_decides_about_autopilot_until_the_cluster_has_its_own_settings() {
        let of = |min_quorum, created, modified| Autopilot {
            min_quorum,
            create_index: Index(created),
            modify_index: Index(modified),
            ..Autopilot::default()
        };
        for (stored, in_file, expected) in [
            (None, 0, Some(0)),
            (None, 3, Some(0)),
            (Some(of(0, 4, 4)), 3, Some(4)),
            (Some(of(0, 4, 4)), 0, None),
            (Some(of(5, 4, 4)), 3, None),
            // An operator has returned to the defaults.
            (Some(of(0, 4, 9)), 3, None),
        ] {
            let configured = of(in_file, 0, 0);
            let expected = expected.map(|index| Command::SetAutopilot {
                autopilot: Box::new(configured.clone()),
                expected: Some(Index(index)),
            });
            assert_eq!(autopilot_command(stored.as_ref(), &configured), expected, "{stored:?} with {in_file}");
        }
    }
}
