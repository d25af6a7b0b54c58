//! The facts on which permissions depend, and their comparison with a command's [`Premise`]s.

use uuid::Uuid;

use super::State;
use crate::{
    command::{OwnedRow, Premise},
    model::{Index, Key},
};

impl State {
    /// The owner's name as it was written.
    pub fn owner_of(&self, row: &OwnedRow) -> Option<&str> {
        match row {
            OwnedRow::Service(node, id) => Some(&self.node_service(node, id)?.name),
            OwnedRow::Proxy(node, id) => {
                let service = self.node_service(node, id)?;
                service.proxied().is_some().then(|| service.mesh.destination.as_str())
            }
            OwnedRow::Check(node, id) => Some(&self.node_check(node, id)?.service_id),
            OwnedRow::NodeId(id) => Some(&self.node_by_id(*id)?.name),
            OwnedRow::Session(id) => Some(&self.session(*id)?.node),
            OwnedRow::Query(id) => self.query(*id)?.protected_name(),
        }
    }

    /// A number that changes with a token, and with each of its roles and policies. Other tokens do not affect it.
    pub fn grants_version(&self, accessor: Uuid) -> Option<u64> {
        /// A large prime, so that the changes of two rows do not cancel each other.
        const FACTOR: u64 = 0x0100_0000_01b3;

        let token = self.access_token(accessor)?;
        let mut version = token.modify_index.0;
        let mut add = |index: Index| version = version.wrapping_mul(FACTOR).wrapping_add(index.0);

        let roles = token.grants.roles.iter().filter_map(|id| self.access_role(*id));
        roles.clone().for_each(|role| add(role.modify_index));
        let policies = roles.flat_map(|role| &role.grants.policies).chain(&token.grants.policies);
        policies.filter_map(|id| self.access_policy(*id)).for_each(|policy| add(policy.modify_index));
        Some(version)
    }

    pub(super) fn holds(&self, premise: &Premise) -> bool {
        match premise {
            Premise::Token { accessor, version } => self.grants_version(*accessor) == Some(*version),
            Premise::Node(name, index) => {
                self.node(name).is_some_and(|node| index.is_none_or(|index| index == node.modify_index))
            }
            Premise::Owner(row, owner) => self.owner_of(row).is_some_and(|found| Key::new(found) == *owner),
            Premise::NoOtherOwner(row, owner) => self.owner_of(row).is_none_or(|found| Some(Key::new(found)) == *owner),
        }
    }
}
