//! Cluster tests of this module and their shared helpers.

mod cluster;
pub(crate) mod simulation;
pub(super) mod snapshot;

use lictor_registry::{
    command::{Command, Registration},
    model::{Check, Index, Node, Service},
    state::Change,
};

use super::ChangeSink;

/// A change sink that ignores everything.
pub(super) struct Ignored;

impl ChangeSink for Ignored {
    fn applied(&self, _: Vec<Change>) {}

    fn replaced(&self, _: Index) {}
}

/// Registers one service with a check on the node of that name.
pub(super) fn registration(name: &str) -> Command {
    let node = Node { name: name.into(), address: "127.0.0.1".into(), ..Node::default() };
    let service = Service { id: "web".into(), name: "web".into(), port: 80, ..Service::default() };
    let check = Check { id: "alive".into(), service_id: "web".into(), ..Check::default() };
    let service = Some(service);
    Command::Register(Box::new(Registration { node, service, checks: vec![check], ..Registration::default() }))
}
