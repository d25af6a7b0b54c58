//! Backups by the leader: it saves an archive at regular times, and removes the oldest ones.
//!
//! The files are the only record. A new leader lists them, and continues the schedule where they end. If it has a
//! separate directory, or may not list the bucket, it therefore takes a backup immediately.

mod space;
mod store;

use std::{mem, sync::Arc, time::Duration};

use lictor_backend::forward::AskError;
use lictor_base::{
    backoff::Backoff,
    duration::show,
    tasks::Tasks,
    time::{Time, moment},
};
use lictor_config::{Backup, BackupPlace, Config};
use lictor_doctor::{Notices, Symptom, SymptomKind};
use lictor_telemetry::metrics::{BACKUP_INTERVAL, LAST_BACKUP};
use tokio::time::{Instant, sleep, timeout};

use self::store::{StorageError, Store};
use super::{ArchiveService, bucket::BucketError, names::Names};
use crate::raft::RaftNode;

/// The time between two checks of the leadership and the clock.
const PAUSE: Duration = Duration::from_millis(250);
/// The shortest and the longest pause after a failure.
const MIN_RETRY_PAUSE: Duration = Duration::from_secs(1);
const MAX_RETRY_PAUSE: Duration = Duration::from_mins(1);
/// The time between two checks of the free space of the data directory.
const SPACE_INTERVAL: Duration = Duration::from_secs(10);
/// Time limit of one backup.
const LIMIT: Duration = Duration::from_hours(1);

/// Starts the task if backups are configured.
///
/// # Errors
/// The settings of the bucket are invalid.
pub fn start(
    config: &Config,
    archives: Arc<ArchiveService>,
    raft: RaftNode,
    notices: Notices,
    tasks: &Tasks,
) -> Result<(), BucketError> {
    let Some(settings) = config.backup.clone() else { return Ok(()) };
    BACKUP_INTERVAL.reach(settings.interval.as_secs());
    let schedule = Schedule {
        store: Store::new(&settings.place, config)?,
        settings,
        archives,
        raft,
        notices,
        newest: None,
        space_checked: Instant::now(),
        fitting: None,
        last_logged: None,
    };
    tasks.spawn_loop("backups", schedule.run());
    Ok(())
}

struct Schedule {
    settings: Backup,
    store: Store,
    archives: Arc<ArchiveService>,
    raft: RaftNode,
    notices: Notices,
    /// The newest backup that this server has seen.
    newest: Option<Time>,
    space_checked: Instant,
    /// How many backups were left after the last removal for lack of space. `None` once more of them fit.
    fitting: Option<usize>,
    /// The failed step that the log has last reported, and the time of that. `None` after a success.
    last_logged: Option<(mem::Discriminant<FailedStep>, Instant)>,
}

enum FailedStep {
    Backup(BackupError),
    /// The newest backup is recent, but older ones cannot be listed or removed.
    Cleanup(StorageError),
}

/// Why no backup was written.
#[derive(Debug, thiserror::Error)]
enum BackupError {
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error(transparent)]
    Leadership(#[from] AskError),
    #[error("not finished within {}", show(LIMIT))]
    TimedOut,
}

impl Schedule {
    async fn run(mut self) {
        let mut due = Instant::now();
        let mut retries = Backoff::new(MIN_RETRY_PAUSE, MAX_RETRY_PAUSE);
        loop {
            sleep(PAUSE).await;
            self.watch_space().await;
            let is_responsible = self.raft.is_leader() && !self.archives.awaits_restore();
            let Some(cluster) = self.archives.reader.base().cluster().filter(|_| is_responsible) else {
                self.notices.set(SymptomKind::Backup, None);
                due = Instant::now();
                continue;
            };
            if Instant::now() < due {
                continue;
            }

            let names = Names::new(&self.archives.datacenter, cluster);
            let outcome = timeout(LIMIT, self.catch_up(&names)).await;
            let failure = outcome.unwrap_or(Err(FailedStep::Backup(BackupError::TimedOut))).err();

            let pause = if let Some(failure) = &failure {
                self.log_failure(failure);
                retries.pause().min(self.settings.interval)
            } else {
                retries.reset();
                self.last_logged = None;
                self.settings.interval.saturating_sub(self.age())
            };
            due = Instant::now() + pause;

            let symptom = failure.map(|failure| match failure {
                FailedStep::Backup(error) => self.symptom(&error),
                FailedStep::Cleanup(error) => failed_cleanup(&error),
            });
            self.notices.set(SymptomKind::Backup, symptom.or_else(|| self.fitting.map(lack_of_space)));
        }
    }

    /// Logs a failure, unless a failure of the same step was logged within the interval.
    fn log_failure(&mut self, failure: &FailedStep) {
        let step = mem::discriminant(failure);
        let interval = self.settings.interval.max(MAX_RETRY_PAUSE);
        if self.last_logged.is_some_and(|(last, at)| last == step && at.elapsed() < interval) {
            return;
        }

        match failure {
            FailedStep::Backup(error) => tracing::error!(error = error.to_string(), "backup failed"),
            FailedStep::Cleanup(error) => tracing::warn!(error = error.to_string(), "cannot remove old backups"),
        }
        self.last_logged = Some((step, Instant::now()));
    }

