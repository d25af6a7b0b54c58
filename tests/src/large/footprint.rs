//! A server's memory and disk use, and the times at which it wrote its state, from `/proc` and its data directory.

use std::{
    fs,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant, SystemTime},
};

use super::pauses::Span;
use crate::{agent::Agent, process::Memory};

/// Interval between two looks at a directory.
const LOOK_EVERY: Duration = Duration::from_millis(2);
/// Writes with a shorter pause between them belong together.
const PAUSE: Duration = Duration::from_millis(200);
/// The file with the stored state, in `raft/`.
const STATE: &str = "state.redb";

/// The memory of a server's process and the size of its files, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub struct Footprint {
    /// Current resident memory.
    pub resident: u64,
    /// Peak resident memory.
    pub peak: u64,
    /// Raft log files.
    pub log: u64,
    /// The stored state.
    pub state: u64,
}

impl Footprint {
    /// The current footprint of a server.
    pub fn of(server: &Agent) -> Self {
        let Memory { resident, peak } = server.memory();
        let raft = server.data_directory().join("raft");
        let size = |path: &Path| fs::metadata(path).map_or(0, |found| found.len());
        Self {
            resident,
            peak,
            log: files(&raft.join("log")).iter().map(|path| size(path)).sum(),
            state: size(&raft.join(STATE)),
        }
    }
}

fn files(directory: &Path) -> Vec<PathBuf> {
    fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path()).collect()
}

/// When a server last wrote to its stored state.
pub fn state_written(server: &Agent) -> Option<SystemTime> {
    written(&server.data_directory().join("raft").join(STATE))
}

fn written(state: &Path) -> Option<SystemTime> {
    fs::metadata(state).and_then(|found| found.modified()).ok()
}

/// Records when servers write their state.
#[derive(Debug)]
pub struct Watch {
    stop: Arc<AtomicBool>,
    watchers: Vec<JoinHandle<Vec<Span>>>,
}

impl Watch {
    /// Starts watching these servers.
    pub fn start<'a>(servers: impl IntoIterator<Item = &'a Agent>) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let start = |server: &Agent| {
            let stop = stop.clone();
            let state = server.data_directory().join("raft").join(STATE);
            thread::spawn(move || watch(&state, &stop))
        };
        let watchers = servers.into_iter().map(start).collect();
        Self { stop, watchers }
    }

    /// For each server, the spans in which it wrote.
    ///
    /// # Panics
    /// A thread panicked.
    #[must_use]
    pub fn end(self) -> Vec<Vec<Span>> {
        self.stop.store(true, Ordering::Relaxed);
        let watchers = self.watchers.into_iter();
        watchers.map(|watcher| watcher.join().unwrap_or_else(|_| panic!("a watcher panicked"))).collect()
    }
}

fn watch(state: &Path, stop: &AtomicBool) -> Vec<Span> {
    let mut spans: Vec<Span> = Vec::new();
    let mut last = written(state);
    while !stop.load(Ordering::Relaxed) {
        thread::sleep(LOOK_EVERY);
        let now = Instant::now();
        let found = written(state);
        if found == last {
            continue;
        }
        last = found;
        match spans.last_mut().filter(|(_, to)| now - *to < PAUSE) {
            Some((_, to)) => *to = now,
            None => spans.push((now - LOOK_EVERY, now)),
        }
    }
    spans
}
