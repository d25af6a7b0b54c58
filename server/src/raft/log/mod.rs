//! The log store: entries, vote and commit index, persisted in a journal by a dedicated writer thread.
//!
//! Every change to the log takes three steps under one lock: it updates the in-memory log, so readers see it
//! immediately, appends a job to the queue, and wakes the writer. The writer takes the whole queue, persists it in
//! **one** commit and then completes the jobs in order, so all waiting callers share one fsync. Entries, votes,
//! truncation and purge go through the same queue, because Raft's safety depends on their order. `save_committed`
//! is called before every apply and only records the index, which is written with the next commit, after a pause, or on
//! request.
//!
//! Reads come from the in-memory tail, which holds every entry that is not yet durable and up
//! to 1024 recent ones. Only a restart or a follower that is far behind reads the journal.
//! Without a data directory, the journal itself is in memory.
//!
//! A failed write closes the store permanently and ends the process, see `writer`. `journal`
//! and `frame` define the disk format; `disk` abstracts the storage below them.

pub(super) mod disk;
#[cfg(test)]
pub(super) mod faulty_disk;
mod frame;
mod journal;
mod recent_entries;
#[cfg(test)]
pub(super) mod simulated;
mod sync_times;
#[cfg(test)]
mod tests;
mod writer;

use std::{
    collections::VecDeque,
    fmt::Debug,
    io,
    ops::{Bound, Range, RangeBounds},
    path::PathBuf,
    sync::Arc,
    thread::JoinHandle,
};

use openraft::{
    EntryPayload, LogState, OptionalSend, RaftLogReader,
    entry::RaftEntry,
    storage::{IOFlushed, RaftLogStorage},
};
use parking_lot::{Condvar, Mutex, MutexGuard};
use serde::de::DeserializeOwned;
use tokio::{sync::oneshot, time::Instant};

pub use self::sync_times::DiskFault;
use self::{
    disk::{Directory, Disk, Memory},
    journal::{Journal, JournalReader},
    recent_entries::Tail,
    sync_times::SyncTimes,
};
use super::{Entry, LogId, Membership, TypeConfig, Vote, election_hold::ElectionHold, environment};

/// The most bytes of entries in one replication request. A single larger entry is still sent.
const REQUEST_BYTES: usize = 1 << 20;
/// With this many bytes of entries on their way to the disk, a leader takes no more proposals.
const MAX_UNSTORED_BYTES: usize = 64 << 20;

/// Called with the reason when the log cannot be written. Ends the process.
type OnFailure = Box<dyn Fn(String) + Send>;

/// The log's write handle. Dropping it stops the writer.
pub(super) struct LogStore {
    shared: Arc<Shared>,
    writer: Option<JoinHandle<()>>,
}

/// A read handle. Cheap to clone.
#[derive(Clone)]
pub(super) struct LogReader {
    shared: Arc<Shared>,
}

struct Shared {
    /// Reads entries from the disk.
    journal: JournalReader,
    log: Mutex<Log>,
    election_hold: Arc<ElectionHold>,
    /// Notified when the queue gets a job or the store is closed.
    wake: Condvar,
    /// Replaces `wake` for the simulated writer task.
    #[cfg(test)]
    queued: tokio::sync::Notify,
}

/// The state of the log after every queued job.
struct Log {
    vote: Option<Vote>,
    committed: Option<LogId>,
    /// Whether the commit index has changed since it was last written.
    committed_moved: bool,
    /// The commit index that a restart would find.
    durable_committed: Option<LogId>,
    purged: Option<LogId>,
    last: Option<LogId>,
    tail: Tail,
    queue: VecDeque<Job>,
    /// The entries in the queue, and those that the writer has taken from it.
    queued: Unstored,
    in_commit: Unstored,
    closed: bool,
    failure: Option<String>,
    /// Commits since the start.
    commits: u64,
    sync_times: SyncTimes,
}

/// Entries that are not durable yet.
#[derive(Default)]
struct Unstored {
    first_index: Option<u64>,
    bytes: usize,
}

/// One change to the log and the caller to notify.
struct Job {
    operation: LogOperation,
    done: OnDurable,
}

enum LogOperation {
    Append(Vec<Entry>),
    Vote(Vote),
    /// Removes the entries from this index to the end.
    Truncate(u64),
    /// Removes the entries up to and including this one.
    Purge(LogId),
    /// Only starts a commit, for the commit index.
    Nothing,
}

enum OnDurable {
    Flushed(IOFlushed<TypeConfig>),
    Waiting(oneshot::Sender<io::Result<()>>),
    Ignore,
}

