//! Forms a cluster exactly once from the servers that gossip discovers (`-bootstrap-expect=N`).
//!
//! A server without a cluster waits until it sees N servers that expect N, and agrees to exactly that set. It
//! publishes a digest of the set in the tag `_agreed` and stores the set in the data directory, so it never
//! agrees to another one, not even after a restart. It initialises Raft with the set only when all N servers
//! publish the same digest. Therefore two different sets with a common server can never both be agreed to.
//! All members of an agreed set initialise Raft with the same first entry, which Raft treats as a single one.
//!
//! A server without `-bootstrap-expect` takes part as well, as in Consul: the other servers
//! count it, and it agrees to a set that another server has already agreed to.
//!
//! A server that sees a server of an existing cluster (tag `_formed`) does not form one,
//! because the leader will add it. A `_formed` server from its own set is an exception: that
//! one may have initialised Raft first and died before it reached the others.

use std::{
    collections::BTreeMap,
    fs, io,
    net::SocketAddr,
    path::{Path, PathBuf},
};

use lictor_gossip::{
    Member, MemberStatus,
    tags::{self, FORMED},
};
use lictor_sys::durable_files;
use serde::{Deserialize, Serialize};

use crate::raft::ServerAddress;

/// The tag with a server's Raft ID.
pub const RAFT_ID: &str = "_raft_id";
/// The tag with the number of servers that a server expects.
pub const EXPECT: &str = "expect";
/// The tag with the digest of the agreed set. Kept after the cluster has been formed.
pub const AGREED: &str = "_agreed";

/// The most candidates among which [`proposed`] searches for a set: 65,536 subsets, which takes milliseconds.
const CANDIDATES_MAX: usize = 16;

/// The set of servers with which this server has agreed to form a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Agreement {
    servers: BTreeMap<u64, ServerAddress>,
}

/// The next step of cluster formation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Wait until the pool changes.
    Wait,
    /// Store this set and publish its digest.
    Agree(Agreement),
    /// All members have agreed: initialise Raft with them.
    Initialise(BTreeMap<u64, ServerAddress>),
}

impl Agreement {
    /// A set of one server: `-bootstrap`, `-dev`, `-bootstrap-expect=1`.
    pub fn alone(raft_id: u64, server: ServerAddress) -> Self {
        Self { servers: BTreeMap::from([(raft_id, server)]) }
    }

    /// The servers by Raft ID.
    pub fn servers(&self) -> &BTreeMap<u64, ServerAddress> {
        &self.servers
    }

    /// A short text that identifies the set of Raft IDs. (The IDs are random, so a checksum is sufficient.)
    pub fn digest(&self) -> String {
        let ids: Vec<u8> = self.servers.keys().flat_map(|id| id.to_be_bytes()).collect();
        format!("{}-{:08x}", self.servers.len(), crc32fast::hash(&ids))
    }

