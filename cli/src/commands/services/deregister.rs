//! `lictor services deregister`: one service by its ID, or the services in files.

use std::{io, path::PathBuf, process::ExitCode};

use anyhow::{Context, bail};
use clap::Args;
use lictor_api_client::{
    query::Query,
    target::{self, HttpFlags},
};
use lictor_terminal::text::field;

use super::{external::ExternalNode, file};

const EXAMPLES: &str = "\
Examples:
  By ID:
    lictor services deregister -id=web-1
  All services in a file:
    lictor services deregister web.json
  On a node without an agent:
    lictor services deregister -external -node=10.0.7.5 -id=db";

/// Flags of `services deregister`.
#[derive(Args, Debug)]
#[command(after_long_help = EXAMPLES)]
pub struct DeregisterFlags {
    /// Files with service definitions in JSON or HCL (.hcl), or directories of such files
    #[arg(value_name = "FILE")]
    files: Vec<PathBuf>,
    /// ID of the instance
    #[arg(long, value_name = "ID")]
    id: Option<String>,
    /// Deregister it from the catalog, on a node without an agent
    #[arg(long)]
    external: bool,
    /// Name of that node: the address, unless it was registered with -node
    #[arg(long, value_name = "NAME")]
    node: Option<String>,
    #[command(flatten)]
    http: HttpFlags,
}

/// Deregisters each service and prints a line for it.
///
/// # Errors
/// Neither files nor an ID are given, or both; a file is invalid; the service is unknown; or a request fails.
pub async fn run(flags: DeregisterFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let ids = match (flags.files.is_empty(), flags.id) {
        (true, None) => bail!("Service deregistration requires at least one argument or -id."),
        (false, Some(_)) => bail!("Service deregistration requires arguments or -id, not both."),
        (true, Some(id)) => vec![id],
        (false, None) => file::services(&flags.files)?.into_iter().map(|service| service.id).collect(),
    };
    if flags.external != flags.node.is_some() {
        bail!("-external and -node require each other. By default, the node is named after the address.");
    }

    let agent = if flags.external { target::agent(&flags.http) } else { target::single_agent(&flags.http).await }?;
    for id in ids {
        let query = Query::of("/v1/agent/service/deregister", &id);
        let deregistering = async {
            match &flags.node {
                Some(node) => ExternalNode::read(node, &flags.http).await?.deregister(&id).await,
                None => Ok(agent.put(query.as_str(), "").await.map(drop)?),
            }
        };
        deregistering.await.with_context(|| format!("Error deregistering service {id:?}"))?;
        writeln!(out, "Deregistered service: {}", field(&id))?;
    }
    Ok(ExitCode::SUCCESS)
}
