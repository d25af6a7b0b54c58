//! The writes of `/v1/agent/...` for services that belong to the cluster (`agentless.registrations`).
//!
//! An ID that this agent has itself never means the cluster's row. The functions that return a `bool` say whether the
//! request was for the cluster; if not, the agent handles it.

use lictor_agent::{
    AgentError,
    definition::{CheckRegistration, ServiceDefinition},
};
use lictor_agentless::{
    Heartbeat, Receipt,
    registrations::{self, Registrations},
};
use lictor_registry::{command::Command, model::Origin};

use super::{Report, maintenance::requested_reason, require_service_write};
use crate::{Context, Failure, handlers::agentless::caller, route::Request};

/// A registration replaces the cluster's rows with its IDs, or hides them at this agent. So it needs their permissions.
pub(super) fn require_ids(
    context: &Context,
    request: &Request,
    service: &str,
    checks: &[CheckRegistration],
) -> Result<(), Failure> {
    let cluster = context.agentless.known_registrations();
    let owners = checks.iter().filter_map(|check| Some(&cluster.check(&check.id)?.service_name));
    owners
        .chain(cluster.service(service).map(|service| &service.name))
        .try_for_each(|name| require_service_write(request, name))
}

/// The caller's permissions for this agent's service with the same ID must have been checked.
pub(super) async fn register_service(
    context: &Context,
    request: &Request,
    definition: &ServiceDefinition,
    replaces_checks: bool,
) -> Result<(), Failure> {
    let service = &definition.service;
    let local = context.agent.service(&service.id);
    if local.as_ref().is_some_and(|local| local.origin == Origin::File) {
        let id = service.id.as_str();
        return Err(Failure::BadRequest(format!(
            "The service ID {id:?} is used in this agent's configuration: choose another one"
        )));
    }

    let cluster = context.agentless.registrations_to_change().await?;
    let commands = cluster.register_service(definition, replaces_checks)?;
    context.agentless.ensure_node(&cluster, &service.name, caller(request)).await?;
    for command in commands {
        context.write(request, command).await?;
    }

    if local.is_some() {
        context.agent.deregister_service(&service.id).await?;
    }
    Ok(())
}

pub(super) async fn deregister_service(context: &Context, request: &Request, id: &str) -> Result<bool, Failure> {
    let cluster = unless_local(context, context.agent.service(id).is_some()).await?;
    let Some(service) = cluster.service(id) else { return Ok(false) };
    write(context, request, &service.name, Some(registrations::deregister_service(service))).await
}

pub(super) async fn set_maintenance(context: &Context, request: &Request, id: &str) -> Result<bool, Failure> {
    let cluster = unless_local(context, context.agent.service(id).is_some()).await?;
    let Some(service) = cluster.service(id) else { return Ok(false) };
    write(context, request, &service.name, cluster.set_maintenance(service, requested_reason(request)?)).await
}

pub(super) async fn register_check(
    context: &Context,
    request: &Request,
    check: &CheckRegistration,
) -> Result<bool, Failure> {
    require_ids(context, request, "", std::slice::from_ref(check))?;
    let id = &check.service_id;
    let cluster = unless_local(context, id.is_empty() || context.agent.service(id).is_some()).await?;
    let Some(service) = cluster.service(id) else { return Ok(false) };
    write(context, request, &service.name, Some(cluster.register_check(check)?)).await
}

pub(super) async fn deregister_check(context: &Context, request: &Request, id: &str) -> Result<bool, Failure> {
    let cluster = unless_local(context, context.agent.check(id).is_some()).await?;
    let Some(check) = cluster.check(id) else { return Ok(false) };
    write(context, request, &check.service_name, Some(registrations::deregister_check(check))).await
}

pub(super) async fn report(
    context: &Context,
    request: &Request,
    id: &str,
    report: &Result<Report, Failure>,
) -> Result<bool, Failure> {
    if !context.agentless.takes_registrations() || context.agent.check(id).is_some() {
        return Ok(false);
    }
    let (status, output) = report.clone()?;
    let _lease = context.memory.call(request, false)?;
    let heartbeat = Heartbeat { check: id.into(), status, output };
    match context.agentless.heartbeat(heartbeat, caller(request)).await? {
        Receipt::UnknownCheck => Ok(false),
        Receipt::NoTtl => Err(AgentError::NoTtl(id.into()).into()),
        Receipt::Unchanged | Receipt::Written(_) => Ok(true),
    }
}

/// A request about this agent's own rows needs no server.
async fn unless_local(context: &Context, is_local: bool) -> Result<Registrations, Failure> {
    Ok(if is_local { Registrations::default() } else { context.agentless.registrations_to_change().await? })
}

async fn write(context: &Context, request: &Request, service: &str, command: Option<Command>) -> Result<bool, Failure> {
    require_service_write(request, service)?;
    if let Some(command) = command {
        context.write(request, command).await?;
    }
    Ok(true)
}
