//! File descriptors that the parent process has left open for this one.

use std::{
    os::fd::{FromRawFd, OwnedFd, RawFd},
    sync::{Mutex, PoisonError},
};

/// The first descriptor after standard input, output and error.
pub const FIRST: RawFd = 3;

/// Takes ownership of an inherited descriptor, and keeps it from child processes. `None` if the descriptor is not open, was
/// opened by this process, or was claimed before.
pub fn claim(number: RawFd) -> Option<OwnedFd> {
    static CLAIMING: Mutex<()> = Mutex::new(());
    let _turn = CLAIMING.lock().unwrap_or_else(PoisonError::into_inner);
    // SAFETY: both calls take only integers, and fail for a descriptor that is not open.
    let is_inherited = number >= FIRST
        && unsafe {
            libc::fcntl(number, libc::F_GETFD) == 0 && libc::fcntl(number, libc::F_SETFD, libc::FD_CLOEXEC) == 0
        };
    // SAFETY: the descriptor is open and has no owner. It lacked `FD_CLOEXEC`, which this program sets on all that it opens
    // or claims.
    is_inherited.then(|| unsafe { OwnedFd::from_raw_fd(number) })
}

#[cfg(test)]
mod tests {
    use std::{fs::File, os::fd::AsRawFd};

    use super::*;

    #[test]
    fn only_a_descriptor_without_an_owner_is_claimed() {
        let own = File::open("/dev/null").unwrap();
        for number in [-1, 0, 2, own.as_raw_fd(), RawFd::MAX] {
            assert!(claim(number).is_none(), "{number}");
        }
        // SAFETY: the call takes only an integer. Like an inherited descriptor, its result lacks `FD_CLOEXEC`.
        let inherited = unsafe { libc::dup(own.as_raw_fd()) };
        let claimed = claim(inherited);
        assert!(claimed.is_some() && claim(inherited).is_none());
    }
}
