//! Lets Linux kill a child and its process group when this process ends, however that happens.
//!
//! This process holds both ends of a pipe. When one closes, the kernel signals the "owner" of the other, and fcntl(2) selects that owner and
//! the signal. `PR_SET_PDEATHSIG` would spare the child's descendants, and fire as soon as the starting thread ends.

use std::{
    io,
    os::fd::{AsRawFd, OwnedFd},
};

use rustix::fs::{OFlags, fcntl_setfl};

/// From `asm-generic/fcntl.h`.
const F_SETSIG: libc::c_int = 10;

/// Dropping it releases the processes.
#[derive(Debug)]
pub(super) struct Tether([OwnedFd; 2]);

impl Tether {
    /// `target` is the ID of a process, or the negative ID of a group. The kernel does not confuse it with a later one of that ID.
    pub fn new(target: libc::pid_t) -> io::Result<Self> {
        let (reader, writer) = io::pipe()?;
        let tether = Self([reader.into(), writer.into()]);
        // Either end may close first.
        for end in &tether.0 {
            for (command, value) in [(libc::F_SETOWN, target), (F_SETSIG, libc::SIGKILL)] {
                // SAFETY: these commands take only integers.
                if unsafe { libc::fcntl(end.as_raw_fd(), command, value) } == -1 {
                    return Err(io::Error::last_os_error());
                }
            }
            fcntl_setfl(end, OFlags::ASYNC)?;
        }
        Ok(tether)
    }
}

impl Drop for Tether {
    fn drop(&mut self) {
        for end in &self.0 {
            // It fails only for a closed descriptor.
            let _ = fcntl_setfl(end, OFlags::empty());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{
        io::{Read, Write},
        mem::ManuallyDrop,
        os::unix::process::{CommandExt, ExitStatusExt},
        process::{Command, Stdio},
    };

    use super::*;

    #[test]
    fn only_a_tether_that_is_not_dropped_kills_the_whole_group() {
        for (closed_first, expected) in [(None, "line\n"), (Some(0), ""), (Some(1), "")] {
            let mut command = Command::new("sh");
            command.args(["-c", "head -n 1; true"]).stdin(Stdio::piped()).stdout(Stdio::piped());
            let mut child = command.process_group(0).spawn().unwrap();
            let mut input = child.stdin.take().unwrap();
            let tether = Tether::new(-child.id().cast_signed()).unwrap();

            if let Some(first) = closed_first {
                let tether = ManuallyDrop::new(tether);
                // SAFETY: the tether is never used or dropped afterwards. So its ends close as at the end of the process.
                let mut ends = unsafe { std::ptr::read(&raw const tether.0) };
                ends.rotate_left(first);
                drop(ends);
            } else {
                drop(tether);
                input.write_all(b"line\n").unwrap();
            }
            let mut output = String::new();
            child.stdout.take().unwrap().read_to_string(&mut output).unwrap();
            assert_eq!(output, expected);
            assert_eq!(child.wait().unwrap().signal(), closed_first.map(|_| libc::SIGKILL));
        }
    }
}
