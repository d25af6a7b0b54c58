//! Recovery from a permanently lost quorum: the operator lists the remaining servers, and this
//! server continues with them.
//!
//! The list is `raft/peers.json` in the data directory, read once at startup before Raft runs. Recovery
//! appends one membership entry to the log, as the next leader would have written it. It
//! truncates nothing and declares nothing committed, so acknowledged writes are kept. If several servers
//! remain, each with this file, Raft's own rules choose between their logs: the longest log wins and the
//! others follow it. The servers keep the Raft IDs that the log knows; old data never gets a new ID.
//!
//! The file is renamed to `peers.json.done` once the entry is durable. A server left out should never start again with
//! its old data: its vote still counts in the old membership. The others refuse it during the recovery, and later if its
//! log has diverged (`admission`). `excluded.json` names them for the case that this server restarts in between.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    path::{Path, PathBuf},
};

use lictor_base::text_file;
use lictor_sys::durable_files;
use openraft::{entry::RaftEntry, errors::NodeNotFound, vote::RaftLeaderIdExt};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{
    Entry, LeaderId, LogId, Membership, ServerAddress, SnapshotMeta, StoredMembership, Vote, data_dir::RAFT_DIR,
    log::LogStore,
};

const FILE: &str = "peers.json";
const DONE: &str = "peers.json.done";
const EXCLUDED: &str = "excluded.json";
/// The largest accepted file, in bytes.
const MAX_BYTES: u64 = 1 << 20;
const EXPECTED: &str = r#"a list such as [{"id": "NODE-ID", "address": "IP:PORT", "non_voter": false}]"#;

/// Why a requested recovery failed. Nothing has changed in that case.
#[derive(Debug, thiserror::Error)]
#[error("{path}: {reason}; correct the file, or remove it to keep the set of servers", path = path.display())]
pub struct RecoveryError {
    path: PathBuf,
    reason: PeersError,
}

/// Why `peers.json` cannot be applied.
#[derive(Debug, thiserror::Error)]
enum PeersError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("{0}; expected {EXPECTED}")]
    Json(serde_json::Error),
    #[error("it lists no server; expected {EXPECTED}")]
    Empty,
    #[error("address {0:?} is not IP:PORT")]
    InvalidAddress(String),
    #[error("invalid node ID {0:?}")]
    InvalidId(String),
    #[error("unknown server ID {id} (known: {}); new servers join later", known.join(", "))]
    UnknownId { id: Uuid, known: Vec<String> },
    #[error("duplicate ID {0}")]
    DuplicateId(Uuid),
    #[error("this server must be one of the voters")]
    NotVoter,
    #[error(transparent)]
    Membership(NodeNotFound<u64>),
    #[error("this server was never in a cluster, so there is nothing to recover")]
    NoCluster,
    #[error("the recovery succeeded, but the file cannot be renamed to {DONE}: {0}")]
    Rename(io::Error),
}

/// An entry of the file.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Peer {
    /// The node's ID.
    id: String,
    /// The node's RPC address.
    address: String,
    #[serde(default)]
    non_voter: bool,
}

/// A recovery whose membership was the last one at the start of this process.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Recovered {
    /// The term, the leader and the index of the entry with the forced membership.
    entry: (u64, u64, u64),
    /// The Raft IDs of the former members that it leaves out.
    excluded: BTreeSet<u64>,
}

impl Recovered {
    /// Whether the server with this Raft ID must stay outside, given the effective membership. Until the forced entry
    /// is committed, such a server could win this server's vote and overwrite the entry.
    pub fn excludes(&self, id: u64, members: &StoredMembership) -> bool {
        self.excluded.contains(&id) && members.log_id().is_none_or(|effective| effective <= self.entry())
    }

    fn entry(&self) -> LogId {
        let (term, leader, index) = self.entry;
        LogId::new(LeaderId::new_committed(term, leader), index)
    }

    /// The recovery of an earlier process. Its file is removed once the log no longer ends with its membership.
    async fn load(path: &Path, log: &LogStore) -> io::Result<Option<Self>> {
        let Some(text) = read(path)? else { return Ok(None) };
        let recovered: Self = serde_json::from_slice(&text)?;
        let (_, membership) = log.last_membership().await?;
        if membership.is_some_and(|(entry, _)| entry == recovered.entry()) {
            return Ok(Some(recovered));
        }
        durable_files::remove(path)?;
        Ok(None)
    }
}

/// Fails if the data directory has a `peers.json` that cannot be parsed.
pub fn check_peers_file(data_dir: &Path) -> Result<(), RecoveryError> {
    load(&data_dir.join(RAFT_DIR).join(FILE)).map(drop)
}

fn load(path: &Path) -> Result<Option<Vec<Peer>>, RecoveryError> {
    let failed = |reason: PeersError| RecoveryError { path: path.into(), reason };
    let Some(text) = read(path).map_err(|error| failed(error.into()))? else { return Ok(None) };
    parse(&text).map(Some).map_err(failed)
}

