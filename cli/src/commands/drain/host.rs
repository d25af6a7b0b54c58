//! Drains a whole host, with one drain for each service that it has.
//!
//! The drains are separate writes. So the reasons for which the servers would refuse one are asked for before the first.

use std::{collections::BTreeSet, io};

use anyhow::{Context, anyhow, bail, ensure};
use hyper::{Method, StatusCode};
use lictor_api_client::{
    client::{Agent, ClientError},
    permission_advice::explain_empty_list,
    query::Query,
    target::HttpFlags,
};
use lictor_base::{
    duration,
    error_phrases::FORCE,
    text::shell_word,
    time::{Time, parse_moment},
};
use lictor_consul_json::acl::MAX_AUTHORIZATIONS;
use lictor_registry::model::{self, SERVER_SERVICE};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{Drain, DrainFlags, UndrainFlags, explain, instances::Weights, table};

pub async fn begin(agent: &Agent, node: &str, flags: &DrainFlags) -> anyhow::Result<()> {
    let mut services = services_on(agent, node, &flags.http).await?;
    if services.is_empty() {
        explain_empty_list(agent);
        bail!("No service was found on node {node:?} (see: {})", flags.http.command_line("catalog nodes"));
    }

    let drains = flags.selectors.drains(agent, &flags.http).await?.into_iter().map(|(drain, _)| drain);
    let drains: Vec<Drain> = drains.filter(|drain| flags.selectors.select(&drain.node, &drain.id, true)).collect();
    let kept = drained_for_longer(&drains, flags)?;
    services.retain(|service| !kept.contains(&service.to_lowercase()));

    require_permissions(agent, &services, &flags.http).await?;
    if !flags.force && flags.weight.is_none() {
        require_no_weights(&drains)?;
        require_other_instances(agent, &services, flags).await?;
    }

    for (done, service) in services.iter().enumerate() {
        let written = flags.put(agent, flags.selectors.query(service), flags.weight.as_deref()).await;
        written.with_context(|| match done {
            0 => format!("Cannot drain {service:?}"),
            _ => format!(
                "Only {done} of {} services are drained; remove the cause and repeat the command, or use `{}`",
                services.len(),
                flags.http.command_line(&format!("undrain -node={}", shell_word(node)))
            ),
        })?;
        report_replaced_weight(&drains, service, flags);
    }
    Ok(())
}

/// The services, in lower case, whose drain on the node would be shortened or turned into a weight.
fn drained_for_longer(drains: &[Drain], flags: &DrainFlags) -> anyhow::Result<BTreeSet<String>> {
    let duration = flags.duration.as_deref().map_or(Ok(model::Drain::DEFAULT_DURATION), duration::parse);
    let duration = duration.map_err(|problem| anyhow!("-for: {}", problem.explain_for_flag()))?;
    let end = Time(Time::now().0 + u64::try_from(duration.as_millis())?);

    let whole = drains.iter().filter(|drain| drain.weight.is_none() && drain.id.is_empty());
    let longer = whole.filter(|drain| flags.weight.is_some() || parse_moment(&drain.until) > Some(end));
    Ok(longer.map(|drain| drain.service.to_lowercase()).collect())
}

/// Warns if the service had another weight on the node, such as a canary's.
fn report_replaced_weight(before: &[Drain], service: &str, flags: &DrainFlags) {
    let replaced =
        before.iter().find(|drain| drain.id.is_empty() && drain.service.to_lowercase() == service.to_lowercase());
    if let Some(Drain { weight: Some(weight), reason, .. }) = replaced
        && flags.weight != Some(weight.to_string())
    {
        flags.remark(&format!("This replaces the weight {weight} of {service:?}, which was set for {reason:?}."));
    }
}

/// Ends all drains that name the node, and prints them.
pub async fn end(agent: &Agent, node: &str, flags: &UndrainFlags, out: &mut impl io::Write) -> anyhow::Result<()> {
    // Fails for a token that would see only some of the drains.
    services_on(agent, node, &flags.http).await?;
    let mut drains = flags.selectors.drains(agent, &flags.http).await?;
    drains.retain(|(drain, _)| flags.selectors.select(&drain.node, &drain.id, true));
    if drains.is_empty() {
        explain_empty_list(agent);
        bail!("There is no drain of node {node:?} (see: {})", flags.http.command_line("drain -list"));
    }

    let mut services: Vec<String> = drains.iter().map(|(drain, _)| drain.service.clone()).collect();
    services.dedup_by_key(|service| service.to_lowercase());
    let services = BTreeSet::from_iter(services);
    require_permissions(agent, &services, &flags.http).await?;
    for service in &services {
        let ended = flags.delete(agent, service).await;
        ended.with_context(|| format!("Cannot end the drain of {service:?}; repeat the command"))?;
    }
    Ok(write!(out, "These drains have ended:\n{}", table(&drains))?)
}

