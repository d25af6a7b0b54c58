//! Tests of reports and of the conditions of hosts, each by itself, and together in a `model`.

mod hosts;
mod model;
mod names;
mod report;
mod roles;

use lictor_base::time::Time;
use lictor_gossip::{Member, MemberStatus};
use lictor_registry::{
    command::{Command, Registration},
    model::{Check, Index, Node, Origin, SERF_HEALTH, Service, Status},
    state::StateWithKeys,
};

fn web(id: &str, port: u16) -> Service {
    Service { id: id.into(), name: "web".into(), port, origin: Origin::Agent, ..Service::default() }
}

fn host() -> Node {
    Node { name: "host".into(), address: "10.0.0.1".into(), ..Node::default() }
}

/// A member with one tag, unless its value is empty.
fn reporting(name: &str, status: MemberStatus, tag: &str, value: String) -> Member {
    let tags = (!value.is_empty()).then(|| (tag.to_owned(), value)).into_iter().collect();
    Member { name: name.into(), address: ([10, 0, 0, 1], 8301).into(), tags, status, incarnation: 0 }
}

fn apply(state: &mut StateWithKeys, command: &Command) {
    assert!(state.apply(Index(state.index().0 + 1), Time(0), command).outcome.is_done());
}

/// Sets the status of a service's check, or of the node's `serfHealth`.
fn register(state: &mut StateWithKeys, node: &Node, service: Option<&Service>, is_healthy: bool) {
    let status = if is_healthy { Status::Passing } else { Status::Critical };
    let check = match service {
        Some(service) => {
            Check { id: service.id.as_str().into(), service_id: service.id.clone(), status, ..Check::default() }
        }
        None => Check { id: SERF_HEALTH.into(), status, ..Check::default() },
    };
    let registration =
        Registration { node: node.clone(), service: service.cloned(), checks: vec![check], skip_node_update: false };
    apply(state, &Command::Register(Box::new(registration)));
}
