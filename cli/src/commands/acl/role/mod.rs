//! `lictor acl role`: named sets of policies and identities.

mod write;

use std::{io, process::ExitCode};

use clap::Subcommand;

use super::{
    lookup::ROLE,
    named_object::{DeleteFlags, ListFlags, ReadFlags},
    show,
};

const READ_EXAMPLES: &str = "\
Examples:
  lictor acl role read -name=operators
  lictor acl role read -id=3f8a -format=json";

/// The subcommands.
#[derive(Debug, Subcommand)]
pub enum RoleCommand {
    /// Create a role
    Create(write::CreateFlags),
    /// Print a role
    #[command(after_long_help = READ_EXAMPLES)]
    Read(ReadFlags),
    /// Update a role
    Update(write::UpdateFlags),
    /// Delete a role; tokens lose its permissions immediately
    #[command(after_long_help = "Example:\n  lictor acl role delete -name=operators")]
    Delete(DeleteFlags),
    /// List all roles
    #[command(after_long_help = "Example:\n  lictor acl role list")]
    List(ListFlags),
}

pub async fn run(command: RoleCommand, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    match command {
        RoleCommand::Create(flags) => write::create(flags, out).await?,
        RoleCommand::Read(flags) => flags.run(&ROLE, show::role, out).await?,
        RoleCommand::Update(flags) => write::update(flags, out).await?,
        RoleCommand::Delete(flags) => writeln!(out, "Role {:?} deleted successfully", flags.run(&ROLE).await?)?,
        RoleCommand::List(flags) => flags.run(&ROLE, show::role_in_list, out).await?,
    }
    Ok(ExitCode::SUCCESS)
}
