//! Invariant: every acknowledged write exists at the end and has the index from its acknowledgement.
//!
//! Clients register nodes with unique names for this check, which no other operation changes.

use lictor_registry::{model::Index, state::StateWithKeys};

/// Records acknowledged registrations and checks them.
#[derive(Default)]
pub(crate) struct Lost {
    acknowledged: Vec<(String, Index)>,
}

impl Lost {
    /// Records that the node's registration was acknowledged with this index.
    pub fn acknowledged(&mut self, node: String, index: Index) {
        self.acknowledged.push((node, index));
    }

    /// The number of acknowledged registrations.
    pub fn count(&self) -> usize {
        self.acknowledged.len()
    }

    /// Checks that a server's final state contains every acknowledged node.
    pub fn check(&self, server: usize, state: &StateWithKeys) -> Result<(), String> {
        for (name, index) in &self.acknowledged {
            match state.node(name) {
                Some(node) if node.create_index == *index => {}
                Some(node) => {
                    let found = node.create_index;
                    return Err(format!(
                        "server {server} has {name} from index {found}, it was acknowledged at {index}"
                    ));
                }
                None => return Err(format!("server {server} has lost {name}, acknowledged at index {index}")),
            }
        }
        Ok(())
    }
}
