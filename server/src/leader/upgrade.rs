//! The leader's duty to finish an upgrade: once all servers support a higher level, it keeps an archive and raises the cluster's.
//! While a server has `upgrade.hold`, it waits for the operator. Older data rises to the floor in any case.

use std::{sync::Arc, time::Duration};

use lictor_backend::{ServersReport, forward::AskError, upgrade::Progress};
use lictor_base::{backoff::Backoff, tasks::Tasks};
use lictor_doctor::{Notices, Symptom, SymptomKind};
use lictor_registry::{
    level::{ClusterLevel, LevelRise},
    view::Reader,
};
use tokio::{sync::Mutex, time::sleep};

use crate::{backups::ArchiveService, consensus::Consensus, raft::Initiator};

/// The time between two checks of the servers' levels.
const PAUSE: Duration = Duration::from_secs(1);
/// The longest time after a failed attempt, which may have written an archive.
const MAX_PAUSE: Duration = Duration::from_mins(1);

/// Finishes upgrades, one attempt at a time.
pub struct Upgrades {
    consensus: Arc<dyn Consensus>,
    archives: Arc<ArchiveService>,
    attempt: Mutex<()>,
    tasks: Tasks,
}

impl Upgrades {
    pub fn new(consensus: Arc<dyn Consensus>, archives: Arc<ArchiveService>, tasks: Tasks) -> Arc<Self> {
        Arc::new(Self { consensus, archives, attempt: Mutex::default(), tasks })
    }

    /// Starts the task that finishes upgrades without a hold, and tells `lictor doctor` about its failures.
    pub fn start(self: Arc<Self>, reader: Reader, notices: Notices) {
        self.tasks.clone().spawn_loop("upgrades", async move {
            let mut backoff = Backoff::new(PAUSE, MAX_PAUSE);
            loop {
                // `setup` gives a cluster its ID, and a new one its level.
                let is_set_up = reader.load().autopilot().is_some() && reader.load().cluster().is_some();
                let is_due = is_set_up && self.is_rising();
                let finished = if is_due { self.finish(Initiator::Leader).await } else { Ok(()) };
                match finished {
                    Ok(()) => {
                        notices.set(SymptomKind::Upgrade, None);
                        backoff.reset();
                    }
                    Err(error) => {
                        tracing::warn!(%error, "cannot raise the cluster's level; retrying");
                        notices.set(SymptomKind::Upgrade, Some(failure(&error)));
                    }
                }
                sleep(backoff.pause()).await;
            }
        });
    }

    fn is_rising(&self) -> bool {
        self.consensus.report(false).is_ok_and(|report| matches!(next_level(&report, Initiator::Leader), Ok(Some(_))))
    }

    /// Raises the cluster's level to that of its servers, unless it has it.
    ///
    /// # Errors
    /// [`AskError`]: `Rejected` tells an operator the condition that the upgrade waits for.
    pub async fn finish(&self, initiator: Initiator) -> Result<(), AskError> {
        let _attempt = self.attempt.lock().await;
        self.consensus.read_index().await?;
        let report = self.consensus.report(false)?;
        let Some(level) = next_level(&report, initiator)? else { return Ok(()) };

        let archive = self.archives.keep_before_upgrade().await;
        if let Err(error) = &archive
            && report.level.level < ClusterLevel::FLOOR
        {
            // Nothing could be written under this leader, and another server may have room.
            self.tasks.fail(format!("cannot raise the level of the stored data: {error}"));
        }
        let rise = match archive? {
            Some(archive) => LevelRise { level, server: archive.server.into(), archive: archive.path.into() },
            None => LevelRise::without_archive(level),
        };
        if let Err(error) = self.consensus.raise_level(rise.clone(), initiator).await {
            // An operator could take it for the state at the later rise.
            if !error.has_begun() && !rise.archive.is_empty() {
                drop(tokio::fs::remove_file(&*rise.archive).await);
            }
            return Err(error.into());
        }
        tracing::info!(cluster_level = level.0, snapshot = %rise.archive, "upgrade finished: servers below this level can no longer return");
        Ok(())
    }
}

/// `None` if the upgrade is complete, or the leader must wait.
fn next_level(report: &ServersReport, initiator: Initiator) -> Result<Option<ClusterLevel>, AskError> {
    let is_below_floor = report.level.level < ClusterLevel::FLOOR;
    match report.progress() {
        Progress::Rising(level) => Ok(Some(level.max(ClusterLevel::FLOOR))),
        Progress::Held { level, .. } if initiator == Initiator::Operator => Ok(Some(level.max(ClusterLevel::FLOOR))),
        _ if is_below_floor => Ok(Some(ClusterLevel::FLOOR)),
        Progress::Complete => Ok(None),
        _ if initiator == Initiator::Leader => Ok(None),
        progress => Err(AskError::Rejected(progress.to_string())),
    }
}

fn failure(error: &AskError) -> Symptom {
    let remedy = "Remove the cause. The leader tries again within a minute";
    Symptom::warning(SymptomKind::Upgrade, "The leader cannot finish the upgrade", remedy).with(error.to_string())
}
