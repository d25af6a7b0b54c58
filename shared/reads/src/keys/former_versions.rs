//! Limits the memory of the earlier versions of a copy, which slow subscribers are still sending.

use lictor_net::limits::{Capacity, Claimant, Exhausted, Lease};
use parking_lot::Mutex;

use super::KeySet;

/// A subscriber that is no further behind never ends, whoever has used up the memory. It fits the largest value several times.
const MIN_DISTANCE_BYTES: usize = 2 << 20;

/// The rows of one copy that its latest version no longer has.
pub(super) struct FormerVersions {
    memory: Mutex<Lease>,
}

impl FormerVersions {
    pub fn new(capacity: &Capacity, claimant: Claimant) -> Self {
        Self { memory: Mutex::new(capacity.waiting_lease(claimant)) }
    }

    /// Checks whether a subscriber may go on with the version `held`.
    ///
    /// # Errors
    /// The memory is used up, and this is one of the oldest versions.
    pub fn admit(&self, held: &KeySet, latest: &KeySet) -> Result<(), Exhausted> {
        let mut memory = self.memory.lock();
        let Err(exhausted) = memory.resize(latest.bytes_of_others()) else { return Ok(()) };

        // All versions within this distance together fit into the lease and the further copy that the source counts. So only slow subscribers end.
        let distance = memory.amount() + latest.bytes().max(MIN_DISTANCE_BYTES);
        if latest.replaced_since(held) <= distance as u64 { Ok(()) } else { Err(exhausted) }
    }
}

#[cfg(test)]
mod tests {
    use lictor_acl::Rights;
    use lictor_registry::model::KeyValue;
    use lictor_telemetry::metrics::ExceededLimit;

    use super::*;
    use crate::keys::{
        KeySubject,
        messages::{Changes, WrittenKey},
    };

    #[test]
    fn the_oldest_versions_end_when_the_memory_is_used_up() {
        let subject = KeySubject::Prefix("".into());
        let capacity = Capacity::memory(ExceededLimit::WatchedKeys, 10_000_000);
        let former = FormerVersions::new(&capacity, Claimant::AGENT);
        let mut latest = KeySet::empty(&subject);
        let mut held = Vec::new();

        for admitted in [1, 2, 3, 4, 4, 4] {
            // Alternately by a write, and as after a restore.
            if held.len() % 2 == 0 {
                latest.clear(&subject);
            }
            let row = KeyValue { key: "a".into(), value: vec![0; 4_000_000].into(), ..KeyValue::default() };
            latest.apply(Changes { written: vec![WrittenKey(row)], ..Changes::default() }, &Rights::all());
            held.push(latest.clone());

            held.retain(|version| former.admit(version, &latest).is_ok());
            assert_eq!(held.len(), admitted);
            assert_eq!(latest.replaced_since(&held[admitted - 1]), 0);
        }

        held.clear();
        former.admit(&latest, &latest).unwrap();
        assert_eq!(capacity.used(), 0);
    }
}
