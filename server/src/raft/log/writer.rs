//! The writer thread: persists all queued jobs in one commit, then completes them in order.
//!
//! A failed commit is final. It must not be acknowledged, nothing may be written after it because the order would
//! be broken, and a retried fsync may succeed although the kernel has dropped the pages. So every waiting caller
//! gets the error, the store rejects further changes, and the process ends with a message that states the reason.

use std::{collections::VecDeque, io, time::Duration};

use lictor_telemetry::metrics::RAFT_LOG_WRITE_SECONDS;
use openraft::entry::RaftEntry;
use tokio::time::Instant;

use super::{Job, Log, LogId, LogOperation, OnFailure, Shared, Unstored, journal::Journal};
use crate::raft::fail_point::FailPoint;

/// The commit index waits this long for an entry to be written with. A server that restarts without a leader applies no more than it.
const COMMIT_INDEX_DELAY: Duration = Duration::from_secs(1);

/// Everything that one commit makes durable.
#[derive(Default)]
pub(super) struct Batch {
    jobs: VecDeque<Job>,
    committed: Option<LogId>,
}

/// Writes until the store is closed and the queue is empty, or until a commit fails.
pub(super) fn run(shared: &Shared, mut journal: Journal, fail: &OnFailure) {
    let _guard = PanicGuard(fail);
    while let Some(batch) = next_batch(shared) {
        match store(&mut journal, &batch) {
            Ok(()) => complete_batch(shared, batch),
            Err(error) => return fail_batch(shared, batch, &error, fail),
        }
        if let Err(error) = remove_purged_segments(shared, &mut journal) {
            return fail_batch(shared, Batch::default(), &error, fail);
        }
    }
}

/// Deletes segments until a job waits. Otherwise an idle server would keep them.
fn remove_purged_segments(shared: &Shared, journal: &mut Journal) -> io::Result<()> {
    while shared.lock().queue.is_empty() && journal.remove_purged_segment()? {}
    Ok(())
}

/// Makes a batch durable. Does not notify the callers yet.
pub(super) fn store(journal: &mut Journal, batch: &Batch) -> io::Result<()> {
    let began = Instant::now();
    journal.commit(batch.jobs.iter().map(|job| &job.operation), batch.committed)?;
    RAFT_LOG_WRITE_SECONDS.observe(began.elapsed());
    if batch.jobs.iter().any(|job| matches!(job.operation, LogOperation::Append(_))) {
        FailPoint::LogAppended.pass();
    }
    Ok(())
}

/// Reports a panic of the writer, after which callers would wait forever.
struct PanicGuard<'a>(&'a OnFailure);

impl Drop for PanicGuard<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0("the Raft log's writer panicked".into());
        }
    }
}

/// Waits for the next batch. Takes the commit index together with the queue, so that it is
/// never durable before its entry.
fn next_batch(shared: &Shared) -> Option<Batch> {
    let mut log = shared.lock();
    loop {
        if !log.queue.is_empty() || (log.closed && log.committed_moved) {
            return Some(take_batch(&mut log));
        }
        if log.closed {
            return None;
        }

        // A new commit index wakes nobody.
        let expects_commit_index = log.committed_moved || log.committed < log.last;
        if !expects_commit_index {
            shared.wake.wait(&mut log);
        } else if shared.wake.wait_for(&mut log, COMMIT_INDEX_DELAY).timed_out() && log.committed_moved {
            return Some(take_batch(&mut log));
        }
    }
}

/// Takes all queued jobs, and the commit index if it has changed.
pub(super) fn take_batch(log: &mut Log) -> Batch {
    log.sync_times.begin(Instant::now());
    log.in_commit = std::mem::take(&mut log.queued);
    let moved = std::mem::take(&mut log.committed_moved);
    let committed = log.committed.filter(|_| moved);
    Batch { jobs: std::mem::take(&mut log.queue), committed }
}

/// Notifies the callers of a batch that it is durable.
pub(super) fn complete_batch(shared: &Shared, batch: Batch) {
    let mut log = shared.lock();
    log.commits += 1;
    log.durable_committed = batch.committed.or(log.durable_committed);
    log.in_commit = Unstored::default();
    log.sync_times.end(Instant::now());
    for job in &batch.jobs {
        if let LogOperation::Vote(vote) = job.operation {
            log.vote = Some(vote);
        }
    }
    let durable = durable(&log, &batch);
    log.tail.evict(durable);
    drop(log);
    for job in batch.jobs {
        job.done.notify(Ok(()));
    }
}

/// The index up to which the journal and the tail agree: no queued job changes an entry before it.
fn durable(log: &Log, batch: &Batch) -> u64 {
    let written = batch.jobs.iter().filter_map(|job| match &job.operation {
        LogOperation::Append(entries) => entries.last().map(|entry| entry.index() + 1),
        _ => None,
    });
    let queued = log.queue.iter().filter_map(|job| match &job.operation {
        LogOperation::Append(entries) => entries.first().map(RaftEntry::index),
        LogOperation::Truncate(from) => Some(*from),
        LogOperation::Vote(_) | LogOperation::Purge(_) | LogOperation::Nothing => None,
    });
    written.max().unwrap_or(0).min(queued.min().unwrap_or(u64::MAX))
}

/// Fails the batch and everything queued, and closes the store.
pub(super) fn fail_batch(shared: &Shared, batch: Batch, error: &io::Error, fail: &OnFailure) {
    let reason = format!("cannot write the Raft log: {error}");
    // The first failure is the process's last message. openraft would report the same one in its own words.
    fail(reason.clone());
    let mut log = shared.lock();
    log.failure = Some(reason.clone());
    let queued = std::mem::take(&mut log.queue);
    drop(log);
    for job in batch.jobs.into_iter().chain(queued) {
        job.done.notify(Err(io::Error::other(reason.clone())));
    }
}
