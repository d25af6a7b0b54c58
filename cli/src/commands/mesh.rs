//! What the commands of the service mesh share: the error while it is off, and a service's instances in it.

use anyhow::anyhow;
use lictor_api_client::{
    client::{Agent, ClientError},
    query::Query,
    target::HttpFlags,
};
use lictor_base::error_phrases::MESH_OFF;

pub const INTENTIONS: &str = "/v1/connect/intentions";

/// An agent answers alike until a leader with the switch has created the first root.
const SWITCH: &str = "The service mesh is off: add mesh { enabled = true } to the configuration of the servers, and \
    restart them. If they have it already, see: lictor doctor";

/// Names the switch if the agent has refused a request because the mesh is off.
pub fn explain(error: ClientError) -> anyhow::Error {
    if is_off(&error) { anyhow!(SWITCH) } else { error.into() }
}

pub fn is_off(error: &ClientError) -> bool {
    matches!(error, ClientError::Status { status, reason, .. } if status.is_server_error() && MESH_OFF.is_in(reason))
}

/// Fails if the agent says that the mesh is off. Other errors are left to the command's own request.
pub async fn require_enabled(agent: &Agent, http: &HttpFlags) -> anyhow::Result<()> {
    anyhow::ensure!(is_enabled(agent, http).await, SWITCH);
    Ok(())
}

/// False only if the agent says that the mesh is off.
pub async fn is_enabled(agent: &Agent, http: &HttpFlags) -> bool {
    // This request needs no permission and no leader, and selects no row. One for the roots would cause a warning in the
    // agent's log.
    let query = Query::new(INTENTIONS).pair("filter", "Action == none").pair("stale", "").in_datacenter(http);
    !agent.get_response(query.as_str()).await.is_err_and(|error| is_off(&error))
}

/// The path of a service's proxies and native instances. The request does not count as a lookup.
pub fn instances(service: &str, http: &HttpFlags) -> Query {
    Query::of("/v1/health/connect", service).pair("uncounted", "").read(http)
}
