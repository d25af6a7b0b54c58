//! `lictor connect envoy`: runs Envoy as the proxy of a service, or prints the bootstrap with which it gets the rest from the agent.

mod agent_port;
mod bootstrap;
mod metrics;

use std::{
    ffi::OsString,
    io::{self, Write},
    net::SocketAddr,
    path::PathBuf,
    process::ExitCode,
};

use anyhow::{Context, bail, ensure};
use clap::Args;
use lictor_api_client::{
    client::Agent,
    target::{self, HttpFlags},
};
use lictor_mesh::proxy::ProxyDefaults;
use lictor_process::Job;
use lictor_sys::{durable_files, signals::Signals};
use lictor_terminal::warning::warn;
use serde_json::Value;
use tokio::process::Command;

use self::{agent_port::PortFlags, bootstrap::Bootstrap};
use super::registered::{Registered, check_mesh};

const EXAMPLES: &str = "\
The token needs service:write for the service, and may call only what it can read. The bootstrap contains it.

Examples:
  Run Envoy for the service web, which was registered with connect { sidecar_service {} }:
    lictor connect envoy -sidecar-for web
  A second one on the same host, with arguments for Envoy:
    lictor connect envoy -sidecar-for db -admin-bind localhost:19001 -- -l debug
  Only write the bootstrap:
    lictor connect envoy -sidecar-for web -bootstrap > envoy.json";

/// The arguments with which Envoy takes part in a hot restart. Otherwise that is off, so that several can run on one host.
const HOT_RESTART: [&str; 5] =
    ["--restart-epoch", "--hot-restart-version", "--base-id", "--use-dynamic-base-id", "--disable-hot-restart"];

/// How long connections outlast a denial or a distrust, in seconds. Envoy's default is ten minutes, and no bootstrap can change it.
const DRAIN_TIME: [&str; 2] = ["--drain-time-s", "30"];

/// Flags of `connect envoy`.
#[derive(Args, Debug)]
#[command(after_long_help = EXAMPLES)]
pub struct EnvoyFlags {
    /// ID of the service whose registered proxy this is (or CONNECT_SIDECAR_FOR)
    #[arg(long, value_name = "ID", conflicts_with = "proxy_id")]
    sidecar_for: Option<String>,
    /// ID of this proxy's registration at the agent (or CONNECT_PROXY_ID)
    #[arg(long, value_name = "ID")]
    proxy_id: Option<String>,
    /// Print the bootstrap, and do not run Envoy
    #[arg(long)]
    bootstrap: bool,
    /// The program of Envoy
    #[arg(long, value_name = "FILE", default_value = "envoy")]
    envoy_binary: PathBuf,
    /// Address of Envoy's admin interface, which has no access control
    #[arg(long, value_name = "HOST:PORT", default_value = "localhost:19000")]
    admin_bind: String,
    /// File for the log of requests to that interface
    #[arg(long, value_name = "FILE")]
    admin_access_log_path: Option<String>,
    /// Path of the metrics at envoy_prometheus_bind_addr
    #[arg(long, value_name = "PATH", default_value = "/metrics")]
    prometheus_scrape_path: String,
    /// Address of a port that answers /ready
    #[arg(long, value_name = "IP", requires = "envoy_ready_bind_port")]
    envoy_ready_bind_address: Option<std::net::IpAddr>,
    /// Number of that port
    #[arg(long, value_name = "PORT", requires = "envoy_ready_bind_address")]
    envoy_ready_bind_port: Option<u16>,
    /// Ignore the bootstrap's settings in the registration and in proxy-defaults
    #[arg(long)]
    no_central_config: bool,
    #[command(flatten)]
    port: PortFlags,
    #[command(flatten)]
    others: ConsulFlags,
    #[command(flatten)]
    http: HttpFlags,
    /// Arguments for Envoy, after --
    #[arg(last = true, value_name = "ARGUMENT", conflicts_with = "bootstrap")]
    arguments: Vec<OsString>,
}

/// Flags of Consul that have no effect for the proxy of a service, or that ask for a gateway.
#[derive(Args, Debug)]
struct ConsulFlags {
    /// Ignored; Nomad passes it
    #[arg(long, value_name = "ADDRESS", hide = true)]
    address: Option<String>,
    /// Ignored
    #[arg(long, value_name = "VERSION", hide = true)]
    envoy_version: Option<String>,
    /// Ignored
    #[arg(long, hide = true)]
    ignore_envoy_compatibility: bool,
    /// Ignored
    #[arg(long, hide = true)]
    omit_deprecated_tags: bool,
    /// Ignored
    #[arg(long, hide = true)]
    enable_config_gen_logging: bool,
    /// Not supported
    #[arg(long, value_name = "KIND", hide = true, value_parser = no_gateway)]
    gateway: Option<String>,
}

