//! A simulated disk below the log and the stored state. Synced data survives a power loss; the seed decides about the rest.
//!
//! A power loss also kills the process. Each sector written since the last sync is kept or lost,
//! and so is each created or deleted file (see `raft/log/faulty_disk.rs`). Power can also fail in
//! the middle of a commit, after a number of operations ([`PoweredDisk::cut_after`]). Handles
//! from before a power loss fail permanently, so a dying process cannot write to the disk.

use std::{io, sync::Arc, time::Duration};

use parking_lot::{Mutex, MutexGuard};
use rand::RngExt;

use super::shared_state;
use crate::raft::log::{
    disk::{Disk, Segment},
    faulty_disk::FaultyDisk,
};

/// The probability that unsynced data survives.
const KEPT: f64 = 0.5;

/// A disk that outlives its server's process.
#[derive(Clone, Debug)]
pub(crate) struct PoweredDisk {
    server: usize,
    supply: Arc<Mutex<Supply>>,
}

#[derive(Debug, Default)]
struct Supply {
    /// The segments of the log.
    medium: FaultyDisk,
    /// The file of the stored state.
    state: FaultyDisk,
    /// The number of power losses. A handle is only valid until the next one.
    life: u64,
    /// Operations until the power fails.
    left: Option<u64>,
    off: bool,
}

impl PoweredDisk {
    /// An empty disk for a server.
    pub fn new(server: usize) -> Self {
        Self { server, supply: Arc::default() }
    }

    fn lock(&self) -> MutexGuard<'_, Supply> {
        self.supply.lock()
    }

    /// A handle for the log that is valid until the next power loss.
    pub(in crate::raft) fn attach(&self) -> Handle {
        let supply = self.lock();
        Handle { disk: self.clone(), life: supply.life, medium: supply.medium.clone() }
    }

    /// The file of the stored state, as a handle that is valid until the next power loss.
    pub(in crate::raft) fn state_file(&self) -> io::Result<Arc<dyn Segment>> {
        let handle = {
            let supply = self.lock();
            Handle { disk: self.clone(), life: supply.life, medium: supply.state.clone() }
        };
        if handle.numbers()?.is_empty() {
            let file = handle.create(0)?;
            return handle.sync_names().map(|()| file);
        }
        handle.open(0)
    }

    /// A copy of the log with only its durable contents.
    pub(in crate::raft) fn durable_copy(&self) -> FaultyDisk {
        self.lock().medium.cut(|| false)
    }

    /// Kills the server: cuts and restores the power. In some cases only the process is killed:
    /// nothing is lost now, but unsynced data may still be lost later.
    pub fn lose_power(&self, random: &mut impl RngExt) {
        let mut supply = self.lock();
        let outcome = random.random_range(0..4);
        let mut cut = |disk: &FaultyDisk, outcome| match outcome {
            0 => disk.cut(|| false),
            1 => disk.clone(),
            _ => disk.cut(|| random.random_bool(KEPT)),
        };
        supply.medium = cut(&supply.medium, outcome);
        supply.state = cut(&supply.state, outcome);
        supply.life += 1;
        supply.left = None;
        supply.off = false;
    }

    /// Schedules a power failure after this many writes and syncs. [`PoweredDisk::is_off`] reports it.
    pub fn cut_after(&self, operations: u64) {
        self.lock().left = Some(operations);
    }

    /// Whether a scheduled power failure has happened.
    pub fn is_off(&self) -> bool {
        self.lock().off
    }

    /// Waits until a commit starts to reach the disk.
    pub async fn delay(&self) {
        self.wait(shared_state::disk_delay(self.server)).await;
    }

    /// Waits until the process is notified of the completed commit.
    pub async fn delay_after(&self) {
        self.wait(shared_state::short_delay()).await;
    }

    async fn wait(&self, delay: Duration) {
        tokio::time::sleep(delay).await;
        while shared_state::is_frozen(self.server) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }
}

/// A handle to the disk, valid until the next power loss.
#[derive(Clone, Debug)]
pub(in crate::raft) struct Handle {
    disk: PoweredDisk,
    life: u64,
    medium: FaultyDisk,
}

