//! `/v1/agent/health/service/...`: the health of this agent's services, with a status code for load balancers: 200 if
//! passing, 429 if warning, 503 if critical or in maintenance, 404 if there is no such service.

use std::sync::Arc;

use http::StatusCode;
use lictor_acl::{Level, Resource};
use lictor_registry::model::{Check, Service, Status};

use super::{checks_with_drains, wait_until_service_known};
use crate::{
    Context, Failure,
    answer::Answer,
    json::agent::{AgentHealth, AgentHealthRow},
    read::Rows,
    route::Request,
};

pub(crate) async fn by_name(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let name = request.required_parameter("Missing service Name")?;
    let is_named = |service: &Arc<Service>| service.name.key().as_str() == name.to_lowercase();
    if !context.agent.services().iter().any(is_named) {
        context.agent.loaded().await?;
    }
    let mut services = context.agent.services();
    services.retain(is_named);
    let local = LocalChecks { checks: checks_with_drains(context), datacenter: context.datacenter() };
    let worst = services.iter().map(|service| local.health(service)).max();
    answer(request, worst, |rows| rows.value(&services.iter().map(|service| local.row(service)).collect::<Vec<_>>()))
}

pub(crate) async fn by_id(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let id = request.required_parameter("Missing serviceID")?;
    wait_until_service_known(context, id).await?;
    let service = context.agent.service(id);
    // Check the permission even if there is no such service, to avoid revealing that.
    let name = service.as_deref().map_or(id, |service| &service.name);
    request.caller.rights.require(Resource::Service, Level::Read, name)?;
    let local = LocalChecks { checks: checks_with_drains(context), datacenter: context.datacenter() };
    answer(request, service.as_deref().map(|service| local.health(service)), |rows| {
        rows.value(&service.as_deref().map_or(AgentHealthRow::UNKNOWN, |service| local.row(service)))
    })
}

fn answer(
    request: &Request,
    health: Option<AgentHealth>,
    body: impl FnOnce(&Rows) -> bytes::Bytes,
) -> Result<Answer, Failure> {
    let code = match health {
        Some(AgentHealth::Checked(Status::Passing)) => StatusCode::OK,
        Some(AgentHealth::Checked(Status::Warning)) => StatusCode::TOO_MANY_REQUESTS,
        Some(AgentHealth::Checked(Status::Critical) | AgentHealth::Maintenance) => StatusCode::SERVICE_UNAVAILABLE,
        None => StatusCode::NOT_FOUND,
    };
    let answer = if request.query.get("format") == Some("text") {
        Answer::text(health.map_or(Status::Critical.as_str(), AgentHealth::as_str))
    } else {
        Answer::json(body(&Rows::for_request(request, None)?))
    };
    Ok(answer.with_status(code))
}

/// The checks of this agent.
struct LocalChecks<'a> {
    checks: Vec<Arc<Check>>,
    datacenter: &'a str,
}

impl LocalChecks<'_> {
    /// The checks of a service and of the node.
    fn affecting(&self, service: &Service) -> Vec<&Check> {
        let affecting = |check: &&Check| check.service_id.is_empty() || check.service_id.key() == service.id.key();
        self.checks.iter().map(|check| &**check).filter(affecting).collect()
    }

    fn health(&self, service: &Service) -> AgentHealth {
        AgentHealth::of(&self.affecting(service))
    }

    fn row<'s>(&'s self, service: &'s Service) -> AgentHealthRow<'s> {
        AgentHealthRow::new(service, &self.affecting(service), self.datacenter)
    }
}
