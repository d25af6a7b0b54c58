//! The levels of this server and of its peers (see `lictor_registry::level`).
//!
//! Every request and response of Raft ends with the [`LevelClaim`] of its sender, so a claim is as authentic as a vote. A server
//! exchanges no votes or entries with a program below the cluster's level. Neither does it join earlier releases in a cluster below
//! the floor: its leadership would raise the level, and end the way back that their hold keeps.
//!
//! A data directory has a level too, which older programs refuse at their start. A server takes that of its leader before it accepts
//! entries or a snapshot. So no directory holds anything above its level.

use std::{collections::BTreeMap, io, sync::Arc, time::Duration};

use lictor_backend::upgrade::LevelSupport;
use lictor_base::tasks::Tasks;
use lictor_registry::{
    level::{BelowFloor, ClusterLevel},
    view::Reader,
};
use parking_lot::Mutex;
use tokio::{
    sync::oneshot,
    time::{Instant, timeout},
};

use super::{RaftSettings, data_dir::LevelFile, environment, format::LevelClaim};

/// How long the claim of a silent peer is kept.
const RETENTION: Duration = Duration::from_hours(1);
/// How long a heartbeat waits for the level's file, so that on a sound disk its response already has the new level.
const QUICK_STORE: Duration = Duration::from_millis(50);

/// Why two servers of one cluster cannot work together. The text reads the same at both.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Mismatch {
    #[error("the server at {address} runs a release that is too old for its cluster, which needs {needed}; upgrade it")]
    TooOld { address: String, needed: ClusterLevel },
    #[error(transparent)]
    BelowFloor(#[from] BelowFloor),
}

pub(super) struct Levels {
    address: String,
    holds: bool,
    /// Whether the stored state was set up at this start. If so, its level is not that of a new cluster.
    was_set_up: bool,
    reader: Reader,
    /// The level of the data directory.
    data: Mutex<ClusterLevel>,
    /// Locked while the level is stored. `None` without a data directory.
    file: Arc<tokio::sync::Mutex<Option<LevelFile>>>,
    /// The latest response of each peer, by Raft ID.
    peers: Mutex<BTreeMap<u64, (LevelSupport, Instant)>>,
    tasks: Tasks,
}

impl Levels {
    pub fn new(settings: &RaftSettings, reader: Reader, tasks: Tasks) -> Self {
        let stored = settings.level_file.as_ref().and_then(LevelFile::initial);
        Self {
            address: settings.server.rpc.clone(),
            holds: settings.holds_level,
            was_set_up: reader.base().autopilot().is_some(),
            reader,
            data: Mutex::new(stored.unwrap_or(ClusterLevel::V2)),
            file: Arc::new(settings.level_file.clone().into()),
            peers: Mutex::default(),
            tasks,
        }
    }

    pub fn own(&self) -> LevelClaim {
        LevelClaim {
            program: ClusterLevel::SUPPORTED,
            data: *self.data.lock(),
            cluster: self.reader.load().level(),
            holds: self.holds,
        }
    }

    /// Checks that this server and the one at `address` both support the level of their cluster.
    pub fn check(&self, theirs: LevelClaim, address: &str) -> Result<(), Mismatch> {
        let own = self.own();
        // A server may lag behind a rise, which begins with the data directories.
        let reached = own.cluster.max(own.data).max(theirs.cluster).max(theirs.data);
        let is_outdated = reached.is_outdated() || (self.was_set_up && reached < ClusterLevel::FLOOR);
        if is_outdated && theirs.program < own.program {
            return Err(BelowFloor(reached).into());
        }

        let needed = own.cluster.max(theirs.cluster).max(ClusterLevel::FLOOR);
        let programs = [(own.program, self.address.as_str()), (theirs.program, address)];
        match programs.into_iter().find(|(program, _)| *program < needed) {
            Some((_, address)) => Err(Mismatch::TooOld { address: address.into(), needed }),
            None => Ok(()),
        }
    }

    /// Records the response of a peer.
    pub fn note(&self, peer: u64, claim: LevelClaim) {
        let mut peers = self.peers.lock();
        if peers.insert(peer, (claim.into(), Instant::now())).is_none() {
            peers.retain(|_, (_, time)| time.elapsed() < RETENTION);
        }
    }

    /// The support of a peer, if it has responded within this time.
    pub fn of_peer(&self, peer: u64, within: Duration) -> Option<LevelSupport> {
        self.peers.lock().get(&peer).filter(|(_, time)| time.elapsed() <= within).map(|(support, _)| *support)
    }

