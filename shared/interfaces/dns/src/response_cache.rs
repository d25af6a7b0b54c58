//! A cache of UDP responses: a repeated query costs one lookup and one copy.
//!
//! The key is the query packet without its ID, with the name in lower case. The value is a set of messages that the
//! normal path (`handler::evaluate_query`) built for this packet. So the cache need not know which parts of a packet
//! affect the response. A cached message gets the ID and the letter case of the current query: compressed messages
//! contain the queried name once, and record owners point to it. (Other names that share its suffix change their case,
//! too, which is insignificant in DNS, RFC 4343.) Without compression, the letter case is part of the key.
//!
//! **Validity.** A response about a service depends on the rows that `State::instances` returned. Rows are
//! immutable, so the response is valid while the current snapshot returns the same rows, compared by address. This
//! is checked once per new snapshot. Indexes are not used, because a view may switch to a registry with another
//! lineage. A response about a node depends on its row in the same way. Responses that depend on more (negative
//! ones, aliases, PTR, SOA, NS) are valid for one snapshot. Refusals, responses that need recursors, and SERVFAIL
//! before the first snapshot are not cached.
//!
//! **Order.** The instances of a service must be returned in a new random order each time. So a query has several
//! cached messages, each with a different instance first, which gives every instance the same share, and the others in
//! random order. Each response uses a random message, and newly built messages gradually replace the old ones. If a
//! service has more instances than a query has messages, the replacements put the remaining instances first in turn.
//!
//! **Limits.** The number of entries and their size are limited. A query is cached when it is repeated within a short
//! time, and evicts entries without a hit since they were last examined (second chance). So a flood of distinct queries
//! does not evict anything, and a flood of repeated ones evicts mainly its own entries.
//!
//! Each UDP thread (`datagrams`) has its own cache, so there are no locks. Connections and the recursors do not use it.

use std::{
    collections::{HashMap, VecDeque},
    hash::{BuildHasher, RandomState},
    mem,
    sync::{Arc, Weak},
};

use lictor_acl::Rights;
use lictor_config::dns::Settings;
use lictor_net::limits::cache_bytes;
use lictor_registry::{
    model::{Key, Node},
    state::{Instance, State, Topic},
};
use lictor_usage::{Interface, Tally, Usage};
use rand::{RngExt, SeedableRng, rngs::SmallRng};
use smol_str::SmolStr;

use super::{
    answer::{AnswerSource, QueryContext, Selection},
    handler::{Reply, Step, Transport, evaluate_query},
    wire::{HEADER_BYTES, question_name_end},
};

/// Limit on the number of cached queries.
pub(super) const MAX_QUESTIONS: usize = 4096;
/// Limit on the size of the cache, in bytes.
pub(super) const MAX_BYTES: usize = 4 << 20;
/// Size limit of a cached query in bytes: the longest name and an EDNS record.
const MAX_QUESTION_BYTES: usize = 288;
/// Size limit of a cached message in bytes.
pub(super) const MAX_MESSAGE_BYTES: usize = 4096;
/// Minimum and maximum number of messages for a query with randomly ordered instances.
const MESSAGES: std::ops::RangeInclusive<usize> = 32..=128;
/// Number of responses per instance after which one message is replaced. Building a message then adds at most a
/// tenth to the cost of the system calls.
const ANSWERS_PER_REBUILD: usize = 8;
/// For services with more instances than messages: one message is replaced after as many responses as there
/// are instances, divided by this. Some instances then wait for their turn to come first.
const INSTANCES_PER_ANSWER: usize = 2;
/// Number of slots that remember queries seen once.
const ADMISSION_SLOTS: usize = 1024;
/// Approximate overhead of an entry in bytes, without its key and messages.
const ENTRY_BYTES: usize = 256;
/// Approximate overhead of a message in bytes.
const MESSAGE_BYTES: usize = 32;

