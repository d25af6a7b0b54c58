//! Files on Windows.

use std::{
    ffi::OsString,
    fs::{self, File, OpenOptions},
    io::{self, ErrorKind},
    os::windows::{
        fs::{FileExt, OpenOptionsExt},
        io::AsRawHandle,
    },
    path::{self, Component, Path, PathBuf, Prefix},
    ptr, thread,
    time::{Duration, Instant},
};

use windows_sys::Win32::{
    Foundation::{
        ERROR_ACCESS_DENIED, ERROR_INVALID_FUNCTION, ERROR_INVALID_PARAMETER, ERROR_NOT_SUPPORTED,
        ERROR_SHARING_VIOLATION, GENERIC_READ, GENERIC_WRITE,
    },
    Storage::FileSystem::{
        BY_HANDLE_FILE_INFORMATION, CREATE_NEW, CreateDirectoryW, CreateFileW, FILE_ADD_FILE, FILE_BASIC_INFO,
        FILE_FLAG_BACKUP_SEMANTICS, FILE_FLAG_OPEN_REPARSE_POINT, FILE_READ_ATTRIBUTES, FILE_SHARE_DELETE,
        FILE_SHARE_READ, FILE_SHARE_WRITE, FILE_STANDARD_INFO, FileBasicInfo, FileStandardInfo,
        GetFileInformationByHandle, GetFileInformationByHandleEx, MOVEFILE_REPLACE_EXISTING, MOVEFILE_WRITE_THROUGH,
        MoveFileExW,
    },
    System::{
        IO::DeviceIoControl,
        Ioctl::{FILE_ZERO_DATA_INFORMATION, FSCTL_SET_SPARSE, FSCTL_SET_ZERO_DATA},
    },
};

use super::{
    Identity,
    access_lists::{self, PrivateAccess},
};
use crate::win32::{check, has_code, owned, size, wide};

/// How long another program, such as a virus scanner, may keep a file from being replaced or removed.
const BUSY_LIMIT: Duration = Duration::from_secs(2);
const BUSY_PAUSE: Duration = Duration::from_millis(20);

/// The file is private from its first moment, and inherits no permission from its directory.
pub fn create_private(path: &Path) -> io::Result<File> {
    let name = long_name(path)?;
    let private = PrivateAccess::for_file()?;
    let rights = GENERIC_READ | GENERIC_WRITE;
    let sharing = FILE_SHARE_READ | FILE_SHARE_WRITE | FILE_SHARE_DELETE;
    // A link counts as an existing file.
    let flags = FILE_FLAG_OPEN_REPARSE_POINT;
    // SAFETY: the name and the attributes live until the call returns, and the handle is new.
    unsafe {
        owned(CreateFileW(name.as_ptr(), rights, sharing, &private.attributes(), CREATE_NEW, flags, ptr::null_mut()))
    }
    .map(File::from)
}

pub fn open_private(path: &Path, options: &mut OpenOptions) -> io::Result<File> {
    match create_private(path) {
        Err(error) if !path.exists() => Err(error),
        _ => options.open(path),
    }
}

pub fn create_public(path: &Path) -> io::Result<File> {
    File::create_new(path)
}

pub fn create_private_directory(path: &Path) -> io::Result<()> {
    let name = long_name(path)?;
    let private = PrivateAccess::for_directory()?;
    // SAFETY: the name and the attributes live until the call returns.
    check(unsafe { CreateDirectoryW(name.as_ptr(), &private.attributes()) })
}

/// Only the groups of all users count.
pub fn is_exposed(path: &Path) -> io::Result<bool> {
    access_lists::admits_all_users(&long_name(path)?)
}

/// Durable on return.
pub fn rename(from: &Path, to: &Path) -> io::Result<()> {
    let old_name = long_name(from)?;
    let new_name = long_name(to)?;
    when_free(|| {
        // SAFETY: both names live until the call returns.
        let moved = check(unsafe {
            MoveFileExW(old_name.as_ptr(), new_name.as_ptr(), MOVEFILE_REPLACE_EXISTING | MOVEFILE_WRITE_THROUGH)
        });
        // On NTFS, the standard library can also replace a file that is open.
        moved.or_else(|error| fs::rename(from, to).or(Err(error)))
    })
}

pub fn remove(path: &Path) -> io::Result<()> {
    when_free(|| fs::remove_file(path))
}

fn when_free(operation: impl Fn() -> io::Result<()>) -> io::Result<()> {
    let deadline = Instant::now() + BUSY_LIMIT;
    loop {
        match operation() {
            Err(error)
                if has_code(&error, &[ERROR_ACCESS_DENIED, ERROR_SHARING_VIOLATION]) && Instant::now() < deadline =>
            {
                thread::sleep(BUSY_PAUSE);
            }
            result => return result,
        }
    }
}

/// NTFS flushes a directory to which the process may add files. Other directories and file systems have no such operation.
pub fn sync_directory(path: &Path) -> io::Result<()> {
    let unavailable = [
        ERROR_ACCESS_DENIED,
        ERROR_SHARING_VIOLATION,
        ERROR_INVALID_FUNCTION,
        ERROR_INVALID_PARAMETER,
        ERROR_NOT_SUPPORTED,
    ];
    match open_any(path, FILE_ADD_FILE).and_then(|directory| directory.sync_all()) {
        Err(error) if has_code(&error, &unavailable) => Ok(()),
        result => result,
    }
}