impl OnDurable {
    fn notify(self, result: io::Result<()>) {
        match self {
            Self::Flushed(callback) => callback.io_completed(result),
            // The receiver is gone if the caller has stopped waiting.
            Self::Waiting(sender) => drop(sender.send(result)),
            Self::Ignore => {}
        }
    }
}

impl LogReader {
    /// The hold that each stored vote begins.
    pub fn election_hold(&self) -> &Arc<ElectionHold> {
        &self.shared.election_hold
    }

    /// Keeps this server from competing with the target of a transfer, whose disk may be as slow as its own.
    pub fn hold_elections_for_transfer(&self) {
        let sync = self.shared.lock().sync_times.last;
        self.shared.election_hold.await_transfer(sync);
    }

    pub fn disk_fault(&self) -> Option<DiskFault> {
        self.shared.lock().sync_times.fault(Instant::now())
    }

    /// Whether so many entries wait for the disk that a leader must take no more. The other servers may commit them without it.
    pub fn is_full(&self) -> bool {
        let log = self.shared.lock();
        log.queued.bytes + log.in_commit.bytes >= MAX_UNSTORED_BYTES
    }

    /// The index of the first entry that is committed, but not durable here.
    pub fn first_unstored_commit(&self) -> Option<u64> {
        let log = self.shared.lock();
        let first = log.in_commit.first_index.or(log.queued.first_index)?;
        (first <= log.committed?.index()).then_some(first)
    }

    /// Returns when a restart would apply the log up to this committed entry, also without a leader.
    pub async fn store_commit_index(&self, entry: Option<LogId>) -> io::Result<()> {
        if self.shared.lock().durable_committed >= entry {
            return Ok(());
        }
        let (sender, stored) = oneshot::channel();
        self.shared.queue(LogOperation::Nothing, OnDurable::Waiting(sender), |log| log.committed_moved = true)?;
        durable(stored).await
    }

    /// The number of commits since the start.
    pub fn commits(&self) -> u64 {
        self.shared.lock().commits
    }

    /// The ID of the last entry.
    pub fn last(&self) -> Option<LogId> {
        self.shared.lock().last
    }

    /// The size of the durable entries, in bytes.
    pub fn bytes(&self) -> u64 {
        self.shared.journal.bytes()
    }

    /// If the durable entries have more than `limit` bytes: the last index to purge so that half of the limit remains.
    /// All entries after `last_unneeded` remain if they fit into the limit.
    pub fn excess(&self, limit: u64, last_unneeded: u64) -> Option<u64> {
        if self.shared.journal.bytes() <= limit {
            return None;
        }
        let for_half = self.last_beyond(limit / 2)?;
        let needed_fit = self.last_beyond(limit)? <= last_unneeded;
        Some(if needed_fit { for_half.min(last_unneeded) } else { for_half })
    }

    /// The size of the durable entries after this index.
    pub fn bytes_after(&self, index: u64) -> u64 {
        self.shared.journal.bytes_after(index)
    }

    /// The first index after which the durable entries have at most this many bytes. `None` if all of them have no more.
    pub fn last_beyond(&self, bytes: u64) -> Option<u64> {
        self.shared.journal.last_beyond(bytes)
    }

    /// The durable vote, and the last entry that is known to be committed.
    pub fn vote_and_committed(&self) -> (Option<Vote>, Option<LogId>) {
        let log = self.shared.lock();
        (log.vote, log.committed.max(log.purged))
    }
}

impl LogStore {
    pub fn reader(&self) -> LogReader {
        LogReader { shared: self.shared.clone() }
    }

    /// The durable vote.
    pub fn vote(&self) -> Option<Vote> {
        self.shared.lock().vote
    }

    /// The end of the log, and the last membership in it with its entry.
    pub async fn last_membership(&self) -> io::Result<(Option<LogId>, Option<(LogId, Membership)>)> {
        let (last, purged) = {
            let log = self.shared.lock();
            (log.last, log.purged)
        };
        let first = purged.map_or(0, |id| id.index() + 1);
        let mut end = last.map_or(0, |id| id.index() + 1);
        // Read backwards, one entry at a time: the last membership is usually near the end, and entries can be large.
        while end > first {
            let entries = self.shared.read(end - 1..end, usize::MAX).await?;
            if let Some(entry) = entries.into_iter().next()
                && let (id, EntryPayload::Membership(membership)) = (entry.log_id(), entry.payload)
            {
                return Ok((last, Some((id, membership))));
            }
            end -= 1;
        }
        Ok((last, None))
    }

