//! The premises of commands.

use lictor_registry::{
    command::{OwnedRow, Premise},
    model::{Index, Key},
};

use super::{
    DecodeError,
    command::on_node,
    ids::{decode_id, encode_id},
    required,
};
use crate::internal::{self, ownership::Row, premise};

impl From<&Premise> for internal::Premise {
    fn from(premise: &Premise) -> Self {
        let premise = match premise {
            Premise::Token { accessor, version } => {
                premise::Premise::Token(internal::TokenVersion { accessor: encode_id(*accessor), version: *version })
            }
            Premise::Node(name, index) => {
                let index = index.map(|index| index.0);
                premise::Premise::Node(internal::NodeVersion { name: name.as_str().into(), index })
            }
            Premise::Owner(row, owner) => premise::Premise::Owner(encode_ownership(row, Some(owner))),
            Premise::NoOtherOwner(row, owner) => premise::Premise::NoOtherOwner(encode_ownership(row, owner.as_ref())),
        };
        Self { premise: Some(premise) }
    }
}

impl TryFrom<internal::Premise> for Premise {
    type Error = DecodeError;

    fn try_from(premise: internal::Premise) -> Result<Self, DecodeError> {
        Ok(match required(premise.premise, "Premise.premise")? {
            premise::Premise::Token(token) => {
                Self::Token { accessor: decode_id(&token.accessor, "TokenVersion.accessor")?, version: token.version }
            }
            premise::Premise::Node(node) => Self::Node(node.name.into(), node.index.map(Index)),
            premise::Premise::Owner(ownership) => {
                let (row, owner) = decode_ownership(ownership)?;
                Self::Owner(row, required(owner, "Ownership.owner")?)
            }
            premise::Premise::NoOtherOwner(ownership) => {
                let (row, owner) = decode_ownership(ownership)?;
                Self::NoOtherOwner(row, owner)
            }
        })
    }
}

fn encode_ownership(row: &OwnedRow, owner: Option<&Key>) -> internal::Ownership {
    let row = match row {
        OwnedRow::Service(node, id) => Row::Service(on_node(node, id)),
        OwnedRow::Proxy(node, id) => Row::Proxy(on_node(node, id)),
        OwnedRow::Check(node, id) => Row::Check(on_node(node, id)),
        OwnedRow::NodeId(id) => Row::NodeId(encode_id(*id)),
        OwnedRow::Session(id) => Row::Session(encode_id(*id)),
        OwnedRow::Query(id) => Row::Query(encode_id(*id)),
    };
    internal::Ownership { row: Some(row), owner: owner.map(|owner| owner.as_str().into()) }
}

fn decode_ownership(ownership: internal::Ownership) -> Result<(OwnedRow, Option<Key>), DecodeError> {
    let row = match required(ownership.row, "Ownership.row")? {
        Row::Service(row) => OwnedRow::Service(row.node.into(), row.id.into()),
        Row::Proxy(row) => OwnedRow::Proxy(row.node.into(), row.id.into()),
        Row::Check(row) => OwnedRow::Check(row.node.into(), row.id.into()),
        Row::NodeId(id) => OwnedRow::NodeId(decode_id(&id, "Ownership.node_id")?),
        Row::Session(id) => OwnedRow::Session(decode_id(&id, "Ownership.session")?),
        Row::Query(id) => OwnedRow::Query(decode_id(&id, "Ownership.query")?),
    };
    Ok((row, ownership.owner.as_deref().map(Key::new)))
}
