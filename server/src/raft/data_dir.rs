//! The data directory of a server: its identity, its format and its lock.
//!
//! A directory belongs to one node in one datacenter and is used by one process at a time. The node's ID identifies it, so
//! a server may start under another name. The Raft ID is random and created together with the directory,
//! so a server whose directory was wiped rejoins as a new member and cannot vote twice under its old ID.
//! The identity is in `server.json`, and the node's ID also in `node-id`; the log and the state are in `raft/` (see `log` and `store`). A directory in the
//! former format is converted when it is opened (see `migration`).
//!
//! `server.json` also has the cluster level that a program must support (see `levels`). Release 0.2.0 knows no levels, so a directory
//! changes from format 3 to format 4 when it gets one.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use lictor_base::cluster::ClusterId;
use lictor_node::{
    DataDirLock, LockError,
    node_id::{self, NodeIdError},
};
use lictor_registry::{level::ClusterLevel, model::NodeName};
use lictor_sys::{durable_files, files::is_desktop_metadata};
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;
use uuid::Uuid;

use super::{
    admission::CLUSTER_FILE,
    fail_point::FailPoint,
    migration::{self, FORMER_FORMAT, MigrationError},
    room::reserve,
};

/// The format version of a directory without a level, and with one.
const FORMAT: u32 = 3;
const FORMAT_WITH_LEVEL: u32 = 4;

/// The advice for a server whose stored data is damaged.
pub(super) const DAMAGE_REMEDY: &str = "move this server's data directory aside (it may have backups); then let it join again if \
    the other servers have a leader, and otherwise recover one of them or restore a snapshot";

const IDENTITY: &str = "server.json";
/// The subdirectory that holds the log and the state.
pub(crate) const RAFT_DIR: &str = "raft";
/// Entries that a directory without an identity may contain: leftovers of an interrupted start,
/// `lost+found`, and the files of a sidecar that is now started as a server, whose gossip keys
/// and registrations remain valid. (`server.new` is the former name of `server.json.new`.)
const ALLOWED_ENTRIES: [&str; 11] = [
    DataDirLock::FILE,
    "server.json.new",
    "server.new",
    "lost+found",
    "gossip",
    "registrations.journal",
    node_id::FILE,
    "cluster-id",
    "last-good.state",
    "last-used.state",
    crate::state_age::FILE,
];
/// The default folders of archives. They may have any content.
pub(crate) const ARCHIVE_FOLDERS: [&str; 3] = ["backups", "before-restore", "before-upgrade"];

/// The identity stored in `server.json`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// The format version of everything in the directory.
    pub format: u32,
    /// The level that a program must support, from level 3 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub level: Option<ClusterLevel>,
    pub node_id: Uuid,
    pub name: NodeName,
    /// The datacenter that the server belongs to.
    pub datacenter: SmolStr,
    /// The server's Raft ID: random, never reused for another directory.
    pub raft_id: u64,
}

/// The identity of the server that opens a directory.
#[derive(Clone, Debug)]
pub struct Owner {
    /// The configured node ID. If this is `None`, a new directory gets the one in its file `node-id`, or a random one.
    pub node_id: Option<Uuid>,
    pub name: NodeName,
    pub datacenter: SmolStr,
}

