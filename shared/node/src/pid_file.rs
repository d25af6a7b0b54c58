//! The file with the process ID (`-pid-file`), for scripts that send signals.
//!
//! Creation fails while the file names a running process of this program, since two agents would share one file. A file
//! left behind by a dead process is replaced, on Linux and Windows even if another program now has that ID.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use lictor_sys::{files::check_writable_file, process::may_run_this_program, timed_files};

/// Why the file cannot be created.
#[derive(Debug, thiserror::Error)]
pub enum PidFileError {
    /// The file belongs to another agent.
    #[error("-pid-file: {} names process {pid}, which is running (stop it, or give another file)", path.display())]
    InUse { path: PathBuf, pid: u32 },
    #[error("-pid-file: cannot write {}: {reason}", path.display())]
    Unwritable { path: PathBuf, reason: io::Error },
}

/// The created file. Dropping this removes it, unless it now names another process.
#[derive(Debug)]
pub struct PidFile {
    path: PathBuf,
    is_written: bool,
}

impl PidFile {
    /// Writes this process's ID. Fails only if another agent has the file: [`Self::write`] repeats and reports other errors.
    pub fn create(path: &Path) -> Result<Self, PidFileError> {
        let mut file = Self { path: path.into(), is_written: false };
        match file.write() {
            Err(error @ PidFileError::InUse { .. }) => Err(error),
            Ok(()) | Err(PidFileError::Unwritable { .. }) => Ok(file),
        }
    }

    /// Writes the file, unless that has succeeded before.
    pub fn write(&mut self) -> Result<(), PidFileError> {
        if self.is_written {
            return Ok(());
        }
        let path = self.path.clone();
        if let Some(pid) = read_pid(&path).filter(|pid| *pid != std::process::id() && may_run_this_program(*pid)) {
            return Err(PidFileError::InUse { path, pid });
        }
        timed_files::access(&path, |path| fs::write(path, format!("{}\n", std::process::id())))
            .map_err(|reason| PidFileError::Unwritable { path, reason })?;
        self.is_written = true;
        Ok(())
    }

    /// Fails if the file could not be written.
    pub fn check(path: &Path) -> Result<(), PidFileError> {
        timed_files::access(path, check_writable_file)
            .map_err(|reason| PidFileError::Unwritable { path: path.into(), reason })
    }
}

impl Drop for PidFile {
    fn drop(&mut self) {
        if read_pid(&self.path) == Some(std::process::id())
            && let Err(error) = timed_files::access(&self.path, |path| fs::remove_file(path))
        {
            tracing::warn!(%error, file = %self.path.display(), "cannot remove the PID file");
        }
    }
}

fn read_pid(path: &Path) -> Option<u32> {
    timed_files::access(path, |path| fs::read_to_string(path)).ok()?.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use std::{
        process::{Command, Stdio},
        time::{Duration, Instant},
    };

    use super::*;

    #[test]
    fn a_pid_file_lives_as_long_as_the_process() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("agent.pid");
        fs::write(&path, "4194305\n").unwrap();
        let file = PidFile::create(&path).unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), format!("{}\n", std::process::id()));
        drop(file);
        assert!(!path.exists());

        let file = PidFile::create(&path).unwrap();
        fs::write(&path, "1\n").unwrap();
        drop(file);
        assert!(path.exists(), "another's file stays");
        let error = PidFile::create(&dir.path().join("no/such.pid")).unwrap().write().unwrap_err().to_string();
        assert!(error.contains("no/such.pid: No such file"), "{error}");
    }

    /// Waits until a new process has its program's name, which takes a moment after its start.
    fn wait_for_name(pid: u32, name: &str) {
        let deadline = Instant::now() + Duration::from_secs(10);
        while fs::read_to_string(format!("/proc/{pid}/comm")).unwrap().trim() != name {
            assert!(Instant::now() < deadline, "process {pid} never became {name}");
            std::thread::yield_now();
        }
    }

    #[test]
    fn a_living_agents_pid_file_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("agent.pid");
        let ours = fs::read_to_string("/proc/self/comm").unwrap();
        let twin = dir.path().join(ours.trim());
        fs::copy("/bin/sleep", &twin).unwrap();
        for (program, refused) in [(twin.as_path(), true), (Path::new("/bin/sleep"), false)] {
            let mut other = Command::new(program).arg("60").stdout(Stdio::null()).spawn().unwrap();
            let name = program.file_name().unwrap().to_str().unwrap();
            wait_for_name(other.id(), name);
            fs::write(&path, other.id().to_string()).unwrap();
            let created = PidFile::create(&path);
            other.kill().unwrap();
            other.wait().unwrap();
            assert_eq!(created.is_err(), refused, "{program:?}");
            if let Err(error) = created {
                assert!(error.to_string().contains("which is running (stop it, or give another file)"), "{error}");
                PidFile::create(&path).expect("it is dead now");
            }
        }
    }
}
