//! Authorizes and answers the calls to the leader.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use lictor_acl::{Credential, Level, Resource};
use lictor_registry::{
    level::Feature,
    model::{AGENTLESS_NODE, Check, timeline::Cause},
    state::State,
};

use crate::{
    Agentless, CheckState, Heartbeat, Obstacle, Receipt, Scope,
    external::{Method, is_external},
    protocol::{Call, CallError, Orders, Poll, encode},
    registrations,
};

/// How often a heartbeat is written if other writes of its check come first.
const HEARTBEAT_ATTEMPTS: usize = 4;
/// If this service is registered, it probably runs the checks of external nodes.
const ESM_SERVICE: &str = "consul-esm";

impl Agentless {
    pub(crate) async fn execute(&self, body: &[u8], token: &Credential) -> Bytes {
        match serde_json::from_slice(body) {
            _ if !self.leads() => encode::<()>(&Err(CallError::NotLeader)),
            Ok(Call::Poll(poll)) => encode(&self.take_poll(poll, token).await),
            Ok(Call::Heartbeat(heartbeat)) => encode(&self.take_heartbeat(&heartbeat, token).await),
            Ok(Call::CreateNode(service)) => encode(&self.create_node(&service, token).await),
            Ok(Call::List(scope)) => encode(&self.visible_checks(&scope, token).await),
            Err(error) => encode::<()>(&Err(CallError::Refused(format!("The leader cannot decode the call: {error}")))),
        }
    }

    async fn take_poll(&self, poll: Poll, token: &Credential) -> Result<Option<Orders>, CallError> {
        let reads = &self.node.reads;
        reads.authority.require(token, Resource::Agentless, Level::Write, "").await?;
        if reads.reader.load().node(&poll.node).is_none() {
            return Err(CallError::Refused(format!("The node {:?} is not registered", poll.node.as_str())));
        }
        Ok(self.table()?.poll(poll))
    }

    async fn take_heartbeat(&self, heartbeat: &Heartbeat, token: &Credential) -> Result<Receipt, CallError> {
        let reads = &self.node.reads;
        self.catch_up().await?;
        let caller = reads.authority.identify(token).await?;

        for _ in 0..HEARTBEAT_ATTEMPTS {
            let write = {
                let mut table = self.table()?;
                let state = reads.reader.base();
                let Some(check) = state.node_check(AGENTLESS_NODE, &heartbeat.check) else {
                    return Ok(Receipt::UnknownCheck);
                };
                caller.rights.require(Resource::Service, Level::Write, &check.service_name)?;
                match table.heartbeat(state, heartbeat) {
                    Ok(write) => write,
                    Err(receipt) => return Ok(receipt),
                }
            };
            if let Some(index) = self.write(&write, Cause::Request, token).await? {
                return Ok(Receipt::Written(index));
            }
        }
        Err(CallError::Refused(format!(
            "Other requests keep changing the check {:?}: try again",
            heartbeat.check.as_str()
        )))
    }

    async fn create_node(&self, service: &str, token: &Credential) -> Result<(), CallError> {
        let reads = &self.node.reads;
        reads.authority.require(token, Resource::Service, Level::Write, service).await?;
        self.catch_up().await?;
        if !reads.reader.load().level().has(Feature::AgentlessRegistrations) {
            let level = Feature::AgentlessRegistrations.level();
            return Err(CallError::Refused(format!(
                "agentless.registrations needs cluster {level}: see `lictor operator upgrade status`"
            )));
        }

        let command = registrations::register(None, Vec::new()).by(Cause::Leader);
        self.node.backend.write(command, &reads.authority.own_credential()).await?;
        Ok(())
    }

    async fn visible_checks(&self, scope: &Scope, token: &Credential) -> Result<Vec<CheckState>, CallError> {
        let caller = self.node.reads.authority.identify(token).await?;
        let mut checks = self.check_states(scope);
        checks.retain(|check| caller.rights.sees_check(&check.node, &check.service_name));
        for check in &mut checks {
            check.runners.retain(|node| caller.rights.allow(Resource::Node, Level::Read, node));
        }
        Ok(checks)
    }

    /// Who runs the checks, by node and ID, whoever may read them. Empty unless this node leads.
    pub fn check_states(&self, scope: &Scope) -> Vec<CheckState> {
        let state = self.node.reads.reader.base();
        let leader = &self.node.agent.node().name;
        let describe = |check: &Arc<Check>| {
            let method = Method::of(&state, check)?;
            Some(self.table().ok()?.describe(check, method, leader))
        };
        let has_esm = state.service(ESM_SERVICE).is_some();
        let is_left_to_esm = |check: &CheckState| {
            has_esm && check.obstacle == Some(Obstacle::NoChecker) && check.node.as_str() != AGENTLESS_NODE
        };
        checks_in(&state, scope).into_iter().filter_map(describe).filter(|check| !is_left_to_esm(check)).collect()
    }
}

fn checks_in<'a>(state: &'a State, scope: &'a Scope) -> Vec<&'a Arc<Check>> {
    match (&scope.service, &scope.node) {
        (Some(service), node) => {
            let checks = state.instances(service).flat_map(|instance| instance.checks.iter());
            let checks = checks.filter(|check| node.as_ref().is_none_or(|node| node.key() == check.node.key()));
            // Instances on one node share its checks.
            let unique: BTreeMap<_, _> = checks.map(|check| ((check.node.key(), check.id.key()), check)).collect();
            unique.into_values().collect()
        }
        (None, Some(node)) => state.node_checks(node).collect(),
        (None, None) => {
            state.nodes().filter(|node| is_external(node)).flat_map(|node| state.node_checks(&node.name)).collect()
        }
    }
}