    /// Appends an entry with its own vote, after the existing entries or, if a snapshot reaches further,
    /// after its last entry `after`. Everything is durable on return. Only allowed before Raft runs.
    pub async fn force(&self, after: LogId, vote: Vote, entry: Entry) -> io::Result<()> {
        let (sender, done) = oneshot::channel();
        if self.shared.lock().last < Some(after) {
            self.purge_to(after)?;
        }
        self.shared.queue(LogOperation::Vote(vote), OnDurable::Ignore, |_| {})?;
        let copy = entry.clone();
        self.shared.queue(LogOperation::Append(vec![entry]), OnDurable::Waiting(sender), |log| {
            log.last = Some(copy.log_id());
            log.tail.push(copy);
        })?;
        durable(done).await
    }

    fn purge_to(&self, upto: LogId) -> io::Result<()> {
        self.shared.queue(LogOperation::Purge(upto), OnDurable::Ignore, |log| {
            log.tail.purge(upto.index());
            log.purged = log.purged.max(Some(upto));
            // Compare by index: the purged entry may have an earlier term than an uncommitted entry before it.
            if log.last.is_none_or(|last| last.index() < upto.index()) {
                log.last = Some(upto);
            }
        })
    }

    /// The saved commit index. It may lag behind the actual one.
    pub fn committed(&self) -> Option<LogId> {
        self.shared.lock().committed
    }

    /// The ID of the last purged entry.
    pub fn purged(&self) -> Option<LogId> {
        self.shared.lock().purged
    }

    /// The ID of the last entry.
    pub fn last(&self) -> Option<LogId> {
        self.shared.lock().last
    }

    /// Opens the log in a directory, or an empty one in memory. `fail` is called once, with the
    /// reason, if the log cannot be written.
    ///
    /// # Errors
    /// If its files cannot be read or written, or are damaged.
    pub fn open(directory: Option<PathBuf>, fail: impl Fn(String) + Send + 'static) -> io::Result<Self> {
        #[cfg(test)]
        if let Some(disk) = directory.as_deref().and_then(simulated::disk) {
            return Self::simulate(&disk, Box::new(fail));
        }
        let disk: Arc<dyn Disk> = match directory {
            Some(directory) => Arc::new(Directory::open(directory)?),
            None => Arc::new(Memory::default()),
        };
        Self::start(disk, Box::new(fail))
    }

    fn start(disk: Arc<dyn Disk>, fail: OnFailure) -> io::Result<Self> {
        let (shared, journal) = Shared::open(disk)?;
        let for_writer = shared.clone();
        let writer = std::thread::Builder::new().name("raft-log".into());
        let writer = writer.spawn(move || writer::run(&for_writer, journal, &fail))?;
        Ok(Self { shared, writer: Some(writer) })
    }
}

impl Drop for LogStore {
    /// Writes the queued jobs and joins the writer, so that the files can be reopened immediately.
    fn drop(&mut self) {
        self.shared.lock().closed = true;
        self.shared.wake.notify_all();
        if let Some(writer) = self.writer.take() {
            // A writer that panicked has already reported it.
            let _ = writer.join();
        }
    }
}

impl Shared {
    fn open(disk: Arc<dyn Disk>) -> io::Result<(Arc<Self>, Journal)> {
        let journal = Journal::open(disk)?;
        let metadata = journal.metadata();
        let last = journal.last()?;
        let log = Log {
            vote: metadata.vote,
            committed: metadata.committed,
            committed_moved: false,
            durable_committed: metadata.committed,
            purged: metadata.purged,
            last,
            tail: Tail::new(last.map_or(0, |id| id.index() + 1)),
            queue: VecDeque::new(),
            queued: Unstored::default(),
            in_commit: Unstored::default(),
            closed: false,
            failure: None,
            commits: 0,
            sync_times: SyncTimes::default(),
        };
        let shared = Self {
            journal: journal.reader(),
            log: Mutex::new(log),
            election_hold: Arc::default(),
            wake: Condvar::new(),
            #[cfg(test)]
            queued: tokio::sync::Notify::new(),
        };
        Ok((Arc::new(shared), journal))
    }