    /// As [`Self::raise_data`], but continues in the background if the disk is slow.
    pub async fn begin_raising_data(self: &Arc<Self>, level: ClusterLevel) {
        // If another level is being stored, a later heartbeat brings this one again.
        if *self.data.lock() >= level.min(ClusterLevel::SUPPORTED) || self.file.try_lock().is_err() {
            return;
        }

        let levels = self.clone();
        let (sender, stored) = oneshot::channel();
        self.tasks.spawn_short(async move { drop(sender.send(levels.raise_data(level).await)) });
        // A failure ends the process.
        drop(timeout(QUICK_STORE, stored).await);
    }

    /// Raises the level of the data directory, at most to that of this program. Durable on return.
    ///
    /// # Errors
    /// The file cannot be written. The process then ends.
    pub async fn raise_data(&self, level: ClusterLevel) -> io::Result<()> {
        let level = level.min(ClusterLevel::SUPPORTED);
        let is_reached = || *self.data.lock() >= level;
        if is_reached() {
            return Ok(());
        }
        let file = self.file.clone().lock_owned().await;
        if is_reached() {
            return Ok(());
        }

        // The thread keeps the lock, also if the caller gives up.
        let store = move || file.clone().map_or(Ok(()), |file| file.store(level)).map(|()| file);
        let stored = environment::blocking(store).await?;
        let _file = stored.inspect_err(|error| self.tasks.fail(error.to_string())).map_err(io::Error::other)?;
        *self.data.lock() = level;
        Ok(())
    }
}

impl From<LevelClaim> for LevelSupport {
    fn from(claim: LevelClaim) -> Self {
        Self { program: claim.program, data: claim.data, holds: claim.holds }
    }
}

#[cfg(test)]
mod tests {
    use lictor_base::time::Time;
    use lictor_registry::{command::Command, level::LevelRise, model::Index, state::StateWithKeys, view};

    use super::*;
    use crate::raft::ServerAddress;

    #[test]
    fn servers_work_together_from_the_floor_on_and_in_a_new_cluster() {
        let too_old =
            |address: &str, needed| Err(Mismatch::TooOld { address: address.into(), needed: ClusterLevel(needed) });
        let below_floor = |level| Err(BelowFloor(ClusterLevel(level)).into());
        for (case, stored, (program, data, cluster), expected) in [
            ("a rolling upgrade", Some(5), (5, 5, 5), Ok(())),
            ("an unfinished upgrade", Some(4), (5, 4, 4), below_floor(4)),
            ("an empty server beside it", None, (5, 4, 4), below_floor(4)),
            ("a hold since 0.3.0", Some(2), (5, 2, 2), below_floor(2)),
            ("a skipped release", Some(4), (4, 4, 4), below_floor(4)),
            ("this server has missed the rise", Some(4), (5, 5, 5), Ok(())),
            ("a leader that has not applied it", Some(4), (5, 5, 4), Ok(())),
            ("the peer has missed it", Some(5), (5, 4, 4), Ok(())),
            ("older data on all servers", Some(3), (6, 3, 3), Ok(())),
            ("a new cluster", None, (5, 2, 2), Ok(())),
            ("a new cluster with 0.4.0", None, (4, 2, 1), too_old("peer", 5)),
            ("a finished upgrade", Some(6), (5, 5, 5), too_old("peer", 6)),
            ("a later release", Some(6), (7, 6, 6), Ok(())),
            ("a later level", Some(6), (7, 7, 7), too_old("own", 7)),
        ] {
            let mut state = StateWithKeys::default();
            if let Some(level) = stored {
                let rise = Command::RaiseLevel(LevelRise::without_archive(ClusterLevel(level)).into());
                state.apply(Index(1), Time(1), &rise);
                state.apply(Index(2), Time(1), &Command::SetAutopilot { autopilot: Box::default(), expected: None });
            }
            let (mut writer, reader) = view::new();
            writer.replace(state);
            let settings = RaftSettings::new(1, ServerAddress { rpc: "own".into(), ..ServerAddress::default() });
            let levels = Levels::new(&settings, reader, Tasks::new());

            let [program, data, cluster] = [program, data, cluster].map(ClusterLevel);
            assert_eq!(levels.check(LevelClaim { program, data, cluster, holds: false }, "peer"), expected, "{case}");
        }
    }
}
