//! The last good state on disk, from which a sidecar answers when it starts and can reach no server.
//!
//! One file in the data directory, [`FILE_NAME`]. It is replaced atomically, so a crash leaves either the old or the
//! new version. The format is that of `lictor_proto::frames` with the magic `LICTLAST` and the [`Header`] in JSON.
//!
//! A state with only some services and nodes has its own file, [`USED_FILE_NAME`]. It contains
//! parts instead of records. Writing one file removes the other, which may have revoked tokens. If both exist, the later one
//! counts.
//!
//! Changes of tokens, policies and the other common tables follow as `sections`, so that they cost only their own size. `file` writes
//! them into reserved room, or else gives the file a `mark` that limits its use.
//!
//! Nothing depends on the file: it is ignored if it is damaged, from a later version or from another datacenter. A file
//! that this host wrote under a former name is used. The functions block; `write_ahead` calls them off the async
//! threads.

mod file;
mod mark;
mod sections;
#[cfg(test)]
mod tests;

use std::{
    fs::{self, File},
    io::{self, BufWriter, Read, Seek, Write},
    path::{Path, PathBuf},
};

use lictor_acl::ServerSettings;
use lictor_base::time::Time;
use lictor_proto::{
    decode_part, encode_part,
    frames::{self, Format, FrameError, FrameWriter, Frames},
};
use lictor_registry::{
    lineage::{EpochId, Position},
    model::{Index, Key},
    state::{Indexes, Loader, Part, State},
};
use lictor_sys::{durable_files, files};
use serde::{Deserialize, Serialize};

pub use self::{
    file::{Permissions, StateFile},
    mark::{Mark, ValidTokens},
};
use crate::copy_policy::LastUse;

/// The file's name in the data directory.
pub const FILE_NAME: &str = "last-good.state";
/// The name of the file with a partial state.
pub const USED_FILE_NAME: &str = "last-used.state";
const FORMAT: Format = Format { magic: *b"LICTLAST", version: 1 };
const USED_FORMAT: Format = Format { magic: *b"LICTUSED", version: 1 };

/// Which of the two files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Whole,
    Partial,
}

impl Kind {
    fn name(self, mark: Option<Mark>) -> String {
        let name = if self == Self::Whole { FILE_NAME } else { USED_FILE_NAME };
        mark.map_or_else(|| name.into(), |mark| format!("{name}{}{}", mark::SEPARATOR, mark.text()))
    }

    /// The inverse of [`Self::name`].
    fn parse(name: &str) -> Option<(Self, Option<Mark>)> {
        let (name, mark) = match name.split_once(mark::SEPARATOR) {
            Some((name, mark)) => (name, Some(Mark::parse(mark)?)),
            None => (name, None),
        };
        match name {
            FILE_NAME => Some((Self::Whole, mark)),
            USED_FILE_NAME => Some((Self::Partial, mark)),
            _ => None,
        }
    }
}

/// The origin and age of the state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Header {
    /// The name of the node that wrote the file.
    pub node: String,
    /// The node's datacenter.
    pub datacenter: String,
    /// The release that wrote the file. Another one may have dropped fields that it does not know.
    #[serde(default)]
    pub release: String,
    /// The Raft IDs of the servers that the state came from.
    pub server_ids: Vec<u64>,
    /// The state's index.
    pub index: Index,
    /// The epoch of that index.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub epoch: Option<EpochId>,
    /// The time of the last contact with a leader.
    pub led_at: Time,
    /// When services and nodes were last used, if that matters for what the node copies.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub last_uses: Vec<LastUse>,
    /// The registry's indexes, if the state is partial.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub indexes: Option<Indexes>,
    /// The servers' settings of access control, if they have sent them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access: Option<ServerSettings>,
    /// In a secondary datacenter: the primary's last change of access control that answers about tokens have included.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub primary: Option<Position>,
}

/// The content of the file, without anything that its mark rules out.
#[derive(Debug)]
pub struct Stored {
    /// Has the latest settings.
    pub header: Header,
    pub state: State,
    /// The position of the common tables, if they are not those of the state's index.
    pub appended: Option<Position>,
    pub file: StateFile,
}

/// Why the file is not used.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// The file does not exist.
    #[error("no file")]
    Absent,
    /// The file cannot be read.
    #[error("cannot be read: {0}")]
    Io(io::Error),
    /// The file's contents have been damaged.
    #[error("damaged: {0}")]
    Damaged(String),
    /// The file has a later format version.
    #[error("unsupported format {0} (supported: {read})", read = FORMAT.version)]
    Version(u32),
    /// The file is from another datacenter.
    #[error("it belongs to node {node} in datacenter {datacenter}")]
    Foreign {
        /// The name of the node that wrote it.
        node: String,
        /// The node's datacenter.
        datacenter: String,
    },
}

impl From<FrameError> for LoadError {
    fn from(error: FrameError) -> Self {
        match error {
            FrameError::Io(error) => Self::Io(error),
            FrameError::Version { found, .. } => Self::Version(found),
            damage => Self::Damaged(damage.to_string()),
        }
    }
}

/// Writes and syncs a file that still needs [`StateFile::install`]. It lacks what a file of 0.1.0 had about other hosts. `revocations`
/// is the [number](Permissions::revocations) that the state includes.
pub fn prepare(directory: &Path, header: &Header, state: &State, revocations: u64) -> io::Result<StateFile> {
    durable_files::create_directory(directory)?;
    let kind = if state.is_partial() { Kind::Partial } else { Kind::Whole };
    let mut end = 0;
    let path = durable_files::prepare(&directory.join(kind.name(None)), |file| {
        match kind {
            Kind::Whole => write_records(file, header, state)?,
            Kind::Partial => write_parts(file, header, state)?,
        }
        end = file.stream_position()?;
        Ok(())
    })?;

    let stored = Permissions { revocations, primary: header.primary, ..Permissions::of(state, header.access.clone()) };
    Ok(StateFile { kind, path, mark: None, end, torn_bytes: 0, has_sections: false, stored })
}

