//! A log file with rotation by size or age.
//!
//! Lines are written to the configured path. On rotation, the old file is renamed to include the time in nanoseconds
//! (`consul.log`, `consul-1700000000000000000.log`), as in Consul. Lines are never split between files. If the old file
//! cannot be renamed, logging continues in it until the next rotation is due.

use std::{
    fs::{self, File},
    io::{self, Write},
    path::{Path, PathBuf},
    time::{SystemTime, UNIX_EPOCH},
};

use lictor_config::LogFile;
use lictor_sys::{durable_files, files::check_writable_file, timed_files};

/// Why the log file cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("-log-file: cannot write to {}: {reason} (give an existing, writable directory)", path.display())]
pub struct LogFileError {
    pub(super) path: PathBuf,
    pub(super) reason: io::Error,
}

/// The current log file. Each `write` must contain complete lines.
#[derive(Debug)]
pub struct RotatingFile {
    settings: LogFile,
    current: OpenFile,
}

impl RotatingFile {
    /// Opens the file for appending.
    pub fn open(settings: LogFile) -> Result<Self, LogFileError> {
        let opened = timed_files::access(&settings.path, OpenFile::open);
        let current = opened.map_err(|reason| LogFileError { path: settings.path.clone(), reason })?;
        Ok(Self { settings, current })
    }

    /// Fails if the file could not be opened.
    pub fn check(settings: &LogFile) -> Result<(), LogFileError> {
        let checked = timed_files::access(&settings.path, check_writable_file);
        checked.map_err(|reason| LogFileError { path: settings.path.clone(), reason })
    }

    fn is_rotation_due(&self, more: usize) -> bool {
        let limit = self.settings.rotate_bytes;
        let full = limit > 0 && self.current.bytes > 0 && self.current.bytes.saturating_add(more as u64) > limit;
        // If the clock was set back, the file does not count as old.
        full || self.current.created.elapsed().is_ok_and(|age| age >= self.settings.rotate_after)
    }

    fn rotate(&mut self) -> io::Result<()> {
        let path = &self.settings.path;
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos();
        let (before, after) = name_parts(path);
        fs::rename(path, path.with_file_name(format!("{before}{now}{after}")))?;
        // Windows gives a new file the creation time of one that has just had its name.
        self.current = OpenFile { created: SystemTime::now(), ..OpenFile::open(path)? };
        match self.settings.keep {
            Some(keep) => remove_all_but(path, keep),
            None => Ok(()),
        }
    }
}

impl Write for RotatingFile {
    fn write(&mut self, lines: &[u8]) -> io::Result<usize> {
        if self.is_rotation_due(lines.len()) && self.rotate().is_err() {
            // The error cannot be logged here. Retry when the next rotation is due.
            self.current.bytes = 0;
            self.current.created = SystemTime::now();
        }
        let written = self.current.file.write(lines)?;
        self.current.bytes += written as u64;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.current.file.flush()
    }
}

#[derive(Debug)]
struct OpenFile {
    file: File,
    bytes: u64,
    created: SystemTime,
}

impl OpenFile {
    fn open(path: &Path) -> io::Result<Self> {
        let file = durable_files::open_or_create(path, File::options().append(true))?;
        let metadata = file.metadata()?;
        // Not every file system stores the creation time.
        let created = metadata.created().unwrap_or_else(|_| SystemTime::now());
        Ok(Self { file, bytes: metadata.len(), created })
    }
}

/// The parts of an old file's name before and after the time.
fn name_parts(path: &Path) -> (String, String) {
    let part = |part: Option<&std::ffi::OsStr>| part.unwrap_or_default().to_string_lossy().into_owned();
    let extension = part(path.extension());
    let extension = if extension.is_empty() { extension } else { format!(".{extension}") };
    (format!("{}-", part(path.file_stem())), extension)
}

