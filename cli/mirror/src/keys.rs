//! Keys with their flags and values.
//!
//! They are written with check-and-set, so a concurrent change is never overwritten, and in transactions that note their
//! number ([`super::fence`]), so it is always known which were executed. [`super::locks`] describes locks.

use std::{collections::BTreeSet, mem, sync::Arc};

use anyhow::Context;
use base64::{Engine, prelude::BASE64_STANDARD};
use lictor_api_client::keys::{Entry, path};
use lictor_base::{error_phrases, path_names::fits_in_path};
use parking_lot::Mutex;
use serde::Serialize;
use serde_json::{Value, json};

use super::{
    domain::{BATCH_MAX_BYTES, Batch, Change, Domain, Equivalence, Outcome, Rules, UnwrittenItem},
    fence::{Fence, Previous},
    item::{Item, Items, Lock},
    locks,
    merge::{Memory, Rule},
    node::{self, Remaining},
    registry::{Registry, refusal},
    side::{Pair, Side},
    subtrees::{self, Indexes},
};
use crate::memory::{journal::Journal, lineage::Lineages};

pub struct Keys {
    fence: Arc<Fence>,
    /// The sides that the mirror writes to.
    targets: &'static [Side],
    /// The mirror's sessions, as they were last read.
    sessions: Pair<Mutex<BTreeSet<String>>>,
    /// The indexes of the keys, as they were last read.
    indexes: Pair<Mutex<Indexes>>,
    /// The number of the last executed batch according to the fence, until the journal has the results.
    executed: Pair<Mutex<Option<u64>>>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Content<'a> {
    flags: u64,
    value: &'a str,
}

impl Keys {
    /// Uses this fence for writes.
    pub fn new(fence: Arc<Fence>, targets: &'static [Side]) -> Self {
        Self { fence, targets, sessions: Pair::default(), indexes: Pair::default(), executed: Pair::default() }
    }

    /// Reads the keys whose locks the mirror holds in a registry.
    pub async fn locked_by_mirror(registry: &Registry) -> anyhow::Result<Items> {
        // Reads do not use the fence.
        let mut keys = Self::new(Arc::new(Fence::new(String::new())), &[]).read(registry).await?;
        keys.retain(|_, item| item.lock == Lock::Mirror);
        Ok(keys)
    }

    /// A session of the mirror on one side, created if none is known.
    async fn own_session(&self, registry: &Registry) -> anyhow::Result<String> {
        let known = self.sessions[registry.side].lock().first().cloned();
        if let Some(session) = known {
            return Ok(session);
        }
        node::register(registry).await?;
        let session = locks::create_session(registry).await?;
        self.sessions[registry.side].lock().insert(session.clone());
        Ok(session)
    }

    /// Whether `move-locks` has moved the lock since the items were read.
    async fn is_moved(&self, batch: &Batch<'_>, key: &str) -> anyhow::Result<bool> {
        let home = &batch.registries[batch.to.other()];
        let row = home.key(key).await?;
        Ok(locks::own_holder(home, row.as_ref()).await?.is_some())
    }

    async fn operations(&self, batch: &Batch<'_>, change: &Change<'_>) -> anyhow::Result<Vec<Value>> {
        let index: u64 = change.present.map_or(Ok(0), |item| item.handle.parse())?;
        let lock = change.present.map_or(Lock::Unused, |item| item.lock);
        let content = match change.wanted {
            Some(item) => item.content.clone(),
            None if lock == Lock::Mirror || change.locks => locks::without_value(change.present),
            None => return Ok(vec![json!({"KV": {"Verb": "delete-cas", "Key": change.name, "Index": index}})]),
        };
        let content: Value = serde_json::from_str(&content)?;

        if !change.locks {
            return Ok(vec![json!({"KV": {
                "Verb": "cas", "Key": change.name, "Value": content["Value"], "Flags": content["Flags"], "Index": index,
            }})]);
        }
        let session = self.own_session(batch.target()).await?;
        Ok(locks::acquire(change.name, &content, &session, lock == Lock::Held))
    }

