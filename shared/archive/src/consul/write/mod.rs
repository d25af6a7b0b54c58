//! Converts rows of the registry to Consul's records.

mod access;
mod catalog;
mod coordination;
mod omissions;
mod operator;
mod queries;

use std::{
    collections::HashMap,
    io::{self, Write},
    sync::Arc,
};

use lictor_registry::{
    model::{ConsulRecord, Index, Key},
    state::{State, StateWithKeys},
};
use rmp_serde::Serializer;
use serde::Serialize;

pub use self::omissions::{Omission, omissions};
use super::{
    Header,
    fields::{decode, is_local},
    kinds, mesh,
    rows::catalog::RegisterRow,
};

/// Writes the state of `datacenter` in Consul's format. [`omissions`] lists the omitted data.
pub fn write(output: impl Write, state: &StateWithKeys, datacenter: &str) -> io::Result<()> {
    let mut output = Output(output);
    output.value(&Header { last_index: state.index().0 })?;

    let originals = ConsulRecords::of(state);
    catalog::write(&mut output, state, datacenter, &originals)?;
    coordination::write(&mut output, state)?;
    access::write(&mut output, state)?;
    queries::write(&mut output, state)?;
    operator::write(&mut output, state)?;
    mesh::write(&mut output, state, &originals.others)?;
    output.0.flush()
}

pub(super) struct Output<W>(W);

impl<W: Write> Output<W> {
    pub fn record(&mut self, kind: u8, row: &impl Serialize) -> io::Result<()> {
        self.0.write_all(&[kind])?;
        self.value(row)
    }

    pub fn raw(&mut self, record: &ConsulRecord) -> io::Result<()> {
        self.0.write_all(&[record.kind])?;
        self.0.write_all(&record.value)
    }

    fn value(&mut self, value: &impl Serialize) -> io::Result<()> {
        value.serialize(&mut Serializer::new(&mut self.0).with_struct_map()).map_err(io::Error::other)
    }
}

/// Records of a restored archive that the registry has stored.
struct ConsulRecords<'a> {
    /// Complete records of services with fields that Lictor does not have, by node and ID, with the index of their last
    /// change.
    services: HashMap<(Key, Key), (Index, &'a ConsulRecord)>,
    others: Vec<&'a Arc<ConsulRecord>>,
}

impl<'a> ConsulRecords<'a> {
    fn of(state: &'a State) -> Self {
        let mut originals = Self { services: HashMap::new(), others: Vec::new() };
        for record in state.consul_records() {
            match of_service(record) {
                Some((service, index)) => _ = originals.services.insert(service, (index, record)),
                None => originals.others.push(record),
            }
        }
        originals
    }

    /// Returns the stored record of a service, unless the service has changed since.
    fn service(&self, node: &Key, id: &Key, modify_index: Index) -> Option<&'a ConsulRecord> {
        let (index, record) = self.services.get(&(node.clone(), id.clone()))?;
        (*index == modify_index).then_some(*record)
    }
}

fn of_service(record: &ConsulRecord) -> Option<((Key, Key), Index)> {
    if record.kind != kinds::REGISTER {
        return None;
    }
    let row: RegisterRow = decode(&record.value).ok()?;
    let service = row.service.filter(|service| is_local(&service.namespace, &row.partition, &row.peer_name))?;
    Some(((Key::new(&row.node.0), Key::new(&service.id.0)), Index(service.modify_index)))
}
