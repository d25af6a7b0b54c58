//! `lictor catalog`: read-only commands for the catalog.

mod datacenters;
mod nodes;
mod services;

use std::{
    io::{self, Write},
    process::ExitCode,
};

use clap::Subcommand;
use lictor_api_client::{client::Agent, permission_advice::explain_empty_list};

/// What to list.
#[derive(Debug, Subcommand)]
pub enum CatalogCommand {
    /// List the known datacenters
    Datacenters(datacenters::DatacentersFlags),
    /// List all nodes, or those of a service
    Nodes(nodes::NodesFlags),
    /// List all services, or those on a node
    Services(services::ServicesFlags),
}

pub async fn run(command: CatalogCommand, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    match command {
        CatalogCommand::Datacenters(flags) => datacenters::run(flags, out).await,
        CatalogCommand::Nodes(flags) => nodes::run(flags, out).await,
        CatalogCommand::Services(flags) => services::run(flags, out).await,
    }
}

/// Reports an empty result. It is not an error: the exit code is 0, as in Consul.
fn report_no_match(of: &str, agent: &Agent) -> anyhow::Result<ExitCode> {
    writeln!(io::stderr(), "No {of} match the given query - try expanding your search.")?;
    explain_empty_list(agent);
    Ok(ExitCode::SUCCESS)
}
