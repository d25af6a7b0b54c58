//! What an agent knows beyond its catalog during an outage of the servers, for the web UI and `lictor status`.

use std::collections::BTreeMap;

use lictor_acl::{Level, Resource, Rights};
use lictor_gossip::{Member, MemberStatus};
use lictor_registry::{
    model::{Node, SERVER_SERVICE},
    state::{Hint, Hints, Instance, State},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::health::{Condition, Counts, ServiceCounts};

/// How this agent's gossip contradicts its catalog. It is empty in normal operation, and for another datacenter.
#[derive(Default, Deserialize, Serialize, JsonSchema)]
#[serde(rename = "Outage", rename_all = "PascalCase")]
pub struct OutageRow {
    /// The servers of the catalog.
    pub servers: Vec<ServerRow>,
    /// Those about nodes, then those about instances.
    pub hints: Vec<HintRow>,
    /// The instances of each service that has a hint or a critical instance.
    pub services: BTreeMap<String, Counts>,
    /// The vacant roles of these services, if there are any.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub vacant_roles: BTreeMap<String, Vec<String>>,
    /// Only if the agent has a complete copy of the catalog.
    #[serde(skip_serializing_if = "Option::is_none")]
    totals: Option<Totals>,
}

/// A server, and whether this agent reaches it by gossip.
#[derive(Deserialize, Serialize, JsonSchema)]
#[serde(rename = "OutageServer", rename_all = "PascalCase")]
pub struct ServerRow {
    pub node: String,
    address: String,
    /// Its status in the pool: `alive`, `leaving`, `left`, `failed`, or `absent` if the pool lacks it.
    member: String,
    pub missing: bool,
}

/// A node or an instance about which gossip contradicts the catalog.
#[derive(Deserialize, Serialize, JsonSchema)]
#[serde(rename = "OutageHint", rename_all = "PascalCase")]
pub struct HintRow {
    pub node: String,
    /// Empty for a node.
    pub service: String,
    #[serde(rename = "ServiceID")]
    pub service_id: String,
    /// `host-gone`, `reported`, `reachable` or `role`.
    kind: String,
    /// The kind in words.
    pub reason: String,
    /// The state with the hint: `passing`, `warning`, `doubted`, `critical` or `drained`.
    pub state: String,
}

/// The numbers in each state, with the hints.
#[derive(Deserialize, Serialize, JsonSchema)]
#[serde(rename = "OutageTotals", rename_all = "PascalCase")]
struct Totals {
    services: ServiceCounts,
    instances: Counts,
    nodes: Counts,
}

impl OutageRow {
    /// Describes what `rights` allow. `state` is the visible state of the view, and `members` are the servers of the pool.
    pub(crate) fn new(state: &State, hints: &Hints, members: &[Member], rights: &Rights) -> Self {
        let sees_node = |node: &Node| rights.allow(Resource::Node, Level::Read, &node.name);
        let servers = ServerRow::all(state, members, rights);
        // An agent that is alone has no hints against hosts, but must not count a server as both missing and passing.
        let is_missing = |node: &Node| servers.iter().any(|server| server.is_missing_on(node));
        let mut rows = Vec::new();

        let mut nodes = Counts::default();
        for node in state.nodes().filter(|node| sees_node(node)) {
            let condition_with = |hint| Condition::of_node(node, hint, state, rights);
            let mut hint = hints.of_node(state, node);
            if hint.is_none() && is_missing(node) && condition_with(Some(Hint::HostGone)) == Condition::Doubted {
                hint = Some(Hint::HostGone);
            }
            let condition = condition_with(hint);
            nodes.add(condition);
            rows.extend(hint.map(|hint| HintRow::of_node(node, hint, condition)));
        }

        let mut instances = Counts::default();
        let mut health = Vec::new();
        let mut services = BTreeMap::new();
        let mut vacant_roles = BTreeMap::new();
        for service in state.services() {
            let visible = |instance: &&_| is_visible(instance, rights);
            let of_service = || state.instances(&service.name).map(|instance| &**instance).filter(visible);
            let rows_before = rows.len();
            let mut counts = Counts::default();
            for instance in of_service() {
                let of_checks = Condition::of_checks(instance.checks.iter());
                let mut hint = instance.hint;
                if matches!(hint, None | Some(Hint::Role))
                    && is_missing(&instance.node)
                    && of_checks < Condition::Doubted
                {
                    hint = Some(Hint::HostGone);
                }
                let condition = of_checks.with_hint(hint);
                counts.add(condition);
                instances.add(condition);
                rows.extend(hint.map(|hint| HintRow {
                    service: service.name.to_string(),
                    service_id: instance.service.id.to_string(),
                    ..HintRow::of_node(&instance.node, hint, condition)
                }));
            }

            let vacant: Vec<String> =
                state.vacant_roles(of_service(), is_missing).into_values().flatten().map(Into::into).collect();
            if counts != Counts::default() {
                health.push(counts.health(!vacant.is_empty()));
            }
            // A cached summary may still count a critical instance as passing, because its host was reachable.
            if rows.len() > rows_before || counts.critical > 0 {
                services.insert(service.name.to_string(), counts);
                if !vacant.is_empty() {
                    vacant_roles.insert(service.name.to_string(), vacant);
                }
            }
        }

        let is_complete = !state.is_partial() && state.node_count() > 0;
        Self {
            servers,
            hints: rows,
            services,
            vacant_roles,
            totals: is_complete.then(|| Totals { services: ServiceCounts::of(health.into_iter()), instances, nodes }),
        }
    }
}

fn is_visible(instance: &Instance, rights: &Rights) -> bool {
    rights.sees_instance(&instance.node.name, &instance.service.name)
}

impl ServerRow {
    /// The servers of the catalog that `rights` allow. `members` are the servers of the pool.
    pub(crate) fn all(state: &State, members: &[Member], rights: &Rights) -> Vec<Self> {
        let nodes = state.instances(SERVER_SERVICE).map(|instance| &*instance.node);
        let visible = nodes.filter(|node| rights.allow(Resource::Node, Level::Read, &node.name));
        visible.map(|node| Self::new(node, members)).collect()
    }

    /// Whether it is this node, and missing.
    pub(crate) fn is_missing_on(&self, node: &Node) -> bool {
        self.missing && self.node == node.name.as_str()
    }

    /// Hints cannot tell whether a server is missing: an agent may be set to ignore failed hosts.
    fn new(node: &Node, servers: &[Member]) -> Self {
        let namesakes = servers.iter().filter(|member| member.name.eq_ignore_ascii_case(&node.name));
        let status = namesakes.map(|member| member.status).max_by_key(|status| status.is_running());
        Self {
            node: node.name.to_string(),
            address: node.address.to_string(),
            member: status.map_or("absent", MemberStatus::as_str).into(),
            missing: !status.is_some_and(MemberStatus::is_running),
        }
    }
}

impl HintRow {
    fn of_node(node: &Node, hint: Hint, condition: Condition) -> Self {
        let (kind, reason) = match hint {
            Hint::HostGone => ("host-gone", "host is gone"),
            Hint::Reported => ("reported", "failed on its host"),
            Hint::Reachable => ("reachable", "host is reachable"),
            Hint::Role => ("role", "has other roles on its host"),
        };
        Self {
            node: node.name.to_string(),
            service: String::new(),
            service_id: String::new(),
            kind: kind.into(),
            reason: reason.into(),
            state: condition.as_str().into(),
        }
    }
}
