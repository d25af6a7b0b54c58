//! The user of this process.

use std::{io, ptr};

/// Becomes a user with one group, in all threads. Needs root.
pub fn change_to(user: u32, group: u32) -> io::Result<()> {
    // SAFETY: an empty list of groups is not read, and the other arguments are integers.
    let has_changed =
        unsafe { libc::setgroups(0, ptr::null()) == 0 && libc::setgid(group) == 0 && libc::setuid(user) == 0 };
    if has_changed { Ok(()) } else { Err(io::Error::last_os_error()) }
}
