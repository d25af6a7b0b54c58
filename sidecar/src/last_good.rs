//! The last good state on disk, from which a sidecar answers when it starts and can reach no server.
//!
//! One file in the data directory, [`FILE_NAME`]. It is replaced atomically, so a crash leaves either the old or the
//! new version. The format is that of `lictor_proto::frames` with the magic `LICTLAST` and the [`Header`] in JSON.
//!
//! A state with only some services and nodes has its own file, [`USED_FILE_NAME`]. It contains
//! parts instead of records. Writing one file removes the other, which may have revoked tokens. If both exist, the later one
//! counts.
//!
//! Changes of tokens, policies and the other common tables are *appended* as sections, so that they cost only their own
//! size. A section is a length of 4 bytes, and frames with the magic `LICTMORE`. A crash may cut the last one, which is
//! then ignored.
//!
//! Nothing depends on the file: it is ignored if it is damaged, from a later version or from another datacenter. A file
//! that this host wrote under a former name is used. The functions block; `state_saver` calls them off the async
//! threads.

use std::{
    fs::File,
    io::{self, BufWriter, Read, Write},
    path::Path,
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
use lictor_sys::durable_files;
use serde::{Deserialize, Serialize};

use crate::copy_policy::LastUse;

/// The file's name in the data directory.
pub const FILE_NAME: &str = "last-good.state";
/// The name of the file with a partial state.
pub const USED_FILE_NAME: &str = "last-used.state";
const FORMAT: Format = Format { magic: *b"LICTLAST", version: 1 };
const USED_FORMAT: Format = Format { magic: *b"LICTUSED", version: 1 };
const APPENDED_FORMAT: Format = Format { magic: *b"LICTMORE", version: 1 };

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
}

/// The content of the file.
#[derive(Debug)]
pub struct Stored {
    pub header: Header,
    pub state: State,
    /// Whether the common tables are newer than the state's index.
    pub has_appended: bool,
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

/// Writes the file, without what a file of 0.1.0 had about other hosts. Durable on return.
///
/// # Errors
/// If the file cannot be written. An earlier file is then unchanged.
pub fn save(directory: &Path, header: &Header, state: &State) -> io::Result<()> {
    durable_files::create_directory(directory)?;
    if state.is_partial() { save_parts(directory, header, state) } else { save_records(directory, header, state) }
}

fn save_records(directory: &Path, header: &Header, state: &State) -> io::Result<()> {
    let node = Key::new(&header.node);
    let header = serde_json::to_vec(header)?;
    durable_files::replace_with(&directory.join(FILE_NAME), |file| {
        let mut output = BufWriter::new(file);
        frames::write(&mut output, FORMAT, &header, state.records_for(&node))?;
        output.flush()
    })?;
    durable_files::remove(&directory.join(USED_FILE_NAME))
}

fn save_parts(directory: &Path, header: &Header, state: &State) -> io::Result<()> {
    let node = Key::new(&header.node);
    let header = serde_json::to_vec(&Header { indexes: Some(state.indexes()), ..header.clone() })?;
    durable_files::replace_with(&directory.join(USED_FILE_NAME), |file| {
        let mut frames = FrameWriter::begin(BufWriter::new(file), USED_FORMAT, &header)?;
        let common = state.common_part(None).map(Part::Common);
        for part in state.copied_topics().filter_map(|topic| state.part(topic, None)).chain(common) {
            encode_part(&part.for_host(&node)).iter().try_for_each(|part| frames.push(part))?;
        }
        frames.finish()
    })?;
    durable_files::remove(&directory.join(FILE_NAME))
}

/// Appends the changes of the common tables since the state in the file, which this process must have written. Durable on return.
///
/// # Errors
/// If the file cannot be written. Nothing may then be appended until it has been saved again.
pub fn append(directory: &Path, state: &State, since: &State) -> io::Result<()> {
    let Some(changes) = state.common_part(Some(since)) else { return Ok(()) };
    let mut frames = FrameWriter::begin(Vec::new(), APPENDED_FORMAT, b"{}")?;
    encode_part(&Part::Common(changes)).iter().try_for_each(|part| frames.push(part))?;
    frames.finish()?;
    let length = u32::try_from(frames.output().len()).map_err(io::Error::other)?;
    let section = [&length.to_le_bytes()[..], frames.output()].concat();

    let name = if state.is_partial() { USED_FILE_NAME } else { FILE_NAME };
    durable_files::append(&directory.join(name), &section)
}

/// Reads the later file of a node in this datacenter.
pub fn load(directory: &Path, datacenter: &str) -> Result<Stored, LoadError> {
    let files = [(FILE_NAME, FORMAT), (USED_FILE_NAME, USED_FORMAT)];
    let opened = files.map(|(name, format)| open(&directory.join(name), format, datacenter));
    let time = |opened: &Result<(Header, _), LoadError>| opened.as_ref().map_or(Time(0), |(header, _)| header.led_at);
    let [whole, used] = opened;
    let is_partial = time(&used) > time(&whole) || matches!(whole, Err(LoadError::Absent));

    let (header, mut frames) = if is_partial { used? } else { whole? };
    let mut state = if is_partial { read_partial(&header, &mut frames)? } else { read_whole(&header, &mut frames)? };
    let appended = read_appended(&frames.into_rest().map_err(LoadError::Io)?)?;
    state.absorb_parts(&appended, state.position(), state.indexes());
    Ok(Stored { header, state, has_appended: !appended.is_empty() })
}

fn open(path: &Path, format: Format, datacenter: &str) -> Result<(Header, Frames<File>), LoadError> {
    let file = File::open(path).map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => LoadError::Absent,
        _ => LoadError::Io(error),
    })?;
    let frames = Frames::open_beginning(file, format)?;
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

