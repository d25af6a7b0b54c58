//! The timeline, which users know as the history: former values of keys, and events of the catalog and the cluster,
//! each with its author. Plain data: `state::timeline` records and reads it.

use std::{net::IpAddr, sync::Arc};

use lictor_base::time::Time;
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;
use uuid::Uuid;

use super::{Index, KeyValue, NodeName, ServiceId, ServiceName, Status};

/// Defines an enum whose variants have a number in the stored format and a name in responses.
macro_rules! numbered {
    ($($(#[$doc:meta])* $name:ident { $($(#[$variant_doc:meta])* $variant:ident = $number:literal $text:literal,)* })*) => {$(
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
        pub enum $name {
            #[default]
            $($(#[$variant_doc])* $variant = $number,)*
        }

        impl $name {
            /// All variants.
            pub const ALL: &[Self] = &[$(Self::$variant,)*];

            /// The name in responses.
            #[must_use]
            pub fn as_str(self) -> &'static str {
                match self {
                    $(Self::$variant => $text,)*
                }
            }

            /// The variant with this number.
            pub fn from_number(number: u32) -> Option<Self> {
                Self::ALL.iter().copied().find(|variant| *variant as u32 == number)
            }
        }
    )*};
}

numbered! {
    /// The two parts of the timeline. They expire separately, so that many writes of keys do not displace the events.
    Log {
        Versions = 0 "versions",
        Events = 1 "events",
    }

    /// The origin of a command.
    Cause {
        /// A duty of the leader, such as ending an expired session.
        Leader = 0 "leader",
        /// A client's request.
        Request = 1 "request",
        /// An agent synchronizes its node's services and checks.
        Agent = 2 "agent",
        /// A member of the gossip pool has joined, failed or left.
        Gossip = 3 "gossip",
        /// A node has been failed for longer than `reconnect_timeout`.
        ReconnectTimeout = 4 "reconnect-timeout",
        /// A change in the primary datacenter.
        Replication = 5 "replication",
        /// `kv restore`.
        KeyRestore = 6 "kv-restore",
    }

    /// What happened to a key.
    KeyOperation {
        Create = 0 "create",
        Update = 1 "update",
        Delete = 2 "delete",
        /// It was deleted with all keys of a prefix.
        DeleteTree = 3 "delete-tree",
        Lock = 4 "lock",
        Unlock = 5 "unlock",
        /// The key and its versions were removed.
        Purge = 6 "purge",
        /// All keys with this prefix and their versions were removed.
        PurgeTree = 7 "purge-tree",
    }

    /// The subject of an [`Event`].
    EventKind {
        /// A node, or its `serfHealth`.
        Node = 0 "node",
        Service = 1 "service",
        /// The status of a check.
        Health = 2 "health",
        Maintenance = 3 "maintenance",
        Token = 4 "token",
        Policy = 5 "policy",
        Role = 6 "role",
        AuthMethod = 7 "auth-method",
        BindingRule = 8 "binding-rule",
        Leader = 9 "leader",
        /// The restore of an archive.
        Restore = 10 "restore",
        /// The intentions of a destination.
        Intentions = 11 "intentions",
        /// The mesh's CA, or another config entry.
        Mesh = 12 "mesh",
    }

    /// What happened to the subject of an [`Event`].
    Action {
        Changed = 0 "changed",
        Added = 1 "added",
        Removed = 2 "removed",
    }
}

/// Where a command has entered the cluster, according to that node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sender {
    /// The agent; `NODE.DATACENTER` if it is in another datacenter. Empty in entries of an agent of 0.1.0.
    pub node: NodeName,
    /// The address of the client's connection to that agent.
    pub address: Option<IpAddr>,
}

/// Who is responsible for a command.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Author {
    pub cause: Cause,
    /// The accessor ID of the token. The server that authorizes the command sets it.
    pub token: Option<Uuid>,
    pub sender: Sender,
}

impl From<Cause> for Author {
    fn from(cause: Cause) -> Self {
        Self { cause, ..Self::default() }
    }
}

/// The index and the timestamp of a command.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Mark {
    pub index: Index,
    pub time: Time,
}

/// What all entries of one command share.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stamp {
    pub at: Mark,
    pub author: Author,
    /// The description that the author's token had then.
    pub description: SmolStr,
}

impl Stamp {
    /// Whether both have the same author and description.
    pub fn has_author_of(&self, other: &Self) -> bool {
        self.author == other.author && self.description == other.description
    }
}

/// The position of an entry in its log. It is the same on all servers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    pub index: Index,
    /// Orders the entries of one command.
    pub number: u64,
}

impl Place {
    /// After all entries.
    pub const END: Self = Self::end_of(Index(u64::MAX));

    /// After all entries with this index.
    pub const fn end_of(index: Index) -> Self {
        Self { index, number: u64::MAX }
    }

    /// As a key of a database, which sorts in the same order.
    #[must_use]
    pub fn to_bytes(self) -> [u8; 16] {
        (u128::from(self.index.0) << 64 | u128::from(self.number)).to_be_bytes()
    }

    /// The inverse of [`Place::to_bytes`].
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (index, number) = bytes.split_first_chunk()?;
        Some(Self { index: Index(u64::from_be_bytes(*index)), number: u64::from_be_bytes(number.try_into().ok()?) })
    }
}

