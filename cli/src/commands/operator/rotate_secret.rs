//! `lictor operator rotate-secret`: replaces the secret that the servers share.

use std::{io, process::ExitCode};

use anyhow::Context;
use clap::Args;
use lictor_api_client::{
    query::Query,
    target::{self, HttpFlags},
};

/// Flags of `operator rotate-secret`.
#[derive(Args, Debug)]
pub struct RotateFlags {
    #[command(flatten)]
    http: HttpFlags,
}

/// Replaces the secret.
pub async fn run(flags: &RotateFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let query = Query::new("/v1/operator/rotate-secret").in_datacenter(&flags.http);
    target::agent(&flags.http)?.post(query.as_str()).await.context("Error replacing the servers' secret")?;
    writeln!(out, "Replaced the servers' secret. Sidecars with issued certificates now renew them.")?;
    Ok(ExitCode::SUCCESS)
}
