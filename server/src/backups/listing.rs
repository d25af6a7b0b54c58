//! Finds the backups in directories and buckets, for `lictor snapshot list`.

use std::{
    env, fs, io,
    path::{self, Path, PathBuf},
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use futures_util::future::join_all;
use lictor_backend::backups::{BackupFile, BackupList};
use lictor_base::{cluster::ClusterId, duration::show, reason::system_reason, tasks::detached, time::Time};
use lictor_config::{BackupPlace, Config};
use lictor_net::outbound::without_passwords;
use tokio::{sync::Mutex, time::timeout};

use super::{
    ArchiveService,
    bucket::{Bucket, BucketError, FileEntry},
    names::{Name, SUFFIX},
};
use crate::raft::data_dir::ARCHIVE_FOLDERS;

/// How long a server waits for one place.
const TIME_LIMIT: Duration = Duration::from_secs(6);
/// A server's list must fit into one message. This is more than a year of hourly backups.
const MAX_FILES: usize = 10_000;

/// The places where a server may have backups.
#[derive(Default)]
pub struct Places(Vec<Place>);

impl Places {
    /// The default folders count also after a change of `backup.path`, which leaves their files.
    pub fn of(config: &Config) -> Result<Self, BucketError> {
        let default_folders =
            config.data_dir.iter().flat_map(|data_dir| ARCHIVE_FOLDERS.map(|name| data_dir.join(name)));
        let mut directories: Vec<PathBuf> = default_folders.collect();
        let mut places = Vec::new();
        match config.backup.as_ref().map(|backup| &backup.place) {
            Some(BackupPlace::Directory(path)) if !directories.contains(path) => directories.push(path.clone()),
            Some(BackupPlace::Bucket(settings)) => {
                places.push(Place::bucket(Bucket::open(settings, &|name| env::var(name).ok())?, &settings.url));
            }
            Some(BackupPlace::Directory(_)) | None => {}
        }

        // Operators read the paths on other hosts, and do not know this process's working directory.
        places.extend(directories.into_iter().map(|path| Place::directory(path::absolute(&path).unwrap_or(path))));
        Ok(Self(places))
    }
}

/// A directory, or a folder in a bucket.
pub struct Place(Storage);

enum Storage {
    Directory {
        path: PathBuf,
        /// Held by the thread that reads, so that a hanging disk blocks only one thread.
        reading: Arc<Mutex<()>>,
    },
    Bucket {
        bucket: Bucket,
        /// Without a slash at the end.
        url: String,
    },
}

/// The cluster for which backups are listed.
#[derive(Clone, Copy)]
struct Owner<'a> {
    server: &'a str,
    datacenter: &'a str,
    /// `None` until a new cluster has had a leader.
    cluster: Option<ClusterId>,
}

impl Place {
    pub fn directory(path: PathBuf) -> Self {
        Self(Storage::Directory { path, reading: Arc::default() })
    }

    pub fn bucket(bucket: Bucket, url: &str) -> Self {
        Self(Storage::Bucket { bucket, url: without_passwords(url).trim_end_matches('/').to_owned() })
    }

    /// The backups of all clusters and datacenters.
    pub async fn list(&self) -> Result<BackupList, String> {
        let entries = self.entries("").await?;
        let files = entries.iter().filter_map(|entry| self.file(entry, None)).collect();
        Ok(BackupList::merge([BackupList { files, problems: Vec::new() }]))
    }

    async fn list_for(&self, owner: Owner<'_>) -> BackupList {
        let entries = timeout(TIME_LIMIT, self.entries(&format!("{}-", owner.datacenter))).await;
        match entries.unwrap_or_else(|_| Err(format!("no response within {}", show(TIME_LIMIT)))) {
            Ok(entries) => {
                let files = entries.iter().filter_map(|entry| self.file(entry, Some(owner))).collect();
                BackupList { files, problems: Vec::new() }
            }
            Err(reason) => {
                BackupList::failed(format!("The server {} cannot list {}: {reason}", owner.server, self.location("")))
            }
        }
    }

    /// The files, at least those that begin with `start`. The key of a bucket may be restricted to these.
    async fn entries(&self, start: &str) -> Result<Vec<FileEntry>, String> {
        match &self.0 {
            Storage::Bucket { bucket, .. } => bucket.entries(start).await.map_err(|error| error.to_string()),
            Storage::Directory { path, reading } => {
                let path = path.clone();
                let reading = reading.clone().lock_owned().await;
                let read = detached("backup", move || {
                    let _until_the_end = reading;
                    read_directory(&path).map_err(|error| system_reason(&error))
                });
                read.await.map_err(|error| error.to_string())?
            }
        }
    }

    /// Returns `None` for a file that is no snapshot, or that is named after another datacenter than the owner's.
    fn file(&self, entry: &FileEntry, owner: Option<Owner<'_>>) -> Option<BackupFile> {
        if !entry.name.ends_with(SUFFIX) {
            return None;
        }
        let name = Name::parse(&entry.name);
        let mut file = BackupFile {
            location: self.location(&entry.name),
            servers: Vec::new(),
            time: name.as_ref().map_or(entry.modified, |name| name.time),
            bytes: entry.bytes,
            is_of_other_cluster: false,
        };
        let Some(owner) = owner else { return Some(file) };

        if let Some(name) = name {
            if name.datacenter != owner.datacenter {
                return None;
            }
            file.is_of_other_cluster = owner.cluster.is_some_and(|cluster| !name.is_of(cluster));
        }
        if let Storage::Directory { .. } = self.0 {
            file.servers.push(owner.server.to_owned());
        }
        Some(file)
    }

    fn location(&self, name: &str) -> String {
        match &self.0 {
            Storage::Directory { path, .. } => path.join(name).display().to_string(),
            Storage::Bucket { url, .. } => format!("{url}/{name}"),
        }
    }
}

impl ArchiveService {
    /// The backups on this server's disks and in its bucket.
    pub async fn list(&self) -> BackupList {
        let owner =
            Owner { server: &self.node_name, datacenter: &self.datacenter, cluster: self.reader.base().cluster() };
        let mut list = BackupList::merge(join_all(self.places.0.iter().map(|place| place.list_for(owner))).await);

        let surplus = list.files.len().saturating_sub(MAX_FILES);
        if surplus > 0 {
            list.files.drain(..surplus);
            list.problems.push(format!("The server {} omits its {surplus} oldest files", owner.server));
        }
        list
    }
}

/// A directory does not exist before its first backup.
fn read_directory(path: &Path) -> io::Result<Vec<FileEntry>> {
    let Some(files) = unless_missing(fs::read_dir(path))? else { return Ok(Vec::new()) };
    let mut entries = Vec::new();
    for file in files {
        let file = file?;
        let name = file.file_name().to_string_lossy().into_owned();
        if !name.ends_with(SUFFIX) {
            continue;
        }
        // The leader may have removed it meanwhile.
        let Some(metadata) = unless_missing(fs::metadata(file.path()))?.filter(fs::Metadata::is_file) else { continue };

        let modified = metadata.modified()?.duration_since(UNIX_EPOCH).unwrap_or_default();
        entries.push(FileEntry {
            name,
            bytes: metadata.len(),
            modified: Time(modified.as_millis().try_into().unwrap_or(u64::MAX)),
        });
    }
    Ok(entries)
}

fn unless_missing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}
