//! Which leaves an agent keeps: one for each name, in any letter case.
//!
//! A row counts against the share of the token that has created it, its *owner*. An owner at its limit gives up a leaf that only it
//! has read, or is refused. So no token removes a leaf that is followed, or that another token uses.

use std::{collections::HashMap, sync::Arc, time::Duration};

use lictor_net::limits::{Capacity, Claimant, Lease};
use lictor_registry::model::Key;
use lictor_telemetry::metrics::ExceededLimit;
use tokio::time::Instant;
use uuid::Uuid;

use crate::{Leaf, LeafError, leaves::Slot};

const MAX_LEAVES: usize = 4096;
const MAX_LEAVES_OF_TOKEN: usize = MAX_LEAVES / 4;
/// In a full table, any token may replace a leaf that nobody has read for this long. Otherwise those of ended jobs would block new
/// services for their whole life.
const ABANDONED_AFTER: Duration = Duration::from_hours(24);

pub(crate) struct Table {
    rows: HashMap<Key, Row>,
    room: Capacity,
    /// The leaves that have left the table, and whose files must go.
    removed: Vec<Arc<Leaf>>,
}

struct Row {
    slot: Arc<Slot>,
    /// Whether another token than the owner has read it.
    is_shared: bool,
    last_read: Instant,
    /// `None` for a stored leaf beyond its owner's share.
    lease: Option<Lease>,
}

impl Row {
    /// Whether it is neither followed nor being signed. A new leaf without a row would have a file that nothing removes.
    fn is_idle(&self) -> bool {
        Arc::strong_count(&self.slot) == 1
    }
}

impl Table {
    pub fn new(mut stored: Vec<Leaf>) -> Self {
        let room = Capacity::new(ExceededLimit::MeshLeaves, MAX_LEAVES, MAX_LEAVES_OF_TOKEN);
        let mut table = Self { rows: HashMap::new(), room, removed: Vec::new() };
        // Of several spellings, the newest stays.
        stored.sort_by_key(|leaf| leaf.certificate.valid_before);
        for leaf in stored {
            let key = Key::new(&leaf.service);
            table.remove(&key);
            let lease = table.take_room(leaf.owner);
            table.insert(key, Slot::stored(leaf), lease);
        }
        table
    }

    /// The slot of a service, for the token with this accessor ID. Its row stays while the slot is held.
    ///
    /// # Errors
    /// The name is new, and the token can make no room for it.
    pub fn read(&mut self, service: &str, reader: Option<Uuid>) -> Result<Arc<Slot>, LeafError> {
        let key = Key::new(service);
        if let Some(row) = self.rows.get_mut(&key) {
            row.last_read = Instant::now();
            row.is_shared |= row.slot.owner != reader;
            return Ok(row.slot.clone());
        }

        let lease = match self.take_room(reader) {
            Some(lease) => Some(lease),
            None => self.make_room(reader).ok_or_else(|| no_room(service))?,
        };
        Ok(self.insert(key, Slot::empty(reader), lease))
    }

    pub fn get(&self, service: &str) -> Option<Arc<Slot>> {
        Some(self.rows.get(&Key::new(service))?.slot.clone())
    }

    pub fn slots(&self) -> impl Iterator<Item = &Arc<Slot>> {
        self.rows.values().map(|row| &row.slot)
    }

    /// Removes the rows for which `has_ended` holds. It also learns whether the row is idle.
    pub fn remove_ended(&mut self, has_ended: impl Fn(&Slot, bool) -> bool) {
        let ended = self.rows.extract_if(|_, row| has_ended(&row.slot, row.is_idle()));
        self.removed.extend(ended.filter_map(|(_, row)| row.slot.leaf()));
    }

    /// The leaves that have been removed since the last call.
    pub fn take_removed(&mut self) -> Vec<Arc<Leaf>> {
        std::mem::take(&mut self.removed)
    }

    fn take_room(&self, owner: Option<Uuid>) -> Option<Lease> {
        self.room.take_if_free(Claimant::client(None).part(owner), 1)
    }

