//! The instances from which an answer takes its records. Selecting them costs time for each instance, but a message has room for
//! only a few. So the response cache keeps the selection, and a further message costs only its own records.

use std::{
    mem,
    sync::{Arc, Weak},
};

use lictor_reads::{Candidate, Known, Standing};
use lictor_registry::state::Instance;
use rand::{RngExt, rngs::SmallRng};
use smol_str::SmolStr;

#[derive(Debug)]
pub(crate) struct Selection {
    pub(super) service: SmolStr,
    /// The TTL that a prepared query sets; empty: none.
    pub(super) dns_ttl: SmolStr,
    /// Weak, so that an unused entry of the cache keeps no removed row.
    instances: Box<[(Weak<Instance>, Standing)]>,
}

impl Selection {
    pub(super) fn new(known: &Known) -> Self {
        // An instance with an invalid address gets no record, but its name exists.
        let exists = |own: &&Candidate| own.standing.is_served() || own.standing == Standing::InvalidAddress;
        let instances = known.candidates().iter().filter(exists);
        Self {
            service: known.service.clone(),
            dns_ttl: known.dns_ttl.clone(),
            instances: instances.map(|own| (Arc::downgrade(&own.instance), own.standing)).collect(),
        }
    }

    pub(super) fn len(&self) -> usize {
        self.instances.len()
    }

    pub fn bytes(&self) -> usize {
        mem::size_of_val(&*self.instances)
    }

    pub(super) fn in_order(&self) -> impl Iterator<Item = Candidate> {
        (0..self.len()).filter_map(|position| self.get(position))
    }

    /// Shuffles only as many instances as the caller takes. `first` is the position of the first one, modulo their number.
    pub(super) fn shuffled(&self, mut first: Option<usize>, mut random: SmallRng) -> impl Iterator<Item = Candidate> {
        let mut remaining: Vec<usize> = (0..self.len()).collect();
        (0..self.len()).filter_map(move |_| {
            let count = remaining.len();
            let chosen = first.take().map_or_else(|| random.random_range(0..count), |first| first % count);
            self.get(remaining.swap_remove(chosen))
        })
    }

    fn get(&self, position: usize) -> Option<Candidate> {
        let (instance, standing) = &self.instances[position];
        Some(Candidate { instance: instance.upgrade()?, standing: *standing })
    }
}
