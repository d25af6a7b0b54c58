//! `lictor kv`: reads and writes one or many keys.
//!
//! `get`, `put` and `delete` work on keys by name; `export` and `import` transfer whole trees in Consul's format
//! (`export_format`). Messages and exit codes are Consul's, because scripts depend on them.

mod delete;
mod export;
mod export_format;
mod get;
mod import;
mod put;

use std::{io, process::ExitCode};

use anyhow::bail;
use clap::Subcommand;

/// The subcommands.
#[derive(Debug, Subcommand)]
pub enum KvCommand {
    /// Print the value of a key, or keys below a prefix
    Get(get::GetFlags),
    /// Write a key
    Put(put::PutFlags),
    /// Delete a key, or all below a prefix
    Delete(delete::DeleteFlags),
    /// Print all keys below a prefix as JSON
    Export(export::ExportFlags),
    /// Write keys from this JSON
    Import(import::ImportFlags),
}

/// Runs the command.
///
/// # Errors
/// Invalid flags or data, or a failed request.
pub async fn run(command: KvCommand, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    match command {
        KvCommand::Get(flags) => get::run(flags, out).await,
        KvCommand::Put(flags) => put::run(flags, out).await,
        KvCommand::Delete(flags) => delete::run(flags, out).await,
        KvCommand::Export(flags) => export::run(flags, out).await,
        KvCommand::Import(flags) => import::run(flags, out).await,
    }
}

/// Checks that the key is not empty.
fn named(key: &str) -> anyhow::Result<&str> {
    if key.is_empty() {
        bail!("Missing KEY argument");
    }
    Ok(key)
}
