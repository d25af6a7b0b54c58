//! `lictor config write` and `delete`, both with check-and-set.

use std::io;

use anyhow::{Context, bail, ensure};
use clap::Args;
use lictor_api_client::{query::Query, target::HttpFlags};
use lictor_terminal::{text, warning::warn};
use serde_json::Value;

use super::{
    agent_with_mesh,
    entry::{self, EntryName},
};

const WRITE_EXAMPLES: &str = r#"The file replaces the whole entry. Its keys may be in CamelCase or snake_case.

Examples:
  Let only web call db:
    cat > db.hcl <<END
    Kind    = "service-intentions"
    Name    = "db"
    Sources = [{ Name = "web", Action = "allow" }, { Name = "*", Action = "deny" }]
    END
    lictor config write db.hcl
  Write only if the entry has not changed since it had the ModifyIndex 42:
    lictor config write -cas -modify-index=42 db.hcl"#;

const DELETE_EXAMPLES: &str = "\
Examples:
  By its kind and name:
    lictor config delete -kind=service-intentions -name=db
  The entry that a file describes:
    lictor config delete -filename=db.hcl";

/// Flags of `config write`.
#[derive(Args, Debug)]
#[command(after_long_help = WRITE_EXAMPLES)]
pub struct WriteFlags {
    /// File with the entry in HCL or JSON; - for standard input
    file: String,
    /// Write only if the entry has the index of -modify-index
    #[arg(long)]
    cas: bool,
    /// The ModifyIndex for -cas; 0 if the entry must not exist
    #[arg(long, value_name = "INDEX", default_value_t = 0)]
    modify_index: u64,
    #[command(flatten)]
    http: HttpFlags,
}

/// Flags of `config delete`.
#[derive(Args, Debug)]
#[command(after_long_help = DELETE_EXAMPLES)]
pub struct DeleteFlags {
    /// The kind: service-intentions, service-defaults, proxy-defaults or mesh
    #[arg(long, value_name = "KIND")]
    kind: Option<String>,
    /// The name of the entry
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// Take the kind and the name from this file; - for standard input
    #[arg(long, value_name = "FILE", conflicts_with_all = ["kind", "name"])]
    filename: Option<String>,
    /// Delete only if the entry has the index of -modify-index
    #[arg(long)]
    cas: bool,
    /// The ModifyIndex for -cas
    #[arg(long, value_name = "INDEX", default_value_t = 0)]
    modify_index: u64,
    #[command(flatten)]
    http: HttpFlags,
}

pub async fn write(flags: &WriteFlags, out: &mut impl io::Write) -> anyhow::Result<()> {
    let (name, entry) = entry::from_file(&flags.file)?;
    if flags.modify_index != 0 && !flags.cas {
        warn("Warning: -modify-index has no effect without -cas");
    }

    let agent = agent_with_mesh(&flags.http).await?;
    let index = flags.cas.then(|| flags.modify_index.to_string());
    let query = Query::new("/v1/config").maybe("cas", index.as_deref()).in_datacenter(&flags.http);
    let body = agent.put(query.as_str(), serde_json::to_vec(&entry)?).await;
    let body = body.with_context(|| format!("Error writing config entry {name}"))?;

    let is_written: bool = agent.decode(query.as_str(), &body)?;
    ensure!(is_written, "Config entry not updated: {name} (its ModifyIndex is not {})", flags.modify_index);
    Ok(writeln!(out, "Config entry written: {}", text::field(&name.to_string()))?)
}

pub async fn delete(flags: &DeleteFlags, out: &mut impl io::Write) -> anyhow::Result<()> {
    let name = match (&flags.filename, &flags.kind, &flags.name) {
        (Some(path), ..) => entry::from_file(path)?.0,
        (None, Some(kind), Some(name)) => EntryName { kind: kind.clone(), name: name.clone() },
        _ => bail!("No entry is selected: give -kind and -name, or -filename"),
    };
    let index = match (flags.cas, flags.modify_index) {
        (false, 0) => None,
        (false, _) => bail!("-modify-index needs -cas"),
        (true, 0) => bail!("-cas needs a -modify-index above 0"),
        (true, index) => Some(index.to_string()),
    };

    let agent = agent_with_mesh(&flags.http).await?;
    let query = name.query().maybe("cas", index.as_deref()).in_datacenter(&flags.http);
    let body = agent.delete(query.as_str()).await.with_context(|| format!("Error deleting config entry {name}"))?;

    // The answer is a boolean only with `cas`.
    let answer: Value = agent.decode(query.as_str(), &body)?;
    ensure!(answer != false, "Config entry not deleted: {name} (its ModifyIndex is not {})", flags.modify_index);
    Ok(writeln!(out, "Config entry deleted: {}", text::field(&name.to_string()))?)
}
