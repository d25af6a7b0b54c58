//! The tables of keys and locks, and the implementation of each [`KeyCommand`]. `tombstones` has the indexes of keys and prefixes.
//!
//! **A large tree** is deleted as a whole: its keys get no tombstones. Its rows leave the database with the next commit (`keys::rows`).
//!
//! **Lock delays** (a lock lost with its session cannot be acquired for a while) expire by the timestamps of commands.
//!
//! Keys are never part of a [`super::Change`]: sidecars do not hold them, and servers apply the commands.

pub(super) mod expiring;
pub(super) mod rows;
mod tombstones;

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use imbl::OrdSet;
use lictor_base::time::Time;
use smol_str::SmolStr;
use uuid::Uuid;

use self::{expiring::Expiring, rows::KeyRows};
use super::{State, StateWithKeys, StoredKeys, Topic, apply::Changes};
use crate::{
    command::{KeyCommand, KeyEntry, Refusal},
    model::{
        Behavior, Index, KeyValue, Session,
        timeline::{KeyOperation, Scope},
    },
    state::replay::Rule,
};

/// Limit on the remembered deletions, and on the lock delays. The oldest ones are removed first.
const MAX_REMEMBERED: usize = 1 << 18;
/// Limit on the expired entries that one command removes, to bound its duration.
const MAX_EXPIRED_PER_COMMAND: usize = 256;
/// A tree with more keys is deleted as a whole. All servers must use the same number.
pub(super) const MAX_DELETED_ONE_BY_ONE: usize = 64;

/// A key that a session has locked.
pub type HeldLock = (Uuid, SmolStr);

#[derive(Clone, Debug, Default)]
pub(super) struct Keys {
    pub rows: KeyRows,
    /// The keys that each session has locked.
    pub held: OrdSet<HeldLock>,
    /// The deleted keys and their folders, with the indexes of their deletion.
    pub tombstones: Expiring<Index>,
    /// The locks that cannot be acquired yet.
    pub delays: Expiring<()>,
    /// The index of the last change of any key.
    pub index: Index,
    /// The index of the latest deletion whose folder is not remembered.
    pub forgotten: Index,
}

impl Keys {
    /// The remembered deletions: key, index and expiry time.
    pub fn tombstones(&self) -> impl Iterator<Item = (&SmolStr, Index, Time)> {
        self.tombstones.iter().map(|(key, (due, index))| (key, *index, *due))
    }

    /// The lock delays: key and expiry time.
    pub fn delays(&self) -> impl Iterator<Item = (&SmolStr, Time)> {
        self.delays.iter().map(|(key, (due, ()))| (key, *due))
    }

    /// Inserts a row unchanged, at this index of the state. `former_holder` is the session that has locked the key so
    /// far.
    pub fn put(&mut self, row: Arc<KeyValue>, former_holder: Option<Uuid>, at: Index) {
        if row.session != former_holder {
            self.held.extend(row.session.map(|session| (session, row.key.clone())));
            former_holder.map(|session| self.held.remove(&(session, row.key.clone())));
        }
        self.rows.insert(row, at);
    }

    pub fn put_tombstone(&mut self, key: SmolStr, index: Index, due: Time) {
        self.tombstones.insert(key, due, index);
    }

    pub fn put_delay(&mut self, key: SmolStr, due: Time) {
        self.delays.insert(key, due, ());
    }
}

impl StateWithKeys {
    /// The key with exactly this name.
    pub fn key(&self, key: &str) -> Option<Arc<KeyValue>> {
        self.keys.rows.get(key)
    }

