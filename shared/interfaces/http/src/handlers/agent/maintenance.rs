//! `PUT /v1/agent/maintenance` and `/v1/agent/service/maintenance/:id`, with `?enable=` and `?reason=`.

use lictor_agent::LocalChange;
use lictor_registry::model::ServiceId;

use super::{agent_for, cluster, require_known_service};
use crate::{Context, Failure, answer::Answer, route::Request};

pub(crate) async fn node(context: &Context, request: &Request) -> Result<Answer, Failure> {
    context.agent.set_node_maintenance(requested_reason(request)?).await?;
    Ok(Answer::empty())
}

pub(crate) async fn service(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let id = request.required_parameter("Missing service ID")?;
    if cluster::set_maintenance(context, request, id).await? {
        return Ok(Answer::empty());
    }
    require_known_service(context, id)?;
    let agent = agent_for(context, request);
    // A missing permission comes before an invalid parameter.
    agent.authorize(LocalChange::Service(id))?;
    agent.set_service_maintenance(&ServiceId::from(id), requested_reason(request)?).await?;
    Ok(Answer::empty())
}

/// Returns the reason, which may be empty, if maintenance mode is to be enabled, and `None` if it is to be disabled.
pub(super) fn requested_reason(request: &Request) -> Result<Option<&str>, Failure> {
    let Some(enable) = request.query.filled("enable") else {
        return Err(Failure::BadRequest("Missing value for enable".into()));
    };
    match lictor_base::boolean::parse(enable) {
        Some(true) => Ok(Some(request.query.get("reason").unwrap_or_default())),
        Some(false) => Ok(None),
        None => Err(Failure::BadRequest(format!("Invalid value for enable: {enable:?}"))),
    }
}
