//! The first commands of a new cluster and of a new leader.

use lictor_backend::upgrade::Progress;
use lictor_gossip::Member;
use lictor_registry::{
    command::Command,
    level::{ClusterLevel, LevelRise},
    model::Index,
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
        if lacks_autopilot {
            propose(raft, Command::SetAutopilot { autopilot: Box::default(), expected: Some(Index(0)) }).await;
        }
    }

    async fn set_first_level(&self) -> Result<(), RaiseError> {
        let raise = |level, initiator| self.raft.raise_level(LevelRise::without_archive(level), initiator);
        match raise(ClusterLevel::SUPPORTED, Initiator::Leader).await {
            // A hold keeps the way back to the previous release, whose features a rebuilt cluster may need.
            Err(RaiseError::Held) => raise(ClusterLevel::PREVIOUS, Initiator::Operator).await,
            raised => raised,
        }
    }
}
