//! `/v1/agent/...`: this node's own services and checks, and its membership in the pools.
//!
//! These endpoints do not call the servers. The agent answers from its own state, and its
//! anti-entropy writes changes to the registry. The exception are services that belong to the `cluster`.

mod cluster;
pub mod consul_metrics;
pub mod description;
pub mod diagnostics;
pub mod health;
pub mod leaving;
pub mod maintenance;
pub mod profile;
mod scripts;

use std::{collections::BTreeMap, sync::Arc};

use futures_util::future::OptionFuture;
use http::{HeaderName, HeaderValue};
use lictor_acl::{Level, Resource, authorize_service};
use lictor_agent::{
    Agent, AgentError, LocalChange,
    definition::{CheckRegistration, ServiceDefinition},
};
use lictor_agentless::registrations::Registrations;
use lictor_consul_json::{parse, rows::CheckRow};
use lictor_filter::schema;
use lictor_gossip::Pool;
use lictor_registry::{
    fields::{Fields, Strictness},
    model::{Check, CheckId, Service, ServiceId, Status},
    state::Topic,
    view::TopicWatch,
};
use smol_str::SmolStr;

use crate::{
    Context, Failure,
    answer::Answer,
    json::{
        agent::{AgentServiceRow, MemberRow},
        registration,
    },
    params::{Options, switch},
    read::{Rows, with_jitter},
    route::{Request, reauthorize},
};

const CONTENT_HASH: HeaderName = HeaderName::from_static("x-consul-contenthash");

/// The members of a pool; empty for the WAN pool if this node is not in it.
pub(crate) async fn members(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let members = context.pool(wants_wan(request)).map_or_default(Pool::members);
    let rows = Rows::for_request(request, Some(&schema::MEMBER))?;
    Ok(rows.mark_filtered(rows.list(members.iter().map(MemberRow::new))))
}

fn wants_wan(request: &Request) -> bool {
    request.query.filled("wan").is_some()
}

/// The pool to change, and its default port.
fn pool<'a>(context: &'a Context, request: &Request) -> Result<(&'a Pool, u16), Failure> {
    let settings = &context.settings;
    let port = if wants_wan(request) { settings.serf_wan_port } else { settings.serf_lan_port };
    let pool = context.pool(wants_wan(request));
    Ok((pool.ok_or_else(|| Failure::Rejected("This agent is not in the WAN pool".into()))?, port))
}

pub(crate) async fn join(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let address = request.required_parameter("Missing address to join")?;
    let (pool, port) = pool(context, request)?;
    let found = lictor_net::resolve::addresses(address, port).await;
    let found = found.map_err(|reason| Failure::Rejected(format!("1 error occurred:\n\t* {reason}\n\n")))?;
    pool.join(&found).await.map_err(|error| Failure::Rejected(error.to_string()))?;
    Ok(Answer::empty())
}

pub(crate) async fn reload(context: &Context, _: &Request) -> Result<Answer, Failure> {
    let warnings = context.control.reload().await?;
    Ok(Answer::empty().with_warnings(warnings))
}

pub(crate) async fn flush_dns(context: &Context, _: &Request) -> Result<Answer, Failure> {
    context.control.flush_dns().await?;
    Ok(Answer::empty())
}

pub(crate) async fn services(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let rows = Rows::for_request(request, Some(&schema::AGENT_SERVICE))?;
    context.agent.loaded().await?;
    let cluster = context.agentless.registrations().await?;
    let own = context.agent.services();
    let services = services_to_list(&cluster, request).chain(&own);
    let all = services.map(|service| (service.id.as_str(), AgentServiceRow::new(service, context.datacenter())));
    let by_id: BTreeMap<&str, _> = all.filter(|(_, row)| rows.includes(row)).collect();
    Ok(rows.mark_filtered(rows.value(&by_id)))
}

/// A caller that may read no service causes no scan. One row is enough to mark its response as filtered.
fn services_to_list<'a>(cluster: &'a Registrations, request: &Request) -> impl Iterator<Item = &'a Arc<Service>> {
    let count = if request.caller.rights.sees_any_service() { usize::MAX } else { 1 };
    cluster.services().take(count)
}

