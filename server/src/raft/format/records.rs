//! The records of the log and of the stored state. Messages contain them too.

use std::collections::{BTreeMap, BTreeSet};

use openraft::{EntryPayload, errors::NodeNotFound};
use serde::{Deserialize, Serialize};

use crate::raft::{self, LeaderId, ServerAddress, proposal::Proposal};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LogId {
    term: u64,
    /// The Raft ID of the leader that wrote the entry.
    leader: u64,
    index: u64,
}

impl From<raft::LogId> for LogId {
    fn from(id: raft::LogId) -> Self {
        Self { term: id.leader_id.term, leader: id.leader_id.node_id, index: id.index }
    }
}

impl From<LogId> for raft::LogId {
    fn from(id: LogId) -> Self {
        Self::new(LeaderId { term: id.term, node_id: id.leader }, id.index)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Vote {
    term: u64,
    candidate: u64,
    /// Whether a quorum has granted it.
    is_committed: bool,
}

impl From<raft::Vote> for Vote {
    fn from(vote: raft::Vote) -> Self {
        Self { term: vote.leader_id.term, candidate: vote.leader_id.node_id, is_committed: vote.committed }
    }
}

impl From<Vote> for raft::Vote {
    fn from(vote: Vote) -> Self {
        Self { leader_id: LeaderId { term: vote.term, node_id: vote.candidate }, committed: vote.is_committed }
    }
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Entry {
    id: LogId,
    payload: Payload,
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Payload {
    Blank,
    Command(Proposal),
    Membership(Membership),
}

impl From<raft::Entry> for Entry {
    fn from(entry: raft::Entry) -> Self {
        let payload = match entry.payload {
            EntryPayload::Blank => Payload::Blank,
            EntryPayload::Normal(proposal) => Payload::Command(proposal),
            EntryPayload::Membership(membership) => Payload::Membership(Membership(membership)),
        };
        Self { id: entry.log_id.into(), payload }
    }
}

impl From<Entry> for raft::Entry {
    fn from(entry: Entry) -> Self {
        let payload = match entry.payload {
            Payload::Blank => EntryPayload::Blank,
            Payload::Command(proposal) => EntryPayload::Normal(proposal),
            Payload::Membership(membership) => EntryPayload::Membership(membership.0),
        };
        Self { log_id: entry.id.into(), payload }
    }
}

/// Decoding verifies that every voter has an address.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "MembershipFields", try_from = "MembershipFields")]
struct Membership(raft::Membership);

#[derive(Serialize, Deserialize)]
struct MembershipFields {
    /// Two sets during a change, otherwise one.
    voters: Vec<BTreeSet<u64>>,
    servers: BTreeMap<u64, ServerAddress>,
}

impl From<Membership> for MembershipFields {
    fn from(Membership(membership): Membership) -> Self {
        Self {
            voters: membership.get_joint_config().clone(),
            servers: membership.nodes().map(|(id, address)| (*id, address.clone())).collect(),
        }
    }
}

impl TryFrom<MembershipFields> for Membership {
    type Error = NodeNotFound<u64>;

    fn try_from(fields: MembershipFields) -> Result<Self, Self::Error> {
        raft::Membership::new(fields.voters, fields.servers).map(Self)
    }
}

/// The place of a stored state in the log.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SnapshotMeta {
    last: Option<LogId>,
    membership_entry: Option<LogId>,
    membership: Membership,
    /// Always empty.
    reserved: String,
}

impl From<&raft::SnapshotMeta> for SnapshotMeta {
    fn from(meta: &raft::SnapshotMeta) -> Self {
        Self {
            last: meta.last_log_id.map(Into::into),
            membership_entry: meta.last_membership.log_id().map(Into::into),
            membership: Membership(meta.last_membership.membership().clone()),
            reserved: String::new(),
        }
    }
}

impl From<SnapshotMeta> for raft::SnapshotMeta {
    fn from(meta: SnapshotMeta) -> Self {
        Self {
            last_log_id: meta.last.map(Into::into),
            last_membership: raft::StoredMembership::new(meta.membership_entry.map(Into::into), meta.membership.0),
        }
    }
}
