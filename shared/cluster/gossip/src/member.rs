//! The record of a member, and how two records of the same process run are merged.
//!
//! Merging is a lattice join: the record with the later identity wins as a whole, and for one identity, facts only
//! accumulate (it announced that it leaves, it is down, it was pruned). So peers that exchange records in any order end
//! with the same one. [`super::table`] handles records with different names or addresses.

use std::{collections::BTreeMap, fmt, net::SocketAddr};

use serde::{
    Deserialize, Deserializer, Serialize,
    de::{Error, MapAccess, Visitor},
};

use super::{
    identity::Identity,
    limits::{MAX_NAME_BYTES, MAX_TAG_BYTES, MAX_TAGS},
};

/// The status of a member. The names are Consul's (`consul members`, serf's member states).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum MemberStatus {
    /// It answers probes, or is only suspected.
    Alive,
    /// It has announced that it leaves, but still answers.
    Leaving,
    /// It has left, or an operator declared that of a failed member. Not a failure.
    Left,
    /// It stopped answering without announcing that it leaves.
    Failed,
}

impl MemberStatus {
    /// Whether the member has neither left nor failed.
    #[must_use]
    pub fn is_running(self) -> bool {
        matches!(self, Self::Alive | Self::Leaving)
    }

    /// The status in `members` tables: `alive`, `leaving`, `left` or `failed`.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Alive => "alive",
            Self::Leaving => "leaving",
            Self::Left => "left",
            Self::Failed => "failed",
        }
    }
}

impl fmt::Display for MemberStatus {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.as_str())
    }
}

/// A member of the pool, as this node sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The node name, unique in the pool.
    pub name: String,
    /// Its advertised address, for UDP and TCP.
    pub address: SocketAddr,
    /// Its tags (role, datacenter, ports, build).
    pub tags: BTreeMap<String, String>,
    pub status: MemberStatus,
    /// Increases when the process restarts and when it refutes being down: the wall clock at its start in
    /// milliseconds, plus the number of refutations.
    pub incarnation: u64,
}

/// The revision of a record whose name and tags are those of the previous process at its address. Any description replaces it.
pub(super) const INHERITED: u64 = 0;

/// The data about a member that is sent in table exchanges and, by the member itself, in broadcasts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Record {
    pub name: String,
    pub identity: Identity,
    #[serde(deserialize_with = "bounded_tags")]
    pub tags: BTreeMap<String, String>,
    /// The version of the tags within this process run, from 1. See also [`INHERITED`].
    pub revision: u64,
    pub facts: DepartureFacts,
    /// Age of the facts in seconds. With a relative time, all members can remove the record at the
    /// same time without synchronized clocks.
    pub age_s: u32,
}

/// Reasons why an identity is not considered alive. Reasons are only ever added.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct DepartureFacts {
    /// The member announced that it leaves, or an operator forced it to.
    pub leaves: bool,
    /// The failure detector declared it down.
    pub down: bool,
    /// An operator has hidden the member. The record is kept as a tombstone until it is removed.
    pub pruned: bool,
}

impl DepartureFacts {
    pub fn join(self, other: Self) -> Self {
        Self { leaves: self.leaves || other.leaves, down: self.down || other.down, pruned: self.pruned || other.pruned }
    }

    pub fn status(self) -> MemberStatus {
        match (self.leaves, self.down) {
            (false, false) => MemberStatus::Alive,
            (true, false) => MemberStatus::Leaving,
            (true, true) => MemberStatus::Left,
            (false, true) => MemberStatus::Failed,
        }
    }
}

/// Why a record is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// The name is empty, too long or not printable.
    #[error("node name {0:?} must have 1 to {MAX_NAME_BYTES} printable bytes")]
    Name(String),
    /// There are too many tags, or they are too large.
    #[error(
        "the tags of {name:?} have {count} keys and {bytes} bytes, more than {MAX_TAGS} keys or {MAX_TAG_BYTES} bytes"
    )]
    Tags {
        name: String,
        /// The number of keys.
        count: usize,
        /// The size of keys and values together.
        bytes: usize,
    },
    /// The address is unspecified, multicast or without a port, or the generation is invalid.
    #[error("invalid address {address} of member {name:?}")]
    Address { name: String, address: SocketAddr },
}

impl Record {
    pub fn check(&self) -> Result<(), RecordError> {
        check_name(&self.name)?;
        check_tags(&self.name, &self.tags)?;
        if self.identity.is_plausible() {
            Ok(())
        } else {
            Err(RecordError::Address { name: self.name.clone(), address: self.identity.address })
        }
    }

    /// Merges a record of the same process run (same address and generation). Returns true if this record has changed.
    pub fn absorb(&mut self, newer: &Record) -> bool {
        let mut changed = false;
        if newer.revision > self.revision {
            self.revision = newer.revision;
            changed |= self.tags != newer.tags;
            self.tags.clone_from(&newer.tags);
        }
        changed | self.observe(newer.identity, newer.facts)
    }

    /// Merges facts about an identity of the same process run. A later renewal refutes the
    /// previous facts, so it replaces them.
    pub fn observe(&mut self, identity: Identity, facts: DepartureFacts) -> bool {
        if identity.renewal < self.identity.renewal {
            return false;
        }
        let before = (self.identity, self.facts);
        self.facts = if identity.renewal > self.identity.renewal { facts } else { self.facts.join(facts) };
        self.identity = identity;
        before != (self.identity, self.facts)
    }

    pub fn member(&self) -> Member {
        Member {
            name: self.name.clone(),
            address: self.identity.address,
            tags: self.tags.clone(),
            status: self.facts.status(),
            incarnation: self.identity.generation + u64::from(self.identity.renewal),
        }
    }
}

/// Decodes at most [`MAX_TAGS`] tags; a frame has room for millions.
fn bounded_tags<'de, D: Deserializer<'de>>(deserializer: D) -> Result<BTreeMap<String, String>, D::Error> {
    struct Bounded;
    impl<'de> Visitor<'de> for Bounded {
        type Value = BTreeMap<String, String>;

        fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
            write!(formatter, "at most {MAX_TAGS} tags")
        }

        fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
            let mut tags = BTreeMap::new();
            while let Some((key, value)) = map.next_entry()? {
                if tags.len() == MAX_TAGS {
                    return Err(A::Error::invalid_length(MAX_TAGS + 1, &self));
                }
                tags.insert(key, value);
            }
            Ok(tags)
        }
    }
    deserializer.deserialize_map(Bounded)
}

pub(super) fn check_name(name: &str) -> Result<(), RecordError> {
    let good = (1..=MAX_NAME_BYTES).contains(&name.len()) && !name.chars().any(|c| c.is_control() || c.is_whitespace());
    if good { Ok(()) } else { Err(RecordError::Name(name.chars().take(MAX_NAME_BYTES).collect())) }
}

pub(super) fn check_tags(name: &str, tags: &BTreeMap<String, String>) -> Result<(), RecordError> {
    let bytes = tags.iter().map(|(key, value)| key.len() + value.len()).sum();
    if tags.len() <= MAX_TAGS && bytes <= MAX_TAG_BYTES {
        Ok(())
    } else {
        Err(RecordError::Tags { name: name.to_owned(), count: tags.len(), bytes })
    }
}
