//! `lictor connect ca`: reads and changes the configuration of the mesh's certificate authority, and rotates its root.

mod confirmation;

use std::{io, process::ExitCode};

use anyhow::{Context, anyhow};
use clap::{Args, Subcommand};
use lictor_api_client::{
    query::Query,
    target::{self, HttpFlags},
};
use lictor_base::{duration, hcl};
use lictor_registry::fields::fold;
use lictor_terminal::{format, text};
use serde::Deserialize;
use serde_json::{Map, Value};

use crate::commands::{documents, mesh};

const CONFIGURATION: &str = "/v1/connect/ca/configuration";

const GET_EXAMPLES: &str = "\
The output never contains a private key.

Example:
  lictor connect ca get-config > ca.json";

const SET_EXAMPLES: &str = r#"A file without Config.PrivateKey keeps the root. Another key rotates it.

Example:
  Let new certificates of services last four days:
    echo '{"Provider": "consul", "Config": {"LeafCertTTL": "96h"}}' > ca.json
    lictor connect ca set-config -config-file=ca.json"#;

const ROTATE_EXAMPLES: &str = "\
Examples:
  Replace the root. Calls go on, because the former root stays trusted for two lives of a certificate:
    lictor connect ca rotate
  End all certificates, after a key was stolen:
    lictor connect ca rotate -distrust

With -distrust, the exit code is 2 if a datacenter has not confirmed that it has dropped the former roots.";

/// What to do with the certificate authority.
#[derive(Debug, Subcommand)]
pub enum CaCommand {
    /// Print the configuration as JSON
    #[command(after_long_help = GET_EXAMPLES)]
    GetConfig(HttpFlags),
    /// Replace the configuration
    SetConfig(SetFlags),
    /// Replace the root certificate and its key
    Rotate(RotateFlags),
}

/// Flags of `connect ca set-config`.
#[derive(Args, Debug)]
#[command(after_long_help = SET_EXAMPLES)]
pub struct SetFlags {
    /// File with the configuration as JSON; - for standard input
    #[arg(long, value_name = "FILE")]
    config_file: String,
    /// Rotate even if the former root cannot sign the new one; calls may then fail for a moment
    #[arg(long)]
    force_without_cross_signing: bool,
    #[command(flatten)]
    http: HttpFlags,
}

/// Flags of `connect ca rotate`.
#[derive(Args, Debug)]
#[command(after_long_help = ROTATE_EXAMPLES)]
pub struct RotateFlags {
    /// Stop trusting the former roots at once; calls fail until both ends have new certificates
    #[arg(long)]
    distrust: bool,
    /// How long -distrust waits for all datacenters to confirm
    #[arg(long, value_name = "TIME", default_value = "10s")]
    wait: String,
    #[command(flatten)]
    http: HttpFlags,
}

#[derive(Deserialize)]
struct Rotation {
    #[serde(rename = "ActiveRootID")]
    active_root: String,
}

pub async fn run(command: CaCommand, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    match command {
        CaCommand::GetConfig(http) => get(&http, out).await?,
        CaCommand::SetConfig(flags) => set(&flags, out).await?,
        CaCommand::Rotate(flags) => return rotate(&flags, out).await,
    }
    Ok(ExitCode::SUCCESS)
}

async fn get(http: &HttpFlags, out: &mut impl io::Write) -> anyhow::Result<()> {
    let agent = target::agent(http)?;
    let response = agent.get_response(Query::new(CONFIGURATION).read(http).as_str()).await;
    let response = response.map_err(mesh::explain).context("Error querying CA configuration")?;
    Ok(write!(out, "{}", text::paragraph(&format::indented(&response.body)?))?)
}

async fn set(flags: &SetFlags, out: &mut impl io::Write) -> anyhow::Result<()> {
    let mut configuration: Map<String, Value> =
        documents::read(&flags.config_file, hcl::parse_json).context("Error reading config file")?;
    // Only the flag forces: a file from `get-config` may have the field from an earlier rotation.
    configuration.retain(|key, _| fold(key) != "forcewithoutcrosssigning");
    configuration.insert("ForceWithoutCrossSigning".into(), flags.force_without_cross_signing.into());

    let agent = target::agent(&flags.http)?;
    let query = Query::new(CONFIGURATION).in_datacenter(&flags.http);
    let written = agent.put(query.as_str(), serde_json::to_vec(&configuration)?).await;
    written.map_err(mesh::explain).context("Error setting CA configuration")?;
    Ok(writeln!(out, "Configuration updated!")?)
}

async fn rotate(flags: &RotateFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let wait = duration::parse(&flags.wait).map_err(|problem| anyhow!("-wait: {}", problem.explain_for_flag()))?;
    let agent = target::agent(&flags.http)?;
    let query =
        Query::new("/v1/connect/ca/rotate").maybe("distrust", flags.distrust.then_some("")).in_datacenter(&flags.http);
    let body = agent.post(query.as_str()).await.map_err(mesh::explain).context("Error rotating the root")?;
    let Rotation { active_root } = agent.decode(query.as_str(), &body)?;

    writeln!(out, "The new root is {}", text::field(&active_root))?;
    if flags.distrust {
        return confirmation::wait(&agent, &flags.http, &active_root, wait, out).await;
    }
    writeln!(out, "The former root stays trusted while the services get new certificates.")?;
    Ok(ExitCode::SUCCESS)
}