/// Why a data directory cannot be used. Each message names the file and the remedy.
#[derive(Debug, thiserror::Error)]
pub enum DataDirError {
    /// A file or directory cannot be read or written.
    #[error("data directory: {path}: {reason}", path = path.display())]
    Io { path: PathBuf, reason: io::Error },
    #[error(transparent)]
    Lock(#[from] LockError),
    /// The directory has a format that this version does not read.
    #[error(
        "{path}: format is \"{found}\", but this server's is \"{FORMAT_WITH_LEVEL}\"; use the version of Lictor that wrote it, or set \
         another -data-dir",
        path = path.display()
    )]
    Format {
        /// The identity file.
        path: PathBuf,
        found: u64,
    },
    /// The cluster was upgraded beyond this program.
    #[error(
        "{path}: the data needs {level}, but this program supports only {supported}; start the later release of Lictor again",
        path = path.display(),
        supported = ClusterLevel::SUPPORTED
    )]
    Level {
        /// The identity file.
        path: PathBuf,
        level: ClusterLevel,
    },
    /// The file `node-id` cannot be used.
    #[error(transparent)]
    NodeId(#[from] NodeIdError),
    /// The directory belongs to another server.
    #[error(
        "{path}: {what} is {found:?}, but this server's is {wanted:?}; start with that value to keep the data, or set \
         another -data-dir",
        path = path.display()
    )]
    OtherOwner {
        /// The identity file.
        path: PathBuf,
        /// The field that differs.
        what: &'static str,
        /// The value in the identity file.
        found: String,
        /// This server's value.
        wanted: String,
    },
    /// The identity file is not valid.
    #[error(
        "{path}: not a valid server identity ({reason}); restore the file, or set another -data-dir",
        path = path.display()
    )]
    Unreadable {
        /// The identity file.
        path: PathBuf,
        reason: String,
    },
    /// There is a Raft log, but no identity file.
    #[error(
        "{path}: contains Raft data, but server.json is missing; restore it, or set another -data-dir",
        path = .0.display()
    )]
    MissingIdentity(PathBuf),
    /// The directory contains files that are not a server's.
    #[error("data directory {path}: unexpected file {entry:?}; set another -data-dir", path = path.display())]
    Foreign {
        path: PathBuf,
        /// The first such file.
        entry: String,
    },
    /// The directory has the former format and cannot be converted.
    #[error(transparent)]
    Migration(#[from] MigrationError),
}

/// A locked data directory. Dropping the value releases the lock.
#[derive(Debug)]
pub struct DataDir {
    lock: DataDirLock,
    identity: Identity,
}

impl DataDir {
    /// Creates the directory if it does not exist, and locks it. A directory of something else is left alone.
    pub fn lock(path: &Path) -> Result<DataDirLock, DataDirError> {
        if path.is_dir() && !path.join(IDENTITY).exists() {
            refuse_foreign(path)?;
        }
        Ok(DataDirLock::acquire(path)?)
    }

    /// Checks the identity of the directory, or gives it that of `owner`.
    ///
    /// # Errors
    /// [`DataDirError`]. In that case nothing has changed.
    pub fn open(lock: DataDirLock, owner: &Owner) -> Result<Self, DataDirError> {
        let path = lock.directory();
        let file = path.join(IDENTITY);
        // Entries that an earlier process left must be durable before this one relies on them.
        durable_files::sync_directory(path).map_err(|reason| io_error(path, reason))?;
        let mut identity = match fs::read(&file) {
            Ok(bytes) => check(&file, &bytes, owner)?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => create(path, &file, owner)?,
            Err(reason) => return Err(io_error(&file, reason)),
        };

        let raft = path.join(RAFT_DIR);
        reserve::release(&raft).map_err(|reason| io_error(&raft, reason))?;
        if identity.format == FORMER_FORMAT {
            migration::run(&raft)?;
            identity.format = FORMAT;
            write(&file, &identity)?;
            FailPoint::FormatChanged.pass();
        }
        migration::clean(&raft)?;

        if identity.name != owner.name {
            tracing::info!(former = %identity.name, "this server has another name than at its last start");
            identity.name = owner.name.clone();
            write(&file, &identity)?;
        }
        // The other servers know this one by the ID in its identity, whatever the file says.
        if node_id::load(path).ok().flatten() != Some(identity.node_id) {
            node_id::save(path, identity.node_id)?;
        }
        Ok(Self { lock, identity })
    }

    /// Fails if [`Self::open`] would refuse the identity of the directory. Changes nothing, and needs no lock.
    pub fn check(path: &Path, owner: &Owner) -> Result<(), DataDirError> {
        let file = path.join(IDENTITY);
        match fs::read(&file) {
            Ok(bytes) => check(&file, &bytes, owner).map(drop),
            Err(reason) if reason.kind() != io::ErrorKind::NotFound => Err(io_error(&file, reason)),
            Err(_) if path.join(RAFT_DIR).exists() => Err(DataDirError::MissingIdentity(path.into())),
            Err(_) => Ok(()),
        }
    }