/// The response cache of one thread. See the module documentation.
#[derive(Debug)]
pub struct DnsResponseCache {
    entries: HashMap<Arc<[u8]>, Entry>,
    /// The keys of `entries`, in the order in which they are considered for eviction.
    queue: VecDeque<Arc<[u8]>>,
    bytes: usize,
    admission_hashes: Box<[u64]>,
    hasher: RandomState,
    random: SmallRng,
    /// The last snapshot. The weak reference keeps its address from being reused.
    snapshot: Weak<State>,
    /// The permissions that cached responses were built with; `None`: no restriction.
    rights: Option<Arc<Rights>>,
    /// The number of snapshots seen so far.
    snapshot_number: u64,
    key: Vec<u8>,
    /// The service that the last query on the normal path was about.
    service: Option<SmolStr>,
    /// The instances that it has chosen from.
    selection: Option<Arc<Selection>>,
}

/// The result of [`DnsResponseCache::evaluate_query`].
#[derive(Debug)]
pub(super) enum CacheResult {
    /// The response was written from the cache.
    Hit,
    /// The result of the normal path.
    Miss(Option<Step>),
}

#[derive(Debug)]
struct Entry {
    dependencies: Rows,
    /// For further messages, if the query is about a service.
    selection: Option<Arc<Selection>>,
    /// The number of the snapshot for which the entry was last validated.
    validated_at: u64,
    messages: Vec<Box<[u8]>>,
    /// The intended number of messages.
    target_messages: usize,
    /// The number of records in random order.
    shuffled_records: usize,
    /// The position of the instance that comes first in the next message.
    first: usize,
    /// The index of the message that the next one replaces.
    oldest: usize,
    /// The number of responses until the next replacement.
    until_rebuild: usize,
    /// Whether the entry was used since it was last considered for eviction.
    is_used: bool,
    /// Counts the responses, if the query is about a service.
    tally: Option<Tally>,
    bytes: usize,
}

/// The rows that a response depends on.
#[derive(Debug)]
enum Rows {
    Service { name: SmolStr, instances: Box<[Weak<Instance>]> },
    Node { name: SmolStr, node: Weak<Node> },
    State,
}

impl Rows {
    fn new(source: AnswerSource, state: &State) -> Self {
        match source {
            AnswerSource::Service(name) => {
                Self::Service { instances: state.instances(&name).map(Arc::downgrade).collect(), name }
            }
            AnswerSource::Node(name) => {
                let node = state.node(&name).map_or_default(Arc::downgrade);
                Self::Node { name, node }
            }
            AnswerSource::State => Self::State,
        }
    }

    /// Whether `state` has the same rows. A row's address is not reused while there is a `Weak` reference to it.
    fn are_in(&self, state: &State) -> bool {
        // This also marks the topic as used.
        let is_covered = self.topic().is_some_and(|topic| state.covers(&topic));
        if !is_covered {
            return false;
        }
        match self {
            Self::Service { name, instances } => {
                state.instances(name).map(Arc::as_ptr).eq(instances.iter().map(Weak::as_ptr))
            }
            Self::Node { name, node } => state.node(name).is_some_and(|now| Arc::as_ptr(now) == node.as_ptr()),
            Self::State => false,
        }
    }

    fn topic(&self) -> Option<Topic> {
        match self {
            Self::Service { name, .. } => Some(Topic::Service(Key::new(name))),
            Self::Node { name, .. } => Some(Topic::Node(Key::new(name))),
            Self::State => None,
        }
    }

    fn bytes(&self) -> usize {
        match self {
            Self::Service { instances, .. } => mem::size_of_val(&**instances),
            Self::Node { .. } | Self::State => 0,
        }
    }
}

impl Default for DnsResponseCache {
    fn default() -> Self {
        Self::seeded(rand::random())
    }
}

impl DnsResponseCache {
    /// Creates a cache whose random orders depend on the seed only.
    pub fn seeded(seed: u64) -> Self {
        Self {
            entries: HashMap::new(),
            queue: VecDeque::new(),
            bytes: 0,
            admission_hashes: vec![0; ADMISSION_SLOTS].into_boxed_slice(),
            hasher: RandomState::new(),
            random: SmallRng::seed_from_u64(seed),
            snapshot: Weak::new(),
            rights: None,
            snapshot_number: 0,
            key: Vec::with_capacity(MAX_QUESTION_BYTES),
            service: None,
            selection: None,
        }
    }

