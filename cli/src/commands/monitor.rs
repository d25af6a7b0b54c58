//! `lictor monitor`: streams an agent's log until Ctrl-C or until the agent stops.

use std::{io, process::ExitCode};

use anyhow::Context;
use clap::Args;
use lictor_api_client::{
    query::Query,
    target::{self, HttpFlags},
};
use lictor_sys::signals::{Signal, Signals};
use lictor_terminal::text::{self, paragraph};

const EXAMPLES: &str = "\
Examples:
  The log of this host's agent:
    lictor monitor
  More details, as JSON:
    lictor monitor -log-level=debug -log-json";

/// Flags of `monitor`.
#[derive(Args, Debug)]
#[command(after_long_help = EXAMPLES)]
pub struct MonitorFlags {
    /// Minimum level: trace, debug, info, warn, error
    #[arg(long, value_name = "LEVEL", default_value = "info")]
    log_level: String,
    /// Print one JSON object per line
    #[arg(long)]
    log_json: bool,
    #[command(flatten)]
    http: HttpFlags,
}

/// Prints the log. The exit code is 0 after Ctrl-C, and 1 when the agent stops, as in Consul.
pub async fn run(flags: MonitorFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let query = Query::new("/v1/agent/monitor").pair("loglevel", &flags.log_level);
    let query = query.maybe("logjson", flags.log_json.then_some("true"));
    let mut log =
        target::single_agent(&flags.http).await?.stream(query.as_str()).await.context("Error starting monitor")?;
    let mut signals = Signals::listen(&[Signal::Interrupt])?;
    loop {
        let piece = tokio::select! {
            piece = log.next() => piece,
            _ = signals.next() => return Ok(ExitCode::SUCCESS),
        };
        let Ok(Some(lines)) = piece else { break };
        out.write_all(&text::bytes(&lines, paragraph))?;
        out.flush()?;
    }
    writeln!(out, "\nRemote side ended the monitor! This usually means that the\nremote side has exited or crashed.")?;
    Ok(ExitCode::FAILURE)
}
