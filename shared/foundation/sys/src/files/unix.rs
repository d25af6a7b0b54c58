//! Files on Linux and macOS.

use std::{
    fs::{self, DirBuilder, File, OpenOptions},
    io,
    os::{
        fd::AsRawFd,
        unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt},
    },
    path::{Path, PathBuf},
};

use rustix::{
    fs::{Access, FallocateFlags, access, fallocate},
    io::Errno,
};

use super::Identity;

const GROUP_AND_OTHER_BITS: u32 = 0o077;
const GROUP_READ_BIT: u32 = 0o040;

/// Creates a private file for reading and writing. Fails if the path exists.
pub fn create_private(path: &Path) -> io::Result<File> {
    File::options().read(true).write(true).create_new(true).mode(0o600).open(path)
}

/// Opens a file, or creates a private one. An existing file keeps its permissions: an operator may have let a group read it.
pub fn open_private(path: &Path, options: &mut OpenOptions) -> io::Result<File> {
    options.create(true).mode(0o600).open(path)
}

/// Creates a file that other users may read. Fails if the path exists.
pub fn create_public(path: &Path) -> io::Result<File> {
    File::options().write(true).create_new(true).mode(0o644).open(path)
}

/// Fails if the path exists.
pub fn create_private_directory(path: &Path) -> io::Result<()> {
    DirBuilder::new().mode(0o700).create(path)
}

/// Whether other users have access to a secret file.
pub fn is_exposed(path: &Path) -> io::Result<bool> {
    let file = fs::metadata(path)?;
    // Root can give a secret to a service only through its group, as Kubernetes does.
    let allowed = if file.uid() == 0 { GROUP_READ_BIT } else { 0 };
    Ok(file.mode() & GROUP_AND_OTHER_BITS & !allowed != 0)
}

/// Renames a file, and replaces `to`. Close `to` first: not every file system can replace an open file.
pub fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)
}

pub fn remove(path: &Path) -> io::Result<()> {
    fs::remove_file(path)
}

/// Makes the creation, renaming and removal of a directory's entries durable.
pub fn sync_directory(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

/// Fills the buffer. The file's own position is undefined afterwards.
pub fn read_at(file: &File, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
    file.read_exact_at(buffer, offset)
}

/// Writes all bytes. The file's own position is undefined afterwards.
pub fn write_at(file: &File, offset: u64, bytes: &[u8]) -> io::Result<()> {
    file.write_all_at(bytes, offset)
}

/// Extends a shorter file to this length, with zeros that take their space now. A full disk then fails no write to them, unless the
/// file system copies on write. After an error, the file has its former length.
pub fn allocate(file: &File, length: u64) -> io::Result<()> {
    let former = file.metadata()?.len();
    if former >= length {
        return Ok(());
    }
    let allocated = match fallocate(file, FallocateFlags::empty(), former, length - former) {
        Err(Errno::NOTSUP | Errno::NOSYS | Errno::INVAL) => {
            write_at(file, former, &vec![0; usize::try_from(length - former).map_err(io::Error::other)?])
        }
        allocated => allocated.map_err(io::Error::from),
    };
    allocated.inspect_err(|_| drop(file.set_len(former)))
}

/// The bytes that a file takes on its disk.
pub fn allocated(file: &File) -> io::Result<u64> {
    Ok(file.metadata()?.blocks() * 512)
}

/// Returns the space of these bytes to the file system. They then read as zeros, and the file keeps its length. Both numbers are
/// multiples of 4,096. The error is [`io::ErrorKind::Unsupported`] if the file system has no holes.
pub fn punch_hole(file: &File, offset: u64, length: u64) -> io::Result<()> {
    #[cfg(not(target_os = "macos"))]
    let punched = fallocate(file, FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE, offset, length);
    #[cfg(target_os = "macos")]
    let punched = {
        let hole = libc::fpunchhole_t {
            fp_flags: 0,
            reserved: 0,
            fp_offset: offset.cast_signed(),
            fp_length: length.cast_signed(),
        };
        // SAFETY: the command only reads a value of this type.
        match unsafe { libc::fcntl(file.as_raw_fd(), libc::F_PUNCHHOLE, &raw const hole) } {
            -1 => Err(Errno::from_io_error(&io::Error::last_os_error()).unwrap_or(Errno::IO)),
            _ => Ok(()),
        }
    };
    punched.map_err(|error| match error {
        Errno::NOTSUP | Errno::NOSYS | Errno::NOTTY | Errno::INVAL => io::Error::new(io::ErrorKind::Unsupported, error),
        error => error.into(),
    })
}

/// Follows links.
pub fn identity(path: &Path) -> io::Result<Identity> {
    let file = fs::metadata(path)?;
    let time = |seconds: i64, nanoseconds: i64| i128::from(seconds) * 1_000_000_000 + i128::from(nanoseconds);
    Ok(Identity {
        disk: file.dev(),
        inode: file.ino(),
        size: file.len(),
        modified: time(file.mtime(), file.mtime_nsec()),
        changed: time(file.ctime(), file.ctime_nsec()),
    })
}

/// Fails if the file can be neither written nor created. It changes nothing.
pub fn check_writable_file(path: &Path) -> io::Result<()> {
    match access(path, Access::WRITE_OK) {
        Ok(()) if path.is_dir() => Err(Errno::ISDIR.into()),
        Err(Errno::NOENT) => check_writable_directory(&path.with_file_name(".")),
        result => Ok(result?),
    }
}

/// Fails if no file can be created in the directory. It does not notice a full disk.
pub fn check_writable_directory(path: &Path) -> io::Result<()> {
    Ok(access(path, Access::WRITE_OK | Access::EXEC_OK)?)
}

/// A path that opens a file again from its beginning, even after its deletion. Only Linux has one.
pub fn descriptor_path(file: &File) -> Option<PathBuf> {
    Some(PathBuf::from(format!("/proc/self/fd/{}", file.as_raw_fd()))).filter(|path| path.exists())
}

/// Whether the system allows all characters of a path.
pub fn is_valid_path(_path: &Path) -> bool {
    true
}
