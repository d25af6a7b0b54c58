//! Orders the result of a prepared query: at random, or by distance if the query or the caller names a node to measure from.

use std::{net::IpAddr, num::NonZero};

use lictor_registry::{
    model::{Key, ServiceQuery},
    state::State,
};
use rand::seq::SliceRandom;

use crate::{Candidate, Execution, Known};

/// The value of `near` that means the node of the agent that received the query.
pub const OWN_NODE: &str = "_agent";
/// The value of `near` that means the node with the client's address.
pub const ASKER: &str = "_ip";
/// Followed by an address, the value of `near` that means the node with that address.
const ADDRESS: &str = "_ip:";

/// The value of `near` for another node, which knows neither this agent nor its client. `None` if it needs no replacement.
pub fn forwarded_near(near: &str, own_node: &str, client: Option<IpAddr>) -> Option<String> {
    match (near, client) {
        (OWN_NODE, _) => Some(own_node.to_owned()),
        (ASKER, Some(client)) => Some(format!("{ADDRESS}{client}")),
        _ => None,
    }
}

impl Execution {
    /// Where distances are measured from; empty: nowhere.
    pub(crate) fn near<'a>(&'a self, query: &'a ServiceQuery) -> &'a str {
        if self.near.is_empty() { &query.near } else { &self.near }
    }

    /// Whether the order is by distance, wherever the query is executed.
    pub(crate) fn is_by_distance(&self, query: &ServiceQuery) -> bool {
        match self.near(query) {
            "" => false,
            ASKER => self.client.is_some(),
            _ => true,
        }
    }

    /// Puts the served instances first and in order, and drops those beyond the limit.
    pub(crate) fn order(&self, known: &mut Known, query: &ServiceQuery, state: &State, own_node: &str) {
        let all = std::mem::take(&mut known.instances).into_iter();
        let (mut served, others): (Vec<Candidate>, Vec<_>) = all.partition(|candidate| candidate.standing.is_served());
        served.shuffle(&mut rand::rng());

        if let Some(node) = self.reference_node(self.near(query), state, own_node) {
            served = state.nearest_first(node.as_str(), served, |candidate| &candidate.instance.node.name);
            // The instances on that node come first, even if it has no coordinate.
            served.sort_by_key(|candidate| candidate.instance.node.name.key() != node);
        }
        served.truncate(self.limit.map_or(usize::MAX, NonZero::get));

        served.extend(others);
        known.instances = served;
        known.is_by_distance = self.is_by_distance(query);
    }

    fn reference_node(&self, near: &str, state: &State, own_node: &str) -> Option<Key> {
        let node_at = |address: IpAddr| {
            let address = address.to_canonical().to_string();
            state.nodes().find(|node| node.address == address).map(|node| node.name.key())
        };
        if let Some(address) = near.strip_prefix(ADDRESS) {
            return node_at(address.parse().ok()?);
        }
        match near {
            "" => None,
            OWN_NODE => (!self.is_for_other_datacenter).then(|| Key::new(own_node)),
            ASKER => node_at(self.client?),
            name => Some(Key::new(name)),
        }
    }
}
