//! The `lictor` command: runs an agent in either role, and all commands that use one.
//!
//! It parses the command line ([`arguments`]), runs the command, prints an error as one line on stderr (two if a
//! permission is missing: [`permission_advice`]) and exits with the command's exit code. The agent itself is in the
//! crates below; commands are thin clients of its HTTP API ([`lictor_api_client`]). Under another name (`consul`) the program
//! works the same way. The container image starts it under a name that runs its entry point first ([`linux_parts`]).

mod arguments;
mod commands;
mod config_directory;
mod consul_syntax;
mod help;
#[cfg_attr(not(target_os = "linux"), path = "linux_parts/absent.rs")]
mod linux_parts;
mod suggestions;
mod time_values;
mod trace_exporter;
mod warnings;

use std::{env, io, process::ExitCode};

use arguments::Command;
use lictor_api_client::{client::ClientError, permission_advice};
use lictor_sidecar::command_line;
use lictor_sys::{process, service};
use lictor_terminal::warning::warn;

fn main() -> ExitCode {
    if let Err(error) = linux_parts::prepare_process() {
        warn(&format!("{error:#}"));
        return ExitCode::FAILURE;
    }

    // This hides the secrets, so it follows the image's entry point, which passes the arguments on.
    let is_agent = command_line::arguments().get(1).is_some_and(|command| command == "agent");
    if is_agent { service::run(run) } else { process::run_main(run) }
}

#[tokio::main]
async fn run() -> ExitCode {
    let command = match arguments::parse(command_line::arguments().to_vec()) {
        Ok(command) => command,
        Err(refusal) => return refusal.print(),
    };
    let failure = match &command {
        Command::Mirror(command) => command.error_code(),
        Command::Intention(command) => command.error_code(),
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

    let Some(error) = error.chain().find_map(|cause| cause.downcast_ref::<ClientError>()) else { return };
    if env::var("CONSUL_HTTP_ADDR")
        .is_ok_and(|address| address.starts_with("https://") && error.is_unreachable(&address))
    {
        warn("The address is from CONSUL_HTTP_ADDR. The file admin.env of `lictor init` also lists the other servers.");
    }
    if error.may_need_tls() {
        warn(
            "If this port serves HTTPS, begin the address with https:// and give the CA with -ca-file or CONSUL_CACERT.",
        );
    }
}

/// Whether the reader has closed the output. `lictor members | head -1` is not an error.
fn is_broken_pipe(error: &anyhow::Error) -> bool {
    error.downcast_ref::<io::Error>().is_some_and(|error| error.kind() == io::ErrorKind::BrokenPipe)
}