    /// Appends the response to a UDP packet to `into`, as [`answer_packet`](super::answer_packet()) would build it.
    /// Returns false if the packet must not be answered. The settings must be the same in each call.
    pub fn answer_packet(
        &mut self,
        packet: &[u8],
        state: &Arc<State>,
        settings: &Settings,
        into: &mut Vec<u8>,
    ) -> bool {
        self.set_snapshot(state, None);
        let message = match self.evaluate_query(packet, state, settings, None, into) {
            CacheResult::Hit => return true,
            CacheResult::Miss(None) => None,
            CacheResult::Miss(Some(Step::Reply(reply))) => Some(reply.message),
            CacheResult::Miss(Some(Step::Wait(wait))) => wait.give_up(),
        };
        message.inspect(|message| into.extend_from_slice(message)).is_some()
    }

    /// Sets the current snapshot and the permissions for the following calls.
    pub(super) fn set_snapshot(&mut self, state: &Arc<State>, rights: Option<Arc<Rights>>) {
        if rights.as_deref().map(Rights::fingerprint) != self.rights.as_deref().map(Rights::fingerprint) {
            self.entries.clear();
            self.queue.clear();
            self.bytes = 0;
        }
        self.rights = rights;
        if Arc::as_ptr(state) != self.snapshot.as_ptr() {
            self.snapshot = Arc::downgrade(state);
            self.snapshot_number += 1;
        }
    }

    /// Answers a packet from the cache or, failing that, by the normal path. `state` must be the
    /// one last passed to [`Self::set_snapshot`]. Counts the lookup in `usage`.
    pub(super) fn evaluate_query(
        &mut self,
        packet: &[u8],
        state: &State,
        settings: &Settings,
        usage: Option<&Usage>,
        into: &mut Vec<u8>,
    ) -> CacheResult {
        let result = self.respond(packet, state, settings, usage, into);
        if let (CacheResult::Miss(_), Some(usage), Some(service)) = (&result, usage, &self.service) {
            usage.count(service, Interface::Dns, None);
        }
        result
    }

    fn respond(
        &mut self,
        packet: &[u8],
        state: &State,
        settings: &Settings,
        usage: Option<&Usage>,
        into: &mut Vec<u8>,
    ) -> CacheResult {
        let Some(name_end) = write_key(packet, !settings.disable_compression, &mut self.key) else {
            return CacheResult::Miss(self.build(packet, state, settings, None, None));
        };
        let Some(entry) = self.entries.get_mut(&*self.key) else {
            return self.handle_miss(packet, state, settings);
        };

        entry.is_used = true;
        if entry.validated_at != self.snapshot_number {
            if entry.dependencies.are_in(state) {
                entry.validated_at = self.snapshot_number;
            } else {
                return self.renew(packet, state, settings);
            }
        }

        let wants_more = entry.messages.len() < entry.target_messages;
        if wants_more || (entry.target_messages > 1 && entry.until_rebuild == 0) {
            return self.add_message(packet, state, settings);
        }

        entry.until_rebuild = entry.until_rebuild.saturating_sub(1);
        let index = if entry.target_messages > 1 { self.random.random_range(0..entry.messages.len()) } else { 0 };
        copy_response(&entry.messages[index], packet, name_end, into);
        if let Some((tally, usage)) = entry.tally.as_mut().zip(usage) {
            tally.count(usage);
        }
        CacheResult::Hit
    }

    /// Handles a query that is not cached.
    fn handle_miss(&mut self, packet: &[u8], state: &State, settings: &Settings) -> CacheResult {
        let step = self.build(packet, state, settings, None, None);
        if let Some(Step::Reply(reply)) = &step
            && reply.source.is_some()
            && self.admits()
        {
            let key: Arc<[u8]> = self.key.as_slice().into();
            self.queue.push_back(key.clone());
            self.bytes += ENTRY_BYTES + key.len();
            self.entries.insert(key, Entry::new(self.snapshot_number));
            return self.renew(packet, state, settings);
        }
        CacheResult::Miss(step)
    }

