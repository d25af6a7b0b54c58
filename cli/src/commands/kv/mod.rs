//! `lictor kv`: reads and writes one or many keys.
//!
//! `get`, `put` and `delete` work on keys by name; `export` and `import` transfer whole trees in Consul's format
//! (`export_format`). Messages and exit codes are Consul's, because scripts depend on them. `history`, `diff` and `restore` use the
//! former values that the servers keep.

mod delete;
mod diff;
mod export;
pub(super) mod export_format;
mod get;
mod history;
mod import;
mod put;
mod restore;

use std::{io, process::ExitCode};

use anyhow::{Context, bail};
use clap::Subcommand;
use lictor_api_client::{
    client::Agent,
    history::key_path,
    keys::{self, Entry},
    query::Query,
    target::HttpFlags,
};
use lictor_base::error_phrases::FORCE;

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
    /// Print who changed a key, or keys below a prefix, and when
    History(history::HistoryFlags),
    /// Print how a key, or keys below a prefix, have changed
    Diff(diff::DiffFlags),
    /// Bring a key, or all below a prefix, back to an earlier point
    Restore(restore::RestoreFlags),
}

pub async fn run(command: KvCommand, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    match command {
        KvCommand::Get(flags) => get::run(flags, out).await,
        KvCommand::Put(flags) => put::run(flags, out).await,
        KvCommand::Delete(flags) => delete::run(flags, out).await,
        KvCommand::Export(flags) => export::run(flags, out).await,
        KvCommand::Import(flags) => import::run(flags, out).await,
        KvCommand::History(flags) => history::run(flags, out).await,
        KvCommand::Diff(flags) => diff::run(flags, out).await,
        KvCommand::Restore(flags) => restore::run(flags, out).await,
    }
}

/// The path of an endpoint of the history for a key or a prefix.
fn history_path(endpoint: &str, key: &str, recurse: bool) -> anyhow::Result<Query> {
    Ok(key_path(endpoint, if recurse { key } else { required_key(key)? }, recurse))
}

/// The end of a message about a key at which nothing was found.
fn recursion_hint(key: &str, recurse: bool) -> &'static str {
    if !recurse && key.ends_with('/') { "; for the keys below it, add -recurse" } else { "" }
}

/// Checks that the key is not empty.
fn required_key(key: &str) -> anyhow::Result<&str> {
    if key.is_empty() {
        bail!("Missing KEY argument");
    }
    Ok(key)
}

/// Whether a prefix selects all keys, as `"$APP/"` does if the variable is not set. `//` is the folder `/`.
fn is_empty_prefix(prefix: &str) -> bool {
    keys::from_argument(prefix).is_empty()
}

/// Checks the prefix of a command that changes keys. An empty one selects the whole KV store.
fn required_prefix(prefix: &str, is_forced: bool) -> anyhow::Result<&str> {
    if is_empty_prefix(prefix) && !is_forced {
        bail!("The prefix {prefix:?} selects the whole KV store: name a folder, or {FORCE} (-force)");
    }
    Ok(prefix)
}

/// Reads the key of an argument, or with `recurse` all keys with that prefix.
async fn entries(agent: &Agent, argument: &str, recurse: bool, http: &HttpFlags) -> anyhow::Result<Vec<Entry>> {
    let found = keys::entries(agent, keys::from_argument(argument), recurse, |query| query.read(http)).await;
    found.context("Error querying Consul agent")
}
