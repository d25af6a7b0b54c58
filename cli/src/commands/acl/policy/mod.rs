//! `lictor acl policy`: named sets of rules. The agents validate the rules, in `acl/rules`.

mod write;

use std::{io, process::ExitCode};

use clap::Subcommand;

use super::{
    lookup::POLICY,
    named_object::{DeleteFlags, ListFlags, ReadFlags},
    show,
};

const READ_EXAMPLES: &str = "\
Examples:
  lictor acl policy read -name=web
  lictor acl policy read -id=3f8a -format=json";

/// The subcommands.
#[derive(Debug, Subcommand)]
pub enum PolicyCommand {
    /// Create a policy
    Create(write::CreateFlags),
    /// Print a policy
    #[command(after_long_help = READ_EXAMPLES)]
    Read(ReadFlags),
    /// Update a policy
    Update(write::UpdateFlags),
    /// Delete a policy; tokens lose its permissions immediately
    #[command(after_long_help = "Example:\n  lictor acl policy delete -name=web")]
    Delete(DeleteFlags),
    /// List all policies
    #[command(after_long_help = "Example:\n  lictor acl policy list")]
    List(ListFlags),
}

pub async fn run(command: PolicyCommand, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    match command {
        PolicyCommand::Create(flags) => write::create(flags, out).await?,
        PolicyCommand::Read(flags) => flags.run(&POLICY, show::policy, out).await?,
        PolicyCommand::Update(flags) => write::update(flags, out).await?,
        PolicyCommand::Delete(flags) => writeln!(out, "Policy {:?} deleted successfully", flags.run(&POLICY).await?)?,
        PolicyCommand::List(flags) => flags.run(&POLICY, show::policy_in_list, out).await?,
    }
    Ok(ExitCode::SUCCESS)
}