    /// Whether the query was seen recently. Also remembers it.
    fn admits(&mut self) -> bool {
        let hash = self.hasher.hash_one(&self.key).max(1);
        let index = usize::try_from(hash % ADMISSION_SLOTS as u64).unwrap_or_default();
        mem::replace(&mut self.admission_hashes[index], hash) == hash
    }

    /// Replaces an entry whose messages are no longer valid.
    fn renew(&mut self, packet: &[u8], state: &State, settings: &Settings) -> CacheResult {
        let first = self.random.random_range(0..usize::MAX / 2);
        let step = self.build(packet, state, settings, Some(first), None);
        let Some(entry) = self.entries.get_mut(&*self.key) else { return CacheResult::Miss(step) };

        self.bytes -= mem::take(&mut entry.bytes);
        *entry =
            Entry { first: first + 1, tally: self.service.clone().map(Tally::new), ..Entry::new(self.snapshot_number) };
        if let Some(Step::Reply(Reply { message, source: Some(source), shuffled_records, .. })) = &step
            && message.len() <= MAX_MESSAGE_BYTES
        {
            entry.dependencies = Rows::new(source.clone(), state);
            entry.selection = self.selection.take();
            entry.shuffled_records = *shuffled_records;
            entry.target_messages = target_messages(*shuffled_records);
            entry.until_rebuild = until_rebuild(*shuffled_records);
            entry.messages.push(message.as_slice().into());
            entry.bytes = entry.row_bytes() + MESSAGE_BYTES + message.len();
            self.bytes += entry.bytes;
            self.evict();
        } else {
            self.remove_entry();
        }
        CacheResult::Miss(step)
    }

    /// Adds a message to an entry, or replaces its oldest one.
    fn add_message(&mut self, packet: &[u8], state: &State, settings: &Settings) -> CacheResult {
        let mut first = None;
        let mut selection = None;
        if let Some(entry) = self.entries.get_mut(&*self.key) {
            first = Some(entry.first);
            selection.clone_from(&entry.selection);
            entry.first = entry.first.wrapping_add(1);
        }
        let step = self.build(packet, state, settings, first, selection);
        let entry = self.entries.get_mut(&*self.key);
        let (Some(entry), Some(Step::Reply(reply))) = (entry, &step) else { return CacheResult::Miss(step) };

        if reply.message.len() <= MAX_MESSAGE_BYTES {
            let message: Box<[u8]> = reply.message.as_slice().into();
            let mut added_bytes = message.len();
            let mut freed_bytes = 0;
            if entry.messages.len() < entry.target_messages {
                added_bytes += MESSAGE_BYTES;
                entry.messages.push(message);
            } else if let Some(old) = entry.messages.get_mut(entry.oldest) {
                freed_bytes = mem::replace(old, message).len();
                entry.oldest = (entry.oldest + 1) % entry.target_messages;
            }
            entry.bytes = entry.bytes + added_bytes - freed_bytes;
            self.bytes = self.bytes + added_bytes - freed_bytes;
            entry.until_rebuild = until_rebuild(entry.shuffled_records);
            self.evict();
        }
        CacheResult::Miss(step)
    }

    /// Answers by the normal path. `first` is the position of the instance that comes first.
    fn build(
        &mut self,
        packet: &[u8],
        state: &State,
        settings: &Settings,
        first: Option<usize>,
        selection: Option<Arc<Selection>>,
    ) -> Option<Step> {
        let mut context = QueryContext::new(&mut self.random, first);
        context.rights.clone_from(&self.rights);
        context.selection = selection;
        let step = evaluate_query(packet, Transport::Udp, state, settings, &mut context);
        self.service = context.service;
        self.selection = context.selection;
        step
    }

