//! The first commands of a new cluster and of a new leader.

use lictor_backend::upgrade::{LevelSupport, Progress};
use lictor_gossip::Member;
use lictor_registry::{
    command::Command,
    level::{ClusterLevel, LevelRise},
    model::{Autopilot, Index},
};

use super::{Duties, identity, propose, timeline};
use crate::raft::{Initiator, RaiseError};

impl Duties {
    /// Proposes the cluster's ID, the start of this term in the timeline, and the settings of autopilot, if the state
    /// lacks them. A new cluster gets its level here, without an archive. If a server is older or does not answer,
    /// `upgrade` raises it later, or a later call if there is a hold. `has_founded` remembers a new cluster for these calls.
    pub(super) async fn set_up(&self, members: &[Member], has_founded: &mut bool) {
        let Self { raft, reader, .. } = self;
        let lacks_autopilot = reader.base().autopilot().is_none();
        let is_new = lacks_autopilot && reader.base().level() == ClusterLevel::V1;

        if let Some(identify) = identity::command(&reader.base(), self.cluster.get(), &raft.local_report(), members) {
            propose(raft, identify).await;
        }
        if let Some(lead) = timeline::command(&reader.base(), &self.address.name, raft.term(), self.exclusions.clone())
        {
            propose(raft, lead).await;
        }

        *has_founded |= is_new;
        let is_held = || matches!(raft.local_report().progress(), Some(Progress::Held { .. }));
        if *has_founded
            && reader.base().level() == ClusterLevel::V2
            && (is_new || is_held())
            && let Err(error) = self.set_first_level().await
        {
            tracing::debug!(%error, "new cluster waits for its level");
        }
        // Last, because writes that need a level wait for it.
        let autopilot = autopilot_command(reader.base().autopilot().map(|stored| &**stored), &self.autopilot);
        if let Some(command) = autopilot {
            propose(raft, command).await;
        }
    }

    async fn set_first_level(&self) -> Result<(), RaiseError> {
        let raise = |level, initiator| self.raft.raise_level(LevelRise::without_archive(level), initiator);
        match raise(ClusterLevel::SUPPORTED, Initiator::Leader).await {
            Err(RaiseError::Held) => raise(held_level(self.raft.local_report().supports()), Initiator::Operator).await,
            raised => raised,
        }
    }
}

/// The first level of a cluster with a hold. A hold keeps the way back to the release before that of its own server, whose
/// features a rebuilt cluster may need.
fn held_level(supports: impl Iterator<Item = LevelSupport>) -> ClusterLevel {
    match supports.filter(|support| support.holds).map(|support| support.program).min() {
        Some(oldest) if oldest > ClusterLevel::SUPPORTED => ClusterLevel::SUPPORTED,
        _ => ClusterLevel::PREVIOUS,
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
        assert_eq!(held_level([server(own, true), later].into_iter()), ClusterLevel::PREVIOUS);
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