    /// Removes backups whose space a growing registry needs, also on a server that no longer leads.
    async fn watch_space(&mut self) {
        if self.space_checked.elapsed() < SPACE_INTERVAL {
            return;
        }
        self.space_checked = Instant::now();
        let Some(cluster) = self.archives.reader.base().cluster() else { return };
        let names = Names::new(&self.archives.datacenter, cluster);
        if self.store.shares_disk().await
            && let Ok(files) = self.store.list(&names.start).await
            && let Err(error) = self.make_room(&names, &mut names.times(&files, Time::now())).await
        {
            tracing::debug!(error = error.to_string(), "cannot make room for the registry");
        }
    }

    /// Takes a backup if one is due, and removes those beyond `retain`.
    async fn catch_up(&mut self, names: &Names) -> Result<(), FailedStep> {
        let files = match (self.store.list(&names.start).await, &self.settings.place) {
            (Ok(files), _) => files,
            (Err(error), BackupPlace::Directory(_)) => return Err(FailedStep::Backup(error.into())),
            (Err(error), BackupPlace::Bucket(_)) => return self.catch_up_without_list(names, error).await,
        };
        let mut times = names.times(&files, Time::now());
        self.set_newest(times.last().copied());

        // Before the backup too, because it may need that space. A failure is reported after the backup.
        let _ = self.prune(names, &mut times).await;
        if let Some(time) = self.save_if_due(names).await.map_err(FailedStep::Backup)? {
            times.retain(|earlier| *earlier < time);
            times.push(time);
        }
        self.prune(names, &mut times).await.map_err(FailedStep::Cleanup)
    }

    /// Continues from the newest backup that this server knows, because the bucket's key may be allowed only to write.
    async fn catch_up_without_list(&mut self, names: &Names, list_error: StorageError) -> Result<(), FailedStep> {
        // The clock may have been set back.
        self.set_newest(self.newest.filter(|time| *time <= Time::now()));
        self.save_if_due(names).await.map_err(FailedStep::Backup)?;
        if self.settings.retain.is_some() { Err(FailedStep::Cleanup(list_error)) } else { Ok(()) }
    }

    /// Returns the time of the new backup.
    async fn save_if_due(&mut self, names: &Names) -> Result<Option<Time>, BackupError> {
        if self.age() < self.settings.interval {
            return Ok(None);
        }
        // A leader that has been replaced must not save an old state under a new time.
        let index = self.archives.consensus.read_index().await?;
        self.archives.reader.reach(index).await;

        let time = Time(Time::now().0 / 1000 * 1000);
        let state = self.archives.reader.base_with_keys();
        let file = names.of(time);
        let index = state.index().0;
        let archive = self.archives.archive(self.archives.manifest(), state, false);
        self.store.add(&file, archive).await?;
        tracing::info!(file, index, "backup written");
        self.set_newest(Some(time));
        Ok(Some(time))
    }

    async fn prune(&mut self, names: &Names, times: &mut Vec<Time>) -> Result<(), StorageError> {
        while self.settings.retain.is_some_and(|retain| times.len() > retain.get()) {
            self.store.remove(&names.of(times[0])).await?;
            times.remove(0);
        }
        self.make_room(names, times).await
    }

    /// Removes the oldest backups if the disk is too small, unless the operator keeps all of them.
    async fn make_room(&mut self, names: &Names, times: &mut Vec<Time>) -> Result<(), StorageError> {
        if self.settings.retain.is_none() {
            return Ok(());
        }
        let surplus = self.store.surplus(times.iter().map(|time| names.of(*time)).collect()).await?;
        self.fitting = self.fitting.filter(|fitting| times.len() <= *fitting);
        for _ in 0..surplus {
            let file = names.of(times[0]);
            self.store.remove(&file).await?;
            times.remove(0);
            self.fitting = Some(times.len());
            tracing::warn!(file, kept = times.len(), "removed an old backup for lack of space");
        }
        Ok(())
    }

    fn set_newest(&mut self, newest: Option<Time>) {
        self.newest = newest;
        LAST_BACKUP.reach(newest.map_or(0, |time| time.0 / 1000));
    }

    /// The age of the newest backup.
    fn age(&self) -> Duration {
        self.newest.map_or(Duration::MAX, |time| Duration::from_millis(Time::now().0.saturating_sub(time.0)))
    }

    fn symptom(&self, error: &BackupError) -> Symptom {
        let remedy = "Remove the cause that the leader names. It tries again within a minute";
        let symptom = if self.age() > self.settings.interval.saturating_mul(2) {
            Symptom::error(SymptomKind::Backup, "Backups fail, and there is no recent one", remedy)
        } else {
            Symptom::warning(SymptomKind::Backup, "The last backup has failed", remedy)
        };
        symptom.with(format!("{error}; the last good one: {}", self.newest.map_or_else(|| "none known".into(), moment)))
    }
}

fn failed_cleanup(error: &StorageError) -> Symptom {
    let remedy = "Remove the cause that the leader names, or set backup.retain to 0";
    Symptom::warning(SymptomKind::Backup, "Old backups cannot be removed", remedy).with(error.to_string())
}

fn lack_of_space(fitting: usize) -> Symptom {
    let remedy = "Free some space, lower backup.retain, or set backup.path";
    Symptom::warning(SymptomKind::Backup, "The disk is too small for all backups", remedy)
        .with(format!("it has room for {fitting}"))
}