    /// All keys that start with `prefix`, in byte order.
    pub fn keys_below<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = Arc<KeyValue>> + 'a {
        self.keys.rows.below(prefix)
    }

    /// As [`Self::keys_below`], from `start` on, which must not sort before the prefix.
    pub fn keys_from<'a>(&'a self, prefix: &'a str, start: &'a str) -> impl Iterator<Item = Arc<KeyValue>> + 'a {
        self.keys.rows.scan(prefix, start)
    }

    /// The names of [`Self::keys_from`]. Decodes no values.
    pub fn key_names_from<'a>(&'a self, prefix: &'a str, start: &'a str) -> impl Iterator<Item = SmolStr> + 'a {
        self.keys.rows.scan(prefix, start)
    }

    /// Uses the keys in a database that has those of this state at the index `at`, and keeps only later changes in
    /// memory. Returns false, and keeps the keys, if all of them were replaced after that, or the state is older. Does
    /// the same for the timeline ([`Self::has_stored_timeline`]).
    pub fn store_keys(&mut self, stored: &Arc<dyn StoredKeys>, at: Index) -> bool {
        if at > self.index {
            return false;
        }
        self.timeline.logs.store(stored.clone(), at);
        self.keys.rows.store(stored, at)
    }

    /// The most disk space that it costs to keep this state, in bytes. It grows with each commit of the database.
    pub fn pinned_bytes(&self) -> u64 {
        self.keys.rows.pinned_bytes()
    }

    /// The estimated memory of the keys and entries of the timeline that are newer than the last [`Self::store_keys`],
    /// in bytes.
    pub fn changed_key_bytes(&self) -> usize {
        self.keys.rows.changed_bytes + self.timeline.logs.memory()
    }

    /// The prefixes of the trees deleted as a whole since the last [`Self::store_keys`]. A database must remove
    /// their rows before it writes the [`Self::edits`].
    pub fn deleted_trees(&self) -> impl Iterator<Item = &SmolStr> {
        self.keys.rows.deleted_trees.keys()
    }

    /// Adds the locks that sessions hold to a state loaded without its keys.
    pub fn load_locks(&mut self, locks: impl IntoIterator<Item = HeldLock>) {
        self.keys.held = locks.into_iter().collect();
    }

    /// Removes all keys and locks, to find the edits of a database without keys.
    pub fn forget_keys(&mut self) {
        self.keys.rows = KeyRows::default();
        self.keys.held = OrdSet::new();
    }
}

impl State {
    /// Removes expired tombstones and lock delays.
    pub(super) fn expire_keys(&mut self, now: Time) {
        self.expire_tombstones(now);
        self.keys.delays.forget(now, MAX_EXPIRED_PER_COMMAND, MAX_REMEMBERED);
    }

    /// Whether a lock delay prevents acquiring the key at `now`.
    pub(super) fn is_lock_delayed(&self, key: &SmolStr, now: Time) -> bool {
        self.keys.delays.get(key).is_some_and(|(until, ())| *until > now)
    }

    /// Executes a command. Returns false if a condition does not hold.
    pub(super) fn write_key(&mut self, command: &KeyCommand, changes: &mut Changes) -> Result<bool, Refusal> {
        match command {
            KeyCommand::Set(entry) => self.put_entry(entry, None, changes),
            KeyCommand::Cas(entry, expected) => {
                let current = self.keys.rows.get(&entry.key).map_or(Index(0), |row| row.modify_index);
                if current != *expected {
                    return Ok(false);
                }
                self.put_entry(entry, None, changes);
            }
            KeyCommand::Acquire(entry, session) => return self.acquire(entry, *session, changes),
            KeyCommand::Release(entry, session) => {
                let Some(old) = self.keys.rows.get(&entry.key).filter(|old| old.session == Some(*session)) else {
                    return Ok(false);
                };
                let lock = Lock { session: None, lock_index: old.lock_index };
                self.put_entry(entry, Some(lock), changes);
            }
            KeyCommand::Delete(key) => self.delete_key(key, KeyOperation::Delete, changes),
            KeyCommand::DeleteCas(key, expected) => {
                if self.keys.rows.get(key).is_some_and(|row| row.modify_index != *expected) {
                    return Ok(false);
                }
                self.delete_key(key, KeyOperation::Delete, changes);
            }
            KeyCommand::DeleteTree(prefix) => self.delete_tree(prefix, changes),
        }
        Ok(true)
    }

    fn acquire(&mut self, entry: &KeyEntry, session: Uuid, changes: &mut Changes) -> Result<bool, Refusal> {
        if self.session(session).is_none() {
            return Err(Refusal::NoSession(session));
        }

        let old = self.keys.rows.get(&entry.key);
        let holder = old.as_ref().and_then(|old| old.session);
        let lock_index = old.map_or(0, |old| old.lock_index);
        let lock = match holder {
            Some(holder) if holder != session => return Ok(false),
            Some(_) => Lock { session: Some(session), lock_index },
            None if self.is_lock_delayed(&entry.key, changes.time) => return Ok(false),
            None => Lock { session: Some(session), lock_index: lock_index + 1 },
        };
        self.put_entry(entry, Some(lock), changes);
        Ok(true)
    }

