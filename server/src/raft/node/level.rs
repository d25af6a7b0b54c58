//! Raises the cluster's level, and keeps commands and servers from the cluster that do not fit it.
//!
//! A rise has two steps. First every server stores the level in its data directory, so that no older program can start there. Then the
//! leader commits it. The set of servers does not change in between. The directories come first, because a server that
//! returned to the older program between the steps could otherwise never catch up. A rise to the floor needs only a quorum: no
//! program below it takes part anyway.
//!
//! The leader finds a command's level in its encoded bytes, so no handler can forget a field. It looks only while the
//! cluster is below the program's level. Below the floor, every write waits.

use std::time::Duration;

use lictor_backend::upgrade::{LevelSupport, Progress};
use lictor_base::time::Time;
use lictor_registry::{
    command::Command,
    level::{ClusterLevel, LevelRise},
    model::NodeName,
};
use tokio::{
    sync::OnceCell,
    time::{Instant, sleep},
};

use super::{MembershipError, ProposeError, RaftNode, RaiseError, ReadError, errors::stopped};
use crate::raft::{fail_point::FailPoint, network::CallError, proposal::Proposal};

/// The time between two checks of the servers' responses.
const PAUSE: Duration = Duration::from_millis(2);
/// The time in which a responding server must store the level, which takes two syncs.
const STORE_LIMIT: Duration = Duration::from_secs(10);

/// The result of bringing the view up to date, which the commands of a batch share.
pub(super) type CatchUp = OnceCell<Result<(), ReadError>>;

/// The origin of a request to raise the level.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Initiator {
    Leader,
    /// Overrides `upgrade.hold`.
    Operator,
}

impl RaftNode {
    /// Raises the level. Above the floor, all servers must confirm now that they support it, and a hold counts.
    ///
    /// # Errors
    /// [`RaiseError`]. Data directories may have the new level nevertheless.
    pub async fn raise_level(&self, rise: LevelRise, initiator: Initiator) -> Result<(), RaiseError> {
        let level = rise.level;
        let _membership = self.lock_membership().await?;
        let needs_all = level > ClusterLevel::FLOOR;
        if needs_all {
            let is_supported = |support: LevelSupport| support.program >= level;
            self.wait_for_servers(Duration::ZERO, is_supported).await.map_err(RaiseError::Unconfirmed)?;
            if initiator == Initiator::Leader && matches!(self.local_report().progress(), Progress::Held { .. }) {
                return Err(RaiseError::Held);
            }
        }

        self.inner.levels.raise_data(level).await.map_err(|error| ProposeError::Stopped(stopped(error)))?;
        if needs_all {
            let is_stored = |support: LevelSupport| support.data >= level;
            self.wait_for_servers(STORE_LIMIT, is_stored).await.map_err(RaiseError::Interrupted)?;
        }
        FailPoint::LevelStored.pass();

        self.propose(Command::RaiseLevel(rise.into())).await?;
        Ok(())
    }

    /// Waits until every server has sent this leader a new response that meets the condition.
    /// After the time of an election, it returns the name of a server that has not. A server that responds has at least `work_limit`.
    async fn wait_for_servers(
        &self,
        work_limit: Duration,
        is_ready: impl Fn(LevelSupport) -> bool,
    ) -> Result<(), NodeName> {
        let begun = Instant::now();
        let silence_limit = self.inner.settings.leader_limit();
        // If Raft has stopped, no server responds.
        drop(self.inner.raft.trigger().heartbeat().await);
        for server in self.servers() {
            while !self.support_of(server.raft_id, begun.elapsed()).is_some_and(&is_ready) {
                let is_working =
                    begun.elapsed() < work_limit && self.support_of(server.raft_id, silence_limit).is_some();
                if begun.elapsed() > silence_limit && !is_working {
                    return Err(server.address.name);
                }
                sleep(PAUSE).await;
            }
        }
        Ok(())
    }

    /// The support of a server, if it has responded within this time.
    pub(super) fn support_of(&self, id: u64, within: Duration) -> Option<LevelSupport> {
        let levels = &self.inner.levels;
        if id == self.id() { Some(levels.own().into()) } else { levels.of_peer(id, within) }
    }

    /// Asks a new server whether it supports the cluster's level, or that of a rise in progress.
    ///
    /// # Errors
    /// It does not answer.
    pub async fn supports_level(&self, id: u64, rpc: &str) -> Result<bool, MembershipError> {
        match self.check_level_of(id, rpc).await {
            Err(error) if !error.is_refusal() => Err(MembershipError::Refused(error.to_string())),
            checked => Ok(checked.is_ok()),
        }
    }

    pub(super) async fn check_level_of(&self, id: u64, rpc: &str) -> Result<(), CallError> {
        let needed = self.inner.levels.own().data;
        self.inner.peers.client(id, rpc).require_level(needed).await
    }

    /// Encodes a command if all servers can apply it.
    pub(super) async fn fit_to_level(
        &self,
        time: Time,
        command: Command,
        catch_up: &CatchUp,
    ) -> Result<Proposal, ProposeError> {
        let level = || self.inner.reader.load().level();
        if level() == ClusterLevel::SUPPORTED || matches!(command, Command::Identify(_) | Command::RaiseLevel(_)) {
            return Ok(Proposal::new(time, command));
        }
        if let Ok(proposal) = encode_within(level(), time, &command) {
            return Ok(proposal);
        }

        // A new leader may not have applied the last rise yet.
        catch_up.get_or_init(|| self.catch_up()).await.clone()?;
        let level = level();
        if level < ClusterLevel::FLOOR {
            // This leader is not ready yet, so the caller tries again.
            return Err(ProposeError::NotLeader { leader: None });
        }
        encode_within(level, time, &command).map_err(|needed| match self.local_report().progress() {
            // The level has just risen, so the caller tries again.
            Progress::Complete => ProposeError::NotLeader { leader: None },
            progress => ProposeError::NotUpgraded { needed, progress },
        })
    }

    /// Waits until the view has all committed entries, and until the leader has raised a new cluster or older data to the floor.
    async fn catch_up(&self) -> Result<(), ReadError> {
        self.read_index().await?;
        let end = Instant::now() + 2 * self.inner.settings.leader_limit();
        while self.inner.reader.load().level() < ClusterLevel::FLOOR && Instant::now() < end {
            sleep(PAUSE).await;
        }
        Ok(())
    }
}

/// Encodes a command, or returns the level that it needs if that is above `level`.
fn encode_within(level: ClusterLevel, time: Time, command: &Command) -> Result<Proposal, ClusterLevel> {
    let proposal = Proposal::new(time, command.clone());
    let needed = proposal.level().max(ClusterLevel::FLOOR);
    if needed <= level { Ok(proposal) } else { Err(needed) }
}
