//! Groups the records of a zone file into sets, by the rules of BIND.

use std::collections::{HashMap, HashSet};

use hickory_proto::rr::{Name, RData, RecordType};

use super::zone_file::{Problem, ZoneRecord};
use crate::files::FileError;

/// A signed zone is served like an unsigned one.
pub(super) const SIGNATURE_TYPES: [RecordType; 4] =
    [RecordType::RRSIG, RecordType::NSEC, RecordType::NSEC3, RecordType::NSEC3PARAM];

/// The records of one name and type. They have one TTL (RFC 2181, section 5.2).
pub(super) struct Set {
    pub record_type: RecordType,
    pub ttl: u32,
    /// Empty if they cannot be served.
    pub data: HashSet<RData>,
    /// The last run of lines with this name that has added to it.
    run: usize,
}

#[derive(Default)]
pub(super) struct RecordSets {
    pub by_name: HashMap<Name, Vec<Set>>,
    /// The first record that is not served.
    pub skipped: Option<FileError>,
}

impl RecordSets {
    pub fn new(origin: &Name, records: Vec<ZoneRecord>) -> Result<Self, FileError> {
        let mut sets = Self::default();
        let has_own_soa = records.iter().any(|record| record.record_type == RecordType::SOA && record.name == *origin);
        for (run, records) in records.chunk_by(|one, next| one.name == next.name).enumerate() {
            for record in records.iter().filter(|record| !SIGNATURE_TYPES.contains(&record.record_type)) {
                let outside = || record.place.error(Problem::Outside(record.name.to_string()));
                if origin.zone_of(&record.name) {
                    sets.add(record, run)?;
                } else if record.record_type == RecordType::SOA && !has_own_soa {
                    // This is the file of another zone.
                    return Err(outside());
                } else {
                    sets.skipped.get_or_insert_with(outside);
                }
            }
        }
        Ok(sets)
    }

    fn add(&mut self, record: &ZoneRecord, run: usize) -> Result<(), FileError> {
        let ZoneRecord { record_type, ttl, .. } = *record;
        // Most names have one set.
        let sets = self.by_name.entry(record.name.clone()).or_insert_with(|| Vec::with_capacity(1));
        let index = sets.iter().position(|set| set.record_type == record_type).unwrap_or(sets.len());
        if index == sets.len() {
            sets.push(Set { record_type, ttl, data: HashSet::new(), run });
        }

        // The first TTL of the last run counts.
        let set = &mut sets[index];
        if set.run != run {
            set.run = run;
            set.ttl = ttl;
        }
        match &record.data {
            // A transfer of a zone ends with its SOA record again.
            Some(data) if record_type == RecordType::SOA && !set.data.is_empty() && !set.data.contains(data) => {
                self.skipped.get_or_insert_with(|| record.place.error(Problem::SecondSoa));
            }
            Some(data) => _ = set.data.insert(data.clone()),
            None => _ = self.skipped.get_or_insert_with(|| record.place.error(Problem::Unsupported)),
        }

        // Only a key may stand beside an alias (RFC 4035, section 2.5).
        let has_alias = sets.iter().any(|set| set.record_type == RecordType::CNAME);
        let others = sets.iter().filter(|set| set.record_type != RecordType::KEY);
        if has_alias && others.map(|set| set.data.len()).sum::<usize>() > 1 {
            return Err(record.place.error(Problem::BesideAlias(record.name.to_string())));
        }
        Ok(())
    }
}