    fn lock(&self) -> MutexGuard<'_, Log> {
        self.log.lock()
    }

    /// Updates the in-memory log and queues the matching change to the journal, atomically.
    fn queue(&self, operation: LogOperation, done: OnDurable, change: impl FnOnce(&mut Log)) -> io::Result<()> {
        let mut log = self.lock();
        if let Some(failure) = &log.failure {
            return Err(io::Error::other(failure.clone()));
        }
        change(&mut log);
        log.queue.push_back(Job { operation, done });
        drop(log);
        self.wake.notify_one();
        #[cfg(test)]
        self.queued.notify_one();
        Ok(())
    }

    /// The existing entries of `range`, in order: at most `limit` bytes, but at least one entry.
    async fn read(&self, range: impl RangeBounds<u64>, limit: usize) -> io::Result<Vec<Entry>> {
        let range = first(&range)..end(&range);
        loop {
            // Each repetition begins at a later index.
            if let Some(entries) = self.read_unless_purged(&range, limit).await? {
                return Ok(entries);
            }
        }
    }

    /// `None` if entries were purged during the read, which may have left a gap.
    async fn read_unless_purged(&self, range: &Range<u64>, limit: usize) -> io::Result<Option<Vec<Entry>>> {
        let (on_disk, cached) = {
            let log = self.lock();
            let start = range.start.max(log.purged.map_or(0, |id| id.index() + 1));
            let end = range.end.min(log.last.map_or(0, |id| id.index() + 1));
            let on_disk = start..end.min(log.tail.first()).max(start);
            (on_disk.clone(), log.tail.range(on_disk.end..end, limit))
        };
        if on_disk.is_empty() {
            return Ok(Some(cached));
        }

        let journal = self.journal.clone();
        let range = on_disk.clone();
        let read = move || read_entries(&journal, range, limit);
        let (mut entries, mut left) = environment::blocking(read).await??;
        if self.lock().purged.is_some_and(|purged| purged.index() >= on_disk.start) {
            return Ok(None);
        }

        for entry in cached {
            let bytes = recent_entries::bytes(&entry);
            if bytes > left {
                break;
            }
            left -= bytes;
            entries.push(entry);
        }
        Ok(Some(entries))
    }
}

/// Waits for the result of a job.
async fn durable(done: oneshot::Receiver<io::Result<()>>) -> io::Result<()> {
    done.await.map_err(|_| io::Error::other("the Raft log's writer has stopped"))?
}

fn first(range: &impl RangeBounds<u64>) -> u64 {
    match range.start_bound() {
        Bound::Included(index) => *index,
        Bound::Excluded(index) => index.saturating_add(1),
        Bound::Unbounded => 0,
    }
}

fn end(range: &impl RangeBounds<u64>) -> u64 {
    match range.end_bound() {
        Bound::Included(index) => index.saturating_add(1),
        Bound::Excluded(index) => *index,
        Bound::Unbounded => u64::MAX,
    }
}

/// Reads the entries of a range from the disk. Also returns the unused part of the limit.
fn read_entries(journal: &JournalReader, range: Range<u64>, limit: usize) -> io::Result<(Vec<Entry>, usize)> {
    let mut entries = Vec::new();
    let mut left = limit;
    for entry in journal.entries(range)? {
        let entry = entry?;
        let bytes = recent_entries::bytes(&entry);
        if bytes > left && !entries.is_empty() {
            return Ok((entries, 0));
        }
        left = left.saturating_sub(bytes);
        entries.push(entry);
    }
    Ok((entries, left))
}

fn decode<T: DeserializeOwned>(bytes: &[u8]) -> io::Result<T> {
    postcard::from_bytes(bytes)
        .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, format!("invalid entry in the Raft log: {error}")))
}

impl RaftLogReader<TypeConfig> for LogReader {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: R,
    ) -> io::Result<Vec<Entry>> {
        self.shared.read(range, usize::MAX).await
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        self.shared.read(start..end, REQUEST_BYTES).await
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.shared.lock().vote)
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = LogReader;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let log = self.shared.lock();
        Ok(LogState { last_purged_log_id: log.purged, last_log_id: log.last })
    }

    async fn get_log_reader(&mut self) -> LogReader {
        self.reader()
    }

    /// Returns once the vote is durable: a server that forgets its vote could vote twice.
    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let (sender, saved) = oneshot::channel();
        self.shared.queue(LogOperation::Vote(*vote), OnDurable::Waiting(sender), |_| {})?;
        self.shared.election_hold.while_storing(vote.leader_id.term, durable(saved)).await
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        let mut log = self.shared.lock();
        log.committed_moved |= log.committed != committed;
        log.committed = committed;
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.shared.lock().committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        let copies = entries.clone();
        self.shared.queue(LogOperation::Append(entries), OnDurable::Flushed(callback), |log| {
            for entry in copies {
                log.queued.first_index.get_or_insert(entry.index());
                log.queued.bytes += recent_entries::bytes(&entry);
                log.last = Some(entry.log_id());
                log.tail.push(entry);
            }
        })
    }

    /// Returns once the truncation is durable: a snapshot may follow, which is committed to another file.
    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        let from = last.map_or(0, |id| id.index() + 1);
        let (sender, done) = oneshot::channel();
        self.shared.queue(LogOperation::Truncate(from), OnDurable::Waiting(sender), |log| {
            log.tail.truncate(from);
            log.last = log.last.min(last);
        })?;
        durable(done).await
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        self.purge_to(upto)
    }
}
