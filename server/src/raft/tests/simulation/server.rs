//! A simulated server: a real [`RaftNode`] with its real log, state machine, snapshots and
//! transport, and a port for clients.
//!
//! A client sends one request and gets one answer, each as a frame: a length in four bytes, then postcard.
//! The port handles reads and writes as the servers' real handlers do, without the rest of the API.

use std::{
    collections::BTreeMap,
    hash::{DefaultHasher, Hash, Hasher},
    io,
    sync::Arc,
    time::Duration,
};

use lictor_base::tasks::Tasks;
use lictor_registry::{
    command::{Command, Outcome},
    level::{ClusterLevel, LevelRise},
    model::Index,
    state::{Change, StateWithKeys},
    view::{self, Reader},
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    time::{sleep, timeout},
};
use tonic::transport::Server;
use turmoil::net::{TcpListener, TcpStream};
use uuid::Uuid;

use super::{network, oracles, shared_state};
use crate::raft::{ChangeSink, Initiator, ProposeError, RaftNode, RaftSettings, ReadError, ServerAddress, Vote, log};

/// The port for Raft.
const RAFT_PORT: u16 = 8300;
/// The port for clients.
const CLIENT_PORT: u16 = 8500;
/// How often the server checks whether it is the leader.
const LOOK: Duration = Duration::from_millis(20);
/// The time limit of a write.
const PROPOSE: Duration = Duration::from_secs(3);
/// How long a read waits for its index.
const REACH: Duration = Duration::from_secs(1);
/// Take a snapshot after this many entries. A small number, so that servers often need one to catch up.
pub(super) const SNAPSHOT_ENTRIES: u64 = 24;
/// The largest frame, in bytes.
const MAX_FRAME: usize = 1 << 20;

/// A client's request.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Ask {
    /// The index that a read must see.
    Barrier,
    /// A key, read at this index or later.
    Get { key: String, index: u64 },
    /// A command, encoded with protobuf.
    Write(Vec<u8>),
    /// The server's applied index.
    Applied,
    /// A transfer of the leadership.
    Transfer,
    /// A rise to the program's level.
    RaiseLevel,
}

/// A server's answer.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Answer {
    /// The applied index, or the index that a read must see.
    Index(u64),
    /// The key's value and modify index.
    Value(Option<(Vec<u8>, u64)>),
    /// The write was applied at this index. `done` is false if its condition did not hold.
    Written { index: u64, done: bool },
    /// Nothing was written: this server is not the leader.
    Elsewhere(Option<String>),
    /// The write may have been applied.
    Unknown,
    /// The result of an operator's request.
    Changed(Result<(), String>),
}

/// The server's host name.
pub(super) fn name(server: usize) -> String {
    format!("server-{server}")
}

/// The address for clients.
pub(super) fn client_address(name: &str) -> String {
    format!("{name}:{CLIENT_PORT}")
}

/// Raft IDs that are neither ordered like the names nor consecutive, as in real clusters.
fn raft_id(server: usize) -> u64 {
    [4_611, 77, 900_000, 12, 5_000][server]
}

fn address(server: usize) -> ServerAddress {
    let name = name(server);
    let node_id = Uuid::from_u128(raft_id(server).into());
    ServerAddress { rpc: format!("{name}:{RAFT_PORT}"), node_id, name: name.as_str().into() }
}

/// Runs a server until it is killed.
pub(super) async fn live(server: usize, servers: usize) -> turmoil::Result {
    let tasks = Tasks::new();
    let (writer, reader) = view::new();
    shared_state::with(|world| {
        world.oracles.applied.restarted(server);
        world.readers[server] = Some(reader.clone());
    });
    let settings = RaftSettings {
        data_dir: Some(shared_state::data_dir(server)),
        snapshot_entries: SNAPSHOT_ENTRIES,
        kept_entries: SNAPSHOT_ENTRIES / 4,
        propose_limit: PROPOSE,
        ..RaftSettings::new(raft_id(server), address(server))
    };
    let sink = Arc::new(Observer { server, reader: reader.clone() });
    let node = match RaftNode::start(settings, writer, sink, &tasks).await {
        Ok(node) => node,
        Err(error) => return ended(server, &error.to_string()).await,
    };
    shared_state::note(|| {
        format!("{} begins at index {} in term {}", name(server), reader.load().index(), node.term())
    });
    let members: BTreeMap<_, _> = (0..servers).map(|member| (raft_id(member), address(member))).collect();
    if !node.is_initialized().await? {
        // All servers may bootstrap concurrently. It fails if another server has already requested this one's vote.
        let _ = node.bootstrap(members).await;
    }
    let raft = TcpListener::bind(("0.0.0.0", RAFT_PORT)).await?;
    let _listening = Listening::begin(server);
    let service = node.service();
    let direct = service.direct();
    tokio::spawn(Server::builder().add_service(service).serve_with_incoming(network::incoming(raft, direct)));
    tokio::spawn(watch(server, servers, node.clone()));
    tokio::spawn(raise_to_floor(node.clone(), reader.clone()));
    let clients = TcpListener::bind(("0.0.0.0", CLIENT_PORT)).await?;
    tokio::spawn(async move {
        while let Ok((stream, _)) = clients.accept().await {
            tokio::spawn(answer(stream, node.clone(), reader.clone()));
        }
    });
    ended(server, &tasks.failed().await).await
}

/// Gives a new cluster its level, as the duties of a leader do.
async fn raise_to_floor(node: RaftNode, reader: Reader) {
    while reader.load().level() < ClusterLevel::FLOOR {
        if node.is_leader() {
            drop(node.raise_level(LevelRise::without_archive(ClusterLevel::FLOOR), Initiator::Leader).await);
        }
        sleep(LOOK).await;
    }
}

