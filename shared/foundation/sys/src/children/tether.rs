//! Lets Linux kill a child and its process group when this process ends, however that happens.
//!
//! This process holds both ends of a pipe. When one closes, the kernel signals the "owner" of the other, and fcntl(2) selects that owner and
//! the signal. `PR_SET_PDEATHSIG` would spare the child's descendants, and fire as soon as the starting thread ends.

use std::{
    io,
    os::{
        fd::{AsRawFd, OwnedFd, RawFd},
        unix::process::CommandExt,
    },
    process::Command,
};

use rustix::fs::{OFlags, fcntl_setfl};

/// From `asm-generic/fcntl.h`.
const F_SETSIG: libc::c_int = 10;

/// Dropping it releases the processes.
#[derive(Debug)]
pub(super) struct Tether([OwnedFd; 2]);

impl Tether {
    /// Creates a tether that holds no process yet.
    pub fn new() -> io::Result<Self> {
        let (reader, writer) = io::pipe()?;
        let tether = Self([reader.into(), writer.into()]);
        set(tether.ends(), F_SETSIG, libc::SIGKILL)?;
        tether.0.iter().try_for_each(|end| fcntl_setfl(end, OFlags::ASYNC))?;
        Ok(tether)
    }

    /// Holds a child that runs already, with its group if it `leads_group`. The kernel does not confuse it with a later one of that ID.
    pub fn hold(&self, child: libc::pid_t, leads_group: bool) -> io::Result<()> {
        hold(self.ends(), child, leads_group)
    }

    /// Holds the next child of this command before its program starts. That takes a `fork`, which is slow in a large process.
    pub fn hold_from_start(&self, command: &mut Command, leads_group: bool) {
        let ends = self.ends();
        let hold_itself = move || {
            // A sandbox may lack the means.
            drop(hold(ends, rustix::process::getpid().as_raw_pid(), leads_group));
            Ok(())
        };
        // SAFETY: the closure only makes system calls, and allocates nothing.
        unsafe { command.pre_exec(hold_itself) };
    }

    fn ends(&self) -> [RawFd; 2] {
        self.0.each_ref().map(AsRawFd::as_raw_fd)
    }
}

fn hold(ends: [RawFd; 2], child: libc::pid_t, leads_group: bool) -> io::Result<()> {
    set(ends, libc::F_SETOWN, if leads_group { -child } else { child })
}

/// Either end may close first, so both get the value.
fn set(ends: [RawFd; 2], command: libc::c_int, value: libc::c_int) -> io::Result<()> {
    for end in ends {
        // SAFETY: these commands take only integers.
        if unsafe { libc::fcntl(end, command, value) } == -1 {
            return Err(io::Error::last_os_error());
        }
    }
    Ok(())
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
        os::unix::process::ExitStatusExt,
        process::Stdio,
    };

    use super::*;

    #[test]
    fn only_a_tether_that_is_not_dropped_kills_the_whole_group() {
        for (closed_first, expected) in [(None, "line\n"), (Some(0), ""), (Some(1), "")] {
            let mut command = Command::new("sh");
            command.args(["-c", "head -n 1; true"]).stdin(Stdio::piped()).stdout(Stdio::piped());
            let tether = Tether::new().unwrap();
            tether.hold_from_start(&mut command, true);
            let mut child = command.process_group(0).spawn().unwrap();
            let mut input = child.stdin.take().unwrap();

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