fn no_gateway(_: &str) -> Result<String, &'static str> {
    Err("Lictor's service mesh has no gateways (for clients outside the mesh, see -upstream of `lictor connect proxy`)")
}

pub async fn run(flags: EnvoyFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let bootstrap = flags.read_bootstrap().await?;
    if flags.bootstrap {
        writeln!(out, "{bootstrap:#}")?;
        return Ok(ExitCode::SUCCESS);
    }

    // The bootstrap has the token.
    let directory = tempfile::tempdir().context("Cannot create a directory for the bootstrap")?;
    let path = directory.path().join("bootstrap.json");
    let written =
        durable_files::create_new(&path).and_then(|mut file| file.write_all(bootstrap.to_string().as_bytes()));
    written.with_context(|| format!("Cannot write {}", path.display()))?;

    let mut command = Command::new(&flags.envoy_binary);
    command.arg("--config-path").arg(&path);
    let is_for_hot_restart = |word: &OsString| HOT_RESTART.iter().any(|name| word.to_string_lossy().starts_with(name));
    if !flags.arguments.iter().any(is_for_hot_restart) {
        command.arg("--disable-hot-restart");
    }
    if !flags.arguments.iter().any(|word| word.to_string_lossy().starts_with(DRAIN_TIME[0])) {
        command.args(DRAIN_TIME);
    }
    supervise(command.args(&flags.arguments)).await
}

/// Runs Envoy until it exits, or a signal ends it.
async fn supervise(command: &mut Command) -> anyhow::Result<ExitCode> {
    let mut signals = Signals::termination()?;
    let program = PathBuf::from(command.as_std().get_program());
    let cannot_start = || format!("Cannot start {} (install Envoy, or name it with -envoy-binary)", program.display());
    let mut envoy = Job::start(command).with_context(cannot_start)?;
    tokio::select! {
        status = envoy.wait() => {
            let status = status?;
            ensure!(status.success(), "Envoy has ended with {status}");
        }
        _ = signals.next() => envoy.terminate().await?,
    }
    Ok(ExitCode::SUCCESS)
}

impl EnvoyFlags {
    async fn read_bootstrap(&self) -> anyhow::Result<Value> {
        let registered = Registered::select(self.proxy_id.clone(), self.sidecar_for.clone());
        let registered = registered.context("Name the proxy with -sidecar-for or -proxy-id")?;
        let admin = agent_port::resolve(&self.admin_bind).await.context("-admin-bind")?;
        let agent = target::agent(&self.http)?;
        check_mesh(&agent).await?;
        let (id, registration) = registered.read(&agent).await?;

        let proxy = registration.proxy;
        let defaults = proxy_defaults(&agent).await?;
        if let Some(setting) = proxy.unsupported_guard(&defaults) {
            bail!("{id}: {setting} is not supported, and may be meant to keep callers out (remove it)");
        }
        for setting in proxy.without_effect(&defaults) {
            warn(&format!("Warning: {id}: {setting} has no effect"));
        }

        let mut config = defaults.config;
        config.extend(proxy.config);
        if self.no_central_config {
            config.clear();
        }
        let ready = self.envoy_ready_bind_address.zip(self.envoy_ready_bind_port).map(SocketAddr::from);
        let bootstrap = Bootstrap {
            id,
            service: proxy.destination_service_name,
            datacenter: registration.datacenter,
            token: target::selected_token(&self.http)?,
            agent: self.port.select(&agent, &self.http.tls).await?,
            admin,
            admin_log: self.admin_access_log_path.clone(),
            scrape_path: self.prometheus_scrape_path.clone(),
            ready,
            config,
        };
        bootstrap.to_json()
    }
}

async fn proxy_defaults(agent: &Agent) -> anyhow::Result<ProxyDefaults> {
    let path = "/v1/config/proxy-defaults/global?stale";
    let response = agent.find(path).await.context("Cannot read proxy-defaults")?;
    if !response.found {
        return Ok(ProxyDefaults::default());
    }
    Ok(agent.decode(path, &response.body)?)
}