    /// Removes a row, and returns the lease for its successor.
    fn make_room(&mut self, reader: Option<Uuid>) -> Option<Option<Lease>> {
        if let Some(own) = self.least_needed(|row| row.slot.owner == reader && !row.is_shared) {
            return self.remove(&own).map(|row| row.lease);
        }
        if self.room.used() < MAX_LEAVES {
            return None;
        }
        let abandoned = self.least_needed(|row| row.last_read.elapsed() >= ABANDONED_AFTER)?;
        self.remove(&abandoned);
        self.take_room(reader).map(Some)
    }

    /// Failed requests go first, so that they displace no leaf during an outage.
    fn least_needed(&self, may_go: impl Fn(&Row) -> bool) -> Option<Key> {
        let candidates = self.rows.iter().filter(|(_, row)| row.is_idle() && may_go(row));
        candidates.min_by_key(|(_, row)| (row.slot.leaf().is_some(), row.last_read)).map(|(key, _)| key.clone())
    }

    fn insert(&mut self, key: Key, slot: Slot, lease: Option<Lease>) -> Arc<Slot> {
        let slot = Arc::new(slot);
        self.rows.insert(key, Row { slot: slot.clone(), is_shared: false, last_read: Instant::now(), lease });
        slot
    }

    fn remove(&mut self, key: &Key) -> Option<Row> {
        let row = self.rows.remove(key)?;
        self.removed.extend(row.slot.leaf());
        Some(row)
    }
}

fn no_room(service: &str) -> LeafError {
    ExceededLimit::MeshLeaves.report(None);
    LeafError::Unavailable(format!(
        "No room for the leaf of {service:?}: this agent keeps {MAX_LEAVES} leaves, at most {MAX_LEAVES_OF_TOKEN} for one token, \
         and those of this token are in use (use another token or another agent)"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::leaf::tests::leaf;

    fn token(number: u128) -> Option<Uuid> {
        (number > 0).then(|| Uuid::from_u128(number))
    }

    fn stored(service: &str, owner: u128) -> Leaf {
        Leaf { owner: token(owner), ..leaf(service) }
    }

    fn removed(table: &mut Table) -> Vec<String> {
        table.take_removed().iter().map(|leaf| leaf.service.to_string()).collect()
    }

    /// Asks for new names, and follows each, until the token is refused.
    fn follow_many(table: &mut Table, owner: u128) -> Vec<Arc<Slot>> {
        (0..=MAX_LEAVES).map_while(|number| table.read(&format!("{owner}-{number}"), token(owner)).ok()).collect()
    }

    #[test]
    fn all_spellings_share_a_row() {
        let mut newer = stored("Web", 1);
        newer.certificate.valid_before.0 += 1;
        let mut table = Table::new(vec![newer, stored("web", 1)]);
        assert_eq!(removed(&mut table), ["web"]);
        assert_eq!(table.read("WEB", token(1)).unwrap().leaf().unwrap().service, "Web");
    }

    #[test]
    fn a_token_gives_up_only_leaves_that_nobody_else_needs() {
        let names = [("other", 2), ("unknown", 0), ("followed", 1), ("shared", 1), ("own", 1)];
        let mut table = Table::new(names.map(|(service, owner)| stored(service, owner)).into());
        let _followed = table.get("followed");
        table.read("shared", token(2)).unwrap();

        let flood = follow_many(&mut table, 1);
        assert_eq!(flood.len(), MAX_LEAVES_OF_TOKEN - 2);
        assert_eq!(removed(&mut table), ["own"]);
        assert!(table.read("new", token(2)).is_ok());

        drop(flood);
        for number in 0..100 {
            table.read(&format!("more-{number}"), token(1)).unwrap();
        }
        assert_eq!((table.rows.len(), removed(&mut table).len()), (MAX_LEAVES_OF_TOKEN + 3, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_full_table_gives_up_abandoned_leaves() {
        let mut table = Table::new(vec![stored("abandoned", 1)]);
        let _early: Vec<_> = (2..20).map(|owner| follow_many(&mut table, owner)).collect();
        assert_eq!((table.rows.len(), removed(&mut table).len()), (MAX_LEAVES, 0));

        tokio::time::advance(ABANDONED_AFTER).await;
        assert_eq!(follow_many(&mut table, 20).len(), 1);
        assert_eq!(removed(&mut table), ["abandoned"]);
    }
}
