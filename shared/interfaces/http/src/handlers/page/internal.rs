//! `/v1/internal/ui/...`: the data of the web UI, with one request per view.

use http::StatusCode;
use lictor_consul_json::rows::InstanceRow;
use lictor_filter::schema;
use lictor_registry::{model::Key, state::Topic};
use serde_json::json;

use crate::{
    Context, Failure,
    answer::Answer,
    handlers::{catalog::visible_node, health::SINCE},
    json::ui::{NodeDumpRow, NodeSummaryRow, Overview, ServiceSummaryRow},
    read::{Read, read},
    route::Request,
};

/// Information about the agent that serves the page.
pub(crate) async fn agent(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let settings = &context.settings;
    let (domain, dns_port) = &context.settings.dns;
    let mut answer = json!({
        "NodeName": settings.identity.node_name,
        "Datacenter": settings.identity.datacenter,
        "Server": settings.identity.server_address.is_some(),
        "Version": settings.versions.own,
        "Access": context.authority.is_enabled(),
        "Domain": domain,
        "DNSPort": dns_port,
        "DashboardURL": settings.page.dashboard,
    });
    if context.reader.load().mesh_ca().is_some() {
        answer["Mesh"] = true.into();
    }
    Ok(request.json_answer(&answer))
}

/// The number of services, instances, nodes and checks with each status.
pub(crate) async fn overview(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let question = Read { topics: catalog_topics(), ..Read::unfiltered(Topic::Nodes) };
    read(context, request, question, |state, rows| rows.value(&Overview::new(state, rows))).await
}

/// All nodes with their services and checks; with `?summary`, only their number and status.
pub(crate) async fn nodes(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let question = Read { topics: catalog_topics(), ..Read::about(Topic::Nodes, &schema::NODE_DUMP) };
    let is_summary = request.query.has("summary");
    let since = request.query.has(SINCE);
    read(context, request, question, |state, rows| match is_summary {
        // Filters use the same fields with `summary` as without it.
        true => {
            let visible =
                state.nodes().filter(|node| rows.includes(&NodeDumpRow::new(node, state, rows.rights(), since)));
            let summaries = visible.map(|node| NodeSummaryRow::new(node, state, rows.rights()));
            rows.value(&summaries.collect::<Vec<_>>())
        }
        false => rows.list(state.nodes().map(|node| NodeDumpRow::new(node, state, rows.rights(), since))),
    })
    .await
}

pub(crate) async fn node(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let name = request.required_parameter("Missing node name")?;
    let since = request.query.has(SINCE);
    let question = Read::unfiltered(Topic::Node(Key::new(name)));
    read(context, request, question, |state, rows| match visible_node(state, rows, name) {
        Some(node) => Answer::json(rows.value(&NodeDumpRow::new(node, state, rows.rights(), since))),
        None => Answer::empty().with_status(StatusCode::NOT_FOUND),
    })
    .await
}

pub(crate) async fn services(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let question = Read { topics: catalog_topics(), ..Read::about(Topic::Services, &schema::HEALTH_SERVICE) };
    read(context, request, question, |state, rows| {
        let visible = |instance: &&_| rows.includes(&InstanceRow::new(instance, context.datacenter()));
        let instances = state.all_instances().map(|instance| &**instance).filter(visible);
        rows.value(&ServiceSummaryRow::all(instances, state, context.datacenter(), request.query.has("instances")))
    })
    .await
}

fn catalog_topics() -> Vec<Topic> {
    vec![Topic::Nodes, Topic::Services, Topic::Checks]
}
