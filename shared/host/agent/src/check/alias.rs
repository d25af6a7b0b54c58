//! Alias checks: take the status of a service or a node from the view of the registry. They send no requests.
//!
//! An alias sees what the token of its registration may read. For the rest it gives the same answer as for what does not exist.

use std::{sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use lictor_acl::{Denial, Level, Resource, Rights};
use lictor_registry::{
    model::{Check, CheckDefinition, Key, Origin, Status},
    state::{State, Topic},
};

use super::{CheckKind, runner::Runner};
use crate::proof;

/// Minimum interval between two evaluations, so that a burst of changes to a node causes one.
const SPACING: Duration = Duration::from_millis(50);

/// Pause while it is unknown whether the registration's token exists. The check keeps its status.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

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
    // Adoption needs a leader. A whole journal and a stored view suffice too.
    let is_whole = inner.local().is_whole;
    if !is_whole || inner.reader.base().node(&inner.node.name).is_none() {
        runner.agent.adopted().await;
    }

    let own = inner.node.name.as_str();
    let node = if runner.definition.alias_node.is_empty() { own } else { &runner.definition.alias_node };
    let itself = (Key::new(own), runner.key.clone());
    let topic = Topic::Node(Key::new(node));
    let is_local = Key::new(node) == itself.0;

    let changes = inner.reader.wait_for(&topic);
    let access = inner.authority.changes();
    loop {
        let next = changes.next();
        let next_access = access.next();
        // Held while waiting, which keeps a token of another datacenter up to date.
        let Some(visibility) = visibility(runner, is_local).await else {
            tokio::time::sleep(RETRY_PAUSE).await;
            continue;
        };

        // Takes time only if this node copies a part of the catalog, and the other node is not in it yet.
        let state = if visibility.sees_node(node) { inner.reader.copy(&topic).await } else { inner.reader.load_full() };
        let (status, output) = evaluate(&state, node, &runner.definition, &itself, &visibility);
        drop(state);
        runner.record(status, &output);

        tokio::select! {
            () = next => {}
            () = next_access => {}
        }
        tokio::time::sleep(SPACING).await;
    }
}

/// What an alias may see.
enum Visibility {
    Everything,
    /// Every status, but no name or output: the registration's token is not known any more.
    Statuses,
    /// The rows that these permissions may read. The status of the agent's own node is always visible.
    Restricted {
        rights: Arc<Rights>,
        is_local: bool,
    },
}

impl Visibility {
    fn sees_node(&self, node: &str) -> bool {
        match self {
            Self::Restricted { rights, is_local: false } => rights.allow(Resource::Node, Level::Read, node),
            _ => true,
        }
    }

    fn sees_service(&self, name: &str) -> bool {
        !matches!(self, Self::Restricted { rights, .. } if !rights.allow(Resource::Service, Level::Read, name))
    }

    fn sees_output(&self, check: &Check) -> bool {
        match self {
            Self::Everything => true,
            Self::Statuses => false,
            Self::Restricted { rights, .. } => {
                !check.service_id.is_empty() || rights.allow(Resource::Node, Level::Read, &check.node)
            }
        }
    }
}

/// What the runner's check may see. `None` if that cannot be found out now.
async fn visibility(runner: &Runner, is_local: bool) -> Option<Visibility> {
    let authority = &runner.agent.inner.authority;
    if !authority.is_enabled() {
        return Some(Visibility::Everything);
    }

    let (row, registrant) =
        runner.agent.inner.local().checks.get(&runner.key).map(|c| (c.row.clone(), c.registrant.clone()))?;

    // A registration outlives its token, and a proxy must keep following its service.
    let deleted = || {
        if is_local {
            Visibility::Statuses
        } else {
            Visibility::Restricted { rights: authority.denied_caller().rights.clone(), is_local }
        }
    };
    let credential = match (row.origin, registrant) {
        // The host's own files may look at the host.
        (Origin::File, _) if is_local => return Some(Visibility::Everything),
        (Origin::File, token) => {
            token.unwrap_or_default().or(&authority.own().registration).or(&authority.own().default)
        }
        (_, Some(token)) => token,
        (_, None) => {
            let accessor = row.runs.as_deref().and_then(proof::registrant);
            return Some(match accessor.map(|accessor| authority.rights_of(accessor)) {
                Some(Some(rights)) => Visibility::Restricted { rights: Arc::new(rights), is_local },
                Some(None) if !authority.settings().lacks_global_tokens => deleted(),
                _ => Visibility::Statuses,
            });
        }
    };

    match authority.identify(&credential).await {
        Ok(caller) => Some(Visibility::Restricted { rights: caller.rights.clone(), is_local }),
        Err(Denial::Unknown(_)) => None,
        Err(Denial::NotFound | Denial::Missing { .. }) => Some(deleted()),
    }
}

/// Returns the worst status among the node's own checks and, if the alias refers to a service,
/// that service's checks. `itself` is the node and ID of the alias check, which is not counted.
fn evaluate(
    state: &State,
    node: &str,
    definition: &CheckDefinition,
    itself: &(Key, Key),
    visibility: &Visibility,
) -> (Status, String) {
    let node_key = Key::new(node);
    let service = definition.alias_service.as_str();
    if !visibility.sees_node(node) || state.node(node).is_none() {
        return (Status::Critical, format!("Node {node} could not be found"));
    }
    if !service.is_empty()
        && state.node_service(node, service).is_none_or(|found| !visibility.sees_service(&found.name))
    {
        return (Status::Critical, format!("Service {service} could not be found on node {node}"));
    }

    let no_service = Key::default();
    let service = Key::new(service);
    let of_service = (service != no_service).then(|| state.checks_about(&node_key, &service));
    let checks = state.checks_about(&node_key, &no_service).chain(of_service.into_iter().flatten());
    let counts = |check: &&Arc<Check>| (check.node.key(), check.id.key()) != *itself;
    // This agent runs, whatever the servers have last seen. Their verdict applies to its instances anyway, unless a hint overrules it.
    let status_of =
        |check: &Check| if check.is_liveness() && node_key == itself.0 { Status::Passing } else { check.status };
    match checks.filter(counts).max_by_key(|check| status_of(check)) {
        None => (Status::Passing, "No checks found.".into()),
        Some(worst) if status_of(worst) == Status::Passing => (Status::Passing, "All checks passing.".into()),
        Some(worst) if !visibility.sees_output(worst) => (worst.status, "Aliased check failing.".into()),
        Some(worst) => (worst.status, format!("Aliased check {:?} failing: {}", worst.name.as_str(), worst.output)),
    }
}
