//! `lictor config`: writes, reads, lists and deletes the config entries of the service mesh.

mod entry;
mod read;
mod write;

use std::{io, process::ExitCode};

use clap::Subcommand;
use lictor_api_client::{
    client::Agent,
    target::{self, HttpFlags},
};

use super::mesh;

/// What to do with config entries.
#[derive(Debug, Subcommand)]
pub enum ConfigCommand {
    /// Create or replace a config entry from a file
    Write(write::WriteFlags),
    /// Print a config entry as JSON
    Read(read::ReadFlags),
    /// List the names of the config entries of a kind
    List(read::ListFlags),
    /// Delete a config entry
    Delete(write::DeleteFlags),
}

pub async fn run(command: ConfigCommand, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    match command {
        ConfigCommand::Write(flags) => write::write(&flags, out).await?,
        ConfigCommand::Read(flags) => read::read(&flags, out).await?,
        ConfigCommand::List(flags) => read::list(&flags, out).await?,
        ConfigCommand::Delete(flags) => write::delete(&flags, out).await?,
    }
    Ok(ExitCode::SUCCESS)
}

/// The selected agent, if it has the mesh. Any other lists no entries, and confirms a deletion without making it.
async fn agent_with_mesh(http: &HttpFlags) -> anyhow::Result<Agent> {
    let agent = target::agent(http)?;
    mesh::require_enabled(&agent, http).await?;
    Ok(agent)
}