/// Marks a server as listening until its process ends.
struct Listening(usize);

impl Listening {
    fn begin(server: usize) -> Self {
        shared_state::with(|world| world.listening.insert(server));
        Self(server)
    }
}

impl Drop for Listening {
    fn drop(&mut self) {
        shared_state::with(|world| world.listening.remove(&self.0));
    }
}

/// Reports the end of a server as a violation, unless its disk lost power.
async fn ended(server: usize, reason: &str) -> turmoil::Result {
    if !shared_state::disk_of(server).is_off() {
        shared_state::with(|world| world.oracles.record(Err(format!("server {server} ended: {reason}"))));
    }
    shared_state::note(|| format!("{} ended", name(server)));
    std::future::pending().await
}

/// Reports to the oracles whether this server leads, while it runs.
async fn watch(server: usize, servers: usize, node: RaftNode) {
    loop {
        let term = node.is_leader().then(|| node.term());
        let begun = shared_state::with(|world| world.oracles.leaders.seen(server, term));
        if let Some(term) = term.filter(|_| begun) {
            shared_state::note(|| format!("{} leads term {term}", name(server)));
            shared_state::with(|world| world.elections += 1);
            let votes: Vec<Option<Vote>> =
                (0..servers).map(|one| log::simulated::durable_vote(&shared_state::disk_of(one)).unwrap()).collect();
            let verdict = oracles::remembered(server, &Vote::new(term, node.id()), &votes);
            shared_state::with(|world| world.oracles.record(verdict));
        }
        sleep(LOOK).await;
    }
}

/// Reports applied changes to the oracles.
struct Observer {
    server: usize,
    reader: Reader,
}

impl ChangeSink for Observer {
    fn applied(&self, changes: Vec<Change>) {
        let indexes: Vec<u64> = changes.iter().map(|change| change.position.index.0).collect();
        let digest = self.reader.read_keys(digest);
        shared_state::note(|| format!("{} applied {indexes:?} {digest:x}", name(self.server)));
        shared_state::with(|world| {
            let verdict = world.oracles.applied.applied(self.server, &indexes, digest);
            world.oracles.record(verdict);
        });
    }

    fn replaced(&self, index: Index) {
        let digest = self.reader.read_keys(digest);
        shared_state::note(|| format!("{} took a snapshot at {index} {digest:x}", name(self.server)));
        shared_state::with(|world| {
            world.replacements += 1;
            let verdict = world.oracles.applied.replaced(self.server, index.0, digest);
            world.oracles.record(verdict);
        });
    }
}

/// A hash of all keys with their values and indexes, and of the number of nodes.
fn digest(state: &StateWithKeys) -> u64 {
    let mut hasher = DefaultHasher::new();
    for row in state.keys_below("") {
        (row.key.as_str(), &row.value[..], row.create_index, row.modify_index).hash(&mut hasher);
    }
    state.nodes().count().hash(&mut hasher);
    hasher.finish()
}

async fn answer(mut stream: TcpStream, node: RaftNode, reader: Reader) -> io::Result<()> {
    let ask = receive(&mut stream).await?;
    let answer = match ask {
        Ask::Barrier => match node.read_index().await {
            Ok(index) => Answer::Index(index.0),
            Err(ReadError::NotLeader { leader }) => Answer::Elsewhere(leader.map(|leader| leader.name.to_string())),
            Err(_) => Answer::Elsewhere(None),
        },
        Ask::Get { key, index } => match timeout(REACH, reader.reach(Index(index))).await {
            Ok(()) => {
                let row = reader.read_keys(|state| state.key(&key));
                Answer::Value(row.map(|row| (row.value.to_vec(), row.modify_index.0)))
            }
            Err(_) => Answer::Elsewhere(None),
        },
        Ask::Write(command) => write(&node, &command).await,
        Ask::Applied => Answer::Index(reader.load().index().0),
        Ask::Transfer => {
            Answer::Changed(node.transfer_and_await_election(None).await.map_err(|error| error.to_string()))
        }
        Ask::RaiseLevel => {
            let raised =
                node.raise_level(LevelRise::without_archive(ClusterLevel::SUPPORTED), Initiator::Operator).await;
            Answer::Changed(raised.map_err(|error| error.to_string()))
        }
    };
    send(&mut stream, &answer).await
}

async fn write(node: &RaftNode, command: &[u8]) -> Answer {
    let command: Command = lictor_proto::decode_command(command).unwrap();
    match node.propose(command).await {
        Ok(written) => Answer::Written { index: written.index.0, done: written.outcome == Outcome::Done },
        Err(ProposeError::NotLeader { leader }) => Answer::Elsewhere(leader.map(|leader| leader.name.to_string())),
        Err(_) => Answer::Unknown,
    }
}

/// Sends a frame.
pub(super) async fn send<T: Serialize>(stream: &mut TcpStream, value: &T) -> io::Result<()> {
    let bytes = postcard::to_vec(value).map_err(io::Error::other)?;
    let length = u32::try_from(bytes.len()).map_err(io::Error::other)?;
    stream.write_all(&[&length.to_le_bytes()[..], &bytes].concat()).await
}

/// Receives a frame.
pub(super) async fn receive<T: DeserializeOwned>(stream: &mut TcpStream) -> io::Result<T> {
    let mut length = [0; 4];
    stream.read_exact(&mut length).await?;
    let length = u32::from_le_bytes(length) as usize;
    if length > MAX_FRAME {
        return Err(io::Error::other("a frame that is too large"));
    }
    let mut bytes = vec![0; length];
    stream.read_exact(&mut bytes).await?;
    postcard::from_bytes(&bytes).map_err(io::Error::other)
}
