//! Lists who runs each check without an agent, or why nobody does.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use lictor_acl::{Level, Resource, Rights};
use lictor_reads::scans;
use lictor_registry::{
    model::{AGENTLESS_NODE, Check, Node, ServiceId, ServiceName},
    state::State,
};

use crate::{
    Agentless, Caller, CheckState, Obstacle, Scope, esm,
    external::Method,
    protocol::{LeaderCall, List},
};

/// A list of more rows takes some milliseconds, and runs as a scan.
const LARGE_ROWS: usize = 1000;

impl Agentless {
    /// Returns the encoded response, because encoding is part of the scan.
    pub(super) async fn answer_list(&self, list: &List, caller: Caller<'_>) -> Bytes {
        let reads = &self.node.reads;
        let identity = match reads.authority.identify(caller.token).await {
            Ok(identity) => identity,
            Err(denial) => return List::CALL.encode_response(&Err(denial.into())),
        };
        if list.scope.is_hidden(&identity.rights) {
            return List::CALL.encode_response(&Ok(Vec::new()));
        }

        let is_large = is_large(&reads.reader.base(), &list.scope);
        let respond = || List::CALL.encode_response(&Ok(self.visible_checks(&list.scope, &identity.rights)));
        scans::run_if(is_large, caller.claimant, respond).await
    }

    fn visible_checks(&self, scope: &Scope, rights: &Rights) -> Vec<CheckState> {
        let mut checks = self.check_states(scope, |node, service| rights.sees_check(node, service));
        for check in &mut checks {
            check.runners.retain(|node| rights.allow(Resource::Node, Level::Read, node));
        }
        checks
    }

    /// Who runs the checks, by node and ID, followed by the nodes that rely on pings. `includes` gets the names of a
    /// check's node and service. Empty unless this node leads.
    pub fn check_states(&self, scope: &Scope, includes: impl Fn(&str, &str) -> bool) -> Vec<CheckState> {
        if !self.leads() {
            return Vec::new();
        }
        let state = self.node.reads.reader.base();
        let leader = &self.node.agent.node().name;
        let nodes = nodes_in(&state, scope);

        let mut states = Vec::new();
        for check in checks_in(&state, scope, &nodes) {
            if includes(&check.node, &check.service_name)
                && let Some(method) = Method::of(&state, check)
                && let Ok(table) = self.table()
            {
                states.push(table.describe(check, method, leader));
            }
        }
        for node in nodes {
            let counts = |service: &str| {
                scope.service.as_ref().is_none_or(|own| own.eq_ignore_ascii_case(service))
                    && includes(&node.name, service)
            };
            if includes(&node.name, "") && esm::relies_on_pings(&state, node, counts) {
                states.push(missing_ping(node));
            }
        }

        if esm::is_running(&state) {
            states.retain(|check| !is_left_to_esm(check));
        }
        states
    }
}

fn is_large(state: &State, scope: &Scope) -> bool {
    match (&scope.service, &scope.node) {
        (Some(service), _) => {
            let rows = state.instances(service).map(|instance| 1 + instance.checks.len());
            rows.take(LARGE_ROWS + 1).sum::<usize>() > LARGE_ROWS
        }
        (None, Some(node)) => state.node_checks(node).nth(LARGE_ROWS).is_some(),
        (None, None) => true,
    }
}

fn has_node(scope: &Scope, node: &Node) -> bool {
    scope.node.as_ref().is_none_or(|name| name.key() == node.name.key())
}

fn nodes_in<'a>(state: &'a State, scope: &'a Scope) -> Vec<&'a Arc<Node>> {
    let mut nodes: Vec<_> = match (&scope.service, &scope.node) {
        (Some(service), _) => state.instances(service).map(|instance| &instance.node).collect(),
        (None, Some(node)) => state.node(node).into_iter().collect(),
        (None, None) => state.nodes().collect(),
    };
    nodes.retain(|node| has_node(scope, node) && (node.is_external() || esm::asks_for_pings(node)));
    nodes.dedup_by_key(|node| node.name.key());
    nodes
}

fn checks_in<'a>(state: &'a State, scope: &'a Scope, nodes: &[&'a Arc<Node>]) -> Vec<&'a Arc<Check>> {
    let Some(service) = &scope.service else {
        return nodes.iter().flat_map(|node| state.node_checks(&node.name)).collect();
    };
    let instances = state.instances(service).filter(|instance| has_node(scope, &instance.node));
    let checks = instances.flat_map(|instance| instance.checks.iter());
    // Instances on one node share its checks.
    let unique: BTreeMap<_, _> = checks.map(|check| ((check.node.key(), check.id.key()), check)).collect();
    unique.into_values().collect()
}

/// The catalog has no such check, so the key of the metadata stands in for its ID.
fn missing_ping(node: &Node) -> CheckState {
    CheckState {
        node: node.name.clone(),
        id: esm::PROBE_KEY.into(),
        service_id: ServiceId::default(),
        service_name: ServiceName::default(),
        runners: Vec::new(),
        obstacle: Some(Obstacle::NoPings),
    }
}

fn is_left_to_esm(check: &CheckState) -> bool {
    matches!(check.obstacle, Some(Obstacle::NoChecker | Obstacle::NoPings | Obstacle::LeftByEsm))
        && check.node.as_str() != AGENTLESS_NODE
}