    /// The level of the directory at `path`; `None` unless it is that of a cluster's server. Changes nothing, and needs no lock.
    pub fn level(path: &Path) -> Option<ClusterLevel> {
        let identity: Identity = serde_json::from_slice(&fs::read(path.join(IDENTITY)).ok()?).ok()?;
        let has_cluster_id = path.join(RAFT_DIR).join(CLUSTER_FILE).exists();
        identity.level.or(has_cluster_id.then_some(ClusterLevel::V2))
    }

    pub fn path(&self) -> &Path {
        self.lock.directory()
    }

    /// The ID of the cluster that the server has joined; `None` before it has learned one.
    pub fn cluster(&self) -> Result<Option<ClusterId>, DataDirError> {
        let file = self.path().join(RAFT_DIR).join(CLUSTER_FILE);
        let remedy =
            |error: io::Error| io::Error::other(format!("{error}; remove the file, and the server restores it"));
        ClusterId::load(&file).map_err(|error| io_error(&file, remedy(error)))
    }

    /// The identity of the server that owns the directory.
    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    /// The file that stores the directory's level.
    pub fn level_file(&self) -> LevelFile {
        LevelFile { path: self.path().join(IDENTITY), identity: self.identity.clone() }
    }
}

/// Stores the level of an open data directory.
#[derive(Clone, Debug)]
pub struct LevelFile {
    path: PathBuf,
    identity: Identity,
}

impl LevelFile {
    /// The level at the time when the directory was opened.
    pub(super) fn initial(&self) -> Option<ClusterLevel> {
        self.identity.level
    }

    /// Durable on return. From then on, programs below this level refuse the directory.
    pub(super) fn store(self, level: ClusterLevel) -> Result<(), DataDirError> {
        write(&self.path, &Identity { format: FORMAT_WITH_LEVEL, level: Some(level), ..self.identity })
    }
}

/// A random Raft ID, for a new directory or a server without one. Never 0.
pub fn new_raft_id() -> u64 {
    rand::random_range(1..=u64::MAX)
}

/// Checks that a directory without an identity is new: it contains only files from [`ALLOWED_ENTRIES`], and archives.
fn refuse_foreign(path: &Path) -> Result<(), DataDirError> {
    for entry in fs::read_dir(path).map_err(|source| io_error(path, source))? {
        let entry = entry.map_err(|source| io_error(path, source))?.file_name();
        if entry == RAFT_DIR {
            return Err(DataDirError::MissingIdentity(path.join(RAFT_DIR)));
        }
        if !ALLOWED_ENTRIES.iter().any(|harmless| entry == *harmless) && !has_only_leftovers(&path.join(&entry)) {
            return Err(DataDirError::Foreign { path: path.to_owned(), entry: entry.to_string_lossy().into_owned() });
        }
    }
    Ok(())
}

/// Whether this is an archive, finished or not, a desktop's metadata, or a folder of them. Those remain when an operator empties a data directory.
fn has_only_leftovers(path: &Path) -> bool {
    if ARCHIVE_FOLDERS.iter().any(|folder| path.ends_with(folder)) || path.file_name().is_some_and(is_desktop_metadata)
    {
        return true;
    }
    let Ok(entries) = fs::read_dir(path) else {
        return path.extension().is_some_and(|extension| extension == "snap" || extension == "unfinished");
    };
    let mut entries = entries.peekable();
    entries.peek().is_some() && entries.all(|entry| entry.is_ok_and(|entry| has_only_leftovers(&entry.path())))
}

fn create(path: &Path, file: &Path, owner: &Owner) -> Result<Identity, DataDirError> {
    let node_id = if owner.node_id.is_some() { owner.node_id } else { node_id::load(path)? };
    let identity = Identity {
        format: FORMAT,
        level: None,
        node_id: node_id.unwrap_or_else(Uuid::new_v4),
        name: owner.name.clone(),
        datacenter: owner.datacenter.clone(),
        raft_id: new_raft_id(),
    };
    write(file, &identity)?;
    Ok(identity)
}

fn write(file: &Path, identity: &Identity) -> Result<(), DataDirError> {
    let json = serde_json::to_vec_pretty(identity).map_err(|error| io_error(file, error.into()))?;
    durable_files::replace(file, json).map_err(|reason| io_error(file, reason))
}

