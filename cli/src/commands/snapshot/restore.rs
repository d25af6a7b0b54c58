//! `lictor snapshot restore`: replaces the registry with the content of a file.

use std::{io, path::Path, process::ExitCode, thread};

use anyhow::Context;
use clap::Args;
use lictor_api_client::{
    query::Query,
    target::{self, HttpFlags},
};
use lictor_archive::UnusedRecords;
use tokio::fs::File;

use super::{TRANSFER_TIMEOUT, notices, read, source::SourceFlags};
use crate::commands::{force, mesh};

/// Flags of `snapshot restore`.
#[derive(Args, Debug, Default)]
pub struct RestoreFlags {
    /// Also restore a snapshot of another datacenter or cluster, or one with none of the present tokens
    #[arg(long)]
    force: bool,
    /// Also bring back the tokens that were deleted, and allow the calls that were denied, since the snapshot
    #[arg(long)]
    undo_revocations: bool,
    #[command(flatten)]
    source: SourceFlags,
    #[command(flatten)]
    http: HttpFlags,
}

/// Restores the file. The servers verify it before they change anything.
///
/// # Errors
/// The file cannot be read or is invalid, or the request fails.
pub async fn run(flags: RestoreFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let agent = target::agent(&flags.http)?.with_timeout(TRANSFER_TIMEOUT);
    let local = flags.source.fetch().await?;
    let file = File::open(local.path()).await;
    let file = file.with_context(|| format!("Error opening snapshot file {}", flags.source))?;
    let query = Query::new("/v1/snapshot").maybe("undo-revocations", flags.undo_revocations.then_some(""));
    let query = force::add(query, flags.force).in_datacenter(&flags.http);

    // Read the file while the servers verify it. If they reject it, the thread ends with the process.
    let reading = thread::spawn(move || unused(local.path()));
    let answer =
        agent.put_file(query.as_str(), file).await.map_err(force::name_flag).context("Error restoring snapshot")?;

    writeln!(out, "Restored snapshot")?;
    notices::print(&answer.headers);
    let mut unused = reading.join().ok().flatten().unwrap_or_default();
    if unused.has_mesh() && mesh::is_enabled(&agent, &flags.http).await {
        unused = unused.beside_a_mesh();
    }
    if !unused.is_empty() {
        writeln!(out, "Stored without effect: {unused}")?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Returns the records of the file that have no effect. Ignores errors, because the restore itself has succeeded.
fn unused(file: &Path) -> Option<UnusedRecords> {
    let mut unused = UnusedRecords::default();
    read(file, |entry| unused.add(&entry)).ok().map(|_| unused)
}