async fn services_on(agent: &Agent, node: &str, http: &HttpFlags) -> anyhow::Result<BTreeSet<String>> {
    let query = Query::of("/v1/catalog/node-services", node).in_datacenter(http);
    let response = agent.get_response(query.as_str()).await?;
    if response.is_filtered {
        bail!("The token may not read all services of node {node:?}: use another token, or name a service");
    }

    let found: Value = agent.decode(query.as_str(), &response.body)?;
    let names = found["Services"].as_array().into_iter().flatten().filter_map(|row| row["Service"].as_str());
    Ok(names.filter(|name| *name != SERVER_SERVICE).map(Into::into).collect())
}

async fn require_permissions(agent: &Agent, services: &BTreeSet<String>, http: &HttpFlags) -> anyhow::Result<()> {
    // Agents answer this question only for their own datacenter.
    if http.datacenter.is_some() {
        return Ok(());
    }
    let query = Query::new("/v1/internal/acl/authorize");
    let question = |service| json!({"Resource": "service", "Segment": service, "Access": "write"});
    let questions: Vec<Value> = services.iter().map(question).collect();
    for questions in questions.chunks(MAX_AUTHORIZATIONS) {
        let body = match agent.send(Method::POST, query.as_str(), json!(questions).to_string()).await {
            // Access control is disabled.
            Err(ClientError::Status { status: StatusCode::UNAUTHORIZED, .. }) => return Ok(()),
            body => body?,
        };
        let answers: Vec<Value> = agent.decode(query.as_str(), &body)?;
        ensure!(
            answers.len() == questions.len(),
            "Nothing was changed, because the agent has not checked all permissions: name a service"
        );
        if let Some(denied) = answers.iter().find(|answer| answer["Allow"] != true) {
            let service = &denied["Segment"];
            bail!(
                "Nothing was changed, because the token lacks service:write on {service}: use another token, or name a service"
            );
        }
    }
    Ok(())
}

/// The host's drain would replace a weight that names the node, or end it with itself. A canary would return with its full share.
fn require_no_weights(drains: &[Drain]) -> anyhow::Result<()> {
    if let Some(Drain { service, .. }) = drains.iter().find(|drain| drain.weight.is_some()) {
        bail!(
            "Nothing was drained, because {service:?} would lose the weight that a drain sets on the node: add -force, and set it again later"
        );
    }
    Ok(())
}

/// The servers' answer to `?last`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct LastInstances {
    of_service: bool,
    of_roles: Vec<String>,
}

async fn last_instances(agent: &Agent, service: &str, flags: &DrainFlags) -> anyhow::Result<LastInstances> {
    let query = flags.selectors.query(service).pair("last", "").in_datacenter(&flags.http);
    let answer: Value = agent.get(query.as_str()).await.map_err(explain)?;
    if !answer.is_array() {
        return Ok(LastInstances::deserialize(answer)?);
    }

    // COMPAT(0.5.0): its servers list the drains instead, and protect no roles. Delete the rest of this function.
    let weights = Weights::read(agent, service, flags).await?;
    Ok(LastInstances { of_service: !weights.selected.is_empty() && weights.others.is_empty(), of_roles: Vec::new() })
}

async fn require_other_instances(agent: &Agent, services: &BTreeSet<String>, flags: &DrainFlags) -> anyhow::Result<()> {
    let mut last = Vec::new();
    for service in services {
        let found = last_instances(agent, service, flags).await;
        let found = found.with_context(|| format!("Nothing was drained, because {service:?} cannot be checked"))?;
        if found.of_service {
            last.push(format!("{service:?}"));
        } else {
            last.extend(found.of_roles.iter().map(|role| format!("{service:?} in the role {role:?}")));
        }
    }
    if !last.is_empty() {
        bail!(
            "Nothing was drained, because the node has the last healthy instances of {}: {FORCE} (-force)",
            last.join(", ")
        );
    }
    Ok(())
}