/// Appends the forced membership for the server `raft_id`, if its Raft directory contains `peers.json`.
pub(super) async fn recover(
    dir: &Path,
    raft_id: u64,
    log: &LogStore,
    stored: &SnapshotMeta,
) -> Result<Option<Recovered>, RecoveryError> {
    let path = dir.join(FILE);
    let failed = |reason: PeersError| RecoveryError { path: path.clone(), reason };
    let record = dir.join(EXCLUDED);
    let record_failed = |error: io::Error| RecoveryError { path: record.clone(), reason: error.into() };
    let earlier = Recovered::load(&record, log).await.map_err(record_failed)?;
    let Some(peers) = load(&path)? else { return Ok(earlier) };

    let (last, present) = log_end_and_membership(log, stored).await.map_err(|error| failed(error.into()))?;
    let (Some(last), Some(present)) = (last, present) else {
        return Err(failed(PeersError::NoCluster));
    };
    let members = members(&peers, raft_id, &present).map_err(failed)?;

    let voted = log.vote().map_or(0, |vote| vote.leader_id.term);
    // Raft compares logs by the leader of their last entry first. The next leader in that order keeps the ranks of the
    // remaining servers, whereas their own IDs or votes could let a short log win.
    let position = (last.leader_id.term, last.leader_id.node_id.saturating_add(1), last.index + 1);
    let former = present.nodes().map(|(id, _)| *id).chain(earlier.into_iter().flat_map(|earlier| earlier.excluded));
    let recovered =
        Recovered { entry: position, excluded: former.filter(|id| members.get_node(id).is_none()).collect() };
    let entry = Entry::new_membership(recovered.entry(), members);
    let vote = Vote::new(voted.max(last.leader_id.term) + 1, raft_id);

    durable_files::replace_with(&record, |file| Ok(serde_json::to_writer(file, &recovered)?)).map_err(record_failed)?;
    log.force(last, vote, entry).await.map_err(|error| failed(error.into()))?;
    durable_files::rename(&path, &dir.join(DONE)).map_err(|error| failed(PeersError::Rename(error)))?;

    let names: Vec<&str> = peers.iter().map(|peer| peer.address.as_str()).collect();
    tracing::warn!(
        servers = names.join(", "),
        "set of servers replaced by peers.json; never start excluded servers with their old data"
    );
    Ok(Some(recovered))
}

