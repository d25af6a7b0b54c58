//! Tells `lictor doctor` about a disk that delays this server's log. Writes go on while a majority is sound, so nothing else shows it.

use std::time::Duration;

use lictor_base::ticks::next_tick;
use lictor_doctor::{Notices, Symptom, SymptomKind};

use crate::raft::{DiskFault, RaftNode};

const INTERVAL: Duration = Duration::from_secs(2);

pub(crate) async fn report(raft: RaftNode, notices: Notices) {
    loop {
        next_tick(INTERVAL).await;
        notices.set(SymptomKind::Disk, raft.disk_fault().map(symptom));
    }
}

fn symptom(fault: DiskFault) -> Symptom {
    match fault {
        DiskFault::Slow => Symptom::warning(
            SymptomKind::Disk,
            "The disks of servers are slow",
            "Give their data directories faster disks. Until then, writes and elections may take longer",
        )
        .with("the last syncs of the log have each taken 400 ms or more"),
        DiskFault::Hanging => Symptom::error(
            SymptomKind::Disk,
            "The disks of servers hang",
            "Repair their storage, or replace them. Until then, they confirm no write, so stop no other server",
        )
        .with("a sync of the log has not ended for seconds"),
    }
}
