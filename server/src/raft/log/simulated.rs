//! The log on a simulated disk: the same store and journal, with a task instead of the writer thread.
//!
//! A commit is delayed by simulated time from the seed, both before it starts and before the
//! callers are notified. A crash during either delay ends the task, so the batch is lost, or
//! durable but not acknowledged. The disk is in `raft/tests/simulation/disk.rs`. Only in tests.

use std::{io, path::Path, sync::Arc};

use super::{LogStore, OnFailure, Shared, disk::Segment, journal::Journal, writer};
use crate::raft::{
    Vote,
    tests::simulation::{disk::PoweredDisk, shared_state},
};

/// The simulated disk for that directory, if a simulation runs on this thread.
pub(super) fn disk(path: &Path) -> Option<PoweredDisk> {
    shared_state::is_active().then(|| shared_state::disk(path))
}

/// The file of the stored state on the simulated disk for that path, if a simulation runs on this thread.
pub(in crate::raft) fn state_file(path: &Path) -> io::Result<Option<Arc<dyn Segment>>> {
    disk(path).map(|disk| disk.state_file()).transpose()
}

impl LogStore {
    /// Opens the log on a simulated disk.
    pub(super) fn simulate(disk: &PoweredDisk, fail: OnFailure) -> io::Result<Self> {
        let (shared, journal) = Shared::open(Arc::new(disk.attach()))?;
        tokio::spawn(write(shared.clone(), journal, disk.clone(), fail));
        Ok(Self { shared, writer: None })
    }
}

async fn write(shared: Arc<Shared>, mut journal: Journal, disk: PoweredDisk, fail: OnFailure) {
    loop {
        shared.queued.notified().await;
        loop {
            let batch = {
                let mut log = shared.lock();
                if log.queue.is_empty() {
                    break;
                }
                writer::take_batch(&mut log)
            };
            disk.delay().await;
            if let Err(error) = writer::store(&mut journal, &batch) {
                return writer::fail_batch(&shared, batch, &error, &fail);
            }
            disk.delay_after().await;
            writer::complete_batch(&shared, batch);
        }
    }
}

/// The vote that a server would find after a power loss at this moment.
pub(in crate::raft) fn durable_vote(disk: &PoweredDisk) -> io::Result<Option<Vote>> {
    Ok(Journal::open(Arc::new(disk.durable_copy()))?.metadata().vote)
}