pub fn read_at(file: &File, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
    let mut done = 0;
    while done < buffer.len() {
        match file.seek_read(&mut buffer[done..], offset + done as u64)? {
            0 => return Err(ErrorKind::UnexpectedEof.into()),
            length => done += length,
        }
    }
    Ok(())
}

pub fn write_at(file: &File, offset: u64, bytes: &[u8]) -> io::Result<()> {
    let mut done = 0;
    while done < bytes.len() {
        match file.seek_write(&bytes[done..], offset + done as u64)? {
            0 => return Err(ErrorKind::WriteZero.into()),
            length => done += length,
        }
    }
    Ok(())
}

/// NTFS allocates the space of a file that is not sparse with its length.
pub fn allocate(file: &File, length: u64) -> io::Result<()> {
    if file.metadata()?.len() < length { file.set_len(length) } else { Ok(()) }
}

pub fn allocated(file: &File) -> io::Result<u64> {
    let mut sizes = FILE_STANDARD_INFO::default();
    // SAFETY: the pointer has the type that the call writes.
    check(unsafe {
        GetFileInformationByHandleEx(
            file.as_raw_handle(),
            FileStandardInfo,
            (&raw mut sizes).cast(),
            size::<FILE_STANDARD_INFO>(),
        )
    })?;
    Ok(sizes.AllocationSize.cast_unsigned())
}

/// Makes the file sparse.
pub fn punch_hole(file: &File, offset: u64, length: u64) -> io::Result<()> {
    let hole = FILE_ZERO_DATA_INFORMATION {
        FileOffset: offset.cast_signed(),
        BeyondFinalZero: (offset + length).cast_signed(),
    };
    let requests = [
        (FSCTL_SET_SPARSE, ptr::null(), 0),
        (FSCTL_SET_ZERO_DATA, (&raw const hole).cast(), size::<FILE_ZERO_DATA_INFORMATION>()),
    ];
    for (code, input, input_bytes) in requests {
        let handle = file.as_raw_handle();
        let mut returned = 0;
        // SAFETY: each request has the input that its code reads, and no output.
        let result = unsafe {
            DeviceIoControl(handle, code, input, input_bytes, ptr::null_mut(), 0, &raw mut returned, ptr::null_mut())
        };
        match check(result) {
            Err(error) if has_code(&error, &[ERROR_INVALID_FUNCTION, ERROR_INVALID_PARAMETER, ERROR_NOT_SUPPORTED]) => {
                return Err(io::Error::new(ErrorKind::Unsupported, error));
            }
            result => result?,
        }
    }
    Ok(())
}

pub fn identity(path: &Path) -> io::Result<Identity> {
    let file = open_any(path, FILE_READ_ATTRIBUTES)?;
    let mut place = BY_HANDLE_FILE_INFORMATION::default();
    let mut times = FILE_BASIC_INFO::default();
    // SAFETY: each pointer has the type that its call writes.
    unsafe {
        check(GetFileInformationByHandle(file.as_raw_handle(), &raw mut place))?;
        check(GetFileInformationByHandleEx(
            file.as_raw_handle(),
            FileBasicInfo,
            (&raw mut times).cast(),
            size::<FILE_BASIC_INFO>(),
        ))?;
    }

    let number = |high: u32, low: u32| u64::from(high) << 32 | u64::from(low);
    Ok(Identity {
        disk: place.dwVolumeSerialNumber.into(),
        inode: number(place.nFileIndexHigh, place.nFileIndexLow),
        size: number(place.nFileSizeHigh, place.nFileSizeLow),
        modified: times.LastWriteTime.into(),
        changed: times.ChangeTime.into(),
    })
}

pub fn check_writable_file(path: &Path) -> io::Result<()> {
    match File::options().append(true).open(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => check_writable_directory(&path.with_file_name(".")),
        opened => opened.map(drop),
    }
}

pub fn check_writable_directory(path: &Path) -> io::Result<()> {
    open_any(path, FILE_ADD_FILE).map(drop)
}

pub fn descriptor_path(_file: &File) -> Option<PathBuf> {
    None
}

/// After the drive, a colon would name a hidden stream of a file.
pub fn is_valid_path(path: &Path) -> bool {
    let is_reserved = |byte: &u8| *byte < b' ' || br#"<>:"|?*"#.contains(byte);
    !path
        .components()
        .any(|part| matches!(part, Component::Normal(name) if name.as_encoded_bytes().iter().any(is_reserved)))
}

/// Opens a file or a directory with these rights.
fn open_any(path: &Path, rights: u32) -> io::Result<File> {
    File::options().access_mode(rights).custom_flags(FILE_FLAG_BACKUP_SEMANTICS).open(path)
}

/// The path in the form that may exceed 260 characters.
fn long_name(path: &Path) -> io::Result<Vec<u16>> {
    if !is_valid_path(path) {
        return Err(io::Error::new(
            ErrorKind::InvalidFilename,
            r#"Windows allows no control character and none of <>:"|?* in a name"#,
        ));
    }
    let path = path::absolute(path)?;
    let is_on_drive =
        matches!(path.components().next(), Some(Component::Prefix(prefix)) if matches!(prefix.kind(), Prefix::Disk(_)));
    let mut name = OsString::from(if is_on_drive { r"\\?\" } else { "" });
    name.push(path);
    Ok(wide(name))
}
