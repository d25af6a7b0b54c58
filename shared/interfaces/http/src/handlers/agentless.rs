//! `/v1/lictor/agentless/checks`: who runs the checks of nodes without an agent. `why` and `doctor` name those that nobody runs.

use std::{collections::BTreeMap, time::Duration};

use lictor_acl::Rights;
use lictor_agentless::{Caller, CheckState, Obstacle, Scope, asks_for_pings, registrations::copies_at_agents};
use lictor_backend::Fetch;
use lictor_base::{query::encode, text::beginning};
use lictor_doctor::{Symptom, SymptomKind};
use lictor_reads::explanation::Explanation;
use lictor_registry::state::State;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use crate::{
    Context, Failure,
    answer::{Answer, MAX_BUFFERED_BYTES},
    route::Request,
};

/// `why` must also answer without servers, and the service proxy waits only a second for it.
pub(super) const WHY_LIMIT: Duration = Duration::from_millis(700);
/// The checks that a finding names, and the length of each name in it.
const NAMED_CHECKS: usize = 5;
const NAME_BYTES: usize = 100;

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(rename = "AgentlessCheck", rename_all = "PascalCase")]
pub struct AgentlessCheckRow {
    pub node: String,
    #[serde(rename = "CheckID")]
    pub check_id: String,
    #[serde(rename = "ServiceID")]
    pub service_id: String,
    pub service_name: String,
    /// The agents that run it, if the caller may read their nodes. A second one confirms a failure. The leader watches a TTL.
    pub runners: Vec<String>,
    /// Why no agent runs it, or not in time; otherwise empty.
    pub problem: String,
    pub remedy: String,
}

impl From<CheckState> for AgentlessCheckRow {
    fn from(check: CheckState) -> Self {
        let (problem, remedy) = check.obstacle.map_or_default(problem_and_remedy);
        Self {
            node: check.node.to_string(),
            check_id: check.id.to_string(),
            service_id: check.service_id.to_string(),
            service_name: check.service_name.to_string(),
            runners: check.runners.iter().map(ToString::to_string).collect(),
            problem: problem.into(),
            remedy: remedy.into(),
        }
    }
}

fn problem_and_remedy(obstacle: Obstacle) -> (&'static str, &'static str) {
    match obstacle {
        Obstacle::NoChecker => (
            "no agent offers to run agentless checks",
            "Set agentless.checks and agentless.networks at two agents or more. With access control, a sidecar also needs a valid agentless.token",
        ),
        Obstacle::Networks => {
            ("the target is outside the networks of all agents", "Add its network to agentless.networks")
        }
        Obstacle::Kind => {
            ("this kind of check needs an agent on its host", "Use an http, tcp, udp, grpc or h2ping check")
        }
        Obstacle::NoDefinition => ("the definition is missing", "Register the service again"),
        Obstacle::Overdue => (
            "runs are overdue, because too many others wait for a response",
            "Shorten the timeout of the checks that get no response, or set agentless.checks at more agents",
        ),
        Obstacle::NoPings => (
            "the node has external-probe, but Lictor sends no pings",
            "Register the node with external-node and a tcp or http check, or without external-probe",
        ),
        Obstacle::LeftByEsm => (
            "only consul-esm updates it, and no healthy consul-esm is registered",
            "Remove the check: PUT /v1/catalog/deregister with its Node and CheckID",
        ),
        Obstacle::Other => ("the leader names a reason that this release does not know", "See: lictor doctor"),
    }
}

pub(crate) fn caller(request: &Request) -> Caller<'_> {
    Caller { token: &request.token, claimant: request.claimant }
}

pub(crate) async fn checks(context: &Context, request: &Request) -> Result<Answer, Failure> {
    context.require_local_datacenter(request)?;
    let query = &request.query;
    let scope = Scope { node: query.filled("node").map(Into::into), service: query.filled("service").map(Into::into) };
    Ok(request.json_answer(&list(context, request, scope).await?))
}

async fn list(context: &Context, request: &Request, scope: Scope) -> Result<Vec<AgentlessCheckRow>, Failure> {
    let _lease = context.memory.call(request, false)?;
    Ok(context.agentless.list(scope, caller(request)).await?.into_iter().map(Into::into).collect())
}

/// The checks of the explained service that nobody runs; none if its leader does not answer.
pub(crate) async fn idle_checks(context: &Context, request: &Request, facts: &Explanation) -> Vec<AgentlessCheckRow> {
    if !facts.instances.iter().any(|own| own.instance.node.is_external() || asks_for_pings(&own.instance.node)) {
        return Vec::new();
    }
    let ask = async {
        let Some(datacenter) = &facts.datacenter else {
            return list(context, request, Scope { node: None, service: Some(facts.service.clone().into()) })
                .await
                .ok();
        };
        let fetch = Fetch {
            method: "GET".into(),
            path_and_query: format!("/v1/lictor/agentless/checks?service={}", encode(&facts.service)),
            datacenter: datacenter.to_string(),
            token: request.token.clone(),
            claimant: request.claimant,
            limit: context.reads.settings.leader_wait,
            ..Fetch::default()
        };
        let body = context.backend.fetch(fetch).await.ok()?.whole(MAX_BUFFERED_BYTES).await.ok()?;
        serde_json::from_slice(&body).ok()
    };
    let checks = timeout(WHY_LIMIT, ask).await.ok().flatten().unwrap_or_default();
    checks.into_iter().filter(|check| !check.problem.is_empty()).collect()
}

/// At the leader, a finding for each reason why checks are not run.
pub(crate) fn symptoms(context: &Context, rights: &Rights) -> Vec<Symptom> {
    let mut idle: BTreeMap<Obstacle, Vec<CheckState>> = BTreeMap::new();
    for check in context.agentless.check_states(&Scope::default(), |_, _| true) {
        if let Some(obstacle) = check.obstacle {
            idle.entry(obstacle).or_default().push(check);
        }
    }

    let name = |check: &CheckState| {
        format!("{:?} on {:?}", beginning(&check.id, NAME_BYTES), beginning(&check.node, NAME_BYTES))
    };
    let symptom = |(obstacle, checks): (Obstacle, Vec<CheckState>)| {
        let visible = checks.iter().filter(|check| rights.sees_check(&check.node, &check.service_name));
        let mut names: Vec<_> = visible.take(NAMED_CHECKS).map(name).collect();
        if names.len() < checks.len() {
            names.push(format!("{} in all", checks.len()));
        }
        let (problem, remedy) = problem_and_remedy(obstacle);
        let in_time = if obstacle == Obstacle::Overdue { " in time" } else { "" };
        let summary = format!("No agent runs some checks{in_time} ({}): {problem}", names.join(", "));
        Symptom::warning(SymptomKind::Unchecked, &summary, remedy)
    };
    idle.into_iter().map(symptom).collect()
}

/// A finding if a load balancer has sent registrations to an agent without the setting.
pub(crate) fn second_copies(state: &State, rights: &Rights) -> Option<Symptom> {
    let copy = copies_at_agents(state).find(|copy| rights.sees_instance(&copy.node, &copy.name))?;
    let summary = format!(
        "The agent {:?} has its own copy of the agentless instance {:?}, which a deregistration elsewhere does not remove",
        beginning(&copy.node, NAME_BYTES),
        beginning(&copy.id, NAME_BYTES)
    );
    let remedy = "Set agentless.registrations at every agent behind the load balancer";
    Some(Symptom::warning(SymptomKind::Settings, &summary, remedy))
}
