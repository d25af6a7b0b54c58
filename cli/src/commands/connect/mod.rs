//! `lictor connect`: the certificate authority and the proxy of the service mesh.

mod ca;
mod proxy;

use std::{ffi::OsString, io, process::ExitCode};

use anyhow::bail;
use clap::{Args, Subcommand};

const NO_ENVOY: &str = "Lictor does not support Envoy as a proxy of the service mesh: use `lictor connect proxy`. In a \
    job of Nomad, remove the `connect` block. To let Envoy balance requests between instances, see: lictor envoy \
    bootstrap -help";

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
    /// Not supported: Envoy as a proxy of the mesh
    #[command(hide = true)]
    Envoy(IgnoredWords),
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
        ConnectCommand::Envoy(_) => bail!(NO_ENVOY),
        ConnectCommand::Expose(_) => bail!(NO_GATEWAYS),
        ConnectCommand::RedirectTraffic(_) => bail!(NO_REDIRECTION),
    }
}
