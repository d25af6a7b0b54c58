//! The place of backups: a directory or a bucket. A backup is first written to a local file and read again. Only then it gets its name.

use std::{
    env, fs,
    io::{self, BufWriter, Write},
    path::{Path, PathBuf},
};

use futures_util::TryStreamExt;
use lictor_base::{
    query,
    reason::system_reason,
    tasks::{ThreadError, detached},
};
use lictor_config::{BackupPlace, Config};
use lictor_reads::spool::Pieces;
use lictor_sys::{durable_files, files::identity, host};
use tokio::runtime::Handle;

use super::space::Space;
use crate::backups::bucket::{Bucket, BucketError};

/// The free space is checked before each write of at most this many bytes.
const WRITE_BYTES: usize = 256 << 10;

/// `Display` gives one line that names the file or the request.
#[derive(Debug, thiserror::Error)]
pub enum StorageError {
    #[error("{}: {}", path.display(), system_reason(reason))]
    File { path: PathBuf, reason: io::Error },
    #[error(transparent)]
    Bucket(#[from] BucketError),
    #[error(transparent)]
    Thread(#[from] ThreadError),
}

pub struct Store {
    /// Has the backups, or with a bucket only the unfinished one.
    directory: PathBuf,
    bucket: Option<Bucket>,
    /// Named after the server, because servers may share a directory.
    unfinished: PathBuf,
    data_dir: Option<PathBuf>,
    /// How much of the last backup was written if it has failed, otherwise 0.
    failed_bytes: u64,
}

impl Store {
    pub fn new(place: &BackupPlace, config: &Config) -> Result<Self, BucketError> {
        let data_dir = config.data_dir.clone();
        let (directory, bucket) = match place {
            BackupPlace::Directory(directory) => (directory.clone(), None),
            BackupPlace::Bucket(settings) => {
                let bucket = Bucket::open(settings, &|name| env::var(name).ok())?;
                (data_dir.clone().unwrap_or_else(env::temp_dir), Some(bucket))
            }
        };
        // The temporary directory is shared with other users, and with agents of the same name.
        let is_temporary = bucket.is_some() && data_dir.is_none();
        let owner = if is_temporary { uuid::Uuid::new_v4().to_string() } else { config.node_name.to_string() };
        let unfinished = directory.join(format!(".backup-{}.unfinished", query::encode(&owner)));
        Ok(Self { directory, bucket, unfinished, data_dir, failed_bytes: 0 })
    }

    /// The names of the files, at least of those that begin with `start`.
    pub async fn list(&self, start: &str) -> Result<Vec<String>, StorageError> {
        if let Some(bucket) = &self.bucket {
            return bucket.list(start).await.map_err(StorageError::Bucket);
        }
        let list = |directory: &Path| {
            durable_files::create_directory(directory)?;
            fs::read_dir(directory)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
        };
        on_disk(self.directory.clone(), list).await
    }

    /// Verifies an archive and adds it, durably.
    pub async fn add(&mut self, name: &str, archive: Pieces) -> Result<(), StorageError> {
        let runtime = Handle::current();
        let data_dir = self.data_dir.clone();
        let added = async {
            on_disk(self.unfinished.clone(), move |path| write(path, archive, &runtime, data_dir.as_deref())).await?;
            let unfinished = self.unfinished.clone();
            match &self.bucket {
                Some(bucket) => {
                    let file = on_disk(unfinished, |path| fs::File::open(path)).await?;
                    bucket.put(name, tokio::fs::File::from_std(file)).await.map_err(StorageError::Bucket)
                }
                None => on_disk(self.directory.join(name), move |path| durable_files::rename(&unfinished, path)).await,
            }
        };
        let added = added.await;

        self.failed_bytes = on_disk(self.unfinished.clone(), |path| Ok(path.metadata()?.len())).await.unwrap_or(0);
        added.and(on_disk(self.unfinished.clone(), durable_files::remove).await)
    }

    /// Whether the backups use the disk of the data directory.
    pub async fn shares_disk(&self) -> bool {
        let Some(data_dir) = self.data_dir.clone().filter(|_| self.bucket.is_none()) else { return false };
        on_disk(self.directory.clone(), move |directory| Ok(is_same_disk(directory, &data_dir))).await.unwrap_or(false)
    }

    /// How many of these backups, the oldest first, must go for lack of space.
    pub async fn surplus(&self, files: Vec<String>) -> Result<usize, StorageError> {
        if self.bucket.is_some() {
            return Ok(0);
        }
        let shares_disk = self.shares_disk().await;
        let failed_bytes = self.failed_bytes;
        let measure = move |directory: &Path| {
            let sizes = files.iter().map(|file| Ok(directory.join(file).metadata()?.len()));
            let sizes = sizes.collect::<io::Result<Vec<u64>>>()?;
            let disk = host::disk(directory)?;
            let reserve = if shares_disk { disk.reserve() } else { 0 };
            let next = failed_bytes.max(sizes.last().copied().unwrap_or(0));
            Ok(Space { free: disk.free, reserve, next }.surplus(&sizes))
        };
        on_disk(self.directory.clone(), measure).await
    }

    pub async fn remove(&self, name: &str) -> Result<(), StorageError> {
        match &self.bucket {
            Some(bucket) => bucket.delete(name).await.map_err(StorageError::Bucket),
            None => on_disk(self.directory.join(name), durable_files::remove).await,
        }
    }
}

async fn on_disk<T: Send + 'static>(
    path: PathBuf,
    work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
) -> Result<T, StorageError> {
    let work = move || work(&path).map_err(|reason| StorageError::File { path, reason });
    detached("backup", work).await?
}

fn write(path: &Path, mut archive: Pieces, runtime: &Handle, data_dir: Option<&Path>) -> io::Result<()> {
    durable_files::remove(path)?;
    let file = durable_files::create_new(path)?;

    let data_dir = data_dir.filter(|directory| is_same_disk(directory, path));
    let mut writer = BufWriter::with_capacity(WRITE_BYTES, ReserveCheckingWriter { file: &file, data_dir });
    while let Some(piece) = runtime.block_on(archive.try_next())? {
        writer.write_all(&piece)?;
    }
    writer.flush()?;
    file.sync_all()?;

    let verified = lictor_archive::read(fs::File::open(path)?, |_| Ok(()));
    verified.map(drop).map_err(|error| io::Error::other(error.to_string()))
}

/// Fails a write if the data directory's disk has less free space than its reserve.
struct ReserveCheckingWriter<'a> {
    file: &'a fs::File,
    /// The data directory, if it is on the same disk.
    data_dir: Option<&'a Path>,
}

impl Write for ReserveCheckingWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.data_dir.map_or(Ok(()), require_reserve)?;
        self.file.write(&bytes[..bytes.len().min(WRITE_BYTES)])
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

fn is_same_disk(one: &Path, other: &Path) -> bool {
    matches!((identity(one), identity(other)), (Ok(one), Ok(other)) if one.disk == other.disk)
}

fn require_reserve(data_dir: &Path) -> io::Result<()> {
    let disk = host::disk(data_dir)?;
    if disk.room() > 0 {
        return Ok(());
    }
    let free = disk.free >> 20;
    Err(io::Error::other(format!(
        "the server needs the last {free} MiB of this disk (free some space, lower backup.retain, or set backup.path)"
    )))
}
