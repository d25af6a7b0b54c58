//! `lictor snapshot`: saves the registry to a file and restores it. `lictor_archive` describes the file format.

mod decode;
mod extract;
mod inspect;
mod list;
mod notices;
mod restore;
mod save;
mod source;

use std::{
    fs::File,
    io::{self, BufReader},
    path::Path,
    process::ExitCode,
    time::Duration,
};

use clap::Subcommand;
use lictor_archive::{ArchiveError, Entry, Manifest};

/// Time limit for an upload or download of the registry.
const TRANSFER_TIMEOUT: Duration = Duration::from_hours(1);

/// The subcommands.
#[derive(Debug, Subcommand)]
pub enum SnapshotCommand {
    /// Save the registry to a file
    Save(save::SaveFlags),
    /// Replace the registry with the contents of a file
    Restore(restore::RestoreFlags),
    /// List the backups on all servers and in their bucket
    List(list::ListFlags),
    /// Verify a file and print a summary of its contents
    Inspect(inspect::InspectFlags),
    /// Print the contents of a file as JSON
    Decode(decode::DecodeFlags),
    /// Print keys of a file as JSON for `kv import`
    Extract(extract::ExtractFlags),
}

pub async fn run(command: SnapshotCommand, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    match command {
        SnapshotCommand::Save(flags) => save::run(flags, out).await,
        SnapshotCommand::Restore(flags) => restore::run(flags, out).await,
        SnapshotCommand::List(flags) => list::run(&flags, out).await,
        SnapshotCommand::Inspect(flags) => inspect::run(&flags, out).await,
        SnapshotCommand::Decode(flags) => decode::run(&flags, out).await,
        SnapshotCommand::Extract(flags) => extract::run(&flags, out).await,
    }
}

/// Reads and verifies a complete file, and passes each record to `take`.
fn read(path: &Path, mut take: impl FnMut(Entry)) -> Result<Manifest, ArchiveError> {
    lictor_archive::read(BufReader::new(File::open(path)?), |entry| {
        take(entry);
        Ok(())
    })
}
