//! Asks the leader which instances of a service have an agent that gossips, but sends no checkups (`lictor why`). Such an agent
//! probably cannot write the status of its checks either. Instances from Kubernetes count if their sync is silent.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Instant,
};

use lictor_backend::{
    BackendError, Fetch,
    json_call::{Caller, JsonCall},
};
use lictor_base::time::Time;
use lictor_doctor::kubernetes::CLUSTER_META;
use lictor_reads::explanation::Explanation;
use lictor_registry::{
    model::{Check, Status},
    state::Instance,
};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::{invalid_report, kubernetes::has_silent_sync};
use crate::{
    Context, Failure,
    answer::{Answer, MAX_BUFFERED_BYTES},
    handlers::agentless::WHY_LIMIT,
    route::Request,
};

/// Not a public endpoint. Its prefix lets it cross datacenters.
pub const PATH: &str = "/v1/lictor/doctor/silent";
const CALL: JsonCall<Question, SilentAgents> = JsonCall::new(PATH, WHY_LIMIT, MAX_BUFFERED_BYTES);
/// The time that an agent has for its first checkup.
const GRACE_MS: u64 = 15_000;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Question {
    service: String,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct SilentAgents {
    nodes: BTreeSet<String>,
}

/// The names of their nodes. Empty if the leader does not answer in time.
pub(crate) async fn of_instances(context: &Context, request: &Request, facts: &Explanation) -> BTreeSet<String> {
    let may_be_silent = |instance: &Instance| should_report(instance) || instance.node.meta.contains_key(CLUSTER_META);
    if !context.backend.contact().known_leader || !facts.instances.iter().any(|own| may_be_silent(&own.instance)) {
        return BTreeSet::new();
    }
    let question = Question { service: facts.service.to_string() };
    let caller = Caller { token: &request.token, claimant: request.claimant };
    let datacenter = facts.datacenter.as_deref().unwrap_or_default();
    match timeout(WHY_LIMIT, ask(context, &question, datacenter, caller)).await {
        Ok(Ok(silent)) => silent.nodes,
        Ok(Err(_)) | Err(_) => BTreeSet::new(),
    }
}

/// Answers the call of another node.
pub(crate) async fn answer(context: &Context, fetch: &Fetch) -> Result<Answer, Failure> {
    // Only a call from another datacenter is passed on, so that no loop forms.
    if fetch.datacenter.is_empty() && !context.leads() {
        return Err(BackendError::NoLeader.into());
    }
    let question = CALL.decode_request(&fetch.body).map_err(invalid_report)?;
    let silent = ask(context, &question, "", Caller { token: &fetch.token, claimant: fetch.claimant }).await?;
    Ok(Answer::json(CALL.encode_response(&silent)))
}

async fn ask(
    context: &Context,
    question: &Question,
    datacenter: &str,
    caller: Caller<'_>,
) -> Result<SilentAgents, Failure> {
    if !datacenter.is_empty() || !context.leads() {
        let deliver = |fetch| context.backend.fetch(Fetch { datacenter: datacenter.into(), ..fetch });
        return CALL.send(question, caller, deliver).await.map_err(|error| Failure::Rejected(error.to_string()));
    }

    let caller = context.authority.identify_for(caller.token, caller.claimant).await?;
    let now = Instant::now();
    let nodes = context.reader.read_keys(|state| {
        // All instances of a cluster share one node, and its lock may be on disk.
        let mut silent_syncs = BTreeMap::new();
        let silent = state.instances(&question.service).filter(|instance| {
            let node = &instance.node;
            let has_silent_agent = should_report(instance) && context.checkups.of(&node.name, now).is_none();
            (has_silent_agent || *silent_syncs.entry(node.name.key()).or_insert_with(|| has_silent_sync(state, node)))
                && caller.rights.sees_instance(&node.name, &instance.service.name)
        });
        silent.map(|instance| instance.node.name.to_string()).collect()
    });
    Ok(SilentAgents { nodes })
}

/// Whether its node has had a live agent for some time.
fn should_report(instance: &Instance) -> bool {
    let is_alive = |check: &Check| check.is_liveness() && check.status == Status::Passing;
    instance.checks.iter().any(|check| is_alive(check) && Time::now().0.saturating_sub(check.since.0) >= GRACE_MS)
}

#[cfg(test)]
mod tests {
    #[test]
    fn recorded_messages_keep_their_form() {
        super::CALL.assert_matches(include_str!("../../../recorded/0.5.0/silent-agents.txt"));
    }
}
