//! `/v1/health/...`: checks, and instances with their checks. With `?since`, each check includes
//! the time of its last status change.

use std::sync::Arc;

use http::HeaderName;
use lictor_consul_json::rows::{CheckRow, InstanceRow};
use lictor_filter::schema;
use lictor_registry::{
    model::{Check, Key, Status},
    state::{Instance, State, Topic, leave_out_doubted},
};

use super::catalog::{InstanceSelector, connected};
use crate::{
    Context, Failure,
    answer::Answer,
    params::{NodeMeta, switch},
    read::{Read, Rows, read},
    route::Request,
};

/// The parameter that adds this time to checks.
pub(crate) const SINCE: &str = "since";
/// The number of returned instances on vanished nodes.
const PROTECTED: HeaderName = HeaderName::from_static("x-lictor-protected");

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
    let name = request.required_parameter("Missing service name")?;
    let selector = InstanceSelector::parse(request);
    let near = context.near(request);
    let passing = switch(&request.query, "passing")?;
    let since = request.query.has(SINCE);
    let question = about_instances(name).depends_on_if(!near.is_empty(), Topic::Coordinates);

    read(context, request, question, |state, rows| {
        let worst = if passing { Status::Passing } else { Status::Critical };
        let mut instances = state.served(name, worst, context.reads.settings.protection);
        instances.retain(|instance| selector.matches(instance));
        if passing {
            follow_hints(&mut instances, rows, context);
        }
        let protected = instances.iter().filter(|instance| instance.is_protected(worst));
        let protected =
            protected.filter(|instance| rows.includes(&InstanceRow::new(instance, context.datacenter()))).count();
        let instances = near.sort(state, instances.into_iter(), |instance| &instance.node.name).into_iter();
        let row = |instance| InstanceRow::new(instance, context.datacenter()).since_if(since, instance);
        let answer = Answer::json(rows.list(instances.map(|instance| row(instance))));
        if protected > 0 { answer.with_header(PROTECTED, protected) } else { answer }
    })
    .await
}

/// The mesh proxies of a service, and its instances that need none.
pub(crate) async fn connect(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let name = request.required_parameter("Missing service name")?;
    let selector = InstanceSelector::parse(request);
    let near = context.near(request);
    let passing = switch(&request.query, "passing")?;
    let since = request.query.has(SINCE);
    let question = about_instances(name).with_topic(Topic::Proxies(Key::new(name)));
    let question = question.depends_on_if(!near.is_empty(), Topic::Coordinates);

    read(context, request, question, |state, rows| {
        let worst = if passing { Status::Passing } else { Status::Critical };
        let mut instances = connected(state, rows, name);
        instances.retain(|instance| instance.status() <= worst && selector.matches(instance));
        if passing {
            follow_hints(&mut instances, rows, context);
        }
        let instances = near.sort(state, instances.into_iter(), |instance| &instance.node.name).into_iter();
        rows.list(instances.map(|instance| InstanceRow::new(instance, context.datacenter()).since_if(since, instance)))
    })
    .await
}

/// Leaves out doubted instances, if the caller's filter and permissions admit another one.
fn follow_hints(instances: &mut Vec<&Arc<Instance>>, rows: &Rows, context: &Context) {
    if instances.iter().any(|instance| instance.is_doubted()) {
        instances.retain(|instance| rows.includes(&InstanceRow::new(instance, context.datacenter())));
        leave_out_doubted(instances, Instance::is_doubted);
    }
}

fn about_instances(name: &str) -> Read {
    let question = Read::about(Topic::Service(Key::new(name)), &schema::HEALTH_SERVICE);
    Read { headers_on_failure: false, ..question }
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
