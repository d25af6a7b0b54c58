//! `lictor connect`: the certificate authority and the proxies of the service mesh.

mod ca;
mod envoy;
mod proxy;
mod registered;

use std::{ffi::OsString, io, process::ExitCode};

use anyhow::bail;
use clap::{Args, Subcommand};

const NO_GATEWAYS: &str = "Lictor does not support `connect expose`, because its service mesh has no gateways. To give \
    clients outside the mesh a port, see -upstream in: lictor connect proxy -help";

const NO_REDIRECTION: &str = "Lictor does not support `connect redirect-traffic`, because its service mesh has no \
    transparent proxy. Let the application call the upstream ports of its proxy, see: lictor connect proxy -help";

/// The commands of the service mesh.
#[derive(Debug, Subcommand)]
pub enum ConnectCommand {
    /// Configure the certificate authority of the mesh, or replace its root
    #[command(subcommand)]
    Ca(Box<ca::CaCommand>),
    /// Run a proxy that encrypts and authorizes the calls of a service
    Proxy(Box<proxy::ProxyFlags>),
    /// Run Envoy as the proxy of a service, or print its bootstrap
    Envoy(Box<envoy::EnvoyFlags>),
    /// Not supported: ingress gateways
    #[command(hide = true)]
    Expose(IgnoredWords),
    /// Not supported: transparent proxies
    #[command(hide = true)]
    RedirectTraffic(IgnoredWords),
}

/// Accepts any flag, so that an unsupported command can give its reason.
#[derive(Args, Debug)]
#[command(disable_help_flag = true)]
pub struct IgnoredWords {
    /// Ignored
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    words: Vec<OsString>,
}

pub async fn run(command: ConnectCommand, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    match command {
        ConnectCommand::Ca(command) => ca::run(*command, out).await,
        ConnectCommand::Proxy(flags) => proxy::run(*flags, out).await,
        ConnectCommand::Envoy(flags) => envoy::run(*flags, out).await,
        ConnectCommand::Expose(_) => bail!(NO_GATEWAYS),
        ConnectCommand::RedirectTraffic(_) => bail!(NO_REDIRECTION),
    }
}
