//! Keeps servers from filling their disks.
//!
//! A write takes its room twice: in the log at once, and in the database with the next commit. So a leader takes only the commands
//! that it could commit, and a majority with it: an entry that most followers refuse would block all later ones, also deletions.
//! Followers report their [`Room`] in each response.
//!
//! Each kind of command leaves a part of the disk free (`need`). `reserve` keeps room for a start.

mod need;
pub(super) mod reserve;
#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, time::Duration};

use lictor_sys::host::Disk;
use openraft::EntryPayload;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::{
    sync::Notify,
    time::{Instant, sleep},
};

pub(super) use self::need::Need;
use super::{Entry, ProposeError, proposal::Proposal, store::BYTES_PER_RECORD_BYTE};

/// How often a proposal checks whether the log or the disk has room again.
pub(super) const ROOM_PAUSE: Duration = Duration::from_millis(10);
/// A command is written to the log, to the database, and later to the timeline.
pub(super) const BYTES_PER_PROPOSED_KIB: u64 = (1 + 2 * BYTES_PER_RECORD_BYTE) << 10;
/// A follower that has been silent for so long belongs to no majority.
const REPORT_LIFETIME: Duration = Duration::from_secs(2);

/// The room on a server's disk, in bytes. Servers of different releases exchange it with postcard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Room {
    pub free: u64,
    /// What remains after the commit of all commands so far.
    pub spare: u64,
    /// See [`reserve::floor`].
    pub floor: u64,
    pub history: HistoryPressure,
}

/// What the timeline must give up for a disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum HistoryPressure {
    #[default]
    None,
    /// The disk is close to nearly full or lacks room for a commit, and the database is a main reason for that.
    OldestEntries,
    /// The next commit has no room for the values that deletions have moved to the timeline.
    DeletedValues,
}

/// Whether a disk takes a command, from the best to the worst.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Verdict {
    #[default]
    Fits,
    AfterCommit,
    Full {
        free: u64,
    },
}

impl Room {
    fn verdict(&self, need: Need) -> Verdict {
        let kept = need.kept_bytes(self.floor);
        if self.free <= kept {
            Verdict::Full { free: self.free }
        } else if self.spare <= kept {
            Verdict::AfterCommit
        } else {
            Verdict::Fits
        }
    }
}

/// What a server knows about its own disk and, as the leader, about the others.
#[derive(Default)]
pub(super) struct DiskRoom {
    disks: Mutex<Disks>,
    outdated: Notify,
}

#[derive(Default)]
struct Disks {
    /// `None` without a data directory, and before the first measurement.
    own: Option<(Disk, Room)>,
    /// The other voters by Raft ID, with their last responses.
    followers: BTreeMap<u64, Option<Report>>,
}

struct Report {
    /// `None` if the follower has measured nothing.
    room: Option<Room>,
    time: Instant,
}

impl Disks {
    fn of_own<T: Default>(&self, judge: impl Fn(&Room) -> T) -> T {
        self.own.as_ref().map_or_default(|(_, room)| judge(room))
    }

    /// The followers that have responded recently, by Raft ID.
    fn reports(&self) -> impl Iterator<Item = (u64, Option<Room>)> {
        self.followers.iter().filter_map(|(id, report)| {
            let report = report.as_ref().filter(|report| report.time.elapsed() < REPORT_LIFETIME)?;
            Some((*id, report.room))
        })
    }

    /// The worst result among the best followers that complete a majority.
    fn of_majority<T: Copy + Default + Ord>(&self, judge: impl Fn(&Room) -> T) -> T {
        let mut results: Vec<T> = self.reports().map(|(_, room)| room.as_ref().map_or_default(&judge)).collect();
        results.sort_unstable();
        results.truncate(self.followers.len().div_ceil(2));
        results.pop().unwrap_or_default()
    }

    fn rooms(&mut self) -> impl Iterator<Item = &mut Room> {
        let reported = self.followers.values_mut().flatten().filter_map(|report| report.room.as_mut());
        self.own.iter_mut().map(|(_, room)| room).chain(reported)
    }
}

