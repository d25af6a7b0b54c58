//! `/v1/lictor/drains/...`: takes instances of a service out of traffic for some time, or changes their weight.

use lictor_acl::{Level, Resource, Rights};
use lictor_base::time::moment;
use lictor_registry::{
    command::{Command, DrainCommand, NewDrain},
    model::{Drain, Selector},
    state::{LastInstances, State},
};
use schemars::JsonSchema;
use serde::Serialize;

use crate::{
    Context, Failure,
    answer::Answer,
    json::history::AuthorRow,
    params::{Options, lifetime, switch},
    read::{self, INDEX, Rows},
    remote,
    route::Request,
    scans,
};

/// A drain, with the instances that it selects now.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "Drain", rename_all = "PascalCase")]
pub struct DrainRow<'a> {
    service: &'a str,
    /// Empty: any node.
    node: &'a str,
    /// Empty: any instance.
    #[serde(rename = "ID")]
    id: &'a str,
    /// Null if the instances get no traffic.
    weight: Option<u32>,
    reason: &'a str,
    since: String,
    until: String,
    author: AuthorRow<'a>,
    /// Those that the caller may read.
    instances: Vec<DrainedRow<'a>>,
    /// Their number. For a caller who may write the service, it includes the others.
    instance_count: usize,
}

#[derive(Serialize, JsonSchema)]
#[serde(rename = "DrainedInstance", rename_all = "PascalCase")]
struct DrainedRow<'a> {
    node: &'a str,
    #[serde(rename = "ID")]
    id: &'a str,
}

/// The lookups that a drain would leave without an instance. It then needs `force`.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "LastInstances", rename_all = "PascalCase")]
pub struct LastInstancesRow<'a> {
    /// Whether it selects the last healthy instances of the service.
    of_service: bool,
    /// The tags from checks whose last healthy instances it selects.
    of_roles: Vec<&'a str>,
}

impl<'a> DrainRow<'a> {
    fn new(drain: &'a Drain, state: &'a State, rights: &Rights) -> Self {
        let Selector { service, node, id } = &drain.selector;
        let may_write = rights.allow(Resource::Service, Level::Write, service);
        let selected = || state.selected_by(&drain.selector);
        let instances = || selected().filter(|instance| rights.sees_instance(&instance.node, service));
        Self {
            service,
            node,
            id,
            weight: drain.weight,
            reason: &drain.reason,
            since: moment(drain.stamp.at.time),
            until: moment(drain.until),
            author: AuthorRow::new(&drain.stamp, may_write, rights),
            instances: instances().map(|instance| DrainedRow { node: &instance.node, id: &instance.id }).collect(),
            instance_count: if may_write { selected().count() } else { instances().count() },
        }
    }
}

/// A caller that may end a drain sees it. Others must be able to read the node that it names.
fn is_visible(Selector { service, node, .. }: &Selector, rights: &Rights) -> bool {
    let may_read_node = node.is_empty() || rights.allow(Resource::Node, Level::Read, node);
    rights.allow(Resource::Service, if may_read_node { Level::Read } else { Level::Write }, service)
}

pub(crate) async fn list(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let mode = Options::parse(&request.query)?.mode;
    context.require_local_datacenter(request)?;
    if !context.is_server() {
        return remote::fetch(context, request).await;
    }

    let rows = Rows::for_request(request, None)?;
    let freshness = context.reads.ensure(mode).await?;
    let state = context.reader.base();
    if switch(&request.query, "last")? {
        return Ok(read::with_freshness(last_instances(context, request, &state)?, mode, freshness));
    }

    let sees_any = rows.rights().sees_any_service();
    let body = scans::run_if(sees_any, request.claimant, || {
        let drains: Vec<_> = match request.parameter.as_str() {
            _ if !sees_any => Vec::new(),
            "" => state.drains().collect(),
            service => state.drains_of(service).collect(),
        };
        let visible = drains.into_iter().filter(|drain| is_visible(&drain.selector, rows.rights()));
        rows.value(&visible.map(|drain| DrainRow::new(drain, &state, rows.rights())).collect::<Vec<_>>())
    });
    Ok(read::with_freshness(Answer::json(body.await).with_header(INDEX, state.index().0), mode, freshness))
}

/// Tells what the refusal of a drain would tell, so it needs the same permission.
fn last_instances(context: &Context, request: &Request, state: &State) -> Result<Answer, Failure> {
    let selector = selector(context, request)?;
    request.caller.rights.require(Resource::Service, Level::Write, &selector.service)?;
    let LastInstances { of_service, of_roles } = state.last_instances(&selector);
    Ok(request.json_answer(&LastInstancesRow { of_service, of_roles }).with_header(INDEX, state.index().0))
}

pub(crate) async fn begin(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let selector = selector(context, request)?;
    let query = &request.query;
    let reason = query.get("reason").map(str::trim).filter(|reason| !reason.is_empty());
    let reason =
        reason.ok_or_else(|| Failure::BadRequest("Missing reason: say why, for those who find the drain".into()))?;
    let duration = lifetime(query, "for", Drain::DEFAULT_DURATION)?;
    let weight = query.get("weight").map(|text| {
        let invalid =
            || format!("Invalid weight {text:?}: use 1 to 65535, or none to take the instances out of traffic");
        text.parse::<u16>().ok().filter(|weight| *weight > 0).ok_or_else(|| Failure::BadRequest(invalid()))
    });
    let weight = weight.transpose()?.map(u32::from);
    let is_forced = switch(query, "force")?;

    let drain = NewDrain { selector, weight, reason: reason.into(), duration, is_forced };
    context.write(request, Command::Drain(DrainCommand::Begin(Box::new(drain)))).await
}

pub(crate) async fn end(context: &Context, request: &Request) -> Result<Answer, Failure> {
    context.write(request, Command::Drain(DrainCommand::End(selector(context, request)?))).await
}

fn selector(context: &Context, request: &Request) -> Result<Selector, Failure> {
    context.require_local_datacenter(request)?;
    let service = request.required_parameter("Missing service name")?.into();
    // An unset variable of a script must not select all instances.
    let text = |name| match request.query.get(name) {
        Some("") => Err(Failure::BadRequest(format!("Empty value for ?{name}: give one, or omit it to select all"))),
        given => Ok(given.unwrap_or_default()),
    };
    Ok(Selector { service, node: text("node")?.into(), id: text("id")?.into() })
}
