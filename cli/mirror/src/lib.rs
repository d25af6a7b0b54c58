//! `lictor mirror`: keeps this cluster equal to a running Consul, optionally in both directions.
//!
//! Both registries are used through Consul's HTTP API only. Every kind of object (`domain`, listed in `domains`) has its
//! own loop (`follow`), which reads both sides, decides for each item (`merge`) with the help of what both sides had
//! last (`journal`), and writes the differences. `locks` explains why a lock never has two holders, and `catalog` how
//! hosts change over. `lineage` and `review` keep a restore of one registry from reaching the other.

mod access;
mod arguments;
mod catalog;
mod connect;
mod details;
mod domain;
mod domains;
mod fence;
mod follow;
mod item;
mod keys;
mod locks;
mod memory;
mod merge;
mod node;
mod objects;
mod permissions;
mod progress;
mod queries;
mod registry;
mod restored;
mod run;
mod side;
mod subcommands;
mod subtrees;

use std::{io, process::ExitCode};

use futures_util::future::LocalBoxFuture;

pub use self::arguments::MirrorCommand;
use self::{
    arguments::Subcommands,
    subcommands::{diff, finish, move_locks, status},
};

/// Exit code for an error, where 1 is a result.
const FAILED: u8 = 2;

impl MirrorCommand {
    /// The exit code if the command fails.
    pub fn error_code(&self) -> ExitCode {
        match self.command {
            Some(Subcommands::Diff(_) | Subcommands::Status(_)) => ExitCode::from(FAILED),
            None | Some(Subcommands::MoveLocks(_) | Subcommands::Finish(_)) => ExitCode::FAILURE,
        }
    }
}

pub fn run(command: MirrorCommand, mut out: &mut dyn io::Write) -> LocalBoxFuture<'_, anyhow::Result<ExitCode>> {
    Box::pin(async move {
        match command.command {
            None => run::run(command.flags).await,
            Some(Subcommands::MoveLocks(flags)) => move_locks::run(*flags, &mut out).await,
            Some(Subcommands::Finish(flags)) => finish::run(*flags, &mut out).await,
            Some(Subcommands::Diff(flags)) => diff::run(*flags, &mut out).await,
            Some(Subcommands::Status(flags)) => status::run(*flags, &mut out).await,
        }
    })
}
