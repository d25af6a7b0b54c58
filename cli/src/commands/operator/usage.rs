//! `lictor operator usage`: the number of registered nodes, services and instances.

use std::{collections::BTreeMap, io, process::ExitCode};

use anyhow::Context;
use clap::{Args, Subcommand};
use lictor_api_client::{
    query::Query,
    target::{self, HttpFlags},
};
use lictor_terminal::table::aligned;
use serde::Deserialize;

const PATH: &str = "/v1/operator/usage";

/// What to count.
#[derive(Debug, Subcommand)]
pub enum UsageCommand {
    /// Services and their instances
    Instances(InstancesFlags),
}

/// Flags of `operator usage instances`.
#[derive(Args, Debug)]
pub struct InstancesFlags {
    /// Print only the number of instances that are neither proxies nor servers
    #[arg(long, conflicts_with = "connect")]
    billable: bool,
    /// Print only the instances of a service mesh, by kind
    #[arg(long)]
    connect: bool,
    /// Count in every known datacenter
    #[arg(long)]
    all_datacenters: bool,
    #[command(flatten)]
    http: HttpFlags,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct UsageReport {
    usage: BTreeMap<String, Usage>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Usage {
    services: usize,
    service_instances: usize,
    billable_service_instances: usize,
    connect_service_instances: BTreeMap<String, usize>,
    nodes: usize,
}

/// Prints the numbers.
pub async fn run(command: UsageCommand, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let UsageCommand::Instances(flags) = command;
    let agent = target::agent(&flags.http)?;
    let failed = "Error fetching usage information";
    let mut queries = vec![Query::new(PATH).read(&flags.http)];
    if flags.all_datacenters {
        let names: Vec<String> = agent.get("/v1/catalog/datacenters").await.context(failed)?;
        queries = names.iter().map(|name| Query::new(PATH).pair("dc", name)).collect();
    }

    let mut all = BTreeMap::new();
    for query in queries {
        all.extend(agent.get::<UsageReport>(query.as_str()).await.context(failed)?.usage);
    }

    let columns = |usage: Usage| -> Vec<(String, usize)> {
        let billable = ("Without servers' own".into(), usage.billable_service_instances);
        match (flags.billable, flags.connect) {
            (true, _) => vec![billable],
            (_, true) => usage.connect_service_instances.into_iter().collect(),
            _ => vec![
                ("Nodes".into(), usage.nodes),
                ("Services".into(), usage.services),
                ("Service instances".into(), usage.service_instances),
                billable,
            ],
        }
    };
    let all: Vec<_> = all.into_iter().map(|(datacenter, usage)| (datacenter, columns(usage))).collect();

    let titles = all.first().into_iter().flat_map(|(_, columns)| columns).map(|(title, _)| title.as_str());
    let header: Vec<&str> = ["Datacenter"].into_iter().chain(titles).collect();
    let rows = all.iter().map(|(name, columns)| {
        [name.clone()].into_iter().chain(columns.iter().map(|(_, count)| count.to_string())).collect()
    });
    write!(out, "{}", aligned(&header, rows))?;
    Ok(ExitCode::SUCCESS)
}
