//! `lictor intention check`: answers by its exit code whether one service may call another.

use std::{io, process::ExitCode};

use anyhow::Context;
use clap::{Args, builder::NonEmptyStringValueParser};
use lictor_api_client::{
    query::Query,
    target::{self, HttpFlags},
};
use serde::Deserialize;

use crate::commands::mesh::{self, INTENTIONS};

const EXAMPLES: &str = "\
It exits with 0 if the call is allowed, with 1 if it is denied, and with 2 after an error.

Examples:
  May web call db?
    lictor intention check web db
  The same with the reason:
    lictor why db -from=web";

/// The exit code for a denial.
const DENIED: u8 = 1;
/// The exit code for any error, also an invalid flag.
pub const CHECK_FAILED: u8 = 2;

/// Flags of `intention check`.
#[derive(Args, Debug)]
#[command(after_long_help = EXAMPLES)]
pub struct CheckFlags {
    /// The service that calls
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    source: String,
    /// The service that is called
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    destination: String,
    #[command(flatten)]
    http: HttpFlags,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Decision {
    allowed: bool,
}

pub fn check_query(source: &str, destination: &str, http: &HttpFlags) -> Query {
    Query::of(INTENTIONS, "check").pair("source", source).pair("destination", destination).read(http)
}

pub async fn run(flags: &CheckFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let agent = target::agent(&flags.http)?;
    let query = check_query(&flags.source, &flags.destination, &flags.http);
    let Decision { allowed } =
        agent.get(query.as_str()).await.map_err(mesh::explain).context("Error checking the connection")?;

    let (word, code) = if allowed { ("Allowed", ExitCode::SUCCESS) } else { ("Denied", ExitCode::from(DENIED)) };
    // A closed output must not turn a denial into success.
    let _ = writeln!(out, "{word}");
    Ok(code)
}