impl Handle {
    fn supply(&self) -> io::Result<MutexGuard<'_, Supply>> {
        let supply = self.disk.lock();
        let lives = supply.life == self.life && !supply.off;
        if lives { Ok(supply) } else { Err(io::Error::other("the power is gone")) }
    }

    /// Access for reading.
    fn read(&self) -> io::Result<&FaultyDisk> {
        self.supply().map(|_| &self.medium)
    }

    /// Access for writing, which counts as an operation towards a scheduled power failure.
    fn change(&self) -> io::Result<&FaultyDisk> {
        let mut supply = self.supply()?;
        if let Some(left) = supply.left {
            supply.left = left.checked_sub(1);
            if left == 0 {
                supply.off = true;
                return Err(io::Error::other("the power is gone"));
            }
        }
        Ok(&self.medium)
    }

    fn powered(&self, segment: Arc<dyn Segment>) -> Arc<dyn Segment> {
        Arc::new(PoweredSegment { handle: self.clone(), segment })
    }
}

impl Disk for Handle {
    fn numbers(&self) -> io::Result<Vec<u64>> {
        self.read()?.numbers()
    }

    fn create(&self, number: u64) -> io::Result<Arc<dyn Segment>> {
        Ok(self.powered(self.change()?.create(number)?))
    }

    fn open(&self, number: u64) -> io::Result<Arc<dyn Segment>> {
        Ok(self.powered(self.read()?.open(number)?))
    }

    fn remove(&self, number: u64) -> io::Result<()> {
        self.change()?.remove(number)
    }

    fn sync_names(&self) -> io::Result<()> {
        self.change()?.sync_names()
    }

    fn name(&self, number: u64) -> String {
        format!("segment {number} of server {}", self.disk.server)
    }
}

#[derive(Debug)]
struct PoweredSegment {
    handle: Handle,
    segment: Arc<dyn Segment>,
}

impl Segment for PoweredSegment {
    fn size(&self) -> io::Result<u64> {
        self.handle.read()?;
        self.segment.size()
    }

    fn read_at(&self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        self.handle.read()?;
        self.segment.read_at(offset, into)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.handle.change()?;
        self.segment.write_at(offset, bytes)
    }

    fn resize(&self, size: u64) -> io::Result<()> {
        self.handle.change()?;
        self.segment.resize(size)
    }

    fn sync(&self) -> io::Result<()> {
        self.handle.change()?;
        self.segment.sync()
    }
}

#[cfg(test)]
mod tests {
    use rand::{SeedableRng, rngs::SmallRng};

    use super::*;

    #[test]
    fn synced_data_survives_a_power_loss() {
        let disk = PoweredDisk::new(0);
        let mut random = SmallRng::seed_from_u64(1);
        let first = disk.attach();
        let old = first.create(0).unwrap();
        old.write_at(0, &[7; 1000]).unwrap();
        old.sync().unwrap();
        first.sync_names().unwrap();
        let mut lost = 0;
        let mut unnamed = 0;
        for round in 0..40 {
            let handle = disk.attach();
            let segment = handle.open(0).unwrap();
            segment.write_at(1024, &[round + 1; 4]).unwrap();
            handle.create(1).unwrap();
            disk.lose_power(&mut random);
            assert!(segment.write_at(0, b"late").is_err());
            let now = disk.attach();
            let segment = now.open(0).unwrap();
            let mut synced = [0; 1000];
            let mut written = [0; 4];
            segment.read_at(0, &mut synced).unwrap();
            assert_eq!(synced, [7; 1000]);
            let is_there = segment.size().unwrap() == 1028 && segment.read_at(1024, &mut written).is_ok();
            lost += usize::from(!is_there || written != [round + 1; 4]);
            if now.numbers().unwrap() == [0] {
                unnamed += 1;
            } else {
                now.remove(1).unwrap();
                now.sync_names().unwrap();
            }
        }
        assert!(old.sync().is_err());
        assert!((1..40).contains(&lost) && (1..40).contains(&unnamed), "{lost} and {unnamed} of 40 were lost");
    }

    #[test]
    fn power_goes_after_so_many_operations() {
        let disk = PoweredDisk::new(0);
        let segment = disk.attach().create(0).unwrap();
        disk.cut_after(1);
        segment.write_at(0, b"a").unwrap();
        assert!(!disk.is_off());
        assert!(segment.sync().is_err() && disk.is_off());
    }
}
