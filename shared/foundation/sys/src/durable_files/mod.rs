//! Private, durable files and directories: only this process's user can read them, and they survive a power loss.
//!
//! They hold tokens, keys and other clients' values, so every file must be created by this module.
//!
//! A new, renamed or removed file is durable only once its *directory* is synced. [`replace`], [`rename`], [`remove`]
//! and [`create_directory`] do that themselves. After [`create`], [`create_new`] and [`open_or_create`], the caller must call
//! [`sync_directory`] if the file must survive a power loss.
//!
//! These functions block. Those that sync let the [other tasks](crate::blocking) of their thread continue.

pub mod recorder;

use std::{
    ffi::OsString,
    fs::{self, File},
    hash::{BuildHasher, RandomState},
    io::{self, Write},
    path::{Path, PathBuf},
};

use self::recorder::{Operation, record};
pub use crate::files::{create_private as create_new, open_private as open_or_create};
use crate::{blocking::blocking, files};

/// Creates an empty file, or truncates an existing one.
pub fn create(path: &Path) -> io::Result<File> {
    open_or_create(path, File::options().write(true).truncate(true))
}

/// Creates a file without a name on the disk of this directory. It disappears when it is closed, also by a crash.
pub fn create_unnamed(directory: &Path) -> io::Result<File> {
    let random = RandomState::new().hash_one(());
    let path = directory.join(format!("{random:016x}.unfinished"));
    let file = create_new(&path)?;
    // Remove the name durably before writing: otherwise, a power loss could leave gigabytes in the directory.
    remove(&path)?;
    Ok(file)
}

/// Writes a file that need not survive a power loss. Otherwise, use [`replace`].
pub fn write(path: &Path, bytes: impl AsRef<[u8]>) -> io::Result<()> {
    create(path)?.write_all(bytes.as_ref())
}

/// Creates or replaces a file. Durable on return. Close the old one first: Windows cannot always replace an open file.
///
/// After a crash or a power loss, the file has either the old content or the new one, never a part. The
/// new content is written to `PATH.new` first, so only one writer may use a path at a time. The directory
/// must exist; see [`create_directory`].
///
/// # Errors
/// The error of the system call. The old content is then still in place, unless the final
/// step, the directory's sync, failed.
pub fn replace(path: &Path, bytes: impl AsRef<[u8]>) -> io::Result<()> {
    replace_with(path, |file| file.write_all(bytes.as_ref()))
}

/// As [`replace`], with content that `write` produces incrementally.
///
/// # Errors
/// As [`replace`], and any error of `write`.
pub fn replace_with(path: &Path, write: impl FnOnce(&mut File) -> io::Result<()>) -> io::Result<()> {
    blocking(|| rename(&prepare(path, write)?, path))
}

/// The first step of [`replace_with`], for a thread that serves no tasks. Returns the synced file, which the caller renames or removes.
pub fn prepare(path: &Path, write: impl FnOnce(&mut File) -> io::Result<()>) -> io::Result<PathBuf> {
    let temporary = temporary_path(path);
    // A file left behind by a crash may have other permissions.
    remove_if_present(&temporary)?;
    let mut file = create_new(&temporary)?;
    record(|| Operation::Create(temporary.clone()));

    let written = write(&mut file).and_then(|()| file.sync_all());
    drop(file);
    if let Err(error) = written {
        // The disk may be full, so free the space. Report the first error, not this one.
        let _ = fs::remove_file(&temporary);
        return Err(error);
    }
    record(|| Operation::SyncFile(temporary.clone()));
    Ok(temporary)
}

/// Renames a file within its directory. Durable on return; the content must already be synced.
pub fn rename(from: &Path, to: &Path) -> io::Result<()> {
    blocking(|| files::rename(from, to))?;
    record(|| Operation::Rename(from.to_owned(), to.to_owned()));
    sync_directory(parent(to))
}

/// Removes a file if it exists. Durable on return: the file does not reappear after a power loss.
pub fn remove(path: &Path) -> io::Result<()> {
    if !blocking(|| remove_if_present(path))? {
        return Ok(());
    }
    record(|| Operation::Remove(path.to_owned()));
    sync_directory(parent(path))
}

/// Creates a directory and any missing parents. Durable on return.
pub fn create_directory(path: &Path) -> io::Result<()> {
    if blocking(|| path.is_dir()) {
        return Ok(());
    }
    let above = parent(path);
    if above != Path::new(".") {
        create_directory(above)?;
    }

    match files::create_private_directory(path) {
        // Another thread created it first, and may not have synced it yet.
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists && path.is_dir() => {}
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            return Err(io::Error::new(io::ErrorKind::NotADirectory, format!("{} is not a directory", path.display())));
        }
        created => created?,
    }
    record(|| Operation::Create(path.to_owned()));
    sync_directory(above)
}

