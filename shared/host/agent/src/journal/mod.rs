//! A file with this agent's registrations, their tokens and their health.
//!
//! Each line is one change to a *group*: a service with its checks, or the node with its own checks. A line
//! has the CRC-32 of the JSON in eight hexadecimal digits, a space, and the JSON of an [`Entry`]. The last
//! line of a group counts. Lines are appended and synced. The file is rewritten when most of it is outdated,
//! after an error, after a start, and on request. A line cut off by a crash was never acknowledged.
//!
//! The first line has the [`Header`]. Files of releases up to 0.2.0 have none, and only the groups that the servers lack.
//!
//! A file that cannot be written is set `aside`. The functions here block.

mod aside;
#[cfg(test)]
mod format_tests;

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, Write},
    path::{Path, PathBuf},
};

use lictor_base::time::Time;
use lictor_registry::model::{Check, Key, Service};
use lictor_sys::durable_files;
use serde::{Deserialize, Serialize};

use crate::local_table::RowKey;

/// The file's name in the data directory.
pub(super) const FILE_NAME: &str = "registrations.journal";
/// Maximum size of the outdated lines, in bytes, before the file
/// is rewritten. It may be larger if the current lines are.
const OUTDATED_MAX: usize = 1 << 20;

/// Facts about the file and the process that has written it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Header {
    /// Whether the file has all groups: if the registry has more, they were deregistered.
    #[serde(rename = "is_whole")]
    pub(super) is_whole: bool,
    /// When the process ended for a restart in place.
    #[serde(rename = "restart")]
    pub(super) restart: Option<Time>,
    /// A checksum of the kernel's boot ID.
    #[serde(rename = "boot")]
    pub(super) boot: Option<u32>,
}

/// A line of the file.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Entry {
    /// The service's ID; empty: the node.
    #[serde(rename = "group")]
    pub(super) group: Key,
    /// `None`: removes the group from the file.
    #[serde(rename = "wanted")]
    pub(super) wanted: Option<JournaledGroup>,
    #[serde(rename = "header", default, skip_serializing_if = "Option::is_none")]
    pub(super) header: Option<Header>,
}

/// The registrations of a group over HTTP, and the health of all its checks.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct JournaledGroup {
    #[serde(rename = "service")]
    pub(super) service: Option<Service>,
    #[serde(rename = "checks")]
    pub(super) checks: Vec<Check>,
    /// Whether the group has no other registrations: if the registry has more, they were deregistered.
    /// An agent that has not received the registry's state since its start does not know this.
    #[serde(rename = "complete")]
    pub(super) complete: bool,
    /// Deregistered services and checks. Only set if `complete` is false.
    #[serde(rename = "forgotten")]
    pub(super) forgotten: Vec<RowKey>,
    /// Services and checks of the group that are known from an earlier state only: the registry may have lost them.
    #[serde(rename = "provisional", skip_serializing_if = "Vec::is_empty")]
    pub(super) provisional: Vec<RowKey>,
    /// The token for writing the group to the registry; empty: none.
    #[serde(rename = "token")]
    pub(super) token: String,
    /// Whether these tags replace those in the registry (`enable_tag_override`).
    #[serde(rename = "sets_tags")]
    pub(super) sets_tags: bool,
    /// Whether the checks may have had another status since. The registry's then counts.
    #[serde(rename = "has_outdated_health", skip_serializing_if = "std::ops::Not::not")]
    pub(super) has_outdated_health: bool,
    /// Checks from configuration files. Only their status and output are restored.
    #[serde(rename = "file_checks", skip_serializing_if = "Vec::is_empty")]
    pub(super) file_checks: Vec<Check>,
    /// When the last report of each TTL check expires.
    #[serde(rename = "ttl_ends", skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) ttl_ends: BTreeMap<Key, Time>,
}

impl JournaledGroup {
    pub(super) fn has_registrations(&self) -> bool {
        self.service.is_some() || !self.checks.is_empty()
    }

    fn of_token(token: String) -> Self {
        Self { token, ..Self::default() }
    }

    /// Whether it says nothing about the registrations, because they were struck out of a file that was set aside.
    pub(super) fn is_only_token(&self) -> bool {
        !self.token.is_empty() && *self == Self::of_token(self.token.clone())
    }
}

/// The open file.
#[derive(Debug)]
pub(super) struct Journal {
    path: PathBuf,
    /// `None`: the next write must replace the file.
    file: Option<File>,
    bytes: usize,
    /// Whether the last write failed, so that the file does not have the current lines.
    is_behind: bool,
    header: Option<Header>,
    /// The current line of each group.
    lines: BTreeMap<Key, Vec<u8>>,
    /// The size of `lines`.
    live_bytes: usize,
}

