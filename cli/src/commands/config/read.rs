//! `lictor config read` and `list`.

use std::io;

use anyhow::Context;
use clap::Args;
use lictor_api_client::{permission_advice::explain_empty_list, query::Query, target::HttpFlags};
use lictor_terminal::{format, text};
use serde_json::Value;

use super::{agent_with_mesh, entry::EntryName};

const READ_EXAMPLES: &str = "\
`lictor config write` accepts the output.

Example:
  lictor config read -kind=service-intentions -name=db";

const LIST_EXAMPLES: &str = "\
Example:
  lictor config list -kind=service-intentions";

/// Flags of `config read`.
#[derive(Args, Debug)]
#[command(after_long_help = READ_EXAMPLES)]
pub struct ReadFlags {
    /// The kind: service-intentions, service-defaults, proxy-defaults or mesh
    #[arg(long, value_name = "KIND")]
    kind: String,
    /// The name of the entry
    #[arg(long, value_name = "NAME")]
    name: String,
    #[command(flatten)]
    http: HttpFlags,
}

/// Flags of `config list`.
#[derive(Args, Debug)]
#[command(after_long_help = LIST_EXAMPLES)]
pub struct ListFlags {
    /// The kind: service-intentions, service-defaults, proxy-defaults or mesh
    #[arg(long, value_name = "KIND")]
    kind: String,
    /// Only the entries that match this expression
    #[arg(long, value_name = "EXPRESSION")]
    filter: Option<String>,
    #[command(flatten)]
    http: HttpFlags,
}

pub async fn read(flags: &ReadFlags, out: &mut impl io::Write) -> anyhow::Result<()> {
    let agent = agent_with_mesh(&flags.http).await?;
    let name = EntryName { kind: flags.kind.clone(), name: flags.name.clone() };
    let response = agent.get_response(name.query().read(&flags.http).as_str()).await;
    let response = response.with_context(|| format!("Error reading config entry {name}"))?;
    Ok(write!(out, "{}", text::paragraph(&format::indented(&response.body)?))?)
}

pub async fn list(flags: &ListFlags, out: &mut impl io::Write) -> anyhow::Result<()> {
    let agent = agent_with_mesh(&flags.http).await?;
    let kind = &flags.kind;
    let query = Query::of("/v1/config", kind).maybe("filter", flags.filter.as_deref()).read(&flags.http);
    let entries: Vec<Value> =
        agent.get(query.as_str()).await.with_context(|| format!("Error listing config entries for kind {kind:?}"))?;

    if entries.is_empty() {
        explain_empty_list(&agent);
    }
    for entry in &entries {
        // The entry of the kind `mesh` has no field for its name.
        writeln!(out, "{}", text::field(entry["Name"].as_str().unwrap_or(kind)))?;
    }
    Ok(())
}
