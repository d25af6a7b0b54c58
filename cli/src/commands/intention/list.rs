//! `lictor intention list` and `match`.

use std::{collections::BTreeMap, io, process::ExitCode};

use anyhow::{Context, ensure};
use clap::{Args, builder::NonEmptyStringValueParser};
use lictor_api_client::{
    permission_advice::explain_empty_list,
    query::Query,
    target::{self, HttpFlags},
};
use lictor_terminal::{table::aligned, text, warning::warn};

use super::row::Intention;
use crate::commands::mesh::{self, INTENTIONS};

const LIST_EXAMPLES: &str = "\
It exits with 2 if there are none. Of the intentions that match a call, the one with the highest precedence decides.

Example:
  lictor intention list";

const MATCH_EXAMPLES: &str = "\
Examples:
  Who may call db?
    lictor intention match db
  What may web call?
    lictor intention match -source web";

/// The exit code for an empty list.
const NO_INTENTIONS: u8 = 2;

/// Flags of `intention list`.
#[derive(Args, Debug)]
#[command(after_long_help = LIST_EXAMPLES)]
pub struct ListFlags {
    #[command(flatten)]
    http: HttpFlags,
}

/// Flags of `intention match`.
#[derive(Args, Debug)]
#[command(after_long_help = MATCH_EXAMPLES)]
pub struct MatchFlags {
    /// The name of a service
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    service: String,
    /// Match the calls that the service makes
    #[arg(long)]
    source: bool,
    /// Match the calls that the service receives; this is the default
    #[arg(long)]
    destination: bool,
    #[command(flatten)]
    http: HttpFlags,
}

pub async fn all(flags: &ListFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let agent = target::agent(&flags.http)?;
    let query = Query::new(INTENTIONS).read(&flags.http);
    let intentions: Vec<Intention> =
        agent.get(query.as_str()).await.map_err(mesh::explain).context("Error listing the intentions")?;
    if intentions.is_empty() {
        warn("There are no intentions.");
        explain_empty_list(&agent);
        return Ok(ExitCode::from(NO_INTENTIONS));
    }

    let fields =
        |row: Intention| vec![row.id, row.source_name, row.action, row.destination_name, row.precedence.to_string()];
    let table = aligned(&["ID", "Source", "Action", "Destination", "Precedence"], intentions.into_iter().map(fields));
    write!(out, "{table}")?;
    Ok(ExitCode::SUCCESS)
}

pub async fn matching(flags: &MatchFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    ensure!(!(flags.source && flags.destination), "-source and -destination exclude each other: give one of them");
    let side = if flags.source { "source" } else { "destination" };

    let agent = target::agent(&flags.http)?;
    let query = Query::of(INTENTIONS, "match").pair("by", side).pair("name", &flags.service).read(&flags.http);
    let matches: BTreeMap<String, Option<Vec<Intention>>> =
        agent.get(query.as_str()).await.map_err(mesh::explain).context("Error matching the intentions")?;

    for intention in matches.into_values().flatten().flatten() {
        writeln!(out, "{}", text::field(&intention.to_string()))?;
    }
    Ok(ExitCode::SUCCESS)
}
