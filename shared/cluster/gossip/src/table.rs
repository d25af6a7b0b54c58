//! The member table: all records by name, and the rules for conflicting names and
//! addresses. Pure: the caller passes the time.
//!
//! | received record, compared to the stored one | result |
//! |---|---|
//! | same name, address and generation | merged ([`Record::absorb`]) |
//! | same name and address, later generation | the process was restarted: replaced |
//! | same name, other address, stored one not alive | moved: replaced by an alive record, or the later of two dead |
//! | same name, other address, both alive | a conflict: rejected, and the caller reports both addresses |
//! | other name, same address | the later generation gets the address, the other process is down |
//! | other name, same address and generation | damaged: a process keeps its name, so the first known one counts |
//!
//! A record whose facts are older than the reap time is ignored, so that no peer restores a removed member.

use std::{
    cmp::Ordering,
    collections::{BTreeMap, HashMap, btree_map::Entry},
    net::SocketAddr,
    time::Duration,
};

use super::{
    identity::Identity,
    limits::MAX_MEMBERS,
    member::{DepartureFacts, INHERITED, Member, MemberStatus, Record},
};

/// The result of merging a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Merge {
    Unchanged,
    Changed,
    /// An alive member at this address has the name.
    Conflict(SocketAddr),
    /// The table is full.
    Full,
}

#[derive(Clone, Debug)]
struct TableEntry {
    record: Record,
    /// When the facts last changed, in seconds. Negative before this node's start.
    since_s: i64,
    /// The latest revision that the member has announced.
    announced_revision: u64,
}

impl TableEntry {
    /// Merges an entry with the same name and address. Returns true if the record has changed.
    fn merge(&mut self, incoming: Self) -> bool {
        match incoming.record.identity.generation.cmp(&self.record.identity.generation) {
            Ordering::Less => false,
            Ordering::Equal => {
                let facts = self.record.facts;
                let changed = self.record.absorb(&incoming.record);
                if facts != self.record.facts {
                    self.since_s = incoming.since_s;
                } else if facts == incoming.record.facts {
                    // Use the earlier time, so that all members remove the record at the same time.
                    self.since_s = self.since_s.min(incoming.since_s);
                }
                changed
            }
            Ordering::Greater => {
                *self = incoming;
                true
            }
        }
    }
}

/// The member table. See the module documentation.
#[derive(Debug)]
pub(super) struct Table {
    by_name: BTreeMap<String, TableEntry>,
    by_address: HashMap<SocketAddr, String>,
    reap_failed_after: Duration,
    reap_left_after: Duration,
    version: u64,
    /// The names of the members that changed since this was last read. Some may have been removed.
    touched: Vec<String>,
}

impl Table {
    /// Creates a table that keeps failed and left members for these times.
    pub fn new(reap_failed_after: Duration, reap_left_after: Duration) -> Self {
        Self {
            by_name: BTreeMap::new(),
            by_address: HashMap::new(),
            reap_failed_after,
            reap_left_after,
            version: 0,
            touched: Vec::new(),
        }
    }

    /// Increases with every change of [`Table::members`].
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Returns the names of the members that changed since the last call. Some may have been removed.
    pub fn take_touched(&mut self) -> Vec<String> {
        std::mem::take(&mut self.touched)
    }

    fn touch(&mut self, name: String) {
        self.version += 1;
        self.touched.push(name);
    }

    /// Merges a record, which the caller has validated ([`Record::check`]).
    pub fn merge(&mut self, incoming: Record, now: Duration) -> Merge {
        if self.is_outdated(&incoming) || self.has_another_name(&incoming) {
            return Merge::Unchanged;
        }

        let full = self.by_name.len() >= MAX_MEMBERS;
        let address = incoming.identity.address;
        let since_s = seconds(now) - i64::from(incoming.age_s);
        let fresh = TableEntry { announced_revision: incoming.revision, record: incoming.clone(), since_s };
        match self.by_name.entry(incoming.name.clone()) {
            Entry::Vacant(_) if full => return Merge::Full,
            Entry::Vacant(vacant) => {
                vacant.insert(fresh);
            }
            Entry::Occupied(mut occupied) => {
                let stored = occupied.get_mut();
                if stored.record.identity.address == address {
                    if !stored.merge(fresh) {
                        return Merge::Unchanged;
                    }
                } else if let Some(result) = compare_across_addresses(&stored.record, &incoming) {
                    return result;
                } else {
                    release(&mut self.by_address, &stored.record);
                    *stored = fresh;
                }
            }
        }

        self.take_address(&incoming.name, incoming.identity, now);
        self.touch(incoming.name);
        Merge::Changed
    }

    fn is_outdated(&self, incoming: &Record) -> bool {
        incoming.facts.down && Duration::from_secs(incoming.age_s.into()) >= self.reap_after(incoming.facts)
    }

