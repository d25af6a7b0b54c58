//! `/v1/agent/self`: information about this agent. Programs read individual values, and `consul info` prints `Stats`.

use std::time::Duration;

use lictor_backend::datacenters::by_distance;
use lictor_gossip::Pool;

use crate::{
    Context, Failure,
    answer::Answer,
    json::agent_self::{AgentSelf, PoolStats},
    route::Request,
};

/// Timeout for the leader to report this server's replication progress. Afterwards, the agent's own data is used.
const REPORT_TIMEOUT: Duration = Duration::from_millis(250);

pub(crate) async fn describe_self(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let own = context.members.own();
    let services = context.agent.services();
    let checks = context.agent.checks();
    let report = match context.is_server() {
        true => tokio::time::timeout(REPORT_TIMEOUT, context.backend.servers(false, &request.token)).await,
        false => Ok(Ok(Default::default())),
    };
    let wan = match &context.wan {
        Some(pool) => Some(pool_stats(pool, 0).await),
        None => None,
    };
    let last_event = context.events.recent().last().map_or(0, |event| event.time);

    let answer = AgentSelf {
        has_mesh: context.reader.load().mesh_ca().is_some(),
        settings: &context.settings,
        max_stale: context.reads.settings.max_stale,
        access: &context.authority.settings(),
        node: context.agent.node(),
        own: &own,
        coordinate: context.members.coordinate(),
        services: services.len(),
        checks: &checks,
        leader: context.backend.leader().unwrap_or_default(),
        peers: context.backend.peers(),
        contact: context.backend.contact(),
        report: report.ok().and_then(Result::ok).unwrap_or_default(),
        applied: context.reader.load().index(),
        datacenters: context.wan.as_ref().map_or(1, |pool| by_distance(pool).len()),
        lan: pool_stats(&context.members, last_event).await,
        wan,
        tasks: tokio::runtime::Handle::current().metrics().num_alive_tasks(),
    };
    Ok(request.json_answer(&answer.row()))
}

async fn pool_stats(pool: &Pool, last_event: u64) -> PoolStats {
    PoolStats {
        members: pool.members(),
        encrypted: !pool.keys(true).await.keys.is_empty(),
        health_score: pool.health_score(),
        changes: *pool.changes().borrow(),
        last_event,
    }
}