impl DiskRoom {
    /// Records a measurement of this server's disk, and the Raft IDs of the other voters.
    pub fn record(&self, own: Option<(Disk, Room)>, voters: impl Iterator<Item = u64>) {
        let mut disks = self.disks.lock();
        let followers = voters.map(|id| (id, disks.followers.remove(&id).flatten())).collect();
        *disks = Disks { own, followers };
    }

    /// Records a response of another server.
    pub fn note_report(&self, server: u64, room: Option<Room>) {
        if let Some(report) = self.disks.lock().followers.get_mut(&server) {
            *report = Some(Report { room, time: Instant::now() });
        }
    }

    pub fn request_measurement(&self) {
        self.outdated.notify_one();
    }

    /// Returns when another measurement has been requested. Only one task may call it.
    pub async fn outdated(&self) {
        self.outdated.notified().await;
    }

    /// The last measurement. Does not block.
    pub fn last(&self) -> Option<Disk> {
        self.disks.lock().own.map(|(disk, _)| disk)
    }

    pub fn own(&self) -> Option<Room> {
        self.disks.lock().own.map(|(_, room)| room)
    }

    /// A follower with room for keys, if such followers are a majority by themselves.
    pub fn successor_with_room(&self) -> Option<u64> {
        let disks = self.disks.lock();
        let has_room = |room: Option<Room>| room.is_none_or(|room| room.free > room.floor);
        let successors: Vec<u64> = disks.reports().filter(|(_, room)| has_room(*room)).map(|(id, _)| id).collect();
        let voters = disks.followers.len() + 1;
        successors.first().copied().filter(|_| successors.len() > voters / 2)
    }

    /// What this server needs, or a majority with it.
    pub fn history_pressure(&self) -> HistoryPressure {
        let disks = self.disks.lock();
        disks.of_own(|room| room.history).max(disks.of_majority(|room| room.history))
    }

    /// Whether a command may have to [wait](DiskRoom::wait).
    pub fn is_tight(&self) -> bool {
        self.disks.lock().rooms().any(|room| room.verdict(Need::Much) != Verdict::Fits)
    }

    /// Returns when a leader may propose a command. Waits for a commit in progress until `limit` after `began`.
    pub async fn wait(&self, need: Need, began: Instant, limit: Duration) -> Result<(), ProposeError> {
        loop {
            match self.verdicts(need) {
                (Verdict::Fits, Verdict::Fits) => return Ok(()),
                (Verdict::Full { free }, _) => return Err(ProposeError::DiskFull { free_mib: free >> 20 }),
                (_, Verdict::Full { free }) => return Err(ProposeError::FollowersFull { free_mib: free >> 20 }),
                _ if began.elapsed() >= limit => return Err(ProposeError::TimedOut(limit)),
                _ => {}
            }
            self.request_measurement();
            sleep(ROOM_PAUSE).await;
        }
    }

    /// That of this server, and that of the followers.
    fn verdicts(&self, need: Need) -> (Verdict, Verdict) {
        let disks = self.disks.lock();
        (disks.of_own(|room| room.verdict(need)), disks.of_majority(|room| room.verdict(need)))
    }

    /// Counts commands of this many KiB, until the next measurement or report.
    pub fn take(&self, kib: usize) {
        for room in self.disks.lock().rooms() {
            room.spare = room.spare.saturating_sub(kib as u64 * BYTES_PER_PROPOSED_KIB);
        }
    }

    /// Whether a follower may append these entries. It takes them for as long as the leader would take a deletion.
    pub fn admit_entries(&self, entries: &[Entry]) -> Result<(), Room> {
        let proposals = || entries.iter().filter_map(proposal_of);
        let bytes: u64 = proposals().map(|proposal| proposal.encoded().len() as u64).sum();

        if let Some(room) = self.own().filter(|room| room.spare <= Need::Deletion.kept_bytes(room.floor) + bytes) {
            self.request_measurement();
            let mut commands = proposals().filter_map(|proposal| proposal.take_command().ok());
            if commands.any(|command| Need::of(&command, None) != Need::Deletion) {
                return Err(room);
            }
        }
        self.take(bytes.div_ceil(1 << 10) as usize);
        Ok(())
    }
}

fn proposal_of(entry: &Entry) -> Option<&Proposal> {
    match &entry.payload {
        EntryPayload::Normal(proposal) => Some(proposal),
        EntryPayload::Blank | EntryPayload::Membership(_) => None,
    }
}
