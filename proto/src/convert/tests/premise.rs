//! Random premises.

use lictor_registry::{
    command::{OwnedRow, Premise},
    model::Key,
};

use super::*;

fn row() -> impl Strategy<Value = OwnedRow> {
    (text(), text(), id(), 0..6_u8).prop_map(|(node, name, id, kind)| match kind {
        0 => OwnedRow::Service(node.into(), name.into()),
        1 => OwnedRow::Proxy(node.into(), name.into()),
        2 => OwnedRow::Check(node.into(), name.into()),
        3 => OwnedRow::NodeId(id),
        4 => OwnedRow::Session(id),
        _ => OwnedRow::Query(id),
    })
}

pub fn command() -> BoxedStrategy<Command> {
    let owner = || text().prop_map(|name| Key::new(&name));
    let premise = prop_oneof![
        (id(), any::<u64>()).prop_map(|(accessor, version)| Premise::Token { accessor, version }),
        (text(), option::of(index())).prop_map(|(name, index)| Premise::Node(name.into(), index)),
        (row(), owner()).prop_map(|(row, owner)| Premise::Owner(row, owner)),
        (row(), option::of(owner())).prop_map(|(row, owner)| Premise::NoOtherOwner(row, owner)),
    ];
    (key_command(), vec(premise, 1..8)).prop_map(|(write, premises)| Command::Key(write).assuming(premises)).boxed()
}