    /// Writes a key. Without a `lock`, the lock holder stays the same and the lock index is reset, as in Consul.
    fn put_entry(&mut self, entry: &KeyEntry, lock: Option<Lock>, changes: &mut Changes) {
        let old = self.keys.rows.get(&entry.key);
        let former_holder = old.as_ref().and_then(|old| old.session);
        let lock = lock.unwrap_or(Lock { session: former_holder, lock_index: 0 });
        let mut row = KeyValue {
            key: entry.key.clone(),
            // Copy the value, because the command's bytes may be a small part of a large buffer.
            value: Bytes::copy_from_slice(&entry.value),
            flags: entry.flags,
            session: lock.session,
            lock_index: lock.lock_index,
            create_index: self.index,
            modify_index: self.index,
        };

        if let Some(old) = &old {
            row.create_index = old.create_index;
            let unchanged = KeyValue { modify_index: old.modify_index, ..row.clone() };
            if unchanged == **old {
                return;
            }
        }
        self.put_key(row, old, changes);
    }

    fn put_key(&mut self, row: KeyValue, old: Option<Arc<KeyValue>>, changes: &mut Changes) {
        let former_holder = old.as_ref().and_then(|old| old.session);
        let operation = match (former_holder, row.session) {
            (None, Some(_)) => KeyOperation::Lock,
            (Some(_), None) => KeyOperation::Unlock,
            _ if old.is_some() => KeyOperation::Update,
            _ => KeyOperation::Create,
        };

        self.record_key(&row.key, operation, old, changes);
        self.keys.index = self.index;
        changes.touched.insert(Topic::Key(row.key.clone()));
        self.remove_tombstone(&row.key);
        self.keys.put(Arc::new(row), former_holder, self.index);
    }

    fn delete_key(&mut self, key: &SmolStr, operation: KeyOperation, changes: &mut Changes) {
        let Some(old) = self.keys.rows.get(key) else { return };
        self.note_deletion(&Scope::key(key.clone()));
        self.record_key(key, operation, Some(old.clone()), changes);

        self.keys.rows.remove(key, self.index);
        if let Some(session) = old.session {
            self.keys.held.remove(&(session, key.clone()));
        }
        self.add_tombstone(key.clone(), changes.time);
        self.keys.index = self.index;
        changes.touched.insert(Topic::Key(key.clone()));
    }

    fn delete_tree(&mut self, prefix: &SmolStr, changes: &mut Changes) {
        let limit = if self.predates(Rule::WholeTreeDeletion) { usize::MAX } else { MAX_DELETED_ONE_BY_ONE };
        let keys: Vec<_> = self.keys.rows.names_below(prefix).take(limit.saturating_add(1)).collect();
        if keys.len() <= limit {
            // The timeline is read backwards, and then has them in their order.
            return keys.iter().rev().for_each(|key| self.delete_key(key, KeyOperation::DeleteTree, changes));
        }

        self.note_deletion(&Scope::prefix(prefix.clone()));
        self.record_tree(prefix, changes);
        self.keys.rows.remove_tree(prefix, self.index);
        let locks = self.keys.held.iter().filter(|(_, key)| key.starts_with(prefix.as_str()));
        for lock in locks.cloned().collect::<Vec<_>>() {
            self.keys.held.remove(&lock);
        }
        self.keys.index = self.index;
        self.add_tree_tombstone(prefix, changes.time);
        changes.touched.insert(Topic::Prefix(prefix.clone()));
    }

    /// Releases or deletes the keys that an ended session has locked.
    pub(super) fn release_session_keys(&mut self, session: &Session, changes: &mut Changes) {
        let held = self.keys.held.range((session.id, SmolStr::default())..);
        let keys: Vec<_> = held.take_while(|(id, _)| *id == session.id).map(|(_, key)| key.clone()).collect();
        for key in keys {
            match session.behavior {
                Behavior::Delete => self.delete_key(&key, KeyOperation::Delete, changes),
                Behavior::Release => {
                    let Some(old) = self.keys.rows.get(&key) else { continue };
                    let row = KeyValue { session: None, modify_index: self.index, ..(*old).clone() };
                    self.put_key(row, Some(old), changes);
                }
            }
            if !session.lock_delay.is_zero() {
                self.keys.put_delay(key, time_after(changes.time, session.lock_delay));
            }
        }
    }
}

/// The lock holder after a write.
struct Lock {
    session: Option<Uuid>,
    lock_index: u64,
}

pub(super) fn time_after(time: Time, span: Duration) -> Time {
    Time(time.0.saturating_add(u64::try_from(span.as_millis()).unwrap_or(u64::MAX)))
}