/// Opens a directory of the node at startup: creates it if it is missing, and syncs it.
///
/// The sync matters after a crash between a rename and its sync: the new process finds the renamed file and relies on
/// it, but a power loss could still remove it.
pub fn open_directory(path: &Path) -> io::Result<()> {
    create_directory(path)?;
    sync_directory(path)
}

/// Makes the creation, renaming and removal of a directory's entries durable.
pub fn sync_directory(path: &Path) -> io::Result<()> {
    blocking(|| files::sync_directory(path))?;
    record(|| Operation::SyncDirectory(path.to_owned()));
    Ok(())
}

fn parent(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// The temporary path for new content. Appends to the whole name, because `lan.keyring` and
/// `lan.members` may be written at the same time.
fn temporary_path(path: &Path) -> PathBuf {
    let mut name = OsString::from(path);
    name.push(".new");
    name.into()
}

/// Returns whether the file existed.
fn remove_if_present(path: &Path) -> io::Result<bool> {
    match files::remove(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        removed => removed.map(|()| true),
    }
}

#[cfg(test)]
mod tests {
    use super::{recorder::unsynced, *};

    fn is_private(path: &Path) -> bool {
        !files::is_exposed(path).unwrap()
    }

    #[test]
    fn replace_leaves_the_old_content_or_the_new() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a.json");
        let temporary = dir.path().join("a.json.new");
        // Left behind by a killed process.
        files::create_public(&temporary).unwrap().write_all(b"half").unwrap();
        replace(&path, "old").unwrap();
        assert_eq!((fs::read_to_string(&path).unwrap().as_str(), is_private(&path)), ("old", true));
        let failed = replace_with(&path, |file| file.write_all(b"ne").and(Err(io::ErrorKind::StorageFull.into())));
        assert_eq!(failed.unwrap_err().kind(), io::ErrorKind::StorageFull);
        assert_eq!((fs::read_to_string(&path).unwrap().as_str(), temporary.exists()), ("old", false));
        replace(&path, "new").unwrap();
        assert_eq!((fs::read_to_string(&path).unwrap().as_str(), temporary.exists()), ("new", false));
    }

    #[test]
    fn replace_syncs_the_content_then_the_name() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a");
        let temporary = dir.path().join("a.new");
        let operations = recorder::operations(|| replace(&path, "text").unwrap());
        let expected = [
            Operation::Create(temporary.clone()),
            Operation::SyncFile(temporary.clone()),
            Operation::Rename(temporary, path.clone()),
            Operation::SyncDirectory(dir.path().into()),
        ];
        assert_eq!(operations, expected);
        assert_eq!(unsynced(&operations), [].into());
        // The recorder must notice a missing sync.
        assert!(unsynced(&operations[..3]).contains(&path));
        assert!(unsynced(&[&operations[..1], &operations[2..]].concat()).contains(&path));
    }

    #[test]
    fn remove_syncs_the_directory() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a");
        fs::write(&path, "").unwrap();
        let operations = recorder::operations(|| remove(&path).unwrap());
        assert_eq!(operations, [Operation::Remove(path.clone()), Operation::SyncDirectory(dir.path().into())]);
        assert_eq!(recorder::operations(|| remove(&path).unwrap()), [], "it is gone already");
    }

    #[test]
    fn open_directory_syncs_what_a_killed_process_left() {
        let dir = tempfile::tempdir().unwrap();
        let operations = recorder::operations(|| open_directory(dir.path()).unwrap());
        assert_eq!(operations, [Operation::SyncDirectory(dir.path().into())]);
    }

    #[test]
    fn create_directory_syncs_every_directory_above_a_new_one() {
        let dir = tempfile::tempdir().unwrap();
        let outer = dir.path().join("outer");
        let inner = dir.path().join("outer/inner");
        let operations = recorder::operations(|| create_directory(&inner).unwrap());
        let expected = [
            Operation::Create(outer.clone()),
            Operation::SyncDirectory(dir.path().into()),
            Operation::Create(inner.clone()),
            Operation::SyncDirectory(outer.clone()),
        ];
        assert_eq!(operations, expected);
        assert!(is_private(&outer) && is_private(&inner));
        assert_eq!(recorder::operations(|| create_directory(&inner).unwrap()), []);
        fs::write(dir.path().join("file"), "").unwrap();
        assert!(create_directory(&dir.path().join("file/inner")).is_err());
        assert!(create_directory(&dir.path().join("file")).is_err());
    }
}