    /// Writes a value that may be too long for a transaction with the fence.
    async fn write_alone(&self, batch: &Batch<'_>, change: &Change<'_>, item: &Item) -> anyhow::Result<Outcome> {
        let refused = |reason| Ok(Outcome::Written(vec![UnwrittenItem { name: change.name.into(), reason }]));
        let to = batch.target();
        let written = if fits_in_path(change.name) {
            put(to, change, item).await
        } else {
            // Only a transaction can have created this key, so the value fits in one.
            match to.transact(&self.operations(batch, change).await?).await {
                Ok(executed) => match executed.failure() {
                    Some(reason) if !error_phrases::is_conflict(reason) => return refused(Some(reason.into())),
                    failure => Ok(failure.is_none()),
                },
                Err(error) => Err(error),
            }
        };

        match written {
            Ok(true) => Ok(Outcome::Written(Vec::new())),
            Ok(false) => refused(None),
            Err(error) => match error.downcast_ref().and_then(refusal) {
                Some(reason) => refused(Some(reason)),
                None => Err(error),
            },
        }
    }
}

/// Writes a key without a transaction. Returns false if it has changed since it was read.
async fn put(to: &Registry, change: &Change<'_>, item: &Item) -> anyhow::Result<bool> {
    let fields = item.fields();
    let value = BASE64_STANDARD.decode(fields.get("Value").and_then(Value::as_str).unwrap_or_default())?;
    let index = change.present.map_or("0", |present| present.handle.as_str());
    let flags = fields.get("Flags").map_or_default(Value::to_string);

    let query = path(change.name).pair("cas", index).pair("flags", &flags);
    Ok(to.put_bytes(query, value).await?.trim_ascii() == b"true")
}

impl Domain for Keys {
    const NAME: &'static str = "keys";
    const WATCHED: &'static str = "/v1/kv/?keys&separator=/";
    /// Consul executes up to 64 operations, of which the fence needs one.
    const BATCH: usize = 63;

    async fn read(&self, registry: &Registry) -> anyhow::Result<Items> {
        self.read_again(registry, Items::new()).await
    }

    async fn read_again(&self, registry: &Registry, former: Items) -> anyhow::Result<Items> {
        let sessions = locks::sessions(registry).await?;
        let mut indexes = mem::take(&mut *self.indexes[registry.side].lock());
        if sessions != *self.sessions[registry.side].lock() {
            // The mirror's locks look different now.
            indexes.clear();
        }

        let item = |row: &Entry| item(row, &sessions);
        let items = subtrees::read(registry, former, &mut indexes, item).await?;
        *self.indexes[registry.side].lock() = indexes;
        *self.sessions[registry.side].lock() = sessions;
        Ok(items)
    }

    fn rules<'a>(&'a self, _seen: &'a Pair<Items>, default_rule: Rule) -> Rules<'a> {
        let both_ways = self.targets.contains(&Side::Consul);
        Box::new(move |name, item| locks::rule(name, item, both_ways).unwrap_or(default_rule))
    }

    /// An empty key can stand for a deleted lock of the other side.
    fn equivalence<'a>(&'a self, seen: &'a Pair<Items>) -> Equivalence<'a> {
        Box::new(|name| {
            Side::BOTH.into_iter().any(|side| {
                let locked = seen[side].get(name).filter(|item| item.lock == Lock::Mirror);
                let is_empty = locked.is_some_and(|item| item.content == locks::without_value(locked));
                is_empty && !seen[side.other()].contains_key(name)
            })
        })
    }

    /// The locks that the mirror is about to acquire here.
    fn remaining(&self, seen: &Pair<Items>) -> Vec<Remaining> {
        let both_ways = self.targets.contains(&Side::Consul);
        let used = seen.consul.iter().filter(|(_, item)| item.lock != Lock::Unused);
        let unguarded = used.filter(|(name, item)| {
            let both = Pair { consul: Some(*item), lictor: seen.lictor.get(*name) };
            locks::rule(name, &both, both_ways) == Some(Rule::Lock(Side::Lictor))
        });
        unguarded.map(|(name, _)| Remaining::Lock(name.clone())).collect()
    }

    async fn restart(&self, registries: &Pair<Registry>, _lineages: &Lineages) -> anyhow::Result<()> {
        for side in self.targets {
            self.fence.release(&registries[*side]).await?;
        }
        Ok(())
    }

    async fn prepare(&self, registries: &Pair<Registry>, journal: &mut Journal) -> anyhow::Result<()> {
        for registry in self.targets.iter().map(|side| &registries[*side]) {
            if self.fence.is_claimed(registry) {
                continue;
            }
            let previous = self.fence.claim(registry).await?;
            *self.executed[registry.side].lock() = match previous {
                Previous::Own(executed) => Some(executed),
                Previous::Foreign => journal.forget().map(|()| None)?,
            };
        }
        Ok(())
    }