fn write_records(file: &mut File, header: &Header, state: &State) -> io::Result<()> {
    let node = Key::new(&header.node);
    let mut output = BufWriter::new(file);
    frames::write(&mut output, FORMAT, &serde_json::to_vec(header)?, state.records_for(&node))?;
    output.flush()
}

fn write_parts(file: &mut File, header: &Header, state: &State) -> io::Result<()> {
    let node = Key::new(&header.node);
    let header = serde_json::to_vec(&Header { indexes: Some(state.indexes()), ..header.clone() })?;
    let mut frames = FrameWriter::begin(BufWriter::new(file), USED_FORMAT, &header)?;
    let common = state.common_part(None).map(Part::Common);
    for part in state.copied_topics().filter_map(|topic| state.part(topic, None)).chain(common) {
        encode_part(&part.for_host(&node)).iter().try_for_each(|part| frames.push(part))?;
    }
    frames.finish()
}

/// All files with a state.
fn list(directory: &Path) -> io::Result<Vec<(PathBuf, Kind, Option<Mark>)>> {
    let entries = match fs::read_dir(directory) {
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => {
            return Ok(Vec::new());
        }
        entries => entries?,
    };
    let mut found = Vec::new();
    for entry in entries {
        let entry = entry?;
        if let Some((kind, mark)) = entry.file_name().to_str().and_then(Kind::parse) {
            found.push((entry.path(), kind, mark));
        }
    }
    Ok(found)
}

/// Removes the files with a state. That is durable after a sync of the directory.
pub fn remove_except(directory: &Path, kept: Option<&Path>) -> io::Result<()> {
    let paths = list(directory)?.into_iter().map(|(path, ..)| path);
    paths.filter(|path| Some(path.as_path()) != kept).try_for_each(|path| files::remove(&path))
}

/// Reads the latest file of a node in this datacenter.
pub fn load(directory: &Path, datacenter: &str) -> Result<Stored, LoadError> {
    let found = list(directory).map_err(LoadError::Io)?.into_iter();
    let opened = found.map(|(path, kind, mark)| (open(&path, kind, datacenter), path, kind, mark));
    // A file gets its mark only while it is the only one, so any other is later.
    let latest = opened.max_by_key(|(opened, _, kind, mark)| {
        (mark.is_none(), opened.as_ref().map_or(Time(0), |(header, _)| header.led_at), *kind == Kind::Whole)
    });
    let (opened, path, kind, mark) = latest.ok_or(LoadError::Absent)?;

    let (mut header, mut frames) = opened?;
    let mut state = match kind {
        Kind::Whole => read_whole(&header, &mut frames)?,
        Kind::Partial => read_partial(&header, &mut frames)?,
    };
    let rest = frames.into_rest().map_err(LoadError::Io)?;
    let sections = sections::decode(&rest)?;
    state.absorb_parts(&sections.parts, state.position(), state.indexes());
    header.access = sections.header.access.or(header.access);
    header.primary = sections.header.primary.or(header.primary);

    let has_sections = sections.bytes > 0;
    let position = mark.map(|mark| mark.position).or(sections.header.position).unwrap_or_else(|| state.position());
    let stored = Permissions { position, primary: header.primary, ..Permissions::of(&state, header.access.clone()) };
    let end = fs::metadata(&path).map_err(LoadError::Io)?.len().saturating_sub((rest.len() - sections.bytes) as u64);
    let file = StateFile { kind, path, mark, end, torn_bytes: sections.torn_bytes, has_sections, stored };

    if let Some(mark) = mark {
        mark.restrict(&mut state, &mut header.access);
    }
    Ok(Stored { header, state, appended: (has_sections || mark.is_some()).then_some(position), file })
}

fn open(path: &Path, kind: Kind, datacenter: &str) -> Result<(Header, Frames<File>), LoadError> {
    let file = File::open(path).map_err(LoadError::Io)?;
    let frames = Frames::open_beginning(file, if kind == Kind::Whole { FORMAT } else { USED_FORMAT })?;
    let header: Header =
        serde_json::from_slice(frames.header()).map_err(|error| LoadError::Damaged(error.to_string()))?;
    if header.datacenter != datacenter {
        return Err(LoadError::Foreign { node: header.node, datacenter: header.datacenter });
    }
    Ok((header, frames))
}

fn read_whole(header: &Header, frames: &mut Frames<File>) -> Result<State, LoadError> {
    let mut loader = Loader::default();
    while let Some(record) = frames.next_record()? {
        loader.push(record);
    }
    Ok(loader.finish(header.index).without_keys())
}

fn read_partial(header: &Header, frames: &mut Frames<File>) -> Result<State, LoadError> {
    let position = Position { epoch: header.epoch, index: header.index };
    let mut state = State::default().restricted_to([]);
    state.absorb_parts(&read_parts(frames)?, position, header.indexes.unwrap_or_default());
    Ok(state)
}

fn read_parts(frames: &mut Frames<impl Read>) -> Result<Vec<Part>, FrameError> {
    let mut parts = Vec::new();
    while let Some(part) = frames.next_frame()? {
        parts.push(decode_part(&part).map_err(|error| FrameError::Damaged(error.to_string()))?);
    }
    Ok(parts)
}
