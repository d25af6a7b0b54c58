//! The mirror's memory of the items of one kind, in a file that survives crashes and power losses.
//!
//! The file has one JSON value per line, and later lines replace earlier ones. Intended writes are synced before they
//! are sent. Results are not: if they are lost, the intent remains, and [`crate::merge`] handles it. An incomplete last
//! line is ignored. A position precedes the items observed up to it, so no part of the file describes a
//! later state than its last position.

use std::{
    collections::{BTreeSet, HashMap},
    fs::{self, File},
    io::{self, Write as _},
    path::{Path, PathBuf},
};

use anyhow::{Context, bail};
use lictor_sys::durable_files;
use serde::{Deserialize, Serialize};

use super::lineage::Positions;
use crate::{merge::Memory, side::Pair};

/// Superfluous lines after which the file is rewritten, unless there are more items.
const SUPERFLUOUS_MAX: usize = 10_000;

/// The IDs of a registry's servers. They identify the registry: a recreated one has other servers.
pub type Servers = BTreeSet<String>;

/// The recorded state of each item, by its name.
pub type Memories = HashMap<String, Memory>;

/// Identifies the states of both registries that a journal describes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origins {
    /// The servers when they were last seen; empty before the first copy.
    #[serde(flatten)]
    pub servers: Pair<Servers>,
    /// Absent in journals of 0.1.0.
    #[serde(default)]
    pub positions: Positions,
}

#[derive(Serialize, Deserialize)]
enum Line {
    /// The registries that the following lines are about. Everything before is forgotten.
    Registries(Origins),
    /// The servers or positions of the same registries have changed.
    Servers(Origins),
    Item(String, Memory),
}

/// The memory and its file.
#[derive(Debug)]
pub struct Journal {
    path: PathBuf,
    /// `None` while the file must be rewritten: it is that of a former journal, or has a partial write.
    file: Option<File>,
    origins: Origins,
    items: Memories,
    lines: usize,
    unwritten: Vec<u8>,
}

impl Journal {
    /// Opens the file, or creates it.
    ///
    /// # Errors
    /// The file cannot be read or written, or a line other than the last is damaged.
    pub fn open(path: &Path) -> anyhow::Result<Self> {
        let text = match fs::read_to_string(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
            read => read.with_context(|| format!("cannot read {path:?}"))?,
        };
        let file = durable_files::open_or_create(path, File::options().append(true));
        let file = file.with_context(|| format!("cannot open {path:?}"))?;

        let mut journal = Self {
            path: path.into(),
            file: Some(file),
            origins: Origins::default(),
            items: Memories::new(),
            lines: 0,
            unwritten: Vec::new(),
        };

        let complete_bytes = text.rfind('\n').map_or(0, |end| end + 1);
        for (number, line) in (1..).zip(text[..complete_bytes].lines()) {
            match serde_json::from_str(line) {
                Ok(line) => journal.apply(line),
                Err(error) => bail!("{path:?}, line {number}: {error}; remove the file to begin with a first copy"),
            }
        }
        if complete_bytes < text.len() {
            journal.rewrite()?;
        }
        Ok(journal)
    }

    fn apply(&mut self, line: Line) {
        self.lines += 1;
        match line {
            Line::Registries(origins) => {
                self.items.clear();
                self.origins = origins;
            }
            Line::Servers(origins) => self.origins = origins,
            Line::Item(name, Memory::Agreed(None)) => _ = self.items.remove(&name),
            Line::Item(name, memory) => _ = self.items.insert(name, memory),
        }
    }

    fn add(&mut self, line: Line) {
        // Neither a name nor a digest can fail to be encoded.
        if serde_json::to_writer(&mut self.unwritten, &line).is_ok() {
            self.unwritten.push(b'\n');
        }
        self.apply(line);
    }

    /// The states that the journal describes.
    pub fn origins(&self) -> &Origins {
        &self.origins
    }

    /// Remembers later states of the same registries.
    pub fn set_origins(&mut self, origins: Origins) {
        if self.origins != origins {
            self.add(Line::Servers(origins));
        }
    }

    /// Replaces the whole journal, atomically and durably.
    ///
    /// # Errors
    /// The file cannot be written. The next [`Journal::write`] tries again.
    pub fn replace(&mut self, origins: Origins, items: Memories) -> anyhow::Result<()> {
        self.origins = origins;
        self.items = items;
        self.file = None;
        self.write()
    }

    /// Forgets the common content, because another mirror may have changed it. Outdated items remain outdated.
    ///
    /// # Errors
    /// As [`Journal::replace`].
    pub fn forget(&mut self) -> anyhow::Result<()> {
        self.replace(self.origins.clone(), self.outdated())
    }

    /// The outdated items.
    pub fn outdated(&self) -> Memories {
        let outdated = self.items.iter().filter_map(|(name, memory)| Some((name, memory.outdated()?)));
        outdated.map(|(name, outdated)| (name.clone(), Memory::Outdated(outdated))).collect()
    }

    /// The recorded state of an item. An unknown item counts as absent on both sides.
    pub fn memory(&self, name: &str) -> Memory {
        self.items.get(name).copied().unwrap_or_default()
    }

    /// All known items.
    pub fn items(&self) -> impl ExactSizeIterator<Item = (&str, &Memory)> {
        self.items.iter().map(|(name, memory)| (name.as_str(), memory))
    }