impl Journal {
    /// Opens the journal in `directory` and returns the registrations in it. Damaged lines are skipped and logged.
    ///
    /// # Errors
    /// The file exists and cannot be read.
    pub(super) fn open(directory: PathBuf) -> io::Result<(Self, Vec<(Key, JournaledGroup)>)> {
        let path = directory.join(FILE_NAME);
        let content = read(&directory)?;

        let mut wanted = BTreeMap::new();
        let mut lines = BTreeMap::new();
        let mut header = None;
        let mut damaged = 0_usize;
        for line in content.split_inclusive(|byte| *byte == b'\n') {
            match decode(line) {
                Some(Entry { header: Some(found), .. }) => header = Some(found),
                Some(Entry { group, wanted: Some(entry), .. }) => {
                    lines.insert(group.clone(), line.to_vec());
                    wanted.insert(group, entry);
                }
                Some(Entry { group, wanted: None, .. }) => {
                    lines.remove(&group);
                    wanted.remove(&group);
                }
                // The last line is incomplete if the process was killed during a write.
                None if !line.ends_with(b"\n") => {}
                None => damaged += 1,
            }
        }
        if damaged > 0 {
            tracing::error!(path = %path.display(), damaged, "registration journal has damaged lines: register the \
             affected services again");
        }

        let header = header.map(|header| Header { is_whole: header.is_whole && damaged == 0, ..header });
        let live_bytes = lines.values().map(Vec::len).sum();
        let journal = Self { path, file: None, bytes: 0, is_behind: false, header, lines, live_bytes };
        Ok((journal, wanted.into_iter().collect()))
    }

    /// `None` if the file is missing, or an older release has written it.
    pub(super) fn header(&self) -> Option<Header> {
        self.header
    }

    /// Sets the header for the next write.
    pub(super) fn set_header(&mut self, header: Header) {
        if self.header.replace(header) != Some(header) {
            self.file = None;
        }
    }

    /// Drops the outdated lines, after a successful write. If that fails, the file is current nevertheless.
    pub(super) fn compact(&mut self) {
        if self.file.is_some() && self.replace().is_err() {
            // The name may belong to the new file by now.
            self.file = self.open_for_appending().ok();
        }
    }

    pub(super) fn exists(&self) -> bool {
        self.path.exists()
    }

    /// Sets the file aside after each failed write. The next successful one creates it again, with all groups.
    pub(super) fn set_aside(&self) -> io::Result<()> {
        let aside = self.path.with_file_name(aside::FILE_NAME);
        if self.exists() {
            durable_files::rename(&self.path, &aside)?;
        }
        aside::strike_outdated(&aside, |group| decode(self.lines.get(group)?)?.wanted)
    }

    /// Writes entries and syncs the file.
    ///
    /// # Errors
    /// The operating system's error. The next call rewrites the file.
    pub(super) fn write(&mut self, entries: &[Entry]) -> io::Result<()> {
        let mut appended = Vec::new();
        for entry in entries {
            let line = encode(entry)?;
            let replaced = match entry.wanted {
                Some(_) if self.lines.get(&entry.group) == Some(&line) => continue,
                Some(_) => {
                    self.live_bytes += line.len();
                    self.lines.insert(entry.group.clone(), line.clone())
                }
                None if !self.lines.contains_key(&entry.group) => continue,
                None => self.lines.remove(&entry.group),
            };
            self.live_bytes -= replaced.map_or(0, |line| line.len());
            appended.extend(line);
        }

        let must_replace = self.file.is_none() && !self.lines.is_empty();
        if appended.is_empty() && !self.is_behind && !must_replace {
            return Ok(());
        }

        self.is_behind = true;
        let outdated = (self.bytes + appended.len()).saturating_sub(self.live_bytes);
        let may_append = outdated <= OUTDATED_MAX.max(self.live_bytes) && !self.lines.is_empty();
        match self.file.take().filter(|_| may_append) {
            Some(mut file) => {
                file.write_all(&appended)?;
                file.sync_data()?;
                self.bytes += appended.len();
                self.file = Some(file);
            }
            None => self.replace()?,
        }
        self.is_behind = false;
        Ok(())
    }

    fn replace(&mut self) -> io::Result<()> {
        let content = self.content()?;
        if let Some(directory) = self.path.parent() {
            durable_files::create_directory(directory)?;
        }
        self.file = None;
        durable_files::replace(&self.path, &content)?;
        durable_files::remove(&self.path.with_file_name(aside::FILE_NAME))?;
        self.file = Some(self.open_for_appending()?);
        self.bytes = content.len();
        Ok(())
    }

    fn open_for_appending(&self) -> io::Result<File> {
        File::options().append(true).open(&self.path)
    }

    fn content(&self) -> io::Result<Vec<u8>> {
        let mut content = match self.header {
            Some(_) => encode(&Entry { group: Key::default(), wanted: None, header: self.header })?,
            None => Vec::new(),
        };
        self.lines.values().for_each(|line| content.extend_from_slice(line));
        Ok(content)
    }
}

/// The lines of the journal in `directory`, or else those that count of the one that was set aside.
pub(super) fn read(directory: &Path) -> io::Result<Vec<u8>> {
    match fs::read(directory.join(FILE_NAME)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => aside::read(&directory.join(aside::FILE_NAME)),
        content => content,
    }
}