fn read_appended(mut rest: &[u8]) -> Result<Vec<Part>, LoadError> {
    let mut parts = Vec::new();
    while let Some((length, after_length)) = rest.split_first_chunk() {
        let (section, later) = after_length.split_at(after_length.len().min(u32::from_le_bytes(*length) as usize));
        match Frames::open(section, APPENDED_FORMAT).and_then(|mut frames| read_parts(&mut frames)) {
            Ok(read) => parts.extend(read),
            // A crash cannot damage a section before the last one. Without it, revoked tokens would be valid again.
            Err(error) if after_length.windows(8).skip(1).any(|bytes| bytes == APPENDED_FORMAT.magic) => {
                return Err(error.into());
            }
            Err(_) => break,
        }
        rest = later;
    }
    Ok(parts)
}

fn read_parts(frames: &mut Frames<impl Read>) -> Result<Vec<Part>, FrameError> {
    let mut parts = Vec::new();
    while let Some(part) = frames.next_frame()? {
        parts.push(decode_part(&part).map_err(|error| FrameError::Damaged(error.to_string()))?);
    }
    Ok(parts)
}

#[cfg(test)]
mod tests {
    use lictor_registry::state::StateWithKeys;
    use std::fs;

    use lictor_registry::{
        command::{Command, Registration},
        model::{AccessToken, Check, Key, Node, Secret, Service},
        state::{AccessRow, Change, Row, Topic},
    };
    use lictor_sys::durable_files::recorder;
    use uuid::Uuid;

    use super::*;

    fn state() -> StateWithKeys {
        let mut state = StateWithKeys::default();
        for n in 0..50_u64 {
            let node = Node { name: format!("n{n}").as_str().into(), address: "10.0.0.1".into(), ..Node::default() };
            let service = Some(Service { id: "web".into(), name: "web".into(), ..Service::default() });
            let checks = vec![Check { id: "c".into(), service_id: "web".into(), ..Check::default() }];
            let registration = Registration { node, skip_node_update: false, service, checks };
            state.apply(Index(n + 1), Time(n), &Command::Register(Box::new(registration)));
        }
        state
    }

    fn header() -> Header {
        Header {
            node: "here".into(),
            datacenter: "dc1".into(),
            server_ids: vec![1, u64::MAX],
            index: Index(50),
            led_at: Time(1_700_000_000_000),
            ..Header::default()
        }
    }

    #[test]
    fn state_file_round_trip() {
        let directory = tempfile::tempdir().unwrap();
        let nested = directory.path().join("data");
        assert!(matches!(load(&nested, "dc1"), Err(LoadError::Absent)));
        for _ in 0..2 {
            assert!(recorder::is_durable(|| save(&nested, &header(), &state()).unwrap()));
        }
        let Stored { header: read, state: loaded, .. } = load(&nested, "dc1").unwrap();
        assert_eq!(read, header());
        assert_eq!(loaded.index(), Index(50));
        assert_eq!(
            StateWithKeys::from(loaded.clone()).records().collect::<Vec<_>>(),
            state().records().collect::<Vec<_>>()
        );
        assert_eq!(fs::read_dir(&nested).unwrap().count(), 1, "nothing unfinished is left");
    }

    #[test]
    fn later_file_counts() {
        let directory = tempfile::tempdir().unwrap();
        let directory = directory.path();
        let web = Topic::Service(Key::new("web"));
        let copy = state().restricted_to([web.clone(), Topic::Node(Key::new("n7"))]);
        let at = |milliseconds| Header { led_at: Time(milliseconds), ..header() };
        let last_uses = vec![LastUse::Service(Key::new("web"), Time(5))];
        save(directory, &Header { last_uses: last_uses.clone(), ..at(2) }, &copy).unwrap();
        let used = fs::read(directory.join(USED_FILE_NAME)).unwrap();
        for (whole_at, is_partial) in [(None, true), (Some(1), true), (Some(3), false)] {
            if let Some(time) = whole_at {
                save(directory, &at(time), &state()).unwrap();
                assert!(!directory.join(USED_FILE_NAME).exists());
                // A crash between the two steps keeps both files.
                fs::write(directory.join(USED_FILE_NAME), &used).unwrap();
            }
            let Stored { header: read, state: loaded, .. } = load(directory, "dc1").unwrap();
            assert_eq!(loaded.is_partial(), is_partial);
            assert_eq!(read.last_uses, if is_partial { last_uses.clone() } else { Vec::new() });
            assert_eq!((loaded.index(), loaded.index_of(&web)), (Index(50), copy.index_of(&web)));
            assert_eq!(loaded.instances("web").count(), 50);
            assert_eq!(loaded.node_checks("n7").count(), 1);
        }
    }

