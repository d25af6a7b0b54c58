//! `lictor catalog datacenters`: one name per line, the nearest first.

use std::{io, process::ExitCode};

use anyhow::Context;
use clap::Args;
use lictor_api_client::{
    query::Query,
    target::{self, HttpFlags},
};
use lictor_terminal::{
    format::{FormatFlags, json},
    text::field,
};

/// Flags of `catalog datacenters`.
#[derive(Args, Debug)]
pub struct DatacentersFlags {
    #[command(flatten)]
    format: FormatFlags,
    #[command(flatten)]
    http: HttpFlags,
}

/// Prints the names.
pub async fn run(flags: DatacentersFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let query = Query::new("/v1/catalog/datacenters").read(&flags.http);
    let names: Vec<String> =
        target::agent(&flags.http)?.get(query.as_str()).await.context("Error listing datacenters")?;
    if flags.format.is_json() {
        write!(out, "{}", json(&names)?)?;
        return Ok(ExitCode::SUCCESS);
    }
    for name in names {
        writeln!(out, "{}", field(&name))?;
    }
    Ok(ExitCode::SUCCESS)
}
