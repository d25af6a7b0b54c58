//! Tells `lictor doctor` about a disk that delays this server's log, or lacks room for its writes. Writes go on while a majority is sound,
//! so nothing else shows it.

use std::time::Duration;

use lictor_base::ticks::next_tick;
use lictor_doctor::{Notices, Symptom, SymptomKind};

use crate::raft::{DiskFault, RaftNode};

const INTERVAL: Duration = Duration::from_secs(2);
/// A reader of an old version of the database is reported after this time, as by the alert.
const READER_LIMIT: Duration = Duration::from_mins(10);

pub(crate) async fn report(raft: RaftNode, notices: Notices) {
    loop {
        next_tick(INTERVAL).await;
        let symptoms = [raft.disk_fault().map(symptom), lack_of_room(&raft), old_reader(raft.oldest_reader())];
        notices.set(SymptomKind::Disk, symptoms.into_iter().flatten());
    }
}

fn lack_of_room(raft: &RaftNode) -> Option<Symptom> {
    let lacks_room = raft.is_disk_nearly_full() || raft.lacks_room_for_commit();
    let remedy = "Delete keys, or free some space. Until then, they refuse to write keys while they lead, and may fall behind while they follow";
    lacks_room.then(|| Symptom::error(SymptomKind::Disk, "Servers have no room for more data", remedy))
}

fn old_reader(age: Duration) -> Option<Symptom> {
    let summary = "Servers have read an old version of their database for over ten minutes";
    let remedy = "End slow downloads of snapshots, or restart these servers one at a time. Until then, state.redb grows with every write";
    (age > READER_LIMIT).then(|| Symptom::warning(SymptomKind::Disk, summary, remedy))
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
