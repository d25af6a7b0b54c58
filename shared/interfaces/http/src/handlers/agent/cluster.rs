//! The writes of `/v1/agent/...` for services that belong to the cluster (`agentless.registrations`).
//!
//! An ID that this agent has itself means the cluster's row only for a caller that may not write the agent's. The functions
//! that return a `bool` say whether the request was for the cluster; if not, the agent handles it.

use lictor_acl::{Level, Resource};
use lictor_agent::{
    AgentError, LocalChange,
    definition::{CheckRegistration, ServiceDefinition},
};
use lictor_agentless::{
    Heartbeat, Receipt,
    registrations::{self, Registrations},
};
use lictor_registry::{
    command::Command,
    model::{Origin, Service},
};

use super::{Report, agent_for, maintenance::requested_reason, require_service_write};
use crate::{Context, Failure, handlers::agentless::caller, route::Request};

/// A registration replaces the cluster's rows with its IDs, or hides them at this agent. So it needs their permissions.
///
/// A service that stays with this agent needs none for the IDs that it has here already, or that follow from its name.
/// Otherwise, any other service could lock it out.
pub(super) fn require_ids(context: &Context, request: &Request, definition: &ServiceDefinition) -> Result<(), Failure> {
    let service = &definition.service;
    let is_own_id = service.id.key() == service.name.key() || context.agent.service(&service.id).is_some();
    let keeps_ids = is_own_id && !context.agentless.takes(service);

    if !keeps_ids && let Some(other) = context.agentless.known_registrations().service(&service.id) {
        require_service_write(request, &other.name)?;
    }
    for check in &definition.checks {
        let is_own_check = context.agent.check(&check.id).is_some() || is_named_after(check, service);
        if !(keeps_ids && is_own_check) {
            require_check_id(context, request, &check.id)?;
        }
    }
    Ok(())
}

/// Whether the check's ID is `service:NAME` or `service:NAME:NUMBER`.
fn is_named_after(check: &CheckRegistration, service: &Service) -> bool {
    match check.id.strip_prefix(&format!("service:{}", service.name)) {
        Some("") => true,
        Some(suffix) => suffix.strip_prefix(':').is_some_and(|number| number.parse::<usize>().is_ok()),
        None => false,
    }
}

fn require_check_id(context: &Context, request: &Request, id: &str) -> Result<(), Failure> {
    match context.agentless.known_registrations().check(id) {
        Some(other) => require_service_write(request, &other.service_name),
        None => Ok(()),
    }
}

/// Replaces this agent's copy of the same instance. Another service's instance with that ID stays.
pub(super) async fn register_service(
    context: &Context,
    request: &Request,
    definition: &ServiceDefinition,
    replaces_checks: bool,
) -> Result<(), Failure> {
    let service = &definition.service;
    let local = context.agent.service(&service.id).filter(|local| local.name.key() == service.name.key());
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
        agent_for(context, request).deregister_service(&service.id).await?;
    }
    Ok(())
}

pub(super) async fn deregister_service(context: &Context, request: &Request, id: &str) -> Result<bool, Failure> {
    let cluster = unless_local(context, means_local_service(context, request, id)).await?;
    let Some(service) = cluster.service(id) else { return Ok(false) };
    write(context, request, &service.name, Some(registrations::deregister_service(service))).await
}

pub(super) async fn set_maintenance(context: &Context, request: &Request, id: &str) -> Result<bool, Failure> {
    let cluster = unless_local(context, means_local_service(context, request, id)).await?;
    let Some(service) = cluster.service(id) else { return Ok(false) };
    write(context, request, &service.name, cluster.set_maintenance(service, requested_reason(request)?)).await
}

pub(super) async fn register_check(
    context: &Context,
    request: &Request,
    check: &CheckRegistration,
) -> Result<bool, Failure> {
    let id = &check.service_id;
    let is_local = id.is_empty() || means_local_service(context, request, id);
    if !is_local || context.agent.check(&check.id).is_none() {
        require_check_id(context, request, &check.id)?;
    }

    let cluster = unless_local(context, is_local).await?;
    let Some(service) = cluster.service(id) else { return Ok(false) };
    write(context, request, &service.name, Some(cluster.register_check(check)?)).await
}

pub(super) async fn deregister_check(context: &Context, request: &Request, id: &str) -> Result<bool, Failure> {
    let cluster = unless_local(context, means_local_check(context, request, id)).await?;
    let Some(check) = cluster.check(id) else { return Ok(false) };
    write(context, request, &check.service_name, Some(registrations::deregister_check(check))).await
}

pub(super) async fn report(
    context: &Context,
    request: &Request,
    id: &str,
    report: &Result<Report, Failure>,
) -> Result<bool, Failure> {
    if !context.agentless.takes_registrations() || means_local_check(context, request, id) {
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

/// If the cluster has the ID too, a read means the row for which the caller has more permissions, or else the agent's.
pub(super) fn reads_local(context: &Context, request: &Request, local: &Service) -> bool {
    let cluster = context.agentless.known_registrations();
    let permissions = |service: &Service| {
        [Level::Read, Level::Write].map(|level| request.caller.rights.allow(Resource::Service, level, &service.name))
    };
    cluster.service(&local.id).is_none_or(|other| permissions(local) >= permissions(other))
}

fn means_local_service(context: &Context, request: &Request, id: &str) -> bool {
    context.agent.service(id).is_some()
        && (context.agentless.known_registrations().service(id).is_none()
            || agent_for(context, request).authorize(LocalChange::Service(id)).is_ok())
}

fn means_local_check(context: &Context, request: &Request, id: &str) -> bool {
    context.agent.check(id).is_some()
        && (context.agentless.known_registrations().check(id).is_none()
            || agent_for(context, request).authorize(LocalChange::Check(id)).is_ok())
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
