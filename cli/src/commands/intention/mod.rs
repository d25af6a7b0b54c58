//! `lictor intention`: decides which services may call which in the service mesh.

mod check;
mod create;
mod list;
mod row;
mod single;

use std::{io, process::ExitCode};

use clap::Subcommand;

pub use self::check::{CHECK_FAILED, check_query};

/// What to do with intentions.
#[derive(Debug, Subcommand)]
pub enum IntentionCommand {
    /// Allow or deny the calls from one service to another
    Create(create::CreateFlags),
    /// Say whether one service may call another
    Check(check::CheckFlags),
    /// Show an intention
    #[command(after_long_help = single::GET_EXAMPLES)]
    Get(single::SingleFlags),
    /// List all intentions
    List(list::ListFlags),
    /// List the intentions that apply to a service, in the order of their precedence
    Match(list::MatchFlags),
    /// Delete an intention
    #[command(after_long_help = single::DELETE_EXAMPLES)]
    Delete(single::SingleFlags),
}

impl IntentionCommand {
    /// The exit code after an error.
    pub fn error_code(&self) -> ExitCode {
        if matches!(self, Self::Check(_)) { ExitCode::from(CHECK_FAILED) } else { ExitCode::FAILURE }
    }
}

pub async fn run(command: IntentionCommand, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    match command {
        IntentionCommand::Create(flags) => create::run(&flags, out).await,
        IntentionCommand::Check(flags) => check::run(&flags, out).await,
        IntentionCommand::Get(flags) => single::get(&flags, out).await,
        IntentionCommand::List(flags) => list::all(&flags, out).await,
        IntentionCommand::Match(flags) => list::matching(&flags, out).await,
        IntentionCommand::Delete(flags) => single::delete(&flags, out).await,
    }
}