    /// The results are synced together with the next batch, whose number may repeat that of a failed write.
    fn resolve_interrupted_writes(&self, journal: &mut Journal) {
        for side in Side::BOTH {
            if let Some(executed) = self.executed[side].lock().take() {
                resolve_intents(journal, side, executed);
            }
        }
    }

    fn next_batch_number(&self, to: &Registry, changes: &[Change<'_>]) -> u64 {
        if too_long(changes).is_some() { 0 } else { self.fence.next(to) }
    }

    async fn write(&self, batch: &Batch<'_>) -> anyhow::Result<Outcome> {
        if let Some((change, item)) = too_long(batch.changes) {
            return self.write_alone(batch, change, item).await;
        }

        let mut operations = Vec::new();
        // The first operation of the transaction is that of the fence.
        let mut change_of_operation = vec![0];
        for (number, change) in batch.changes.iter().enumerate() {
            if change.locks && self.is_moved(batch, change.name).await? {
                return Ok(Outcome::Aborted(vec![UnwrittenItem { name: change.name.into(), reason: None }]));
            }
            let of_change = self.operations(batch, change).await?;
            change_of_operation.extend(of_change.iter().map(|_| number));
            operations.extend(of_change);
        }

        let answer = self.fence.transact(batch.target(), batch.number, operations).await?;
        let errors = answer.errors.unwrap_or_default();
        if errors.is_empty() {
            return Ok(Outcome::Written(Vec::new()));
        }

        let refusals = errors.into_iter().map(|error| {
            let change = change_of_operation.get(error.op_index).and_then(|number| batch.changes.get(*number));
            let is_conflict = error_phrases::is_conflict(&error.what);
            let name = change.context("invalid response from /v1/txn: an error without an operation")?.name.into();
            Ok(UnwrittenItem { name, reason: (!is_conflict).then_some(error.what) })
        });
        Ok(Outcome::Aborted(refusals.collect::<anyhow::Result<_>>()?))
    }
}

/// The only change of a batch, if its value is too long for a transaction.
fn too_long<'a, 'b>(changes: &'a [Change<'b>]) -> Option<(&'a Change<'b>, &'b Item)> {
    match changes {
        [change @ Change { wanted: Some(item), locks: false, .. }] if item.content.len() > BATCH_MAX_BYTES => {
            Some((change, item))
        }
        _ => None,
    }
}

fn item(row: &Entry, own_sessions: &BTreeSet<String>) -> anyhow::Result<Item> {
    let lock = match row.session.as_deref() {
        Some(session) if own_sessions.contains(session) => Lock::Mirror,
        Some(session) if !session.is_empty() => Lock::Held,
        _ if row.lock_index > 0 => Lock::Free,
        _ => Lock::Unused,
    };
    // The end of a restored session changes its locks, too.
    let index = if lock == Lock::Free { row.create_index } else { row.modify_index };
    let content = serde_json::to_string(&Content { flags: row.flags, value: row.encoded() })?;
    Ok(Item { handle: row.modify_index.to_string(), index, lock, ..Item::of(content) })
}

/// Replaces the intended writes to one side by their results: those up to the number `executed` were executed.
fn resolve_intents(journal: &mut Journal, side: Side, executed: u64) {
    let written = journal.items().filter_map(|(name, memory)| match memory {
        Memory::Writing(write) if write.to == side && write.number > 0 => {
            let before = memory.outdated().map_or(Memory::Agreed(write.agreed), Memory::Outdated);
            Some((name.to_owned(), if write.number <= executed { Memory::Agreed(write.after) } else { before }))
        }
        _ => None,
    });
    for (name, memory) in written.collect::<Vec<_>>() {
        journal.set(&name, memory);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn content_of_a_key_without_a_value() {
        let row: Entry = serde_json::from_str(r#"{"Key": "a", "Flags": 0, "Value": null, "ModifyIndex": 7}"#).unwrap();
        let item = item(&row, &BTreeSet::new()).unwrap();
        assert_eq!((item.content.as_str(), item.handle.as_str()), (r#"{"Flags":0,"Value":""}"#, "7"));
    }
}
