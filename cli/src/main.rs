//! The `lictor` command: runs an agent in either role, and all commands that use one.
//!
//! It parses the command line ([`arguments`]), runs the command, prints an error as one line on stderr (two if a
//! permission is missing: [`permission_advice`]) and exits with the command's exit code. The agent itself is in the
//! crates below; commands are thin clients of its HTTP API ([`lictor_api_client`]). Under another name (`consul`) the program
//! works the same way. The container image starts it under a name that runs [`container`] first.

mod arguments;
mod commands;
mod config_directory;
mod consul_syntax;
mod container;
mod help;
mod observability;
mod suggestions;
mod time_values;
mod warnings;

use std::{io, process::ExitCode};

use arguments::Command;
use lictor_api_client::{client::ClientError, permission_advice};
use lictor_terminal::warning::warn;
use tikv_jemallocator::Jemalloc;

/// Servers free most memory on another thread than they allocated it, which takes the C library a quarter of the time of
/// a write.
#[global_allocator]
static ALLOCATOR: Jemalloc = Jemalloc;

fn main() -> ExitCode {
    lictor_sys::heap::set_purge(lictor_sys::jemalloc_purge!());
    if let Err(error) = container::enter() {
        warn(&format!("{error:#}"));
        return ExitCode::FAILURE;
    }
    command_line()
}

#[tokio::main]
async fn command_line() -> ExitCode {
    let command = match arguments::parse(std::env::args_os()) {
        Ok(command) => command,
        Err(refusal) => return refusal.print(),
    };
    let failure = match &command {
        Command::Mirror(command) => command.error_code(),
        _ => ExitCode::FAILURE,
    };
    match commands::run(command).await {
        Ok(code) => code,
        Err(error) if is_broken_pipe(&error) => ExitCode::SUCCESS,
        Err(error) => {
            print_error(&error).await;
            failure
        }
    }
}

/// Prints an error, and how to avoid it if that is known.
async fn print_error(error: &anyhow::Error) {
    warn(&format!("{error:#}"));
    if let Some(advice) = permission_advice::advice(error).await {
        warn(&advice);
    }
    if error.chain().filter_map(|cause| cause.downcast_ref()).any(ClientError::may_need_tls) {
        warn(
            "If this port serves HTTPS, begin the address with https:// and give the CA with -ca-file or CONSUL_CACERT.",
        );
    }
}

/// Whether the reader has closed the output. `lictor members | head -1` is not an error.
fn is_broken_pipe(error: &anyhow::Error) -> bool {
    error.downcast_ref::<io::Error>().is_some_and(|error| error.kind() == io::ErrorKind::BrokenPipe)
}
