//! Alias checks: take the status of a service or a node from the view of the registry. They send no requests.

use std::time::Duration;

use futures_util::future::BoxFuture;
use lictor_catalog::{
    model::{Check, CheckDefinition, Key, Status},
    state::{State, Topic},
};

use super::{CheckKind, runner::Runner};

/// Minimum interval between two evaluations, so that a burst of changes to a node causes one.
const SPACING: Duration = Duration::from_millis(50);

/// Follows another service or node.
pub(super) struct Alias;

impl CheckKind for Alias {
    fn name(&self) -> &'static str {
        "alias"
    }

    fn is_selected(&self, definition: &CheckDefinition) -> bool {
        !definition.alias_node.is_empty() || !definition.alias_service.is_empty()
    }

    fn validate(&self, definition: &CheckDefinition) -> Result<(), &'static str> {
        if definition.ttl.is_zero() { Ok(()) } else { Err("TTL must be not be set for Alias checks") }
    }

    fn run<'a>(&self, runner: &'a Runner) -> BoxFuture<'a, ()> {
        Box::pin(follow(runner))
    }
}

/// Updates the runner's check whenever the node that it refers to changes. Never returns.
async fn follow(runner: &Runner) {
    let inner = &runner.agent.inner;
    // Before adoption the view may be empty.
    runner.agent.adopted().await;
    let own = inner.node.name.as_str();
    let node = if runner.definition.alias_node.is_empty() { own } else { &runner.definition.alias_node };
    let itself = (Key::new(own), runner.key.clone());
    let topic = Topic::Node(Key::new(node));
    let changes = inner.reader.wait_for(&topic);
    loop {
        let next = changes.next();
        // Takes time only if this node copies a part of the catalog, and the other node is not in it yet.
        let (status, output) = judge(&*inner.reader.copy(&topic).await, node, &runner.definition, &itself);
        runner.record(status, &output);
        next.await;
        tokio::time::sleep(SPACING).await;
    }
}

/// Returns the worst status among the node's own checks and, if the alias refers to a service,
/// that service's checks. `itself` is the node and ID of the alias check, which is not counted.
fn judge(state: &State, node: &str, definition: &CheckDefinition, itself: &(Key, Key)) -> (Status, String) {
    let (node_key, service) = (Key::new(node), definition.alias_service.as_str());
    if state.node(node).is_none() {
        return (Status::Critical, format!("Node {node} could not be found"));
    }
    if !service.is_empty() && state.node_service(node, service).is_none() {
        return (Status::Critical, format!("Service {service} could not be found on node {node}"));
    }
    let (own, service) = (Key::default(), Key::new(service));
    let of_service = (service != own).then(|| state.checks_about(&node_key, &service));
    let checks = state.checks_about(&node_key, &own).chain(of_service.into_iter().flatten());
    let counts = |check: &&std::sync::Arc<Check>| (check.node.key(), check.id.key()) != *itself;
    match checks.filter(counts).max_by_key(|check| check.status) {
        None => (Status::Passing, "No checks found.".into()),
        Some(worst) if worst.status == Status::Passing => (Status::Passing, "All checks passing.".into()),
        Some(worst) => (worst.status, format!("Aliased check {:?} failing: {}", worst.name.as_str(), worst.output)),
    }
}
