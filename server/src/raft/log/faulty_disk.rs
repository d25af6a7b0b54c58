//! A simulated disk that can lose power: synced data survives, any part of the rest may be lost. Only in tests.
//!
//! Unsynced writes are kept or lost sector by sector. A new segment is certain to exist after its name was
//! synced; until then a deleted one may reappear. The caller of [`FaultyDisk::cut`] decides what survives. The
//! log's tests use this disk directly; the simulation adds a power switch (`raft/tests/simulation/disk.rs`).

use std::{collections::BTreeMap, io, sync::Arc};

use parking_lot::Mutex;

use super::disk::{Disk, Segment};

/// The unit that a disk writes atomically.
const SECTOR_BYTES: usize = 512;

/// The disk. Clones share the same contents.
#[derive(Clone, Debug, Default)]
pub(in crate::raft) struct FaultyDisk(Arc<Mutex<Medium>>);

#[derive(Debug, Default)]
struct Medium {
    segments: BTreeMap<u64, Arc<Mutex<Sectors>>>,
    /// The segments whose names are durable, including deleted ones until the deletion is synced.
    named: BTreeMap<u64, Arc<Mutex<Sectors>>>,
    /// Whether every sync fails.
    broken: bool,
}

#[derive(Debug, Default)]
struct Sectors {
    now: Vec<u8>,
    synced: Vec<u8>,
    /// Writes since the last sync, split into sectors.
    loose: Vec<(usize, Vec<u8>)>,
}

impl Sectors {
    fn after_cut(&self, survives: &mut impl FnMut() -> bool) -> Self {
        let mut now = self.synced.clone();
        for (offset, data) in &self.loose {
            if survives() {
                put(&mut now, *offset, data);
            }
        }
        Self { synced: now.clone(), now, loose: Vec::new() }
    }
}

impl FaultyDisk {
    /// The disk after a power cut. `survives` decides for each unsynced sector, creation and
    /// deletion whether it is kept.
    pub fn cut(&self, mut survives: impl FnMut() -> bool) -> Self {
        let medium = self.0.lock();
        let mut left = BTreeMap::new();
        let unnamed = medium.segments.iter().filter(|(number, _)| !medium.named.contains_key(*number));
        let removed = medium.named.iter().filter(|(number, _)| !medium.segments.contains_key(*number));
        let certain = medium.segments.iter().filter(|(number, _)| medium.named.contains_key(*number));
        let kept: Vec<_> = certain.chain(unnamed.chain(removed).filter(|_| survives())).collect();
        for (number, sectors) in kept {
            let sectors = sectors.lock().after_cut(&mut survives);
            left.insert(*number, Arc::new(Mutex::new(sectors)));
        }
        Self(Arc::new(Mutex::new(Medium { named: left.clone(), segments: left, broken: false })))
    }

    /// Sets whether every sync fails.
    pub fn set_broken(&self, broken: bool) {
        self.0.lock().broken = broken;
    }
}

fn put(bytes: &mut Vec<u8>, start: usize, data: &[u8]) {
    let end = start + data.len();
    if bytes.len() < end {
        bytes.resize(end, 0);
    }
    bytes[start..end].copy_from_slice(data);
}

impl Disk for FaultyDisk {
    fn numbers(&self) -> io::Result<Vec<u64>> {
        Ok(self.0.lock().segments.keys().copied().collect())
    }

    fn create(&self, number: u64) -> io::Result<Arc<dyn Segment>> {
        let sectors = Arc::default();
        assert!(self.0.lock().segments.insert(number, Arc::clone(&sectors)).is_none());
        Ok(Arc::new((self.clone(), sectors)))
    }

    fn open(&self, number: u64) -> io::Result<Arc<dyn Segment>> {
        let sectors = self.0.lock().segments[&number].clone();
        Ok(Arc::new((self.clone(), sectors)))
    }

    fn remove(&self, number: u64) -> io::Result<()> {
        self.0.lock().segments.remove(&number).unwrap();
        Ok(())
    }

    fn sync_names(&self) -> io::Result<()> {
        let medium = &mut *self.0.lock();
        medium.named = medium.segments.clone();
        Ok(())
    }

    fn name(&self, number: u64) -> String {
        format!("segment {number}")
    }
}

impl Segment for (FaultyDisk, Arc<Mutex<Sectors>>) {
    fn size(&self) -> io::Result<u64> {
        Ok(self.1.lock().now.len() as u64)
    }

    fn read_at(&self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        let start = offset as usize;
        let sectors = self.1.lock();
        let found = sectors.now.get(start..start + into.len());
        into.copy_from_slice(found.ok_or(io::ErrorKind::UnexpectedEof)?);
        Ok(())
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let mut sectors = self.1.lock();
        put(&mut sectors.now, offset as usize, bytes);
        let mut at = offset as usize;
        let mut rest = bytes;
        while !rest.is_empty() {
            let (sector, others) = rest.split_at(rest.len().min(SECTOR_BYTES - at % SECTOR_BYTES));
            sectors.loose.push((at, sector.to_vec()));
            at += sector.len();
            rest = others;
        }
        Ok(())
    }

    fn resize(&self, size: u64) -> io::Result<()> {
        let mut sectors = self.1.lock();
        sectors.now.resize(size as usize, 0);
        sectors.synced.truncate(size as usize);
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        if self.0.0.lock().broken {
            return Err(io::Error::other("the disk is gone"));
        }
        let Sectors { now, synced, loose } = &mut *self.1.lock();
        synced.resize(now.len(), 0);
        loose.drain(..).for_each(|(offset, data)| put(synced, offset, &data));
        Ok(())
    }
}