/// One change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    pub stamp: Arc<Stamp>,
    /// See [`Place::number`].
    pub number: u64,
    pub content: Content,
}

impl Entry {
    pub fn place(&self) -> Place {
        Place { index: self.stamp.at.index, number: self.number }
    }

    pub fn log(&self) -> Log {
        match self.content {
            Content::Version(_) => Log::Versions,
            Content::Event(_) => Log::Events,
        }
    }

    pub fn version(&self) -> Option<&Version> {
        if let Content::Version(version) = &self.content { Some(version) } else { None }
    }

    pub fn event(&self) -> Option<&Event> {
        if let Content::Event(event) = &self.content { Some(event) } else { None }
    }
}

/// What an entry records.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Content {
    Version(Version),
    Event(Arc<Event>),
}

/// A change of a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Version {
    pub key: SmolStr,
    pub operation: KeyOperation,
    /// The key before the change.
    pub former: Past,
}

impl Version {
    /// Whether it records a purge, which has no former value and outlasts later purges.
    pub fn is_purge(&self) -> bool {
        matches!(self.operation, KeyOperation::Purge | KeyOperation::PurgeTree)
    }
}

/// A key at an earlier index.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Past {
    Absent,
    Row(Arc<KeyValue>),
    /// A session held it, so its value was not kept.
    Locked,
}

/// A change of the catalog, of access control or of the cluster. Fields that do not apply are empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    pub kind: EventKind,
    pub action: Action,
    pub node: NodeName,
    pub service: ServiceName,
    pub service_id: ServiceId,
    /// The ID of a check, a policy, a role or a binding rule, or the accessor ID of a token.
    pub id: SmolStr,
    /// The name of that object, or a token's description.
    pub name: SmolStr,
    /// The status of a check before the change.
    pub was: Option<Status>,
    /// Its status afterwards.
    pub is: Option<Status>,
    /// A check's output, the former rules or grants, or what else explains the change.
    pub detail: SmolStr,
    /// The series of changes of a check's status that this one continues or begins.
    pub series: Option<Series>,
}

/// Changes of a check's status that follow each other closely.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Series {
    /// The number of changes so far.
    pub count: u32,
    /// The first of them.
    pub since: Mark,
}

impl Series {
    /// A check flaps from this many changes on: it has failed and recovered twice.
    pub const FLAPPING: u32 = 4;

    #[must_use]
    pub fn is_flapping(self) -> bool {
        self.count >= Self::FLAPPING
    }
}

/// One key, or all keys with a prefix.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Scope {
    pub is_prefix: bool,
    pub key: SmolStr,
}

impl Scope {
    pub fn key(key: impl Into<SmolStr>) -> Self {
        Self { is_prefix: false, key: key.into() }
    }

    pub fn prefix(prefix: impl Into<SmolStr>) -> Self {
        Self { is_prefix: true, key: prefix.into() }
    }

    pub fn has(&self, key: &str) -> bool {
        if self.is_prefix { key.starts_with(self.key.as_str()) } else { key == self.key }
    }

    /// Whether it has all keys of the other one.
    pub fn covers(&self, other: &Self) -> bool {
        self.has(&other.key) && (self.is_prefix || !other.is_prefix)
    }
}

/// The keys whose versions are not kept.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Exclusions {
    pub prefixes: Vec<SmolStr>,
    /// Whether a key is excluded while a session holds it.
    pub locked: bool,
}

impl Exclusions {
    /// Whether the key has an excluded prefix.
    pub fn has(&self, key: &str) -> bool {
        self.prefixes.iter().any(|prefix| key.starts_with(prefix.as_str()))
    }

    /// A key's former row as the timeline records it.
    pub fn past(&self, row: Option<Arc<KeyValue>>) -> Past {
        match row {
            Some(row) if self.locked && row.session.is_some() => Past::Locked,
            Some(row) => Past::Row(row),
            None => Past::Absent,
        }
    }
}

/// The part of the timeline that belongs to no entry.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Head {
    /// `None` while nothing is recorded.
    pub exclusions: Option<Arc<Exclusions>>,
    /// The term of the last recorded leader.
    pub term: u64,
    /// For each [`Log`]: it has all entries after this index, and no others.
    pub forgotten: [Mark; 2],
    /// The last restore of an archive. The versions do not include its changes.
    pub restored: Mark,
    /// The index of the last event.
    pub last_event: Index,
    /// No excluded key was deleted after this index. `None`: unknown.
    pub excluded_deleted: Option<Index>,
}

/// Consecutive entries of one log, the newest first. A database stores it as one record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Block(Arc<[Entry]>);

impl Block {
    /// `None` without entries, or with entries of both logs.
    pub fn new(entries: Vec<Entry>) -> Option<Self> {
        let log = entries.first()?.log();
        entries.iter().all(|entry| entry.log() == log).then(|| Self(entries.into()))
    }

    pub fn entries(&self) -> &[Entry] {
        &self.0
    }

    pub fn log(&self) -> Log {
        self.0[0].log()
    }

    /// The place of its oldest entry, which is its key in the database.
    pub fn place(&self) -> Place {
        self.0[self.0.len() - 1].place()
    }
}