fn read(path: &Path) -> io::Result<Option<Vec<u8>>> {
    match fs::metadata(path) {
        Ok(file) if file.len() > MAX_BYTES => Err(io::Error::other(format!("it has more than {MAX_BYTES} bytes"))),
        Ok(_) => text_file::read(path).map(Some),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

fn parse(text: &[u8]) -> Result<Vec<Peer>, PeersError> {
    let peers: Vec<Peer> = serde_json::from_slice(text).map_err(PeersError::Json)?;
    if peers.is_empty() {
        return Err(PeersError::Empty);
    }
    for peer in &peers {
        let address = &peer.address;
        if address.parse::<std::net::SocketAddr>().is_err() {
            return Err(PeersError::InvalidAddress(address.clone()));
        }
    }
    Ok(peers)
}

/// The end of the log and the effective membership: the last one in the log, otherwise that of the stored state.
async fn log_end_and_membership(
    log: &LogStore,
    stored: &SnapshotMeta,
) -> io::Result<(Option<LogId>, Option<Membership>)> {
    let (last, in_log) = log.last_membership().await?;
    let membership = in_log.map_or_else(|| stored.last_membership.membership().clone(), |(_, membership)| membership);
    let membership = Some(membership).filter(|members| members.voter_ids().next().is_some());
    Ok((last.max(stored.last_log_id), membership))
}

/// The membership that the file describes.
fn members(peers: &[Peer], raft_id: u64, present: &Membership) -> Result<Membership, PeersError> {
    let mut nodes: BTreeMap<u64, ServerAddress> = BTreeMap::new();
    let mut voters = BTreeSet::new();
    for peer in peers {
        let id: Uuid = peer.id.parse().map_err(|_| PeersError::InvalidId(peer.id.clone()))?;
        let (found, address) = present.nodes().find(|(_, server)| server.node_id == id).ok_or_else(|| {
            let known: Vec<String> = present.nodes().map(|(_, server)| server.node_id.to_string()).collect();
            PeersError::UnknownId { id, known }
        })?;
        if nodes.insert(*found, ServerAddress { rpc: peer.address.clone(), ..address.clone() }).is_some() {
            return Err(PeersError::DuplicateId(id));
        }
        if !peer.non_voter {
            voters.insert(*found);
        }
    }
    if !voters.contains(&raft_id) {
        return Err(PeersError::NotVoter);
    }
    Membership::new(vec![voters], nodes).map_err(PeersError::Membership)
}

#[cfg(test)]
mod tests {
    use lictor_sys::durable_files::recorder::{self, Operation};
    use openraft::storage::RaftLogStorageExt;

    use super::*;

    fn present() -> Membership {
        let server = |id: u64| {
            let rpc = format!("127.0.0.1:{}", 8000 + id);
            let name = format!("s{id}").as_str().into();
            (id, ServerAddress { rpc, node_id: Uuid::from_u128(id.into()), name })
        };
        Membership::new(vec![[1, 2, 3].into()], (1..=3).map(server).collect::<BTreeMap<_, _>>()).unwrap()
    }

    #[test]
    fn a_file_that_was_followed_does_not_come_back_after_a_power_loss() {
        let dir = tempfile::tempdir().unwrap();
        let asked = dir.path().join(FILE);
        let done = dir.path().join(DONE);
        fs::write(&asked, format!(r#"[{{"id": "{}", "address": "10.0.0.1:8300"}}]"#, id(1))).unwrap();
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let mut log = LogStore::open(None, |reason| panic!("{reason}")).unwrap();
        let first = Entry::new_membership(LogId::new(LeaderId::new_committed(1, 1), 0), present());
        runtime.block_on(log.blocking_append([first])).unwrap();
        let recover = || drop(runtime.block_on(recover(dir.path(), 1, &log, &SnapshotMeta::default())).unwrap());
        let expected = [Operation::Rename(asked, done), Operation::SyncDirectory(dir.path().into())];
        assert!(recorder::operations(recover).ends_with(&expected));
    }

    #[tokio::test]
    async fn the_excluded_servers_stay_out_after_a_restart_until_the_membership_changes() {
        let dir = tempfile::tempdir().unwrap();
        let mut log = LogStore::open(None, |reason| panic!("{reason}")).unwrap();
        let entry = |term, index| Entry::new_membership(LogId::new(LeaderId::new_committed(term, 1), index), present());
        log.blocking_append([entry(1, 0)]).await.unwrap();

        // The second file stands for a crash before the first was renamed.
        for has_file in [true, true, false] {
            if has_file {
                let peers = format!(r#"[{{"id": "{}", "address": "10.0.0.1:8300"}}]"#, id(1));
                fs::write(dir.path().join(FILE), peers).unwrap();
            }
            let recovered = recover(dir.path(), 1, &log, &SnapshotMeta::default()).await.unwrap().unwrap();
            assert_eq!(recovered.excluded, [2, 3].into());
        }

        log.blocking_append([entry(9, 3)]).await.unwrap();
        assert!(recover(dir.path(), 1, &log, &SnapshotMeta::default()).await.unwrap().is_none());
        assert!(!dir.path().join(EXCLUDED).exists());
    }

    fn id(number: u128) -> Uuid {
        Uuid::from_u128(number)
    }

    #[test]
    fn the_listed_servers_keep_their_raft_ids() {
        let text = format!(
            r#"[{{"id": "{}", "address": "10.0.0.1:8300"}}, {{"id": "{}", "address": "10.0.0.3:8300", "non_voter": true}}]"#,
            id(1),
            id(3)
        );
        let found = members(&parse(text.as_bytes()).unwrap(), 1, &present()).unwrap();
        assert_eq!(found.voter_ids().collect::<Vec<_>>(), [1]);
        let nodes: Vec<_> =
            found.nodes().map(|(id, server)| (*id, server.rpc.as_str(), server.name.as_str())).collect();
        assert_eq!(nodes, [(1, "10.0.0.1:8300", "s1"), (3, "10.0.0.3:8300", "s3")]);
    }

    #[test]
    fn a_bad_file_says_what_is_wrong_with_it() {
        let one = |id: Uuid, rest: &str| format!(r#"{{"id": "{id}", "address": "10.0.0.1:8300"{rest}}}"#);
        for (text, expected) in [
            ("[".to_string(), "EOF"),
            ("[]".into(), "it lists no server"),
            (r#"["10.0.0.1:8300"]"#.into(), r#"expected a list such as [{"id""#),
            (format!("[{}]", one(id(1), r#", "votes": true"#)), "unknown field `votes`"),
            (format!("[{}]", one(id(9), "")), "(known: 00000000-"),
            (format!("[{}]", one(id(2), "")), "this server must be one of the voters"),
            (format!("[{}]", one(id(1), r#", "non_voter": true"#)), "this server must be one of the voters"),
            (format!("[{0}, {0}]", one(id(1), "")), "duplicate ID"),
            (r#"[{"id": "x", "address": "10.0.0.1:8300"}]"#.into(), r#"invalid node ID "x""#),
            (r#"[{"id": "x", "address": "host"}]"#.into(), r#"address "host" is not IP:PORT"#),
        ] {
            let error = parse(text.as_bytes()).and_then(|peers| members(&peers, 1, &present())).unwrap_err();
            assert!(error.to_string().contains(expected), "{text}: {error}");
        }
    }
}