    /// Removes the entry of the current `key`.
    fn remove_entry(&mut self) {
        if let Some((key, entry)) = self.entries.remove_entry(&*self.key) {
            self.bytes -= ENTRY_BYTES + key.len() + entry.bytes;
            self.queue.retain(|queued| *queued != key);
        }
    }

    fn evict(&mut self) {
        while self.entries.len() > MAX_QUESTIONS || self.bytes > cache_bytes(MAX_BYTES) {
            let Some(key) = self.queue.pop_front() else { return };
            if self.entries.get_mut(&key).is_some_and(|entry| mem::take(&mut entry.is_used)) {
                self.queue.push_back(key);
            } else {
                let bytes = self.entries.remove(&key).map_or(0, |entry| entry.bytes);
                self.bytes -= ENTRY_BYTES + key.len() + bytes;
            }
        }
    }

    #[cfg(test)]
    pub(super) fn holds(&mut self, packet: &[u8]) -> bool {
        write_key(packet, true, &mut self.key).is_some() && self.entries.contains_key(&*self.key)
    }

    /// The number of entries and their size in bytes.
    #[cfg(test)]
    pub(super) fn size(&self) -> (usize, usize) {
        let entry_bytes = |(key, entry): (&Arc<[u8]>, &Entry)| {
            let messages: usize = entry.messages.iter().map(|message| MESSAGE_BYTES + message.len()).sum();
            ENTRY_BYTES + key.len() + entry.row_bytes() + messages
        };
        assert_eq!(self.entries.iter().map(entry_bytes).sum::<usize>(), self.bytes, "the books are wrong");
        assert_eq!(self.entries.len(), self.queue.len());
        (self.entries.len(), self.bytes)
    }
}

impl Entry {
    fn new(validated_at: u64) -> Self {
        Self {
            dependencies: Rows::State,
            selection: None,
            validated_at,
            messages: Vec::new(),
            target_messages: 1,
            shuffled_records: 0,
            first: 0,
            oldest: 0,
            until_rebuild: 0,
            is_used: true,
            tally: None,
            bytes: 0,
        }
    }

    /// The size of its references to rows.
    fn row_bytes(&self) -> usize {
        self.dependencies.bytes() + self.selection.as_ref().map_or(0, |selection| selection.bytes())
    }
}

/// The number of messages for a query. Each instance comes first in equally many of them,
/// unless there are too many instances.
fn target_messages(shuffled_records: usize) -> usize {
    let (least, most) = MESSAGES.into_inner();
    if shuffled_records < 2 { 1 } else { least.next_multiple_of(shuffled_records).min(most) }
}

/// The number of responses after which one message is replaced.
fn until_rebuild(shuffled_records: usize) -> usize {
    if shuffled_records <= *MESSAGES.end() {
        shuffled_records * ANSWERS_PER_REBUILD
    } else {
        shuffled_records / INSTANCES_PER_ANSWER
    }
}

/// Copies a message, with the ID and the letter case of the query.
fn copy_response(message: &[u8], packet: &[u8], name_end: usize, into: &mut Vec<u8>) {
    let begin = into.len();
    into.extend_from_slice(message);
    for range in [0..2, HEADER_BYTES..name_end] {
        if let (Some(to), Some(from)) = (into[begin..].get_mut(range.clone()), packet.get(range)) {
            to.copy_from_slice(from);
        }
    }
}

/// Writes the cache key of a packet: the packet without its ID, with the name in lower case if `fold` is set. Returns
/// the end of the name, or `None` if the packet is not a plain query and must not be cached.
fn write_key(packet: &[u8], fold: bool, key: &mut Vec<u8>) -> Option<usize> {
    if packet.len() > MAX_QUESTION_BYTES || packet.get(4..6)? != [0, 1] {
        return None;
    }
    let name_end = question_name_end(packet)?;

    key.clear();
    key.extend_from_slice(&packet[2..]);
    if fold {
        // This does not affect the label lengths, which are below the code of any letter.
        key[HEADER_BYTES - 2..name_end - 2].make_ascii_lowercase();
    }
    Some(name_end)
}