/// Returns a service. With `?hash=`, waits until the hash of its content differs.
pub(crate) async fn service(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let id = request.required_parameter("Missing service ID")?;
    let rows = Rows::for_request(request, None)?;
    let options = Options::parse(&request.query)?;

    // Every change is written to the registry, so a change of the node there is the signal to check again.
    let changes = context.reader.wait_for(&Topic::Node(context.agent.node().name.key()));
    let cluster_changes =
        context.agentless.takes_registrations().then(|| context.reader.wait_for(&Registrations::topic()));
    let time_out = tokio::time::sleep(with_jitter(options.wait));
    tokio::pin!(time_out);
    let mut waits = request.query.filled("hash").is_some();
    loop {
        let next = changes.next();
        let next_of_cluster = OptionFuture::from(cluster_changes.as_ref().map(TopicWatch::next));
        let (service, _) = find_service(context, request, id).await?;
        let service = service.ok_or_else(|| Failure::NotFound(format!("unknown service ID: {id}")))?;
        reauthorize(context, request).await?.rights.require(Resource::Service, Level::Read, &service.name)?;
        let (row, hash) = AgentServiceRow::new(&service, context.datacenter()).with_hash();
        if !waits || request.query.filled("hash") != Some(hash.as_str()) {
            let header = HeaderValue::from_str(&hash).expect("hexadecimal digits");
            return Ok(Answer::json(rows.value(&row)).with_header(CONTENT_HASH, header));
        }
        tokio::select! {
            () = next => {}
            Some(()) = next_of_cluster => {}
            () = &mut time_out => waits = false,
            () = request.stopping.cancelled() => waits = false,
        }
    }
}

pub(crate) async fn checks(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let rows = Rows::for_request(request, Some(&schema::AGENT_CHECK))?;
    context.agent.loaded().await?;
    let cluster = context.agentless.registrations().await?;
    let checks = services_to_list(&cluster, request).flat_map(|service| cluster.checks_of(service));
    let checks: Vec<_> = checks.chain(checks_with_drains(context)).collect();
    let own = context.agent.services();
    let services: BTreeMap<_, _> = services_to_list(&cluster, request)
        .chain(&own)
        .map(|service| ((service.node.key(), service.id.key()), service))
        .collect();
    let all = checks.iter().map(|check| {
        let tags = services.get(&(check.node.key(), check.service_id.key())).map_or(&[][..], |service| &service.tags);
        (check.id.as_str(), CheckRow::of_agent(check, tags))
    });
    let by_id: BTreeMap<&str, _> = all.filter(|(_, row)| rows.includes(row)).collect();
    Ok(rows.mark_filtered(rows.value(&by_id)))
}

/// The checks of this agent, and those by which the servers drain its services. Load balancers read them here.
fn checks_with_drains(context: &Context) -> Vec<Arc<Check>> {
    let state = context.reader.load();
    let mut checks = context.agent.checks();
    let drains = state.node_checks(&context.agent.node().name).filter(|check| check.is_drain());
    checks.extend(drains.filter(|check| context.agent.service(&check.service_id).is_some()).cloned());
    checks
}

/// This agent's service with an ID, or else that of the cluster together with the cluster's other rows.
async fn find_service(
    context: &Context,
    request: &Request,
    id: &str,
) -> Result<(Option<Arc<Service>>, Registrations), Failure> {
    wait_until_service_known(context, id).await?;
    if let Some(service) = context.agent.service(id).filter(|local| cluster::reads_local(context, request, local)) {
        return Ok((Some(service), Registrations::default()));
    }
    let cluster = context.agentless.registrations().await?;
    Ok((cluster.service(id).cloned(), cluster))
}

/// Fails if the agent cannot tell yet whether it has a service with this ID.
pub(crate) async fn wait_until_service_known(context: &Context, id: &str) -> Result<(), Failure> {
    if id.is_empty() || context.agent.service(id).is_some() { Ok(()) } else { Ok(context.agent.loaded().await?) }
}

/// Fails if the agent cannot tell yet whether it has a check with this ID.
async fn wait_until_check_known(context: &Context, id: &str) -> Result<(), Failure> {
    if context.agent.check(id).is_some() { Ok(()) } else { Ok(context.agent.loaded().await?) }
}

fn require_service_write(request: &Request, name: &str) -> Result<(), Failure> {
    Ok(request.caller.rights.require(Resource::Service, Level::Write, name)?)
}

/// The agent, which checks the caller's permissions at each change.
fn agent_for(context: &Context, request: &Request) -> Agent {
    context.agent.for_caller(&request.caller.rights)
}

fn require_known_service(context: &Context, id: &str) -> Result<(), Failure> {
    if context.refuses_unknown_ids() && context.agent.service(id).is_none() {
        return Err(context.unknown_at_agent("service", id));
    }
    Ok(())
}

fn require_known_check(context: &Context, id: &str) -> Result<(), Failure> {
    if context.refuses_unknown_ids() && context.agent.check(id).is_none() {
        return Err(context.unknown_at_agent("check", id));
    }
    Ok(())
}

