//! `lictor catalog services`: the names of all services, or of those on one node.

use std::{collections::BTreeMap, io, process::ExitCode};

use anyhow::Context;
use clap::Args;
use lictor_api_client::{
    client::Agent,
    query::Query,
    target::{self, HttpFlags},
};
use lictor_terminal::{
    format::{FormatFlags, json},
    table,
    text::field,
};
use serde::Deserialize;

use super::{nodes::meta_pair, report_no_match};

/// The gap between a name and its tags.
const TAGS_GAP: &str = "      ";

const EXAMPLES: &str = "\
Examples:
  The names of all services:
    lictor catalog services
  With the tags of all their instances:
    lictor catalog services -tags
  The services on one node:
    lictor catalog services -node=web-1";

/// Flags of `catalog services`.
#[derive(Args, Debug)]
#[command(after_long_help = EXAMPLES)]
pub struct ServicesFlags {
    /// Only services on this node
    #[arg(long, value_name = "NAME")]
    node: Option<String>,
    /// Only services on nodes with this metadata; repeatable
    #[arg(long, value_name = "KEY=VALUE", value_parser = meta_pair)]
    node_meta: Vec<String>,
    /// Also print the tags
    #[arg(long)]
    tags: bool,
    #[command(flatten)]
    format: FormatFlags,
    #[command(flatten)]
    http: HttpFlags,
}

/// The response of `/v1/catalog/node/NAME`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct NodeServices {
    services: Option<BTreeMap<String, NodeService>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct NodeService {
    service: String,
    tags: Option<Vec<String>>,
}

/// Prints the names.
pub async fn run(flags: ServicesFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let agent = target::agent(&flags.http)?;
    let services = find(&agent, &flags).await?;
    let text = match (flags.format.is_json(), flags.tags) {
        (true, _) => json(&services)?,
        (false, _) if services.is_empty() => return report_no_match("services", &agent),
        (false, true) => {
            let rows: Vec<Vec<String>> = services.into_iter().map(|(name, tags)| vec![name, tags.join(",")]).collect();
            table::lines(&rows, TAGS_GAP)
        }
        (false, false) => services.into_keys().map(|name| format!("{}\n", field(&name))).collect(),
    };
    write!(out, "{text}")?;
    Ok(ExitCode::SUCCESS)
}

/// The tags of each service, sorted by name.
async fn find(agent: &Agent, flags: &ServicesFlags) -> anyhow::Result<BTreeMap<String, Vec<String>>> {
    let query = match &flags.node {
        Some(node) => Query::of("/v1/catalog/node", node),
        None => Query::new("/v1/catalog/services"),
    };
    let query = query.each("node-meta", &flags.node_meta).read(&flags.http);

    let mut services: BTreeMap<String, Vec<String>> = BTreeMap::new();
    if flags.node.is_some() {
        let node: Option<NodeServices> = agent.get(query.as_str()).await.context("Error listing services for node")?;
        for service in node.and_then(|node| node.services).unwrap_or_default().into_values() {
            services.entry(service.service).or_default().extend(service.tags.unwrap_or_default());
        }
    } else {
        services = agent.get(query.as_str()).await.context("Error listing services")?;
    }

    for tags in services.values_mut() {
        tags.sort_unstable();
        tags.dedup();
    }
    Ok(services)
}
