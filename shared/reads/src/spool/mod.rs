//! Passes a long read of the database to a peer, without letting the peer's speed decide how long the read takes.
//!
//! The database reuses no page while an older version is read, so it grows with every write. Therefore a task reads as fast
//! as it can, and keeps what the peer has not taken yet in a temporary file (`file`).
//!
//! Without room for that file, the read waits for the peer, so that a server with a nearly full disk can still be saved.
//! It then ends with an error as soon as its version may cost a quarter of the free space.

mod file;
#[cfg(test)]
mod tests;

use std::{
    env, io,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use futures_util::{
    Stream, StreamExt,
    stream::{self, BoxStream},
};
use lictor_sys::{
    blocking::blocking,
    host::{self, Disk},
};
use tokio::{
    sync::mpsc,
    time::{Instant, MissedTickBehavior, interval_at},
};

use self::file::SpoolFile;

/// The largest piece that a peer gets, in bytes. A limit on the time between pieces then holds on a narrow link too.
const PIECE_BYTES: usize = 64 << 10;
/// The pieces that wait for the peer in memory.
const PIECES_AHEAD: usize = 4;
/// How often a spool looks at the disk. A response that is complete before the first look uses no file.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// A peer that takes nothing for this long loses its response.
const STALL_LIMIT: Duration = Duration::from_mins(10);
/// A version may always cost this many bytes.
const LEAST_PINNED_BYTES: u64 = 4 << 20;

/// The pieces of a response. It is complete only if they end without an error.
pub type Pieces = BoxStream<'static, io::Result<Bytes>>;

/// The spools for one kind of response.
pub struct Spools {
    directory: PathBuf,
    max_bytes: u64,
    /// The size of all their files.
    used_bytes: AtomicU64,
    /// Reads the usage of the directory's disk.
    measure: fn(&Path) -> io::Result<Disk>,
}

impl Spools {
    /// Spools that only the disk limits. Without a data directory, they use the system's directory for temporary files.
    pub fn new(data_dir: Option<&Path>) -> Arc<Self> {
        Self::with_limit(data_dir, u64::MAX)
    }

    /// Spools that treat the disk as if it had at most `max_bytes` for them.
    pub fn with_limit(data_dir: Option<&Path>, max_bytes: u64) -> Arc<Self> {
        let directory = data_dir.map_or_else(env::temp_dir, Path::to_owned);
        Arc::new(Self { directory, max_bytes, used_bytes: AtomicU64::new(0), measure: host::disk })
    }

    /// Starts to read `pieces`, and returns them at the caller's speed. `pinned_bytes` tells how much space their version of
    /// the database may cost by now. Both are dropped at the end of the read, even if the result is never polled.
    pub fn relay(
        self: &Arc<Self>,
        pieces: impl Stream<Item = io::Result<Bytes>> + Send + 'static,
        pinned_bytes: impl Fn() -> u64 + Send + 'static,
    ) -> Pieces {
        let spool = Spool {
            spools: self.clone(),
            source: Some(Source { pieces: pieces.boxed(), pinned_bytes: Box::new(pinned_bytes) }),
            file: SpoolFile::new(self.clone()),
            newest: Bytes::new(),
            may_store: false,
            last_taken: Instant::now(),
        };
        let (sender, receiver) = mpsc::channel(PIECES_AHEAD);
        let task = tokio::spawn(spool.run(sender));

        let pieces = stream::try_unfold((receiver, task), |(mut receiver, task)| async move {
            match receiver.recv().await {
                Some(piece) => Ok(Some((piece, (receiver, task)))),
                None => task.await?.map(|()| None),
            }
        });
        pieces.boxed()
    }

    /// Blocks. A disk that cannot be measured counts as full.
    fn disk(&self) -> Disk {
        (self.measure)(&self.directory).unwrap_or_default()
    }

    /// Whether the files may grow by this much. They leave as much room as they take, for the database and the log. Blocks.
    fn has_room_for(&self, bytes: u64) -> bool {
        let used = self.used_bytes.load(Ordering::Relaxed) + bytes;
        used <= self.max_bytes && used + bytes <= self.disk().room()
    }
}

/// The read of one version of the database.
struct Source {
    pieces: Pieces,
    pinned_bytes: Box<dyn Fn() -> u64 + Send>,
}

/// One response. Its rest is in `file`, `newest` and `source`, in that order.
struct Spool {
    spools: Arc<Spools>,
    /// `None` once it has been read.
    source: Option<Source>,
    file: SpoolFile,
    /// What has been read, and is neither sent nor stored. The read waits until this is empty.
    newest: Bytes,
    /// Whether to try the file. After a failure, that waits for the next check.
    may_store: bool,
    last_taken: Instant,
}

impl Spool {
    async fn run(mut self, sender: mpsc::Sender<Bytes>) -> io::Result<()> {
        let mut checks = interval_at(Instant::now() + CHECK_INTERVAL, CHECK_INTERVAL);
        checks.set_missed_tick_behavior(MissedTickBehavior::Delay);

        while self.source.is_some() || self.has_unsent() {
            let has_unsent = self.has_unsent();
            tokio::select! {
                biased;
                () = sender.closed() => break,
                _ = checks.tick() => self.check(sender.capacity() == 0)?,
                Ok(permit) = sender.reserve(), if has_unsent => permit.send(self.take_piece()?),
                Some(piece) = next_piece(&mut self.source), if self.newest.is_empty() => self.newest = piece?,
            }

            if self.may_store && !self.newest.is_empty() && sender.capacity() == 0 {
                self.store();
            }
        }
        Ok(())
    }

    fn has_unsent(&self) -> bool {
        !self.file.is_empty() || !self.newest.is_empty()
    }

    fn take_piece(&mut self) -> io::Result<Bytes> {
        self.last_taken = Instant::now();
        if self.file.is_empty() {
            return Ok(self.newest.split_to(self.newest.len().min(PIECE_BYTES)));
        }
        blocking(|| self.file.take(PIECE_BYTES))
    }

    /// Moves `newest` to the file, if that is possible.
    fn store(&mut self) {
        let Self { spools, file, newest, .. } = self;
        self.may_store = blocking(|| spools.has_room_for(newest.len() as u64) && file.append(newest).is_ok());
        if self.may_store {
            self.newest.clear();
        }
    }

    /// Ends a response that costs space which the server needs.
    fn check(&mut self, waits_for_peer: bool) -> io::Result<()> {
        if waits_for_peer && self.last_taken.elapsed() > STALL_LIMIT {
            let reason = format!("the recipient has taken nothing for {} minutes", STALL_LIMIT.as_secs() / 60);
            return Err(io::Error::new(io::ErrorKind::TimedOut, reason));
        }

        let disk = blocking(|| self.spools.disk());
        if disk.room() == 0 && !self.file.is_empty() {
            return Err(self.lack_of_space(&disk));
        }

        self.may_store = true;
        if !waits_for_peer || self.newest.is_empty() {
            return Ok(());
        }
        self.store();

        let max_pinned_bytes = (disk.free.min(self.spools.max_bytes) / 4).max(LEAST_PINNED_BYTES);
        let pinned_bytes = self.source.as_ref().map_or(0, |source| (source.pinned_bytes)());
        if !self.may_store && pinned_bytes > max_pinned_bytes { Err(self.lack_of_space(&disk)) } else { Ok(()) }
    }

    fn lack_of_space(&self, disk: &Disk) -> io::Error {
        let directory = self.spools.directory.display();
        let free = disk.free >> 20;
        let reason = format!(
            "the recipient is too slow, and the server cannot keep a temporary copy for it in {directory} ({free} MiB \
             free): free some space there, or use a faster link"
        );
        tracing::warn!(%reason, "ended a transfer for lack of space");
        io::Error::new(io::ErrorKind::StorageFull, reason)
    }
}

/// Drops the source at its end, and returns an empty piece for that. `None` without a source.
async fn next_piece(source: &mut Option<Source>) -> Option<io::Result<Bytes>> {
    let piece = source.as_mut()?.pieces.next().await;
    if piece.is_none() {
        *source = None;
    }
    Some(piece.unwrap_or(Ok(Bytes::new())))
}