pub(crate) async fn register_service(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let definition = ServiceDefinition::from_json(&parse(&request.body)?)?;
    for definition in definition.with_sidecar() {
        authorize_service(&request.caller.rights, &definition.service)?;
        cluster::require_ids(context, request, definition)?;
    }

    let checks: Vec<_> =
        definition.with_sidecar().flat_map(|service| &service.checks).map(|check| &check.definition).collect();
    scripts::authorize(context, request, &checks)?;

    let replace = switch(&request.query, "replace-existing-checks")?;
    if context.agentless.takes(&definition.service) {
        cluster::register_service(context, request, &definition, replace).await?;
    } else {
        agent_for(context, request).register_service(definition, replace, &request.token).await?;
    }
    Ok(Answer::empty())
}

pub(crate) async fn deregister_service(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let id = request.required_parameter("Missing service ID")?;
    if cluster::deregister_service(context, request, id).await? {
        return Ok(Answer::empty());
    }
    if context.refuses_unknown_ids() {
        wait_until_service_known(context, id).await?;
    }
    require_known_service(context, id)?;
    agent_for(context, request).deregister_service(&ServiceId::from(id)).await?;
    Ok(Answer::empty())
}

pub(crate) async fn register_check(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let registration = CheckRegistration::from_json(&parse(&request.body)?)?;
    if cluster::register_check(context, request, &registration).await? {
        return Ok(Answer::empty());
    }
    wait_until_service_known(context, &registration.service_id).await?;
    let agent = agent_for(context, request);
    // A missing permission comes before the other errors.
    agent.authorize(LocalChange::RegisterCheck(&registration))?;
    scripts::authorize(context, request, &[&registration.definition])?;
    agent.register_check(registration, &request.token).await?;
    Ok(Answer::empty())
}

pub(crate) async fn deregister_check(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let id = request.required_parameter("Missing check ID")?;
    if cluster::deregister_check(context, request, id).await? {
        return Ok(Answer::empty());
    }
    if context.refuses_unknown_ids() {
        wait_until_check_known(context, id).await?;
    }
    require_known_check(context, id)?;
    agent_for(context, request).deregister_check(&CheckId::from(id)).await?;
    Ok(Answer::empty())
}

pub(crate) async fn pass(context: &Context, request: &Request) -> Result<Answer, Failure> {
    report(context, request, Ok(with_note(request, Status::Passing))).await
}

pub(crate) async fn warn(context: &Context, request: &Request) -> Result<Answer, Failure> {
    report(context, request, Ok(with_note(request, Status::Warning))).await
}

pub(crate) async fn fail(context: &Context, request: &Request) -> Result<Answer, Failure> {
    report(context, request, Ok(with_note(request, Status::Critical))).await
}

pub(crate) async fn update(context: &Context, request: &Request) -> Result<Answer, Failure> {
    report(context, request, decode_report(request)).await
}

/// A status with its output.
type Report = (Status, SmolStr);

fn with_note(request: &Request, status: Status) -> Report {
    (status, request.query.get("note").unwrap_or_default().into())
}

fn decode_report(request: &Request) -> Result<Report, Failure> {
    let body = parse(&request.body)?;
    let mut fields = Fields::of(&body, Strictness::Body)?;
    let status = fields.text("status")?;
    let output = fields.text("output")?;
    fields.finish()?;
    Ok((registration::status(&status)?, output))
}

/// For this agent's checks, an unknown ID and a missing permission come before an invalid `report`.
async fn report(context: &Context, request: &Request, report: Result<Report, Failure>) -> Result<Answer, Failure> {
    let id = request.required_parameter("Missing check ID")?;
    let report = report.map(|(status, output)| (status, context.agent.kept_output(status, &output).into()));
    if cluster::report(context, request, id, &report).await? {
        return Ok(Answer::empty());
    }
    wait_until_check_known(context, id).await?;
    require_known_check(context, id)?;
    let agent = agent_for(context, request);
    agent.authorize(LocalChange::Check(id))?;

    let (status, output) = report?;
    match agent.report(&CheckId::from(id), status, &output, &request.token).await {
        Ok(()) => Ok(Answer::empty()),
        // Applications register again after the answer for an unknown check.
        Err(AgentError::NotRegistered(id)) if context.refuses_unknown_ids() => {
            Err(context.unknown_at_agent("check", &id))
        }
        Err(AgentError::NotRegistered(id)) => Err(AgentError::NoTtl(id).into()),
        Err(error) => Err(error.into()),
    }
}