fn check(file: &Path, bytes: &[u8], owner: &Owner) -> Result<Identity, DataDirError> {
    let unreadable =
        |error: serde_json::Error| DataDirError::Unreadable { path: file.into(), reason: error.to_string() };
    let differs =
        |what, found: String, wanted: String| DataDirError::OtherOwner { path: file.into(), what, found, wanted };

    // Check the format number first: another format may have other fields.
    let json: serde_json::Value = serde_json::from_slice(bytes).map_err(unreadable)?;
    let format = json.get("format").and_then(serde_json::Value::as_u64);
    if let Some(format) =
        format.filter(|format| ![FORMER_FORMAT, FORMAT, FORMAT_WITH_LEVEL].map(u64::from).contains(format))
    {
        return Err(DataDirError::Format { path: file.into(), found: format });
    }

    let found: Identity = serde_json::from_value(json).map_err(unreadable)?;
    if let Some(level) = found.level.filter(|level| *level > ClusterLevel::SUPPORTED) {
        return Err(DataDirError::Level { path: file.into(), level });
    }
    if found.datacenter != owner.datacenter {
        return Err(differs("datacenter", found.datacenter.into(), owner.datacenter.clone().into()));
    }
    match owner.node_id.filter(|id| *id != found.node_id) {
        Some(wanted) => Err(differs("node_id", found.node_id.to_string(), wanted.to_string())),
        None => Ok(found),
    }
}

fn io_error(path: &Path, reason: io::Error) -> DataDirError {
    DataDirError::Io { path: path.into(), reason }
}

#[cfg(test)]
mod tests {
    use lictor_sys::durable_files::recorder::{self, Operation};

    use super::*;

    fn open_for(path: &Path, owner: &Owner) -> Result<DataDir, DataDirError> {
        DataDir::open(DataDir::lock(path)?, owner)
    }

    fn owner() -> Owner {
        Owner { node_id: None, name: "one".into(), datacenter: "dc1".into() }
    }

    #[test]
    fn a_directory_keeps_its_identity() {
        let dir = tempfile::tempdir().unwrap();
        let first = open_for(dir.path(), &owner()).unwrap().identity().clone();
        let again = open_for(dir.path(), &owner()).unwrap();
        assert_eq!(*again.identity(), first);
        let other = tempfile::tempdir().unwrap();
        assert_ne!(open_for(other.path(), &owner()).unwrap().identity().raft_id, first.raft_id);
    }

    #[test]
    fn an_identity_survives_a_power_loss() {
        let above = tempfile::tempdir().unwrap();
        let dir = above.path().join("data");
        let open = || drop(open_for(&dir, &owner()).unwrap());
        let created = recorder::operations(open);
        assert_eq!(recorder::unsynced(&created), [].into());
        assert!(created.contains(&Operation::Rename(dir.join("server.json.new"), dir.join(IDENTITY))));
        // The process before may have been killed between the rename and the sync.
        assert_eq!(recorder::operations(open), [Operation::SyncDirectory(dir.clone())]);
    }

    #[test]
    fn only_one_process_holds_it() {
        let dir = tempfile::tempdir().unwrap();
        let held = open_for(dir.path(), &owner()).unwrap();
        assert!(matches!(open_for(dir.path(), &owner()), Err(DataDirError::Lock(LockError::InUse(_)))));
        drop(held);
        open_for(dir.path(), &owner()).unwrap();
    }

    #[test]
    fn the_directory_of_another_is_refused_and_left_alone() {
        let cases = [
            ("datacenter", Owner { datacenter: "dc2".into(), ..owner() }),
            ("node_id", Owner { node_id: Some(Uuid::from_u128(7)), ..owner() }),
        ];
        let dir = tempfile::tempdir().unwrap();
        let identity = open_for(dir.path(), &owner()).unwrap().identity().clone();
        for (field, other) in cases {
            let error = open_for(dir.path(), &other).unwrap_err().to_string();
            assert!(error.contains("server.json") && error.contains(field) && error.contains("-data-dir"), "{error}");
        }
        assert_eq!(*open_for(dir.path(), &owner()).unwrap().identity(), identity);
    }

