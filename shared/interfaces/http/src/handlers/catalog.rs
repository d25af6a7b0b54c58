//! `/v1/catalog/...`: registered nodes and services, and registration by external clients.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use lictor_acl::{Level, Resource};
use lictor_consul_json::rows::{NodeRow, NodeServiceListRow, NodeServicesRow, ServiceOnNodeRow, ServiceRow};
use lictor_filter::schema;
use lictor_reads::{Known, Unresolved};
use lictor_registry::{
    command::Command,
    model::{Key, Node, Service},
    state::{Instance, State, Topic},
};

use crate::{
    Context, Failure,
    answer::Answer,
    instances::InstanceRequest,
    json::registration::{self, Addressed},
    params::NodeMeta,
    read::{Read, Rows, read},
    remote::fetch_from_any,
    route::Request,
};

pub(crate) async fn register(context: &Context, request: &Request) -> Result<Answer, Failure> {
    write(context, request, registration::register(&request.body, context.settings.versions.consul)?).await
}

pub(crate) async fn deregister(context: &Context, request: &Request) -> Result<Answer, Failure> {
    write(context, request, registration::deregister(&request.body)?).await
}

async fn write(
    context: &Context,
    request: &Request,
    addressed: Addressed<Result<Command, Failure>>,
) -> Result<Answer, Failure> {
    context.refuse_other_datacenter(&addressed.datacenter)?;
    context.write(request, addressed.write?).await
}

/// The datacenters by distance. A sidecar asks a server and, if none answers, returns only its own datacenter.
pub(crate) async fn datacenters(context: &Context, request: &Request) -> Result<Answer, Failure> {
    context.require_local_datacenter(request)?;
    if !context.is_server()
        && let Ok(answer) = fetch_from_any(context, request).await
    {
        return Ok(answer);
    }
    Ok(request.json_answer(&context.reads.known_datacenters()))
}

pub(crate) async fn nodes(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let meta = NodeMeta::parse(&request.query);
    let near = context.near(request);
    let question = Read::about(Topic::Nodes, &schema::CATALOG_NODE);
    let question = question.depends_on_if(!near.is_empty(), Topic::Coordinates);

    read(context, request, question, |state, rows| {
        let nodes = state.nodes().filter(|node| meta.matches(node));
        let nodes = near.sort(state, nodes, |node| &node.name);
        rows.list(nodes.into_iter().map(|node| NodeRow::new(node, context.datacenter())))
    })
    .await
}

pub(crate) async fn services(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let meta = NodeMeta::parse(&request.query);
    let question = Read::about(Topic::Services, &schema::CATALOG_SERVICE);
    // Filters can also use the instances' nodes.
    let mut question = question.depends_on_if(request.query.has("filter"), Topic::Nodes);
    if !meta.is_empty() {
        question.topics.push(Topic::Nodes);
    }
    question.uses_index = |rows| required_address(rows).is_some();

    read(context, request, question, |state, rows| {
        let mut services: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
        let instances: &mut dyn Iterator<Item = _> = match required_address(rows) {
            Some(address) => {
                // The header about hidden rows must not reveal whether a hidden row has this address.
                rows.record_visibility(rows.rights().sees_all_instances());
                &mut state.instances_at(address)
            }
            None => &mut state.all_instances(),
        };
        for instance in instances.filter(|instance| meta.matches(&instance.node)) {
            if rows.includes(&ServiceOnNodeRow::new(instance, context.datacenter())) {
                let name = state.service(&instance.service.name).map_or(&instance.service.name, |entry| &entry.name);
                services.entry(name).or_default().extend(instance.service.tags.iter().map(|tag| tag.as_str()));
            }
        }
        rows.value(&services)
    })
    .await
}

/// The only service address that matches the filter. Sidecars with partial views search like this for reverse DNS.
fn required_address(rows: &Rows) -> Option<&str> {
    rows.required_text("ServiceAddress").filter(|address| !address.is_empty())
}

pub(crate) async fn service(context: &Context, request: &Request) -> Result<Answer, Failure> {
    instances(context, request, InstanceRequest::of_catalog(context, request, false)?).await
}

/// The mesh proxies of a service, and its instances that need none.
pub(crate) async fn connect(context: &Context, request: &Request) -> Result<Answer, Failure> {
    instances(context, request, InstanceRequest::of_catalog(context, request, true)?).await
}

async fn instances(context: &Context, request: &Request, wanted: InstanceRequest) -> Result<Answer, Failure> {
    let datacenter = context.datacenter();
    read(context, request, wanted.read(&schema::CATALOG_SERVICE), |state, rows| {
        let passes = |instance: &Instance| rows.passes_filter(|| ServiceOnNodeRow::new(instance, datacenter));
        wanted.answer(context, (state, rows), passes, |_, served| {
            rows.selected(served.iter().map(|instance| ServiceOnNodeRow::new(instance, datacenter)))
        })
    })
    .await
}

pub(crate) async fn node(context: &Context, request: &Request) -> Result<Answer, Failure> {
    of_node(context, request, |state, rows, name| {
        let node = visible_node(state, rows, name);
        rows.value(
            &node.map(|node| NodeServicesRow::new(node, visible_services(state, rows, name), context.datacenter())),
        )
    })
    .await
}

pub(crate) async fn node_services(context: &Context, request: &Request) -> Result<Answer, Failure> {
    of_node(context, request, |state, rows, name| {
        let row = |node| NodeServiceListRow::new(node, visible_services(state, rows, name), context.datacenter());
        let node = visible_node(state, rows, name);
        rows.value(&node.map_or_default(|node| row(node)))
    })
    .await
}

async fn of_node(
    context: &Context,
    request: &Request,
    encode: impl Fn(&State, &Rows, &str) -> bytes::Bytes + Sync,
) -> Result<Answer, Failure> {
    let name = request.required_parameter("Missing node name")?;
    let question = Read::about(Topic::Node(Key::new(name)), &schema::NODE_SERVICE);

    read(context, request, question, |state, rows| {
        let is_uncertain = state.node(name).is_none() && state.is_uncertain(&Topic::Node(Key::new(name)));
        if is_uncertain && rows.rights().allow(Resource::Node, Level::Read, name) {
            return Answer::from(Failure::from(Unresolved::incomplete(Known::default())));
        }
        encode(state, rows, name).into()
    })
    .await
}

/// The node with this name, if the caller may see it.
pub(crate) fn visible_node<'a>(state: &'a State, rows: &Rows, name: &str) -> Option<&'a Arc<Node>> {
    state.node(name).filter(|node| rows.record_visibility(rows.rights().allow(Resource::Node, Level::Read, &node.name)))
}

fn visible_services<'a>(state: &'a State, rows: &Rows, node: &str) -> impl Iterator<Item = &'a Service> {
    let services = state.node_services(node).map(|service| &**service);
    services.filter(|service| {
        rows.record_visibility(rows.rights().allow(Resource::Service, Level::Read, &service.name))
            && rows.passes_filter(|| ServiceRow::new(service))
    })
}
