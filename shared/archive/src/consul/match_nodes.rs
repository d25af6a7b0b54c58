//! Adapts the rows of Consul's nodes to hosts that are already members here.
//!
//! During a migration, the agents of Consul and Lictor run on the same host, with the same name but different node IDs.
//! With the ID from Consul, the restored row would belong to another host with the same name: its sessions, and
//! therefore its locks, would end when Lictor's agent claims the name. Therefore, a live member keeps its ID and its
//! health.

use std::sync::Arc;

use lictor_registry::{
    model::{Check, Node, SERF_HEALTH, Status},
    state::{Record, State},
};

/// Adapts the record to a registry whose state is `current`.
pub fn fit(record: Record, current: &State) -> Record {
    let is_member =
        |node: &str| current.node_check(node, SERF_HEALTH).is_some_and(|check| check.status != Status::Critical);
    match record {
        Record::Node(node, index) => {
            let member = current.node(&node.name).filter(|member| member.id != node.id && is_member(&member.name));
            let node = match member.and_then(|member| member.id) {
                Some(id) => Arc::new(Node { id: Some(id), ..Node::clone(&node) }),
                None => node,
            };
            Record::Node(node, index)
        }
        Record::Check(check) if check.id.as_str() == SERF_HEALTH && is_member(&check.node) => {
            Record::Check(Arc::new(Check { status: Status::Passing, ..Check::clone(&check) }))
        }
        record => record,
    }
}