fn remove_all_but(path: &Path, keep: usize) -> io::Result<()> {
    let (before, after) = name_parts(path);
    let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let mut old: Vec<(u128, PathBuf)> = Vec::new();
    for entry in fs::read_dir(directory)? {
        let file = entry?.path();
        let name = file.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let time = name.strip_circumfix(&before, &after).and_then(|t| t.parse().ok());
        old.extend(time.map(|time| (time, file)));
    }

    old.sort();
    let surplus = old.len().saturating_sub(keep);
    old.iter().take(surplus).try_for_each(|(_, file)| fs::remove_file(file))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn settings(path: PathBuf) -> LogFile {
        LogFile { path, rotate_bytes: 0, rotate_after: Duration::from_secs(3600), keep: None }
    }

    fn files(directory: &Path) -> Vec<(String, String)> {
        let read = |entry: io::Result<fs::DirEntry>| {
            let path = entry.unwrap().path();
            (path.file_name().unwrap().to_str().unwrap().to_string(), fs::read_to_string(&path).unwrap())
        };
        let mut files: Vec<_> = fs::read_dir(directory).unwrap().map(read).collect();
        files.sort();
        files
    }

    #[test]
    fn a_full_file_is_exchanged_between_lines() {
        let dir = tempfile::tempdir().unwrap();
        let mut file =
            RotatingFile::open(LogFile { rotate_bytes: 10, ..settings(dir.path().join("agent.log")) }).unwrap();
        for line in ["one\n", "two\n", "three\n", "a line that is longer than the limit\n", "end\n"] {
            file.write_all(line.as_bytes()).unwrap();
        }
        let texts: Vec<String> = files(dir.path()).into_iter().map(|(_, text)| text).collect();
        // Sorted by name and thus by time; the current file comes last.
        assert_eq!(texts, ["one\ntwo\n", "three\n", "a line that is longer than the limit\n", "end\n"]);
        let names: Vec<String> = files(dir.path()).into_iter().map(|(name, _)| name).collect();
        assert!(names[0].starts_with("agent-") && names[0].ends_with(".log"), "{names:?}");
        assert_eq!(names[3], "agent.log");
    }

    #[test]
    fn no_more_old_files_are_kept_than_asked_for() {
        for (keep, expected) in [(0, 1), (2, 3)] {
            let dir = tempfile::tempdir().unwrap();
            fs::write(dir.path().join("agent-other.log"), "not ours").unwrap();
            let path = dir.path().join("agent.log");
            let mut file =
                RotatingFile::open(LogFile { rotate_bytes: 1, keep: Some(keep), ..settings(path.clone()) }).unwrap();
            for line in 0..6 {
                file.write_all(format!("{line}\n").as_bytes()).unwrap();
            }
            assert_eq!(files(dir.path()).len(), expected + 1, "{keep}: {:?}", files(dir.path()));
            assert_eq!(fs::read_to_string(path).unwrap(), "5\n");
        }
    }

    #[test]
    fn an_old_file_is_exchanged_and_a_restart_goes_on_in_it() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("agent.log");
        fs::write(&path, "before\n").unwrap();
        let mut file = RotatingFile::open(settings(path.clone())).unwrap();
        file.write_all(b"after\n").unwrap();
        assert_eq!(files(dir.path()), [("agent.log".into(), "before\nafter\n".into())]);
        let mut file = RotatingFile::open(LogFile { rotate_after: Duration::ZERO, ..settings(path) }).unwrap();
        file.write_all(b"new\n").unwrap();
        assert_eq!(
            files(dir.path()).iter().map(|(_, text)| text.as_str()).collect::<Vec<_>>(),
            ["before\nafter\n", "new\n"]
        );
    }

    #[test]
    fn a_file_that_cannot_be_renamed_is_written_to_further() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("agent.log");
        let mut file = RotatingFile::open(LogFile { rotate_bytes: 4, ..settings(path.clone()) }).unwrap();
        file.write_all(b"one\n").unwrap();
        fs::remove_file(&path).unwrap();
        file.write_all(b"two\n").unwrap();
        file.write_all(b"three\n").unwrap();
        let error = RotatingFile::open(settings(dir.path().join("no/such.log"))).unwrap_err().to_string();
        assert!(error.starts_with("-log-file: cannot write to ") && error.contains("No such file"), "{error}");
    }
}
