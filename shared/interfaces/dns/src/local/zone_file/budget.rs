//! Limits the memory of a zone. It is estimated while the file is read, before the zone is built.

use std::{
    collections::HashSet,
    hash::{BuildHasher, RandomState},
};

use hickory_proto::rr::{Name, RecordType};

use super::Problem;

pub(super) const MAX_BYTES: usize = 1 << 30;
/// What loading takes for a record, for the records of one name and type, and for a name with or without records.
const RECORD_BYTES: usize = 600;
const SET_BYTES: usize = 2200;
const NAME_BYTES: usize = 130;

#[derive(Default)]
pub(super) struct Budget {
    bytes: usize,
    hasher: RandomState,
    /// The digests of the names and sets so far.
    known: HashSet<u64>,
}

impl Budget {
    /// Fails if this many further records cannot fit, whatever their names.
    pub fn check_room(&self, records: usize) -> Result<(), Problem> {
        if records.saturating_mul(RECORD_BYTES) > MAX_BYTES - self.bytes {
            Err(Problem::TooManyRecords)
        } else {
            Ok(())
        }
    }

    pub fn add(&mut self, name: &Name, record_type: RecordType) -> Result<(), Problem> {
        let mut bytes = RECORD_BYTES;
        // Each ancestor is a name, too.
        let mut digest = 0;
        for label in name.to_lowercase().iter().rev() {
            digest = self.hasher.hash_one((digest, label));
            bytes += if self.known.insert(digest) { NAME_BYTES } else { 0 };
        }
        bytes += if self.known.insert(self.hasher.hash_one((digest, record_type))) { SET_BYTES } else { 0 };
        self.spend(bytes)
    }

    /// Adds a record that is read, but not served.
    pub fn add_skipped(&mut self) -> Result<(), Problem> {
        self.spend(RECORD_BYTES)
    }

    fn spend(&mut self, bytes: usize) -> Result<(), Problem> {
        if bytes > MAX_BYTES - self.bytes {
            return Err(Problem::TooManyRecords);
        }
        self.bytes += bytes;
        Ok(())
    }
}