    /// Remembers an item. It reaches the file with the next [`Journal::write`] or [`Journal::sync`].
    pub fn set(&mut self, name: &str, memory: Memory) {
        if self.memory(name) != memory {
            self.add(Line::Item(name.into(), memory));
        }
    }

    /// Writes to the file. This survives the end of the process, but not a power loss.
    pub fn write(&mut self) -> anyhow::Result<()> {
        let Some(mut file) = self.file.take() else {
            self.unwritten.clear();
            return self.rewrite();
        };
        let written = file.write_all(&self.unwritten);
        self.unwritten.clear();
        written.with_context(|| format!("cannot write {:?}", self.path))?;
        self.file = Some(file);
        if self.lines > 2 * self.items.len() + SUPERFLUOUS_MAX { self.rewrite() } else { Ok(()) }
    }

    /// Writes to the file, durably.
    pub fn sync(&mut self) -> anyhow::Result<()> {
        self.write()?;
        self.file.as_ref().map_or(Ok(()), File::sync_data).with_context(|| format!("cannot sync {:?}", self.path))
    }

    fn rewrite(&mut self) -> anyhow::Result<()> {
        self.file = None;

        let lines = self.items.iter().map(|(name, memory)| Line::Item(name.clone(), *memory));
        let lines = std::iter::once(Line::Registries(self.origins.clone())).chain(lines);
        let write = |file: &mut File| {
            let mut file = io::BufWriter::new(file);
            for line in lines {
                serde_json::to_writer(&mut file, &line)?;
                file.write_all(b"\n")?;
            }
            file.flush()
        };

        let failed = || format!("cannot rewrite {:?}", self.path);
        durable_files::replace_with(&self.path, write).with_context(failed)?;
        self.file = Some(File::options().append(true).open(&self.path).with_context(failed)?);
        self.lines = self.items.len() + 1;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use lictor_registry::{
        lineage::{EpochId, Position},
        model::Index,
    };

    use super::{super::digest::Digest, *};

    fn agreed(text: &str) -> Memory {
        Memory::Agreed(Some(Digest::of(text)))
    }

    #[test]
    fn reopened_journal_has_the_same_items() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("keys");
        let servers = Pair { consul: Servers::from(["a".into()]), lictor: Servers::new() };
        let position = Position { epoch: Some(EpochId::derive(&[1])), index: Index(7) };
        let origins = Origins { servers, positions: Pair { consul: None, lictor: Some(position) } };
        let mut journal = Journal::open(&path).unwrap();
        journal.set("old", agreed("1"));
        journal.replace(Origins::default(), Memories::new()).unwrap();
        journal.set_origins(origins.clone());
        journal.set("a\n/é", agreed("1"));
        journal.set("b", agreed("1"));
        journal.set("b", Memory::default());
        journal.sync().unwrap();
        // The process ends in the middle of a line.
        fs::write(&path, fs::read_to_string(&path).unwrap() + r#"{"Item":["c",{"Agr"#).unwrap();
        for _ in 0..2 {
            let journal = Journal::open(&path).unwrap();
            assert_eq!(journal.items().collect::<Vec<_>>(), [("a\n/é", &agreed("1"))]);
            assert_eq!(*journal.origins(), origins);
        }
        fs::write(&path, "{}\n{}\n").unwrap();
        assert!(Journal::open(&path).unwrap_err().to_string().contains("line 1"));
    }

    #[test]
    fn journal_without_positions_opens_whole() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("keys");
        let lines = [
            r#"{"Registries":{"consul":["a"],"lictor":["b"]}}"#,
            r#"{"Item":["x",{"Writing":{"to":"Lictor","before":null,"after":null,"agreed":null,"number":3}}]}"#,
            r#"{"Servers":{"consul":["a"],"lictor":["c"]}}"#,
        ];
        fs::write(&path, lines.join("\n") + "\n").unwrap();
        let journal = Journal::open(&path).unwrap();
        let servers = Pair { consul: Servers::from(["a".into()]), lictor: Servers::from(["c".into()]) };
        assert_eq!(*journal.origins(), Origins { servers, positions: Pair::default() });
        assert!(matches!(journal.memory("x"), Memory::Writing(write) if write.number == 3));
    }

    #[test]
    fn long_journal_is_rewritten() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("keys");
        let mut journal = Journal::open(&path).unwrap();
        for number in 0..SUPERFLUOUS_MAX * 2 {
            journal.set("a", agreed(&number.to_string()));
        }
        journal.write().unwrap();
        journal.set("b", agreed("1"));
        journal.write().unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap().lines().count(), 3);
        assert_eq!(Journal::open(&path).unwrap().items().count(), 2);
    }

    #[test]
    fn a_partial_write_loses_no_item() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("keys");
        let mut journal = Journal::open(&path).unwrap();
        let mut writable = journal.file.replace(File::open(&path).unwrap()).unwrap();
        journal.set("a", agreed("1"));
        writable.write_all(&journal.unwritten[..5]).unwrap();
        journal.write().unwrap_err();

        journal.set("b", agreed("2"));
        journal.write().unwrap();

        let reopened = Journal::open(&path).unwrap();
        assert_eq!([reopened.memory("a"), reopened.memory("b")], [agreed("1"), agreed("2")]);
    }

    #[test]
    fn lines_keep_their_recorded_form() {
        for recorded in include_str!("every-field.journal").lines() {
            let read: Line = serde_json::from_str(recorded).unwrap();
            assert_eq!(serde_json::to_string(&read).unwrap(), recorded);
        }
    }
}