    fn reap_after(&self, facts: DepartureFacts) -> Duration {
        if facts.leaves { self.reap_left_after } else { self.reap_failed_after }
    }

    /// Whether the same process run is known by another name. A process cannot change its name.
    fn has_another_name(&self, incoming: &Record) -> bool {
        let described = self.record_at(incoming.identity.address).filter(|stored| stored.revision != INHERITED);
        described.is_some_and(|stored| {
            stored.identity.generation == incoming.identity.generation && stored.name != incoming.name
        })
    }

    /// Assigns `address` to the later of two members that claim it. The other one is down.
    fn take_address(&mut self, name: &str, identity: Identity, now: Duration) {
        let Some(other) = self.by_address.insert(identity.address, name.to_owned()) else { return };
        if other == name {
            return;
        }

        let other_is_later =
            self.by_name.get(&other).is_some_and(|stored| stored.record.identity.order() > identity.order());
        let (displaced, holder) = if other_is_later { (name.to_owned(), other) } else { (other, name.to_owned()) };
        self.by_address.insert(identity.address, holder);
        if let Some(stored) = self.by_name.get_mut(&displaced) {
            stored.record.facts.down = true;
            stored.since_s = seconds(now);
        }
        self.touched.push(displaced);
    }

    /// Merges the failure detector's facts about an identity. Returns true if it is the stored
    /// process run and its record changed.
    pub fn observe(&mut self, identity: Identity, facts: DepartureFacts, now: Duration) -> bool {
        let Some(stored) = self.at_mut(identity.address) else { return false };
        let before = stored.record.facts;
        match stored.record.identity.generation.cmp(&identity.generation) {
            Ordering::Greater => return false,
            Ordering::Equal if !stored.record.observe(identity, facts) => return false,
            Ordering::Equal => {}
            // A later process run without a description. Its end also means the end of the stored one.
            // Store its identity: if the identity came from a damaged packet, the running process
            // learns which identity it must exceed.
            Ordering::Less if !facts.down => return false,
            Ordering::Less => {
                stored.record.identity = identity;
                stored.record.revision = INHERITED;
                stored.announced_revision = INHERITED;
                stored.record.facts.down = true;
            }
        }

        if before != stored.record.facts {
            stored.since_s = seconds(now);
        }
        let name = stored.record.name.clone();
        self.touch(name);
        true
    }

    /// Records that the owner of `identity` has announced this revision of its tags. Returns true if it is new.
    pub fn notice(&mut self, identity: Identity, revision: u64) -> bool {
        let Some(stored) = self.at_mut(identity.address) else { return false };
        let is_new = stored.record.identity.generation == identity.generation && revision > stored.announced_revision;
        if is_new {
            stored.announced_revision = revision;
        }
        is_new
    }

    /// Whether the latest announced description of the process at this address is stored.
    pub fn describes(&self, identity: Identity) -> bool {
        self.at(identity.address).is_some_and(|stored| {
            let Record { identity: Identity { generation, .. }, revision, .. } = stored.record;
            generation >= identity.generation && revision != INHERITED && revision >= stored.announced_revision
        })
    }

    /// Replaces this node's own record without comparing it.
    pub fn set_own(&mut self, record: Record, now: Duration) {
        if let Some(stored) = self.by_name.get(&record.name) {
            release(&mut self.by_address, &stored.record);
        }
        let name = record.name.clone();
        let identity = record.identity;
        self.by_name
            .insert(name.clone(), TableEntry { announced_revision: record.revision, record, since_s: seconds(now) });
        self.take_address(&name, identity, now);
        self.touch(name);
    }

    /// Removes members other than `own` that have been down for longer than the reap time.
    pub fn reap(&mut self, own: &str, now: Duration) {
        let before = self.by_name.len();
        let failed = seconds(self.reap_failed_after);
        let left = seconds(self.reap_left_after);
        let Self { by_name, touched, .. } = self;
        by_name.retain(|name, stored| {
            let facts = stored.record.facts;
            let reap_after = if facts.leaves { left } else { failed };
            let stays = name == own || !facts.down || seconds(now) - stored.since_s < reap_after;
            if !stays {
                touched.push(name.clone());
            }
            stays
        });
        if self.by_name.len() != before {
            self.by_address.retain(|_, name| self.by_name.contains_key(name));
            self.version += 1;
        }
    }

    pub fn record(&self, name: &str) -> Option<&Record> {
        self.by_name.get(name).map(|stored| &stored.record)
    }

    /// How long ago the member at this address has failed; for an unknown address, how long this node has run. `None`
    /// if the member is alive or has left.
    pub fn silent_for(&self, address: SocketAddr, now: Duration) -> Option<Duration> {
        let Some(stored) = self.at(address) else {
            return Some(now);
        };
        let silence_s = u64::try_from(seconds(now) - stored.since_s).unwrap_or_default();
        (stored.record.facts.down && !stored.record.facts.leaves).then_some(Duration::from_secs(silence_s))
    }

