//! `/v1/lictor/why/...`: why this agent's DNS serves the instances of a service, or not.

use lictor_base::blocked_endpoints::Data;
use lictor_reads::explanation::Finding;

use crate::{
    Context, Failure,
    answer::Answer,
    blocked,
    handlers::{agentless::idle_checks, reports::silent_agents},
    json::why::{AgentFacts, LocalInstance, WhyRow},
    route::Request,
};

pub(crate) async fn explain(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let name = request.required_parameter("Missing name")?;
    let rights = &request.caller.rights;
    context.require_local_datacenter(request)?;
    let explainer = context.explainer.as_ref().ok_or(Failure::NoEndpoint)?;
    let mut explanation = explainer.explain(name, &request.token, rights).await?;
    let subject = if explanation.service.is_empty() { Data::Nodes } else { Data::Service(&explanation.service) };
    blocked::endpoints(context, request).check(subject)?;

    // Local registrations may be missing in the catalog, or outdated there.
    let node = context.agent.node();
    let is_local = explanation.datacenter.is_none() && rights.sees_instance(&node.name, &explanation.service);
    let mut registered = if is_local { context.agent.services() } else { Vec::new() };
    registered.retain(|service| service.name.eq_ignore_ascii_case(&explanation.service));
    if !registered.is_empty() {
        explanation.findings.retain(|finding| !matches!(finding, Finding::Unknown(..) | Finding::ForwardedPort(_)));
        explanation.similar.clear();
    }

    let (idle_checks, silent_nodes) = tokio::join!(
        idle_checks(context, request, &explanation),
        silent_agents::of_instances(context, request, &explanation)
    );
    let agent = AgentFacts {
        node,
        instances: registered
            .into_iter()
            .map(|service| LocalInstance { rejection: context.agent.rejection(&service.id), service })
            .collect(),
        idle_checks,
        silent_nodes,
        contact: context.backend.contact(),
        has_dns_port: context.settings.dns.1 > 0,
        has_zone: context.reads.settings.host.requester.has_zone(),
    };
    Ok(request.json_answer(&WhyRow::new(explanation, &agent)))
}
