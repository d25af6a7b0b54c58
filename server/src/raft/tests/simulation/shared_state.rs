//! The state shared by one simulation: the random generator, the disks, the oracles and the trace.
//!
//! A simulation runs on one thread, and its world is a thread-local variable. [`is_active`] is false on other threads;
//! all other functions may only be called inside the simulation. No function awaits while it borrows the world.

use std::{cell::RefCell, collections::BTreeSet, path::Path, time::Duration};

use lictor_base::time::Time;
use lictor_registry::view::Reader;
use rand::{RngExt, SeedableRng, rngs::SmallRng};
use tempfile::TempDir;

use super::{disk::PoweredDisk, oracles::Oracles};

thread_local! {
    static WORLD: RefCell<Option<World>> = const { RefCell::new(None) };
}

/// The share of commits that are delayed by a disk stall.
const STALL: f64 = 0.02;
pub(super) const SLOW_SYNC: Duration = Duration::from_secs(2);

/// The shared state.
pub(crate) struct World {
    random: SmallRng,
    disks: Vec<PoweredDisk>,
    dir: TempDir,
    /// Frozen servers: their messages are held back and their disks pause.
    pub frozen: BTreeSet<usize>,
    /// Servers whose process listens on its port.
    pub listening: BTreeSet<usize>,
    /// How many times all connections between servers were broken.
    pub broken_connections: u64,
    /// Whether commits take much longer.
    pub slow_disks: bool,
    /// The servers whose commits each take [`SLOW_SYNC`].
    pub slow_syncs: BTreeSet<usize>,
    /// The further time of all blocking work, such as the replacement of a file.
    pub work_delay: Duration,
    /// The bytes per second that each connection to a server carries, if that is limited.
    pub link_rate: Option<u32>,
    /// How often a server has replaced its state.
    pub replacements: u32,
    /// Whether clients only read, so that partitioned servers miss no writes.
    pub read_only: bool,
    /// The view of each server since its last start.
    pub readers: Vec<Option<Reader>>,
    /// The checked invariants.
    pub oracles: Oracles,
    /// All events in order.
    pub trace: Vec<String>,
    /// The number of acknowledged writes.
    pub acknowledged: u64,
    /// The number of observed elections.
    pub elections: u64,
    /// Whether clients must stop. From then on no faults are injected.
    pub stop: bool,
}

/// Starts a simulation on this thread. Dropping the returned value ends it.
pub(super) fn begin(seed: u64, servers: usize) -> Ended {
    let world = World {
        random: SmallRng::seed_from_u64(seed),
        disks: (0..servers).map(PoweredDisk::new).collect(),
        dir: tempfile::tempdir().unwrap(),
        frozen: BTreeSet::new(),
        listening: BTreeSet::new(),
        broken_connections: 0,
        slow_disks: false,
        slow_syncs: BTreeSet::new(),
        work_delay: Duration::ZERO,
        link_rate: None,
        replacements: 0,
        read_only: false,
        readers: vec![None; servers],
        oracles: Oracles::new(servers),
        trace: Vec::new(),
        acknowledged: 0,
        elections: 0,
        stop: false,
    };
    WORLD.with(|place| assert!(place.borrow_mut().replace(world).is_none(), "one simulation at a time on a thread"));
    Ended
}

/// Ends the simulation of this thread on drop.
pub(super) struct Ended;

impl Drop for Ended {
    fn drop(&mut self) {
        WORLD.with(|place| drop(place.borrow_mut().take()));
    }
}

/// Whether a simulation runs on this thread.
pub(crate) fn is_active() -> bool {
    WORLD.with(|place| place.borrow().is_some())
}

/// Reads or changes the world.
pub(super) fn with<T>(look: impl FnOnce(&mut World) -> T) -> T {
    WORLD.with(|place| look(place.borrow_mut().as_mut().expect("a simulation runs on this thread")))
}

/// Appends an event to the trace.
pub(super) fn note(what: impl FnOnce() -> String) {
    let elapsed = turmoil::sim_elapsed();
    with(|world| {
        let at = elapsed.map_or_else(String::new, |elapsed| format!("{:.3} ", elapsed.as_secs_f64()));
        world.trace.push(at + &what());
    });
}

/// The next random number of the seed.
pub(crate) fn random_u64() -> u64 {
    with(|world| world.random.random())
}

/// The data directory of a server.
pub(super) fn data_dir(server: usize) -> std::path::PathBuf {
    with(|world| world.dir.path().join(server.to_string()))
}

/// The disk of the server whose data directory contains `path`.
pub(crate) fn disk(path: &Path) -> PoweredDisk {
    with(|world| {
        let inside = path.strip_prefix(world.dir.path()).expect("a path in the simulation's directory");
        let server: usize = inside.iter().next().and_then(|name| name.to_str()).unwrap().parse().unwrap();
        world.disks[server].clone()
    })
}

/// The disk of a server.
pub(super) fn disk_of(server: usize) -> PoweredDisk {
    with(|world| world.disks[server].clone())
}

/// Cuts and restores the power of a server's disk.
pub(super) fn lose_power(server: usize) {
    with(|world| world.disks[server].lose_power(&mut world.random));
}

/// Whether a server is frozen.
pub(crate) fn is_frozen(server: usize) -> bool {
    with(|world| world.frozen.contains(&server))
}

/// How long a commit takes to reach the disk.
pub(crate) fn disk_delay(server: usize) -> Duration {
    with(|world| {
        if world.slow_syncs.contains(&server) {
            return SLOW_SYNC;
        }
        let ms = match () {
            () if world.slow_disks => world.random.random_range(20..300),
            () if world.random.random_bool(STALL) => world.random.random_range(20..200),
            () => world.random.random_range(1..5),
        };
        Duration::from_millis(ms)
    })
}

/// How long it takes until the caller is notified of a completed operation.
pub(crate) fn short_delay() -> Duration {
    with(|world| Duration::from_micros(world.random.random_range(10..2000)))
}

/// Runs blocking work with a simulated delay before and after it. A crash can therefore happen
/// before the work, or after it but before the caller is notified.
pub(crate) async fn blocking<T>(work: impl FnOnce() -> T) -> T {
    tokio::time::sleep(short_delay() + with(|world| world.work_delay)).await;
    let done = work();
    tokio::time::sleep(short_delay()).await;
    done
}

/// A wall clock with random skew, so that no two readings agree.
pub(crate) fn now() -> Time {
    let elapsed = turmoil::sim_elapsed().unwrap_or_default();
    let skew_ms = with(|world| world.random.random_range(0..500));
    Time(1_700_000_000_000 + u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX) + skew_ms)
}