    #[test]
    fn a_revocation_costs_its_own_size_and_a_cut_loses_only_the_last_one() {
        let mut state = state().without_keys();
        let mut absorb = |row| {
            let position = Position { epoch: None, index: Index(state.index().0 + 1) };
            state.absorb(&Change { position, rows: vec![Row::Access(row)] });
            state.clone()
        };
        let [one, two] =
            [1, 2].map(|number| AccessToken::new(Uuid::from_u128(100 + number), Secret::new(format!("s{number}"))));
        let [first, second] = [one.accessor, two.accessor].map(AccessRow::TokenGone);
        absorb(AccessRow::Token(one.into()));
        let versions = [AccessRow::Token(two.into()), first, second].map(absorb);

        let partial = versions.each_ref().map(|state| state.restricted_to([Topic::Service(Key::new("web"))]));
        for (name, versions) in [(FILE_NAME, versions), (USED_FILE_NAME, partial)] {
            let directory = tempfile::tempdir().unwrap();
            let directory = directory.path();
            let path = directory.join(name);
            save(directory, &header(), &versions[0]).unwrap();
            let mut lengths = vec![fs::read(&path).unwrap().len()];
            for pair in versions.windows(2) {
                append(directory, &pair[1], &pair[0].only_common_tables()).unwrap();
                lengths.push(fs::read(&path).unwrap().len());
            }
            assert!(lengths[2] - lengths[0] < 200, "{lengths:?}");

            let whole = fs::read(&path).unwrap();
            for length in lengths[0]..=lengths[2] {
                fs::write(&path, &whole[..length]).unwrap();
                let Stored { state, has_appended, .. } = load(directory, "dc1").unwrap();
                let revoked = lengths[1..].iter().filter(|end| **end <= length).count();
                let found = (state.access_tokens().count(), has_appended, state.instances("web").count());
                assert_eq!(found, (2 - revoked, revoked > 0, 50), "{name}, cut at {length}");
            }
            for position in lengths[0]..lengths[1] {
                let mut altered = whole.clone();
                altered[position] ^= 0x40;
                fs::write(&path, &altered).unwrap();
                assert!(load(directory, "dc1").is_err(), "{name}, altered at {position}");
            }
        }
    }

    #[test]
    fn damaged_and_foreign_files_are_ignored() {
        let directory = tempfile::tempdir().unwrap();
        let directory = directory.path();
        save(directory, &header(), &state()).unwrap();
        assert!(matches!(load(directory, "dc2"), Err(LoadError::Foreign { .. })));
        let path = directory.join(FILE_NAME);
        let whole = fs::read(&path).unwrap();
        for length in (0..whole.len()).step_by(7) {
            fs::write(&path, &whole[..length]).unwrap();
            assert!(matches!(load(directory, "dc1"), Err(LoadError::Damaged(_))), "cut at {length}");
        }
        for position in (0..whole.len()).step_by(3) {
            let mut altered = whole.clone();
            altered[position] ^= 0x40;
            fs::write(&path, &altered).unwrap();
            assert!(load(directory, "dc1").is_err(), "altered at {position}");
        }
        let mut later = whole;
        later[8] = 2;
        fs::write(&path, &later).unwrap();
        assert!(matches!(load(directory, "dc1"), Err(LoadError::Version(2))));
    }

    #[test]
    fn the_header_keeps_its_recorded_form() {
        let recorded = concat!(
            r#"{"node":"a","datacenter":"dc1","release":"0.5.0","server_ids":[7],"index":20,"#,
            r#""epoch":"00000000000000ff","led_at":21,"#,
            r#""last_uses":[{"Service":["web",1]},{"Node":["b",2]},{"Proxies":["db",3]}],"indexes":{"nodes":1,"#,
            r#""nodes_gone":2,"services":3,"services_gone":4,"checks":5,"by_status":[6,7,8],"coordinates":9,"#,
            r#""queries":10,"queries_gone":11,"access":12,"mesh":13,"restored":14},"access":{"enabled":true,"#,
            r#""allowed_otherwise":true,"down_policy":"allow","policy_ttl":{"secs":30,"nanos":0},"#,
            r#""key_list_policy":true,"primary_datacenter":"dc2","has_global_tokens":true}}"#,
        );
        let read: Header = serde_json::from_str(recorded).unwrap();
        assert_eq!(serde_json::to_string(&read).unwrap(), recorded);
    }
}