    #[test]
    fn a_renamed_server_keeps_its_ids() {
        let dir = tempfile::tempdir().unwrap();
        let first = open_for(dir.path(), &owner()).unwrap().identity().clone();
        let renamed = open_for(dir.path(), &Owner { name: "two".into(), ..owner() }).unwrap().identity().clone();
        assert_eq!(renamed, Identity { name: "two".into(), ..first });
    }

    #[test]
    fn the_file_node_id_sets_the_first_id_and_shows_it_afterwards() {
        let dir = tempfile::tempdir().unwrap();
        let id = Uuid::new_v4();
        let file = dir.path().join("node-id");
        let owner = Owner { node_id: None, ..owner() };
        fs::write(&file, "mine").unwrap();
        assert!(open_for(dir.path(), &owner).unwrap_err().to_string().contains("\"mine\" is not a node ID"));
        for content in [format!("{id}\n"), Uuid::new_v4().to_string(), String::new()] {
            fs::write(&file, content).unwrap();
            assert_eq!(open_for(dir.path(), &owner).unwrap().identity().node_id, id);
            assert_eq!(node_id::load(dir.path()).unwrap(), Some(id));
        }
    }

    #[test]
    fn another_version_and_damage_are_refused() {
        let cases = [
            (r#"{"format":1,"anything":[]}"#, r#"format is "1", but this server's is "4""#),
            (r#"{"format":2}"#, "not a valid server identity"),
            ("nonsense", "not a valid server identity"),
        ];
        for (content, expected) in cases {
            let dir = tempfile::tempdir().unwrap();
            fs::write(dir.path().join(IDENTITY), content).unwrap();
            let error = open_for(dir.path(), &owner()).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
            assert_eq!(fs::read_to_string(dir.path().join(IDENTITY)).unwrap(), content);
        }
    }

    #[test]
    fn a_directory_of_a_later_level_is_refused_and_left_alone() {
        let dir = tempfile::tempdir().unwrap();
        let open = || open_for(dir.path(), &owner());
        open().unwrap().level_file().store(ClusterLevel::SUPPORTED).unwrap();
        assert_eq!(open().unwrap().level_file().initial(), Some(ClusterLevel::SUPPORTED));

        open().unwrap().level_file().store(ClusterLevel(99)).unwrap();
        let operations = recorder::operations(|| {
            let error = open().unwrap_err().to_string();
            assert!(error.contains("server.json: the data needs level 99"), "{error}");
        });
        assert_eq!(operations, [Operation::SyncDirectory(dir.path().into())]);
    }

    #[test]
    fn archives_may_stay_in_an_emptied_directory() {
        for (file, is_accepted) in [
            ("backups/notes.txt", true),
            ("before-restore/1.snap.new", true),
            ("mine/hourly/dc1.snap", true),
            (".backup-one.unfinished", true),
            ("mine/notes.txt", false),
            ("raft/1.snap", false),
        ] {
            let dir = tempfile::tempdir().unwrap();
            let path = dir.path().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(&path, "").unwrap();
            assert_eq!(open_for(dir.path(), &owner()).is_ok(), is_accepted, "{file}");
            assert!(path.exists());
        }
    }

    #[test]
    fn raft_data_without_an_identity_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join(RAFT_DIR)).unwrap();
        assert!(matches!(open_for(dir.path(), &owner()), Err(DataDirError::MissingIdentity(_))));
    }

    #[test]
    fn the_directory_of_something_else_is_refused_and_left_alone() {
        let dir = tempfile::tempdir().unwrap();
        for harmless in ALLOWED_ENTRIES.iter().chain(&[".DS_Store"]) {
            fs::write(dir.path().join(harmless), Uuid::new_v4().to_string()).unwrap();
        }
        let other = tempfile::tempdir().unwrap();
        fs::write(other.path().join("letter.txt"), "").unwrap();
        open_for(dir.path(), &owner()).unwrap();
        let error = open_for(other.path(), &owner()).unwrap_err().to_string();
        assert!(error.contains("letter.txt") && error.contains("-data-dir"), "{error}");
        assert_eq!(fs::read_dir(other.path()).unwrap().count(), 1);
    }
}
