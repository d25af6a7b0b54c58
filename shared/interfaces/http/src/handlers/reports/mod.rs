//! Requests about the agents' reports to the leader, which keeps them in memory and outside Raft.

pub mod doctor;
pub mod kubernetes;
mod replication;
pub mod silent_agents;
pub mod usage;

use lictor_backend::BackendError;

use crate::{Context, Failure, answer::Answer, remote, route::Request};

/// Marks a request that a server has passed on, so that two servers that disagree about the leader form no loop.
const PASSED_ON: &str = "passed-on";

/// The leader's response; `None` if this server leads, or knows no leader that responds.
async fn ask_leader(context: &Context, request: &Request) -> Result<Option<Answer>, Failure> {
    context.require_local_datacenter(request)?;
    if !context.is_server() {
        return remote::fetch(context, request).await.map(Some);
    }
    if context.backend.leader().is_some() && !context.leads() {
        if request.query.has(PASSED_ON) {
            return Err(BackendError::NoLeader.into());
        }
        let separator = if request.target.contains('?') { '&' } else { '?' };
        match remote::fetch_target(context, request, format!("{}{separator}{PASSED_ON}", request.target)).await {
            // The leader has just been lost.
            Err(Failure::Backend(_)) => {}
            answered => return answered.map(Some),
        }
    }
    Ok(None)
}

fn invalid_report(error: serde_json::Error) -> Failure {
    Failure::BadRequest(format!("Request decode failed: {error}"))
}

/// Checks that the caller may report for a node. Servers present their own secret, which no guard of an endpoint accepts.
async fn admit(context: &Context, request: &Request, node: &str) -> Result<(), Failure> {
    context.authority.authorize_node(&request.token, node).await?;
    match context.reader.load().node(node) {
        Some(_) => Ok(()),
        None => Err(Failure::Conflict(format!("The node {node:?} is not registered"))),
    }
}
