//! The only way from a rule to the stored rows. Each answer leaves a premise, so no rule can depend on a row unnoticed.

use lictor_registry::{
    command::{OwnedRow, Premise},
    model::{Key, Node, NodeName},
    state::State,
};

/// The rows for which a write is authorized: the registry's, or the table of an agent.
pub trait Rows {
    /// See [`State::owner_of`].
    fn owner_of(&self, row: &OwnedRow) -> Option<&str>;

    fn node(&self, name: &str) -> Option<&Node>;

    /// Whether write access to a node includes its existing services.
    fn node_includes_services(&self) -> bool;
}

impl Rows for State {
    fn owner_of(&self, row: &OwnedRow) -> Option<&str> {
        self.owner_of(row)
    }

    fn node(&self, name: &str) -> Option<&Node> {
        self.node(name).map(|node| &**node)
    }

    /// So a restarted agent can continue with the services that it finds under its node's name, with no token but its own.
    fn node_includes_services(&self) -> bool {
        true
    }
}

pub(super) struct Facts<'a> {
    rows: &'a dyn Rows,
    premises: Vec<Premise>,
}

impl<'a> Facts<'a> {
    pub fn new(rows: &'a dyn Rows) -> Self {
        Self { rows, premises: Vec::new() }
    }

    pub fn into_premises(mut self) -> Vec<Premise> {
        self.premises.sort_unstable();
        self.premises.dedup();
        self.premises
    }

    pub fn node_includes_services(&self) -> bool {
        self.rows.node_includes_services()
    }

    /// The owner of a row. The decision must stay right if the row disappears, or if it appears with the `expected` owner.
    pub fn owner(&mut self, row: OwnedRow, expected: Option<&str>) -> Option<&'a str> {
        let found = self.rows.owner_of(&row);
        self.premises.push(Premise::NoOtherOwner(row, found.or(expected).map(Key::new)));
        found
    }

    /// Whether a row exists with this owner. Only the answer `true` may allow something.
    pub fn has_owner(&mut self, row: OwnedRow, owner: Key) -> bool {
        let has_owner = self.rows.owner_of(&row).is_some_and(|found| Key::new(found) == owner);
        self.premises.extend(has_owner.then_some(Premise::Owner(row, owner)));
        has_owner
    }

    /// Only the answer `true` may allow something.
    pub fn has_node(&mut self, name: &NodeName) -> bool {
        let exists = self.rows.node(name).is_some();
        self.premises.extend(exists.then(|| Premise::Node(name.clone(), None)));
        exists
    }

    /// The row of a node. Its absence may allow nothing.
    pub fn node(&mut self, name: &NodeName) -> Option<&'a Node> {
        let node = self.rows.node(name)?;
        self.premises.push(Premise::Node(name.clone(), Some(node.modify_index)));
        Some(node)
    }
}
