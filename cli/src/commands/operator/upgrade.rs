//! `lictor operator upgrade`: shows the progress of an upgrade, and ends its hold.

use std::{io, process::ExitCode, time::Duration};

use clap::{Args, Subcommand};
use lictor_api_client::{
    client::ClientError,
    own_endpoints::explain,
    query::Query,
    target::{self, HttpFlags},
};
use lictor_base::error_phrases::NO_LEADER;
use lictor_terminal::{
    format::{self, FormatFlags},
    table::aligned,
    text::one_line,
};
use serde::Deserialize;
use serde_json::Value;

/// Longer than the agent waits for the leader, which saves the whole registry.
const FINISH_TIMEOUT: Duration = Duration::from_mins(11);

/// The subcommands.
#[derive(Debug, Subcommand)]
pub enum UpgradeCommand {
    /// List the agents' versions, and say whether going back is possible
    ///
    /// With -stale, it also works without a leader. Requires operator:read.
    Status(UpgradeFlags),
    /// Raise the cluster's level despite upgrade.hold; this cannot be undone
    ///
    /// All servers must run the new release. The leader saves a snapshot first. Afterwards the new features work, and servers
    /// can no longer return to the previous release. Requires operator:write.
    Finish(UpgradeFlags),
}

/// Flags of `operator upgrade status` and `finish`.
#[derive(Args, Debug)]
pub struct UpgradeFlags {
    #[command(flatten)]
    format: FormatFlags,
    #[command(flatten)]
    http: HttpFlags,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Upgrade {
    level: u32,
    state: String,
    summary: String,
    rollback_to: Option<String>,
    unconfirmed: Vec<String>,
    snapshot: Option<Snapshot>,
    agents: Vec<Agent>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Snapshot {
    server: String,
    path: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Agent {
    node: String,
    role: String,
    status: String,
    version: String,
    level: Option<u32>,
    hold: Option<bool>,
}

/// Runs the command.
///
/// # Errors
/// The request fails, or the upgrade cannot be finished yet.
pub async fn run(command: UpgradeCommand, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let (UpgradeCommand::Status(flags) | UpgradeCommand::Finish(flags)) = &command;
    let agent = target::agent(&flags.http)?;
    let answer = match command {
        UpgradeCommand::Status(_) => agent.get(Query::new("/v1/lictor/upgrade").read(&flags.http).as_str()).await,
        UpgradeCommand::Finish(_) => {
            let agent = agent.with_timeout(FINISH_TIMEOUT);
            let query = Query::new("/v1/lictor/upgrade/finish").in_datacenter(&flags.http);
            agent.post(query.as_str()).await.and_then(|body| agent.decode(query.as_str(), &body))
        }
    };

    let stale_may_help = matches!(command, UpgradeCommand::Status(_)) && !flags.http.stale;
    let answer: Value = answer.map_err(|error| match &error {
        ClientError::Status { reason, .. } if stale_may_help && NO_LEADER.begins(reason) => {
            anyhow::anyhow!("{error}\nWith -stale, any running server answers with what it knows")
        }
        _ => explain(error),
    })?;

    if flags.format.is_json() {
        write!(out, "{}", format::json(&answer)?)?;
        return Ok(ExitCode::SUCCESS);
    }
    let upgrade = Upgrade::deserialize(answer)?;
    write_summary(&upgrade, out)?;
    if matches!(command, UpgradeCommand::Status(_)) {
        let header = ["Node", "Role", "Status", "Version", "Level", "Hold"];
        write!(out, "\n{}", aligned(&header, upgrade.agents.into_iter().map(row)))?;
    }
    Ok(ExitCode::SUCCESS)
}

fn write_summary(upgrade: &Upgrade, out: &mut impl io::Write) -> io::Result<()> {
    writeln!(out, "Level:       {}", upgrade.level)?;
    writeln!(out, "Upgrade:     {}: {}", upgrade.state, one_line(&upgrade.summary))?;
    match &upgrade.rollback_to {
        Some(release) => writeln!(
            out,
            "Going back:  possible: every agent can return to {release} with its data directory until the level rises"
        )?,
        None => {
            writeln!(out, "Going back:  not possible for servers, except by restoring a snapshot into a new cluster")?
        }
    }
    if !upgrade.unconfirmed.is_empty() {
        let names = upgrade.unconfirmed.join(", ");
        writeln!(out, "             assumed for {}: the level of their data is unknown here", one_line(&names))?;
    }
    if let Some(warning) = hold_warning(upgrade) {
        writeln!(out, "Hold:        {warning}")?;
    }
    if let Some(Snapshot { server, path }) = &upgrade.snapshot {
        writeln!(out, "Snapshot:    {} on {}, saved before the level rose", one_line(path), one_line(server))?;
    }
    Ok(())
}

/// A warning if the level could rise without `finish`.
fn hold_warning(upgrade: &Upgrade) -> Option<&'static str> {
    let any_has = |hold| upgrade.agents.iter().any(|agent| agent.hold == Some(hold));
    match upgrade.state.as_str() {
        "waiting" if !any_has(true) => {
            Some("no server has upgrade.hold, so the level rises as soon as the last one is upgraded")
        }
        "waiting" | "held" if any_has(false) => {
            Some("some servers lack upgrade.hold, so the level rises if the others are removed")
        }
        _ => None,
    }
}

fn row(agent: Agent) -> Vec<String> {
    let level = agent.level.map_or("-".into(), |level| level.to_string());
    let hold = agent.hold.map_or("-".into(), |hold| hold.to_string());
    vec![agent.node, agent.role, agent.status, agent.version, level, hold]
}