    /// The record of the member that has this address.
    pub fn record_at(&self, address: SocketAddr) -> Option<&Record> {
        self.at(address).map(|stored| &stored.record)
    }

    /// All records, including those of pruned members.
    pub fn all(&self) -> impl Iterator<Item = &Record> {
        self.by_name.values().map(|stored| &stored.record)
    }

    /// Removes the record of this run of a process.
    pub fn remove(&mut self, identity: Identity) {
        let is_it = |record: &&Record| {
            (record.identity.address, record.identity.generation) == (identity.address, identity.generation)
        };
        let name = self.all().find(is_it).map(|record| record.name.clone());
        if let Some((name, stored)) = name.and_then(|name| self.by_name.remove_entry(&name)) {
            release(&mut self.by_address, &stored.record);
            self.touch(name);
        }
    }

    /// The records with this value of a tag.
    pub fn tagged<'table>(&'table self, tag: &'table str, value: &'table str) -> impl Iterator<Item = &'table Record> {
        self.all().filter(move |record| record.tags.get(tag).is_some_and(|stored| stored == value))
    }

    /// The facts about exactly this identity.
    pub fn facts(&self, identity: Identity) -> Option<DepartureFacts> {
        self.at(identity.address).filter(|stored| stored.record.identity == identity).map(|stored| stored.record.facts)
    }

    /// All records with their current age, for sending.
    pub fn records(&self, now: Duration) -> impl Iterator<Item = Record> + '_ {
        self.by_name.values().map(move |stored| {
            let age_s = (seconds(now) - stored.since_s).clamp(0, u32::MAX.into());
            let age_s = u32::try_from(age_s).unwrap_or(u32::MAX);
            Record { age_s, ..stored.record.clone() }
        })
    }

    /// Whether a member has this address.
    pub fn has_address(&self, address: SocketAddr) -> bool {
        self.by_address.contains_key(&address)
    }

    /// Whether exactly this identity is stored and not down.
    pub fn is_up(&self, identity: Identity) -> bool {
        self.facts(identity).is_some_and(|facts| !facts.down)
    }

    /// Name, address and status of all visible members, sorted by name.
    pub fn statuses(&self) -> impl Iterator<Item = (&str, SocketAddr, MemberStatus)> {
        let visible = self.by_name.values().map(|stored| &stored.record).filter(|record| !record.facts.pruned);
        visible.map(|record| (record.name.as_str(), record.identity.address, record.facts.status()))
    }

    /// All visible members, sorted by name.
    pub fn members(&self) -> impl Iterator<Item = Member> + '_ {
        self.by_name.values().filter(|stored| !stored.record.facts.pruned).map(|stored| stored.record.member())
    }

    /// As [`Table::members`], including pruned members, which have the status `left`.
    pub fn known(&self) -> impl Iterator<Item = Member> + '_ {
        self.by_name.values().map(|stored| stored.record.member())
    }

    /// The addresses of all visible members with this status.
    pub fn addresses(&self, status: MemberStatus) -> impl Iterator<Item = SocketAddr> + '_ {
        self.by_name
            .values()
            .filter(move |stored| stored.record.facts.status() == status && !stored.record.facts.pruned)
            .map(|stored| stored.record.identity.address)
    }

    fn at(&self, address: SocketAddr) -> Option<&TableEntry> {
        self.by_name.get(self.by_address.get(&address)?)
    }

    fn at_mut(&mut self, address: SocketAddr) -> Option<&mut TableEntry> {
        self.by_name.get_mut(self.by_address.get(&address)?)
    }
}

/// Releases the address of `record`, unless another name has taken it over.
fn release(by_address: &mut HashMap<SocketAddr, String>, record: &Record) {
    if by_address.get(&record.identity.address) == Some(&record.name) {
        by_address.remove(&record.identity.address);
    }
}

fn seconds(time: Duration) -> i64 {
    i64::try_from(time.as_secs()).unwrap_or(i64::MAX)
}

/// Compares two records with the same name at different addresses. Returns `None` if the
/// received one replaces the stored one.
fn compare_across_addresses(stored: &Record, incoming: &Record) -> Option<Merge> {
    match (stored.facts.status(), incoming.facts.down) {
        (MemberStatus::Alive, true) => Some(Merge::Unchanged),
        (MemberStatus::Alive, false) => Some(Merge::Conflict(stored.identity.address)),
        (_, false) => None,
        (_, true) => (incoming.identity.generation <= stored.identity.generation).then_some(Merge::Unchanged),
    }
}

#[cfg(test)]
#[path = "table_tests.rs"]
mod tests;
