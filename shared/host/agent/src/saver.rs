//! Keeps the journal equal to the local table: when a caller waits for that, before the servers get a change of a container,
//! in the background, and at the end of the process.
//!
//! The journal, not the registry, is the record of this host's registrations: a restore takes the registry back in
//! time.
//!
//! A journal that cannot be written is set aside, unless it has the only copy of a change. The next process then takes all
//! later changes from the registry, and a full disk does not stop registrations.

use std::{
    io, mem,
    path::{Path, PathBuf},
    sync::{Arc, LazyLock, Weak},
    time::Duration,
};

use lictor_backend::coalesce::{Coalesce, SharedRequest};
use lictor_base::{tasks::Tasks, time::Time};
use lictor_telemetry::log_interval::LogInterval;
use parking_lot::Mutex;
use tokio::{
    sync::Notify,
    time::{Instant, sleep, timeout, timeout_at},
};

use crate::{
    Agent, Inner,
    clock::Moment,
    host_file::{self, HostFile},
    journal::{self, Header, Journal},
};

/// The delay of changes that no caller waits for, such as results of checks. It batches them.
const BACKGROUND_DELAY: Duration = Duration::from_secs(1);
/// How long a slow disk may keep a change from the servers.
const SAVE_AHEAD_LIMIT: Duration = Duration::from_secs(1);
/// How long a caller waits for a disk that hangs, and how long a stop does.
const SAVE_LIMIT: Duration = Duration::from_secs(20);
const LAST_SAVE_LIMIT: Duration = Duration::from_secs(5);
/// How long outdated lines stay in the file. They may have the tokens of deregistered services.
const COMPACTION_DELAY: Duration = Duration::from_mins(1);

/// Distinguishes a crash of the agent, which containers outlive, from a reboot.
static BOOT: LazyLock<Option<u32>> =
    LazyLock::new(|| lictor_sys::host::boot_id().map(|id| crc32fast::hash(id.as_bytes())));

/// Why the journal lacks a change.
#[derive(Clone, Debug, thiserror::Error)]
pub(super) enum SaveError {
    /// There is no file now.
    #[error("{0}")]
    SetAside(Arc<io::Error>),
    /// The file has an older state.
    #[error("{0}")]
    Outdated(Arc<io::Error>),
    #[error("the disk has not responded within {0:?}")]
    Hung(Duration),
    #[error("this agent is stopping")]
    Stopping,
}

/// The journal of a running agent.
pub(super) struct Saver {
    writer: Writer,
    /// Calls that arrive during a sync share the next one.
    shared: Arc<Coalesce<Writer>>,
    due: Notify,
}

impl Saver {
    /// Returns when the file has all changes made before the call.
    pub(super) async fn save(&self) -> Result<(), SaveError> {
        self.save_soon();
        let saved = timeout(SAVE_LIMIT, self.shared.ask()).await.map_err(|_| SaveError::Hung(SAVE_LIMIT))?;
        saved.unwrap_or(Err(SaveError::Stopping))
    }

    async fn save_last(&self, reason: WriteReason) -> Result<(), SaveError> {
        timeout(LAST_SAVE_LIMIT, self.writer.write(reason)).await.unwrap_or(Err(SaveError::Hung(LAST_SAVE_LIMIT)))
    }

    /// Saves before a change goes to the servers, which must get it even if the disk fails or hangs.
    pub(super) async fn save_ahead(&self) {
        static WARNINGS: LogInterval = LogInterval::seconds(60);

        // A failed write is logged and repeated.
        if timeout(SAVE_AHEAD_LIMIT, self.save()).await.is_err() && WARNINGS.is_over() {
            tracing::warn!(limit = ?SAVE_AHEAD_LIMIT, "the registration journal is slow; sending a change before it is saved");
        }
    }

    /// Saves after [`BACKGROUND_DELAY`].
    pub(super) fn save_soon(&self) {
        self.due.notify_one();
    }

    async fn write_or_retry(&self, reason: WriteReason) {
        if self.writer.write(reason).await.is_err() {
            self.save_soon();
        }
    }
}

/// Saves the changes that no caller waits for, repeats failed writes, and compacts the file after changes.
pub(super) async fn run(agent: Agent) {
    let Some(saver) = agent.inner.saver.get() else { return };
    loop {
        saver.due.notified().await;
        let compact_at = Instant::now() + COMPACTION_DELAY;
        loop {
            sleep(BACKGROUND_DELAY).await;
            saver.write_or_retry(WriteReason::Change).await;
            if compact_at <= Instant::now() || timeout_at(compact_at, saver.due.notified()).await.is_err() {
                break;
            }
        }
        saver.write_or_retry(WriteReason::Compaction).await;
    }
}

/// Why the file is written.
#[derive(Clone, Copy, PartialEq, Eq)]
enum WriteReason {
    Change,
    /// Also drops the outdated lines: some time after a change, and at a stop.
    Compaction,
    Restart,
}

#[derive(Clone)]
struct Writer {
    agent: Weak<Inner>,
    /// Held while the file is synced, so lock it only where blocking is allowed.
    journal: Arc<Mutex<Journal>>,
}

