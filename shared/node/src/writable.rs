//! Finds out whether this process could write a file or a directory, without creating it.

use std::{io, path::Path};

use rustix::{
    fs::{Access, access},
    io::Errno,
};

/// Fails if the file can be neither written nor created.
pub(crate) fn file(path: &Path) -> io::Result<()> {
    match access(path, Access::WRITE_OK) {
        Ok(()) if path.is_dir() => Err(Errno::ISDIR.into()),
        Err(Errno::NOENT) => directory(&path.with_file_name(".")),
        result => Ok(result?),
    }
}

/// Fails if no file can be created in the directory. It does not notice a full disk.
pub(crate) fn directory(path: &Path) -> io::Result<()> {
    Ok(access(path, Access::WRITE_OK | Access::EXEC_OK)?)
}
