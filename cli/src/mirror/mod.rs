//! `lictor mirror`: keeps this cluster equal to a running Consul, optionally in both directions.
//!
//! Both registries are used through Consul's HTTP API only. Every kind of object ([`domain`], listed in [`domains`]) has its
//! own loop ([`follow`]), which reads both sides, decides for each item ([`merge`]) with the help of what both sides had
//! last ([`journal`]), and writes the differences. [`locks`] explains why a lock never has two holders, and [`catalog`] how
//! hosts change over. [`history`] and [`review`] keep a restore of one registry from reaching the other.

mod access;
mod arguments;
mod catalog;
mod connect;
mod details;
mod diff;
mod digest;
mod directory;
mod domain;
mod domains;
mod fence;
mod finish;
mod follow;
mod history;
mod item;
mod journal;
mod keys;
mod locks;
mod merge;
mod move_locks;
mod node;
mod objects;
mod permissions;
mod progress;
mod queries;
mod registry;
mod review;
mod run;
mod side;
mod status;
mod subtrees;

use std::{io, process::ExitCode};

pub use self::arguments::MirrorCommand;
use self::arguments::Subcommands;

/// Exit code for an error, where 1 is a result.
const FAILED: u8 = 2;

/// Runs the command.
///
/// # Errors
/// Invalid flags, or a failed request. `diff` and `status` print their errors themselves and return [`FAILED`].
pub async fn run(command: MirrorCommand, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let result = match command.command {
        None => return run::run(command.flags).await,
        Some(Subcommands::MoveLocks(flags)) => return move_locks::run(*flags, out).await,
        Some(Subcommands::Finish(flags)) => return finish::run(*flags, out).await,
        Some(Subcommands::Diff(flags)) => diff::run(*flags, out).await,
        Some(Subcommands::Status(flags)) => status::run(*flags, out).await,
    };
    match result {
        Err(error) if !crate::is_broken_pipe(&error) => {
            crate::print_error(&error).await;
            Ok(ExitCode::from(FAILED))
        }
        result => result,
    }
}