impl Writer {
    async fn write(&self, reason: WriteReason) -> Result<(), SaveError> {
        let agent = self.agent.upgrade().ok_or(SaveError::Stopping)?;
        let journal = self.journal.clone();
        let written = tokio::task::spawn_blocking(move || write_changes(&agent, &mut journal.lock(), reason));
        written.await.unwrap_or(Err(SaveError::Stopping))
    }
}

impl SharedRequest for Writer {
    type Output = Result<(), SaveError>;
    const NAME: &'static str = "agent.journal";

    async fn ask(&self) -> Self::Output {
        self.write(WriteReason::Change).await
    }
}

fn write_changes(agent: &Inner, journal: &mut Journal, reason: WriteReason) -> Result<(), SaveError> {
    // A cancelled write may run after the last one, and must not undo that.
    let restart =
        (reason == WriteReason::Restart).then(Time::now).or(journal.header().and_then(|header| header.restart));
    let mut local = agent.local();
    let entries = local.take_unjournaled(Moment::now());
    journal.set_header(Header { is_whole: local.is_whole, restart, boot: *BOOT });
    drop(local);

    let error = journal.write(&entries).err().map(Arc::new);
    let has_failed_before = mem::replace(&mut *agent.journal_error.lock(), error.clone()).is_some();
    let Some(error) = error else {
        if reason == WriteReason::Compaction {
            journal.compact();
        }
        return Ok(());
    };
    if !has_failed_before {
        tracing::warn!(%error, "cannot write the registration journal; retrying");
    }

    agent.local().put_back_unjournaled(entries.into_iter().map(|entry| entry.group));
    let is_needed = agent.local().relies_on_journal();
    if (!is_needed || !journal.exists()) && journal.set_aside().is_ok() {
        return Err(SaveError::SetAside(error));
    }
    Err(SaveError::Outdated(error))
}

#[derive(Debug, thiserror::Error)]
#[error("cannot read the registration journal in data_dir: {0}")]
pub struct UnreadableJournal(io::Error);

/// Fails where [`Agent::open_journal`] would. Blocks.
pub fn check_journal(data_dir: &Path) -> Result<(), UnreadableJournal> {
    journal::read(data_dir).map(drop).map_err(UnreadableJournal)
}

impl Agent {
    /// Why the last write of the journal has failed.
    pub fn journal_error(&self) -> Option<Arc<io::Error>> {
        self.inner.journal_error.lock().clone()
    }

    /// Opens the journal in `data_dir` and restores the registrations of an earlier process. Call it after the first
    /// [`Agent::load_files`] and before [`Agent::start`]; without it there is no journal. `was_used` is the result of
    /// [`was_used`](crate::was_used).
    ///
    /// # Errors
    /// The file exists and cannot be read.
    pub fn open_journal(&self, data_dir: PathBuf, was_used: bool, tasks: &Tasks) -> Result<(), UnreadableJournal> {
        match HostFile::open(&data_dir, was_used) {
            Ok((file, content)) => {
                self.inner.local().prover.set_key(&content.key, content.leniency);
                self.inner.host_file.get_or_init(|| (file, content.registered));
            }
            Err(error) => host_file::report(&data_dir, &error),
        }

        let (mut journal, wanted) = Journal::open(data_dir).map_err(UnreadableJournal)?;
        let groups = wanted.iter().filter(|(_, group)| group.has_registrations()).count();
        if groups > 0 {
            tracing::info!(groups, "restored unconfirmed registrations");
        }
        self.change(|local| {
            local.restore(journal.header(), wanted, Moment::now());
            if journal.header().is_some_and(|header| header.boot != *BOOT) {
                local.suspend_containers();
                local.note_reboot();
            }
        });
        journal.set_header(Header::default());

        let writer = Writer { agent: Arc::downgrade(&self.inner), journal: Arc::new(Mutex::new(journal)) };
        let shared = Coalesce::new(writer.clone(), tasks.clone());
        self.inner.saver.get_or_init(|| Saver { writer, shared, due: Notify::new() });
        Ok(())
    }

    /// Saves the table before the node leaves, which removes its registrations from the registry. Returns whether it may
    /// leave: not if the registry would lose the only copy. Call it after the agent's tasks have ended.
    pub async fn save_for_return(&self) -> bool {
        let Some(saver) = self.inner.saver.get() else { return true };
        if !*self.inner.adopted.borrow() {
            tracing::warn!("not leaving the pool: registrations not loaded from the registry yet");
            return false;
        }

        self.inner.local().suspend_containers();
        match saver.save_last(WriteReason::Compaction).await {
            Err(error) if self.inner.local().has_registrations() => {
                tracing::error!(%error, "not leaving the pool: cannot save registrations");
                false
            }
            _ => true,
        }
    }

    /// Saves the table of a node that stops without leaving. Call it after the agent's tasks have ended.
    pub async fn save_for_next_start(&self) {
        self.inner.local().suspend_containers();
        self.save_at_end(WriteReason::Compaction).await;
    }

    /// Saves the table for a restart in place, after which checks keep their status. Call it after the agent's tasks have ended.
    pub async fn save_for_restart(&self) {
        self.save_at_end(WriteReason::Restart).await;
    }

    async fn save_at_end(&self, reason: WriteReason) {
        if let Some(saver) = self.inner.saver.get()
            && let Err(error) = saver.save_last(reason).await
        {
            tracing::warn!(%error, "cannot save registrations for the restart");
        }
    }
}
