//! `/v1/health/...`: checks, and instances with their checks. With `?since`, each check includes
//! the time of its last status change.

use lictor_consul_json::rows::{CheckRow, InstanceRow};
use lictor_filter::schema;
use lictor_reads::verdicts;
use lictor_registry::{
    model::{Check, Key, Status},
    state::{Instance, State, Topic},
};

use crate::{
    Context, Failure,
    answer::Answer,
    instances::InstanceRequest,
    params::NodeMeta,
    read::{Read, read},
    route::Request,
};

/// The parameter that adds this time to checks.
pub(crate) const SINCE: &str = "since";

pub(crate) async fn node(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let name = request.required_parameter("Missing node name")?;
    let since = request.query.has(SINCE);
    let question = Read::about(Topic::Node(Key::new(name)), &schema::HEALTH_CHECK);

    read(context, request, question, |state, rows| {
        rows.list(state.node_checks(name).map(|check| CheckRow::in_state(check, state).since_if(since, check)))
    })
    .await
}

pub(crate) async fn checks(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let name = request.required_parameter("Missing service name")?;
    let meta = NodeMeta::parse(&request.query);
    let near = context.near(request);
    let since = request.query.has(SINCE);
    let question = Read::about(Topic::Service(Key::new(name)), &schema::HEALTH_CHECK);
    let question = question.depends_on_if(!near.is_empty(), Topic::Coordinates);

    read(context, request, question, |state, rows| {
        let instances = state.instances(name).filter(|instance| meta.matches(&instance.node));
        let instances = near.sort(state, instances, |instance| &instance.node.name);
        let checks = instances.into_iter().flat_map(|instance| {
            let own = instance.checks.iter().filter(|check| !check.service_id.is_empty());
            own.map(|check| CheckRow::new(check, &instance.service.tags).since_if(since, check))
        });
        rows.list(checks)
    })
    .await
}

pub(crate) async fn service(context: &Context, request: &Request) -> Result<Answer, Failure> {
    instances(context, request, InstanceRequest::of_health(context, request, false)?).await
}

/// The mesh proxies of a service, and its instances that need none.
pub(crate) async fn connect(context: &Context, request: &Request) -> Result<Answer, Failure> {
    instances(context, request, InstanceRequest::of_health(context, request, true)?).await
}

async fn instances(context: &Context, request: &Request, wanted: InstanceRequest) -> Result<Answer, Failure> {
    let since = request.query.has(SINCE);
    let has_verdicts = request.query.has(verdicts::PARAMETER) && !wanted.question.wants_proxies;
    let question = Read { headers_on_failure: false, ..wanted.read(&schema::HEALTH_SERVICE) };
    let datacenter = context.datacenter();

    read(context, request, question, |state, rows| {
        let passes = |instance: &Instance| {
            rows.passes_filter(|| InstanceRow::new(instance, datacenter).since_if(since, instance))
        };
        wanted.answer(context, (state, rows), passes, |snapshot, served| {
            let answer = rows.selected(served.iter().map(|own| InstanceRow::new(own, datacenter).since_if(since, own)));
            let served = served.iter().map(|instance| &***instance);
            match has_verdicts.then(|| snapshot.verdicts(wanted.question.name(), served)).flatten() {
                Some(digits) => answer.with_header(verdicts::HEADER, digits),
                None => answer,
            }
        })
    })
    .await
}

pub(crate) async fn state(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let name = request.required_parameter("Missing check state")?;
    let meta = NodeMeta::parse(&request.query);
    let near = context.near(request);
    let any = name == "any";
    let status = Status::parse(name);
    let since = request.query.has(SINCE);
    let question = Read::about(status.map_or(Topic::Checks, Topic::Status), &schema::HEALTH_CHECK);
    // The row of a check contains its service's tags.
    let question = question.depends_on_if(true, Topic::Services);
    let mut question = question.depends_on_if(!near.is_empty(), Topic::Coordinates);
    if status == Some(Status::Critical) {
        question.uses_index = |_| true;
    }
    if !meta.is_empty() {
        question.topics.push(Topic::Nodes);
    }
    let on_wanted_node = |state: &State, check: &Check| {
        meta.is_empty() || state.node(&check.node).is_some_and(|node| meta.matches(node))
    };

    read(context, request, question, |state, rows| {
        let checks: &mut dyn Iterator<Item = _> = match status {
            Some(Status::Critical) => &mut state.critical_checks(),
            _ => &mut state.checks().filter(|check| any || Some(check.status) == status),
        };
        let checks = checks.filter(|check| on_wanted_node(state, check));
        let checks = near.sort(state, checks, |check| &check.node);
        rows.list(checks.into_iter().map(|check| CheckRow::in_state(check, state).since_if(since, check)))
    })
    .await
}
