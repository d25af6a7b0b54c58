//! The whole registry as one file, for backups.
//!
//! Like Consul's archives, it is a compressed tar archive with three files in this order:
//!
//! | file | what |
//! |---|---|
//! | `meta.json` | the [`Manifest`]: origin, index, size and format of the state |
//! | `state.bin` | the state, in the format of `lictor_proto::frames`, called `LICTARCH`; its header is the state's index in JSON |
//! | `SHA256SUMS` | the SHA-256 of both |
//!
//! `write` writes a state as an archive, and `read` verifies an archive and returns its records. Both stream, so memory
//! does not grow with the archive. `consul` reads and writes the `state.bin` of Consul's archives, which contain the
//! same three files.

pub mod consul;
mod kind;
mod read;
mod tar_stream;
#[cfg(test)]
mod tests;
mod write;

use std::{borrow::Cow, collections::BTreeMap, fmt};

use lictor_base::{cluster::ClusterId, time::Time};
use lictor_proto::frames::{Format, FrameError};
use lictor_registry::model::{Index, SecretDigest, timeline::Mark};
use lictor_registry::state::Record;
use serde::{Deserialize, Serialize};

pub use self::{read::read, write::write};

const META: &str = "meta.json";
const STATE: &str = "state.bin";
const SUMS: &str = "SHA256SUMS";

const FORMAT: Format = Format { magic: *b"LICTARCH", version: 1 };
/// The value of [`Manifest::format`].
const FORMAT_NAME: &str = "lictor";
/// The version of the archive as a whole.
pub const FORMAT_VERSION: u32 = 1;

/// The description of an archive. Names are as in Consul's `meta.json` if it has the field.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Manifest {
    /// The version of these fields.
    pub version: u32,
    /// Term, index and the time in milliseconds since the Unix epoch.
    #[serde(rename = "ID")]
    pub id: String,
    /// The index of the state.
    pub index: u64,
    /// The Raft term in which it was saved.
    pub term: u64,
    /// The servers at that time.
    pub configuration: Configuration,
    /// The length of `state.bin`, in bytes.
    pub size: u64,
    /// `lictor`; empty in Consul's archives.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub format: String,
    /// [`FORMAT_VERSION`] of the build that wrote it; 0 in Consul's.
    #[serde(skip_serializing_if = "is_zero")]
    pub format_version: u32,
    /// The datacenter; empty in Consul's.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub datacenter: String,
    /// `None` in Consul's, and before 0.6.0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster: Option<ClusterId>,
    /// `expected_cluster_id` at the server that saved it. In a rebuilt cluster, that may still name the lost one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expected_cluster: Option<ClusterId>,
    /// The secrets of `initial_management` and `initial_dns` at the server that saved it. `None` in Consul's, and
    /// before 0.3.0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub initial_tokens: Option<Vec<SecretDigest>>,
    /// Whether its cluster recorded revocations. It does from level 6 on.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_revocations: bool,
    /// In Consul's, the datacenter that the records of nodes name; empty if none does. Not a part of `meta.json`.
    #[serde(skip)]
    pub nodes_datacenter: String,
}

fn is_zero(number: &u32) -> bool {
    *number == 0
}

impl Manifest {
    /// Whether Consul has written the archive.
    pub fn is_consul(&self) -> bool {
        self.format.is_empty()
    }

    /// When the archive was saved. The time is 0 if the ID has none.
    pub fn saved(&self) -> Mark {
        let time = self.id.rsplit_once('-').and_then(|(_, time)| time.parse().ok());
        Mark { index: Index(self.index), time: Time(time.unwrap_or(0)) }
    }

    /// The datacenter in which the archive was saved, if it shows that.
    pub fn origin(&self) -> Option<&str> {
        [&self.datacenter, &self.nodes_datacenter].into_iter().map(String::as_str).find(|name| !name.is_empty())
    }
}

/// A record of an archive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Consul's name for records of its type.
    pub kind: Cow<'static, str>,
    /// Its length in the archive.
    pub bytes: usize,
    /// The records to restore: the record itself from Lictor's archives, any number of rows from Consul's.
    pub records: Vec<Record>,
}

/// The number of records in an archive of Consul that have no effect here, by type. `Display` lists them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UnusedRecords {
    all: BTreeMap<Cow<'static, str>, usize>,
    /// Those that have no effect in a cluster with a mesh either.
    beside_a_mesh: BTreeMap<Cow<'static, str>, usize>,
}

impl UnusedRecords {
    /// Counts the record if it has no effect here.
    pub fn add(&mut self, entry: &Entry) {
        let Some(record) = entry.records.iter().find(|record| matches!(record, Record::Consul(_))) else { return };
        *self.all.entry(entry.kind.clone()).or_default() += 1;
        if !consul::mesh::replaces(record) {
            *self.beside_a_mesh.entry(entry.kind.clone()).or_default() += 1;
        }
    }

    /// Whether a cluster with a mesh uses any of these records.
    pub fn has_mesh(&self) -> bool {
        self.all != self.beside_a_mesh
    }

    /// Those that remain in a cluster with a mesh.
    #[must_use]
    pub fn beside_a_mesh(self) -> Self {
        Self { all: self.beside_a_mesh.clone(), ..self }
    }

    /// Whether every record has an effect.
    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }
}

impl fmt::Display for UnusedRecords {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (place, (kind, count)) in self.all.iter().enumerate() {
            let separator = if place == 0 { "" } else { ", " };
            write!(formatter, "{separator}{count} {kind}")?;
        }
        Ok(())
    }
}

/// A set of servers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Configuration {
    pub servers: Vec<Server>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Server {
    /// 0: it votes; 1: it does not.
    pub suffrage: u32,
    /// Its node's ID.
    #[serde(rename = "ID")]
    pub id: String,
    /// Its RPC address.
    pub address: String,
}

/// Why an archive is rejected. The messages continue a sentence that begins with "the snapshot".
#[derive(Debug, thiserror::Error)]
pub enum ArchiveError {
    /// It cannot be read at all.
    #[error("cannot be read: {0}")]
    Io(std::io::Error),
    /// It is not an archive of this kind.
    #[error("is not a snapshot file ({0}); give a file created by `snapshot save`")]
    Foreign(String),
    /// It was written by another program.
    #[error("is not a snapshot of Lictor or Consul ({0}); give a file created by `snapshot save`")]
    OfAnother(String),
    /// It was written by a later version.
    #[error(
        "has format {found}, but this version reads {FORMAT_VERSION}; restore it with the version of Lictor that \
         saved it, or a later one"
    )]
    TooNew {
        /// Its version.
        found: u32,
    },
    /// Its content has changed since it was written.
    #[error("is damaged ({0}); use another copy")]
    Damaged(String),
}

impl ArchiveError {
    fn damaged(what: &str, error: FrameError) -> Self {
        match error {
            FrameError::Io(error) => error.into(),
            FrameError::Foreign => Self::OfAnother(format!("{what} has an unknown format")),
            FrameError::Version { found, .. } => Self::TooNew { found },
            error @ (FrameError::Truncated | FrameError::Damaged(_)) => Self::Damaged(format!("{what}: {error}")),
        }
    }
}

impl From<std::io::Error> for ArchiveError {
    fn from(error: std::io::Error) -> Self {
        match error.kind() {
            std::io::ErrorKind::UnexpectedEof => Self::Damaged("truncated".into()),
            // The errors of the decoder for invalid data.
            std::io::ErrorKind::InvalidInput | std::io::ErrorKind::InvalidData => Self::Damaged(error.to_string()),
            _ => Self::Io(error),
        }
    }
}
