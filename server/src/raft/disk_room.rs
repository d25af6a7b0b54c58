//! Keeps a server from filling its disk.
//!
//! A write takes its room twice: in the log at once, and in the database with the next commit. So a leader takes only as
//! many keys as it could commit. A command that adds no data is never refused, so that a full cluster can be emptied.
//!
//! | free space is below | the server refuses |
//! |---|---|
//! | [`reserve::floor`] | as the leader: keys, restores and large commands |
//! | a half of it | as the leader: all commands that add data |
//! | a quarter of it | as a follower: entries that add data |

use std::time::Duration;

use lictor_registry::command::{
    AccessCommand, Command, DrainCommand, HostCommand, KeyCommand, MeshCommand, Operation, QueryCommand,
    RestoreCommand, SessionCommand,
};
use lictor_sys::host::Disk;
use openraft::EntryPayload;
use parking_lot::Mutex;
use tokio::{
    sync::Notify,
    time::{Instant, sleep},
};

use super::{Entry, ProposeError, proposal::Proposal, reserve, store::BYTES_PER_RECORD_BYTE};

/// How often a proposal checks whether the log or the disk has room again.
pub(super) const ROOM_PAUSE: Duration = Duration::from_millis(10);
/// A command is written to the log, to the database, and later to the timeline.
pub(super) const BYTES_PER_PROPOSED_KIB: u64 = (1 + 2 * BYTES_PER_RECORD_BYTE) << 10;
/// The size of the largest value of a lock that a nearly full disk takes, in bytes.
const LOCK_VALUE_BYTES: usize = 1 << 10;
/// The size of the largest command other than a deletion that a nearly full disk takes, in bytes. A check's result fits.
const SMALL_COMMAND_BYTES: usize = 8 << 10;
/// How long a follower lets entries wait for a commit. The leader's time limit is longer.
const ENTRIES_WAIT: Duration = Duration::from_millis(100);

/// What a server knows about its disk.
#[derive(Default)]
pub(super) struct DiskRoom {
    /// `None` without a data directory, and before the first measurement.
    measurement: Mutex<Option<Measurement>>,
    outdated: Notify,
}

#[derive(Clone, Copy)]
struct Measurement {
    disk: Disk,
    /// The bytes that keys may take in the log and the database until the next measurement.
    credit: u64,
    /// The bytes that have been admitted to the log since the measurement.
    logged: u64,
}

impl DiskRoom {
    /// Records a measurement. Admitted commands are going to take `promised` bytes of its free space.
    pub fn record(&self, disk: Disk, promised: u64) {
        if reserve::is_nearly_full(&disk) && !self.is_nearly_full() {
            tracing::warn!(free_bytes = disk.free, "the disk is nearly full");
        }
        let credit = disk.free.saturating_sub(reserve::floor(&disk) + promised);
        *self.measurement.lock() = Some(Measurement { disk, credit, logged: 0 });
    }

    /// Ends all limits until the next measurement.
    pub fn forget(&self) {
        *self.measurement.lock() = None;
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
        self.measurement.lock().map(|measurement| measurement.disk)
    }

    pub fn is_nearly_full(&self) -> bool {
        self.last().is_some_and(|disk| reserve::is_nearly_full(&disk))
    }

    /// Returns when the disk has room for keys. Waits up to `limit` for a commit in progress.
    pub async fn wait(&self, limit: Duration) -> Result<(), ProposeError> {
        let mut deadline = None;
        loop {
            let measurement = *self.measurement.lock();
            let Some(measurement) = measurement.filter(|measurement| measurement.credit == 0) else { return Ok(()) };
            if reserve::is_nearly_full(&measurement.disk) {
                return Err(ProposeError::DiskFull { free_mib: measurement.disk.free >> 20 });
            }
            let now = Instant::now();
            if now >= *deadline.get_or_insert(now + limit) {
                return Err(ProposeError::TimedOut(limit));
            }
            self.request_measurement();
            sleep(ROOM_PAUSE).await;
        }
    }

    /// Counts commands of this many KiB against the room for keys.
    pub fn take(&self, kib: usize) {
        if let Some(measurement) = &mut *self.measurement.lock() {
            measurement.credit = measurement.credit.saturating_sub(kib as u64 * BYTES_PER_PROPOSED_KIB);
        }
    }

    /// Whether a leader may propose a command of this size. `room` is the result of [`DiskRoom::wait`].
    pub fn admit_command(
        &self,
        adds_data: AddsData,
        bytes: usize,
        room: &Result<(), ProposeError>,
    ) -> Result<(), ProposeError> {
        match adds_data {
            AddsData::Never => return Ok(()),
            AddsData::Little if bytes <= SMALL_COMMAND_BYTES => {}
            AddsData::Little | AddsData::Much => room.clone()?,
        }
        self.take_for_log(bytes, 2).map_err(|disk| ProposeError::DiskFull { free_mib: disk.free >> 20 })
    }