    /// Loads the set from a data directory, if there is one.
    pub fn load(data_dir: &Path) -> io::Result<Option<Self>> {
        match fs::read(file(data_dir)) {
            Ok(text) => serde_json::from_slice(&text).map(Some).map_err(io::Error::other),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Stores the set durably.
    pub fn save(&self, data_dir: &Path) -> io::Result<()> {
        durable_files::replace(&file(data_dir), serde_json::to_vec_pretty(self)?)
    }
}

fn file(data_dir: &Path) -> PathBuf {
    data_dir.join("agreed.json")
}

/// The next step of a server that belongs to no cluster and expects `expect` servers.
pub fn next(raft_id: u64, expect: usize, agreed: Option<&Agreement>, members: &[Member], datacenter: &str) -> Step {
    let servers: Vec<Candidate> = members.iter().filter_map(|member| Candidate::new(member, datacenter)).collect();
    let is_of_the_set = |id: &u64| *id == raft_id || agreed.is_some_and(|agreed| agreed.servers.contains_key(id));
    if servers.iter().any(|server| server.formed && !is_of_the_set(&server.raft_id)) {
        return Step::Wait;
    }

    let Some(agreement) = agreed else {
        if expect == 0 {
            return proposed(raft_id, &servers).map_or(Step::Wait, Step::Agree);
        }
        let set: BTreeMap<_, _> = candidates(&servers, expect).take(expect).map(Candidate::entry).collect();
        let complete = set.len() == expect && set.contains_key(&raft_id);
        return if complete { Step::Agree(Agreement { servers: set }) } else { Step::Wait };
    };

    let digest = agreement.digest();
    let has_agreed = |id: &u64| *id == raft_id || servers.iter().any(|s| s.raft_id == *id && s.agreed == digest);
    if agreement.servers.keys().all(has_agreed) { Step::Initialise(agreement.servers.clone()) } else { Step::Wait }
}

/// The servers that can form a cluster of this size: first those that expect it, then those without an expected size.
fn candidates(servers: &[Candidate], expect: usize) -> impl Iterator<Item = &Candidate> {
    let mut candidates: Vec<&Candidate> =
        servers.iter().filter(|server| server.alive && [0, expect].contains(&server.expect)).collect();
    candidates.sort_by_key(|server| (server.expect == 0, server.raft_id));
    candidates.into_iter()
}

/// The set that another server has agreed to, if it contains this server. Tags contain only the
/// digest of a set, so this compares every subset of the candidates with it.
fn proposed(raft_id: u64, servers: &[Candidate]) -> Option<Agreement> {
    let mut proposing = servers.iter().filter(|server| server.alive && server.expect > 0 && !server.agreed.is_empty());
    proposing.find_map(|proposing| {
        let candidates: Vec<&Candidate> = candidates(servers, proposing.expect).take(CANDIDATES_MAX).collect();
        // Bit N of the number selects candidate N.
        let sets =
            (0_u32..1 << candidates.len()).filter(|set| usize::try_from(set.count_ones()) == Ok(proposing.expect));
        let mut sets = sets.map(|set| {
            let chosen = candidates.iter().enumerate().filter(|(bit, _)| set & (1 << bit) != 0);
            Agreement { servers: chosen.map(|(_, server)| server.entry()).collect() }
        });
        sets.find(|set| set.servers.contains_key(&raft_id) && set.digest() == proposing.agreed)
    })
}

/// A server as described by its tags.
struct Candidate {
    raft_id: u64,
    expect: usize,
    agreed: String,
    formed: bool,
    alive: bool,
    address: ServerAddress,
}

impl Candidate {
    fn entry(&self) -> (u64, ServerAddress) {
        (self.raft_id, self.address.clone())
    }

    fn new(member: &Member, datacenter: &str) -> Option<Self> {
        let rpc = tags::server_address(member, datacenter)?;
        let raft_id = raft_id(member)?;
        Some(Self {
            raft_id,
            expect: member.tags.get(EXPECT).and_then(|n| n.parse().ok()).unwrap_or(0),
            agreed: member.tags.get(AGREED).cloned().unwrap_or_default(),
            formed: member.tags.contains_key(FORMED),
            alive: member.status == MemberStatus::Alive,
            address: address(member, rpc),
        })
    }
}

/// The Raft ID from a server's tags.
pub fn raft_id(member: &Member) -> Option<u64> {
    u64::from_str_radix(member.tags.get(RAFT_ID)?, 16).ok()
}

/// A server's address for Raft.
pub fn address(member: &Member, rpc: SocketAddr) -> ServerAddress {
    let node_id = tags::id(member).unwrap_or_default();
    ServerAddress { rpc: rpc.to_string(), node_id, name: member.name.as_str().into() }
}

#[cfg(test)]
mod tests {
    use lictor_sys::durable_files::recorder;

    use super::*;
    use crate::leader::test_members::server;

    const DC: &str = "dc1";

    fn agreement(ids: &[u64]) -> Agreement {
        let members: Vec<Member> = ids.iter().map(|id| server(*id, ids.len(), &[])).collect();
        match next(ids[0], ids.len(), None, &members, DC) {
            Step::Agree(agreement) => agreement,
            other => panic!("no agreement: {other:?}"),
        }
    }

    #[test]
    fn it_waits_until_as_many_as_expected_are_there() {
        let all: Vec<Member> = (1..=3).map(|id| server(id, 3, &[])).collect();
        assert_eq!(next(1, 3, None, &all[..2], DC), Step::Wait);
        let Step::Agree(agreed) = next(1, 3, None, &all, DC) else { panic!("all are there") };
        assert_eq!(agreed.servers().keys().copied().collect::<Vec<_>>(), [1, 2, 3]);
    }

    #[test]
    fn it_initialises_only_when_all_have_agreed_to_the_same_set() {
        let agreed = agreement(&[1, 2, 3]);
        let digest = agreed.digest();
        let with = |two: &str, three: &str| {
            let tags = |digest: &str| vec![(AGREED, digest.to_string())];
            [server(1, 3, &tags(&digest)), server(2, 3, &tags(two)), server(3, 3, &tags(three))]
        };
        let other = agreement(&[2, 3, 4]).digest();
        assert_eq!(next(1, 3, Some(&agreed), &with(&digest, ""), DC), Step::Wait);
        assert_eq!(next(1, 3, Some(&agreed), &with(&digest, &other), DC), Step::Wait);
        let all = with(&digest, &digest);
        assert_eq!(next(1, 3, Some(&agreed), &all, DC), Step::Initialise(agreed.servers().clone()));
    }

    #[test]
    fn an_agreement_is_never_changed_for_another_set() {
        let agreed = agreement(&[2, 3, 4]);
        let members: Vec<Member> = (1..=4).map(|id| server(id, 3, &[])).collect();
        assert_eq!(next(2, 3, Some(&agreed), &members, DC), Step::Wait);
    }

    #[test]
    fn no_second_cluster_forms() {
        let mut members: Vec<Member> = (1..=3).map(|id| server(id, 3, &[])).collect();
        members[2].tags.insert(FORMED.into(), "1".into());
        assert_eq!(next(1, 3, None, &members, DC), Step::Wait);
        assert_eq!(next(1, 3, Some(&agreement(&[1, 2, 4])), &members, DC), Step::Wait);
        members[2].status = MemberStatus::Failed;
        assert_eq!(next(1, 3, None, &members, DC), Step::Wait);
    }

    #[test]
    fn the_first_to_initialise_may_die() {
        let agreed = agreement(&[1, 2, 3]);
        let mut members: Vec<Member> = (1..=3).map(|id| server(id, 3, &[(AGREED, agreed.digest())])).collect();
        members[2].tags.insert(FORMED.into(), "1".into());
        members[2].status = MemberStatus::Failed;
        assert_eq!(next(1, 3, Some(&agreed), &members, DC), Step::Initialise(agreed.servers().clone()));
        // It has formed another set, or was added to an existing cluster.
        members[2].tags.remove(AGREED);
        assert_eq!(next(1, 3, Some(&agreed), &members, DC), Step::Wait);
    }

    #[test]
    fn others_do_not_count() {
        let mut members: Vec<Member> = (1..=3).map(|id| server(id, 3, &[])).collect();
        for (tag, value) in [("dc", "dc2"), ("role", "node"), (EXPECT, "5")] {
            let kept = members[2].tags.insert(tag.into(), value.into()).unwrap();
            assert_eq!(next(1, 3, None, &members, DC), Step::Wait, "{tag}={value}");
            members[2].tags.insert(tag.into(), kept);
        }
        assert!(matches!(next(1, 3, None, &members, DC), Step::Agree(_)));
    }

    #[test]
    fn servers_without_an_expected_size_join_the_agreed_set() {
        let mut members = vec![server(7, 3, &[]), server(2, 0, &[]), server(4, 0, &[])];
        assert_eq!(next(2, 0, None, &members, DC), Step::Wait, "no server has agreed to a set yet");
        assert_eq!(next(7, 3, None, &members[..2], DC), Step::Wait);
        let Step::Agree(agreed) = next(7, 3, None, &members, DC) else { panic!("three are there") };
        members[0].tags.insert(AGREED.into(), agreed.digest());
        // A later server is not in the set, even if its ID is lower.
        members.push(server(1, 0, &[]));
        assert_eq!(next(1, 0, None, &members, DC), Step::Wait);
        for (bit, id) in [(1, 2), (2, 4)] {
            assert_eq!(next(id, 0, None, &members, DC), Step::Agree(agreed.clone()), "{id}");
            members[bit].tags.insert(AGREED.into(), agreed.digest());
        }
        for (id, expect) in [(7, 3), (2, 0), (4, 0)] {
            let initialise = Step::Initialise(agreed.servers().clone());
            assert_eq!(next(id, expect, Some(&agreed), &members, DC), initialise, "{id}");
        }
    }

    #[test]
    fn an_agreement_is_kept() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(Agreement::load(dir.path()).unwrap(), None);
        let agreed = agreement(&[1, 2, 3]);
        assert!(recorder::is_durable(|| agreed.save(dir.path()).unwrap()));
        assert_eq!(Agreement::load(dir.path()).unwrap(), Some(agreed));
        fs::write(dir.path().join("agreed.json"), "{").unwrap();
        assert!(Agreement::load(dir.path()).is_err());
    }

    #[test]
    fn an_agreement_keeps_its_recorded_form() {
        let recorded = concat!(
            r#"{"servers":{"7":{"rpc":"192.0.2.1:8300","node_id":"00000000-0000-0000-0000-000000000001","#,
            r#""name":"a"}}}"#,
        );
        let read: Agreement = serde_json::from_str(recorded).unwrap();
        assert_eq!(serde_json::to_string(&read).unwrap(), recorded);
        assert_eq!(read.digest(), "1-fb464aca");
    }
}
