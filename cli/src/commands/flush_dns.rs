//! `lictor flush-dns`: empties an agent's cache of the recursors' responses.

use std::{io::Write, process::ExitCode};

use anyhow::Context;
use lictor_api_client::target::{self, HttpFlags};

pub async fn run(flags: HttpFlags, out: &mut impl Write) -> anyhow::Result<ExitCode> {
    target::single_agent(&flags)
        .await?
        .put("/v1/lictor/dns/flush", "")
        .await
        .context("Error emptying the DNS cache")?;
    writeln!(out, "The DNS cache is empty")?;
    Ok(ExitCode::SUCCESS)
}