    /// Whether a follower may append these entries. The error has the disk that lacks room for them.
    pub async fn admit_entries(&self, entries: &[Entry]) -> Result<(), Disk> {
        // The entries that follow may be needed to end that commit, so it only slows them down.
        drop(self.wait(ENTRIES_WAIT).await);

        let bytes: usize = proposals(entries).map(|proposal| proposal.encoded().len()).sum();
        if let Err(disk) = self.take_for_log(bytes, 4) {
            let mut commands = proposals(entries).filter_map(|proposal| proposal.take_command().ok());
            if commands.any(|command| AddsData::of(&command) != AddsData::Never) {
                return Err(disk);
            }
        }
        self.take(bytes.div_ceil(1 << 10));
        Ok(())
    }

    /// Counts bytes for the log, if they leave the floor divided by `divisor`.
    fn take_for_log(&self, bytes: usize, divisor: u64) -> Result<(), Disk> {
        let Some(Measurement { disk, logged, .. }) = &mut *self.measurement.lock() else { return Ok(()) };
        if disk.free < reserve::floor(disk) / divisor + *logged + bytes as u64 {
            self.request_measurement();
            return Err(*disk);
        }
        *logged += bytes as u64;
        Ok(())
    }
}

fn proposals(entries: &[Entry]) -> impl Iterator<Item = &Proposal> {
    entries.iter().filter_map(|entry| match &entry.payload {
        EntryPayload::Normal(proposal) => Some(proposal),
        EntryPayload::Blank | EntryPayload::Membership(_) => None,
    })
}

/// How much a command may add to the data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum AddsData {
    Never,
    /// Unless the command is large.
    Little,
    Much,
}

impl AddsData {
    pub fn of(command: &Command) -> Self {
        match command {
            Command::Once(_, command) | Command::By(_, command) | Command::Assuming(_, command) => Self::of(command),
            Command::Key(write) => Self::of_key(write),
            Command::Access(command) => Self::of_access(command),
            Command::Transaction(operations) => {
                let of_operation = |operation: &Operation| match operation {
                    Operation::Key(write) => Self::of_key(write),
                    Operation::Put(..) => Self::Little,
                    _ => Self::Never,
                };
                operations.iter().map(of_operation).max().unwrap_or(Self::Never)
            }
            Command::Restore(RestoreCommand::Records { .. }) => Self::Much,
            Command::Deregister(_)
            | Command::Session(SessionCommand::Destroy(_))
            | Command::Query(QueryCommand::Delete(_))
            | Command::Drain(DrainCommand::End(_) | DrainCommand::Expire)
            | Command::Host(HostCommand::Remove(_) | HostCommand::Forget(_))
            | Command::Mesh(MeshCommand::SetEntry { content: None, .. })
            | Command::SetAutopilot { .. }
            | Command::Restore(_)
            | Command::Identify(_)
            | Command::RaiseLevel(_)
            | Command::Timeline(_) => Self::Never,
            Command::Register(_)
            | Command::UpdateCoordinates(_)
            | Command::Session(_)
            | Command::Query(_)
            | Command::Drain(_)
            | Command::Host(_)
            | Command::Mesh(_) => Self::Little,
        }
    }

    fn of_key(write: &KeyCommand) -> Self {
        match write {
            KeyCommand::Acquire(..) | KeyCommand::Release(..) if write.value_bytes() <= LOCK_VALUE_BYTES => {
                Self::Little
            }
            KeyCommand::Set(_) | KeyCommand::Cas(..) | KeyCommand::Acquire(..) | KeyCommand::Release(..) => Self::Much,
            KeyCommand::Delete(_) | KeyCommand::DeleteCas(..) | KeyCommand::DeleteTree(_) => Self::Never,
        }
    }

    fn of_access(command: &AccessCommand) -> Self {
        match command {
            AccessCommand::Forced(command) => Self::of_access(command),
            AccessCommand::Remove(_) | AccessCommand::Initialise { .. } => Self::Never,
            AccessCommand::Bootstrap { .. } | AccessCommand::Put { .. } | AccessCommand::Replicate(_) => Self::Little,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A disk whose floor is 10 MiB.
    fn room_with(free_mib: u64) -> DiskRoom {
        let room = DiskRoom::default();
        room.record(Disk { total: 200 << 20, free: free_mib << 20, ..Disk::default() }, 0);
        room
    }

    #[tokio::test]
    async fn a_leader_refuses_more_as_its_disk_fills() {
        let commands =
            [(AddsData::Much, 1), (AddsData::Little, 10_000), (AddsData::Little, 100), (AddsData::Never, 10_000)];
        for (free_mib, expected) in [
            (11, [true, true, true, true]),
            (10, [false, false, true, true]),
            (5, [false, false, false, true]),
            (0, [false, false, false, true]),
        ] {
            let disk = room_with(free_mib);
            let room = disk.wait(Duration::ZERO).await;
            let admitted = commands.map(|(adds_data, bytes)| disk.admit_command(adds_data, bytes, &room).is_ok());
            assert_eq!(admitted, expected, "{free_mib} MiB");
        }
    }

    #[test]
    fn commands_count_between_two_measurements() {
        let disk = room_with(6);
        let admitted = (0..1000).filter(|_| disk.admit_command(AddsData::Little, 4 << 10, &Ok(())).is_ok());
        assert_eq!(admitted.count(), 256);
    }
}