fn encode(entry: &Entry) -> io::Result<Vec<u8>> {
    Ok(line_of(&serde_json::to_vec(entry)?))
}

fn line_of(json: &[u8]) -> Vec<u8> {
    let mut line = format!("{:08x} ", crc32fast::hash(json)).into_bytes();
    line.extend(json);
    line.push(b'\n');
    line
}

fn decode(line: &[u8]) -> Option<Entry> {
    let (sum, json) = line.strip_suffix(b"\n")?.split_at_checked(9)?;
    let sum = u32::from_str_radix(std::str::from_utf8(sum.strip_suffix(b" ")?).ok()?, 16).ok()?;
    if sum == crc32fast::hash(json) { serde_json::from_slice(json).ok() } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(group: &str, port: Option<u16>) -> Entry {
        let service = port.map(|port| Service { id: group.into(), name: group.into(), port, ..Service::default() });
        Entry {
            group: Key::new(group),
            wanted: Some(JournaledGroup { service, ..JournaledGroup::default() }),
            header: None,
        }
    }

    fn committed(group: &str) -> Entry {
        Entry { group: Key::new(group), wanted: None, header: None }
    }

    fn ports(directory: &Path) -> Vec<(String, Option<u16>)> {
        let (_, wanted) = Journal::open(directory.to_owned()).unwrap();
        wanted.into_iter().map(|(group, wanted)| (group.to_string(), wanted.service.map(|s| s.port))).collect()
    }

    #[test]
    fn last_entry_of_a_group_counts() {
        let directory = tempfile::tempdir().unwrap();
        let (mut journal, none) = Journal::open(directory.path().to_owned()).unwrap();
        assert_eq!(none, []);
        journal.write(&[entry("a", Some(1)), entry("b", Some(1))]).unwrap();
        journal.write(&[entry("a", Some(2)), committed("b"), entry("gone", None)]).unwrap();
        journal.write(&[committed("never there")]).unwrap();
        assert_eq!(ports(directory.path()), [("a".into(), Some(2)), ("gone".into(), None)]);

        let (mut journal, _) = Journal::open(directory.path().to_owned()).unwrap();
        journal.write(&[committed("a"), committed("gone")]).unwrap();
        assert_eq!(fs::read(directory.path().join(FILE_NAME)).unwrap(), b"");
    }

    #[test]
    fn next_call_writes_a_failed_removal() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("data");
        let (mut journal, _) = Journal::open(path.clone()).unwrap();
        journal.write(&[entry("a", Some(1))]).unwrap();
        // The file cannot be replaced while a directory has its name.
        fs::rename(&path, directory.path().join("away")).unwrap();
        fs::write(&path, "").unwrap();
        journal.write(&[committed("a")]).unwrap_err();
        fs::remove_file(&path).unwrap();
        fs::rename(directory.path().join("away"), &path).unwrap();
        journal.write(&[committed("a")]).unwrap();
        assert_eq!(ports(&path), []);
    }

    #[test]
    fn file_stays_small_while_groups_change() {
        let directory = tempfile::tempdir().unwrap();
        let (mut journal, _) = Journal::open(directory.path().to_owned()).unwrap();
        for port in 0..1000 {
            let mut entry = entry("a", Some(port));
            let checks = vec![Check { output: "x".repeat(4096).into(), ..Check::default() }];
            entry.wanted.as_mut().unwrap().checks = checks;
            journal.write(&[entry]).unwrap();
        }
        assert!(fs::metadata(directory.path().join(FILE_NAME)).unwrap().len() < 2 * OUTDATED_MAX as u64);
        assert_eq!(ports(directory.path()), [("a".into(), Some(999))]);
    }

    #[test]
    fn torn_and_damaged_lines_lose_only_themselves() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join(FILE_NAME);
        let lines = [entry("a", Some(1)), entry("b", Some(2)), entry("c", Some(3))].map(|e| encode(&e).unwrap());
        for cut in 0..lines[2].len() {
            fs::write(&path, [&lines[0][..], &lines[1], &lines[2][..cut]].concat()).unwrap();
            assert_eq!(ports(directory.path()).len(), 2, "cut after {cut} bytes");
        }
        for position in 0..lines[1].len() - 1 {
            let mut damaged = lines.concat();
            damaged[lines[0].len() + position] ^= 0x15;
            fs::write(&path, damaged).unwrap();
            assert_eq!(ports(directory.path()), [("a".into(), Some(1)), ("c".into(), Some(3))], "byte {position}");
        }
    }

    /// A line written by the first release. Never change it: later releases must read such files.
    #[test]
    fn entry_of_the_first_format_is_read() {
        let line = include_bytes!("../tests/registrations-1.journal");
        let entry = decode(line).unwrap();
        let wanted = entry.wanted.unwrap();
        assert_eq!((entry.group.as_str(), &*wanted.token), ("web-1", "secret"));
        assert_eq!(wanted.service.unwrap().port, 8080);
        assert_eq!(&*wanted.checks[0].id, "web-alive");
    }
}
