//! Private files, and the operations that durable ones need. All functions block.
//!
//! Only this process's user and the host's administrators can read a private file or directory.

#[cfg(windows)]
mod access_lists;
#[cfg_attr(unix, path = "unix.rs")]
#[cfg_attr(windows, path = "windows.rs")]
mod system;
#[cfg(test)]
mod tests;

use std::ffi::OsStr;

pub use self::system::*;

/// Whether a desktop leaves a file of this name in any folder that a user has viewed or copied.
pub fn is_desktop_metadata(name: &OsStr) -> bool {
    let name = name.to_string_lossy();
    name.starts_with("._") || [".DS_Store", ".directory", "Thumbs.db", "desktop.ini"].contains(&&*name)
}

/// Tells files, and the versions of one file, apart. The times have the system's own unit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    pub disk: u64,
    /// The file's number on its disk.
    pub inode: u64,
    pub size: u64,
    /// The last change of the content.
    pub modified: i128,
    /// The last change of the content, the owner or the permissions.
    pub changed: i128,
}
