//! `lictor services`: registers and deregisters services at an agent or on an external node, with flags or files.

mod check;
mod deregister;
mod external;
mod file;
mod register;

use std::{io, process::ExitCode};

use clap::Subcommand;

/// The subcommands.
#[derive(Debug, Subcommand)]
pub enum ServicesCommand {
    /// Register services with the agent
    Register(Box<register::RegisterFlags>),
    /// Deregister services from the agent
    Deregister(Box<deregister::DeregisterFlags>),
}

pub async fn run(command: ServicesCommand, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    match command {
        ServicesCommand::Register(flags) => register::run(*flags, out).await,
        ServicesCommand::Deregister(flags) => deregister::run(*flags, out).await,
    }
}
