//! The standalone sidecar, for hosts that never run a server. `lictor-sidecar` accepts the flags of `lictor agent`.

use std::{
    io::{self, Write},
    process::ExitCode,
};

use clap::Parser;
use lictor_config::{AgentFlags, parse_go_style};

use lictor_sidecar::{SidecarRole, command_line::arguments};

/// A Lictor sidecar: this host's checks, a live copy of the catalog, DNS and HTTP on localhost
#[derive(Parser)]
#[command(name = "lictor-sidecar", version)]
struct Arguments {
    #[command(flatten)]
    flags: AgentFlags,
}

fn main() -> ExitCode {
    // The first call hides the secrets, before any thread starts.
    arguments();
    lictor_sys::service::run(command_line)
}

#[tokio::main]
async fn command_line() -> ExitCode {
    let arguments = match parse_go_style::<Arguments>(arguments().to_vec()) {
        Ok(arguments) => arguments,
        Err(refusal) => {
            // A failed write to the terminal cannot be reported.
            let _ = refusal.print();
            return ExitCode::from(u8::from(refusal.use_stderr()));
        }
    };
    match run(arguments.flags).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            let _ = writeln!(io::stderr(), "{error:#}");
            ExitCode::FAILURE
        }
    }
}

async fn run(mut flags: AgentFlags) -> anyhow::Result<()> {
    let sockets = lictor_node::inherit_sockets();
    let mut config = lictor_sidecar::load_config(&mut flags)?;
    anyhow::ensure!(
        !config.is_server(),
        "-server: this program can only run as a sidecar (run `lictor agent` for a server)"
    );
    if config.traces.is_some() {
        config.ignored.push("traces (`lictor agent` has them)".into());
    }
    let ended = lictor_node::run(flags, config, Box::<SidecarRole>::default(), None, sockets).await;
    ended.map_err(anyhow::Error::from_boxed)
}
