//! `lictor snapshot save`: writes a temporary file, verifies it and renames it. An existing file is not changed before
//! that.

use std::{
    io::Write,
    path::{Path, PathBuf},
    process::ExitCode,
};

use anyhow::{Context, anyhow};
use clap::{Args, ValueEnum};
use lictor_api_client::{
    client::StreamingResponse,
    query::Query,
    target::{self, HttpFlags},
};
use lictor_sys::durable_files;
use serde_json::Value;
use tempfile::TempPath;

use super::{TRANSFER_TIMEOUT, notices, read};

const EXAMPLES: &str = "\
Examples:
  The current registry:
    lictor snapshot save backup.snap
  From any server, also without a leader:
    lictor snapshot save -stale backup.snap
  For Consul, with the secrets of tokens:
    lictor snapshot save -format=consul consul.snap";

/// Flags of `snapshot save`.
#[derive(Args, Debug, Default)]
#[command(after_long_help = EXAMPLES)]
pub struct SaveFlags {
    /// Output file; an existing one is replaced
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Program whose `snapshot restore` can read the file: lictor or consul
    #[arg(long, value_enum, default_value_t)]
    format: Format,
    /// Add these to the file's name, before its extension
    #[arg(long, value_enum, value_name = "WHAT", value_delimiter = ',')]
    append_filename: Vec<NamePart>,
    #[command(flatten)]
    http: HttpFlags,
}

/// The program that can restore the file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
enum Format {
    #[default]
    Lictor,
    Consul,
}

/// A fact about the agent that saves, in the order in which they are added.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum NamePart {
    /// The version of Consul that it reports
    Version,
    /// Its datacenter
    Dc,
    /// Its name
    Node,
    /// leader or follower
    Status,
}

/// `backup.snap` becomes `backup-dc1.snap`, for example. `agent` is the response of `agent/self`.
fn with_parts(file: &Path, parts: &[NamePart], agent: &Value) -> PathBuf {
    let mut name = file.file_stem().unwrap_or_default().to_owned();
    for part in NamePart::value_variants().iter().filter(|part| parts.contains(part)) {
        let text = match part {
            NamePart::Version => agent["Config"]["Version"].as_str(),
            NamePart::Dc => agent["Config"]["Datacenter"].as_str(),
            NamePart::Node => agent["Config"]["NodeName"].as_str(),
            NamePart::Status => Some(if agent["Stats"]["consul"]["leader"] == "true" { "leader" } else { "follower" }),
        };
        name.push(format!("-{}", text.unwrap_or_default().replace('/', "_")));
    }
    file.extension().into_iter().flat_map(|ending| [".".as_ref(), ending]).for_each(|piece| name.push(piece));
    file.with_file_name(name)
}

/// Saves the registry.
///
/// # Errors
/// The request fails, or the file cannot be written or is invalid.
pub async fn run(mut flags: SaveFlags, out: &mut impl Write) -> anyhow::Result<ExitCode> {
    let agent = target::agent(&flags.http)?.with_timeout(TRANSFER_TIMEOUT);
    if !flags.append_filename.is_empty() {
        let described = agent.get("/v1/agent/self").await.context("Error reading the agent's description")?;
        flags.file = with_parts(&flags.file, &flags.append_filename, &described);
    }

    let query = Query::new("/v1/snapshot").read(&flags.http);
    let query = if flags.format == Format::Consul { query.pair("format", "consul") } else { query };
    let mut snapshot = agent.stream(query.as_str()).await.context("Error saving snapshot")?;
    let index = snapshot.index().unwrap_or_default();

    // The file is removed on drop, unless it has been renamed.
    let unfinished = TempPath::try_from_path(unfinished_name(&flags.file)?)?;
    write_all(&unfinished, &mut snapshot).await.context("Error writing snapshot file")?;
    let manifest = read(&unfinished, |_| {}).map_err(|error| anyhow!("Error verifying snapshot file: it {error}"))?;

    durable_files::rename(&unfinished, &flags.file)
        .with_context(|| format!("Error writing snapshot file {}", flags.file.display()))?;
    writeln!(out, "Saved and verified snapshot to index {}", manifest.index.max(index))?;
    notices::print(snapshot.headers());
    Ok(ExitCode::SUCCESS)
}

async fn write_all(path: &Path, snapshot: &mut StreamingResponse) -> anyhow::Result<()> {
    let mut file = durable_files::create_new(path).with_context(|| path.display().to_string())?;
    while let Some(piece) = snapshot.next().await.map_err(|reason| anyhow!("interrupted: {reason}"))? {
        file.write_all(&piece)?;
    }
    Ok(file.sync_all()?)
}

fn unfinished_name(file: &Path) -> anyhow::Result<PathBuf> {
    let name = file.file_name().ok_or_else(|| anyhow!("{}: not a file name", file.display()))?;
    let mut name = name.to_owned();
    name.push(format!(".{}.unfinished", std::process::id()));
    Ok(file.with_file_name(name))
}
