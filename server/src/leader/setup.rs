//! The first commands of a new cluster and of a new leader.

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
    /// lacks them. A new cluster gets its level here, without an archive. If a server is older, holds the level or
    /// does not answer, `upgrade` raises it later.
    pub(super) async fn set_up(&self, members: &[Member]) {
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

        if is_new
            && reader.base().level() == ClusterLevel::V2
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
