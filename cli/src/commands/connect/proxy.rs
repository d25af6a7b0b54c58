//! `lictor connect proxy`: the proxy of one service of the mesh, until a signal ends it. The proxy itself is [`lictor_proxy::mesh`].

mod addresses;
mod registration;

use std::{future::pending, io, net::SocketAddr, process::ExitCode, sync::Arc, time::Duration};

use anyhow::{Context, bail};
use async_trait::async_trait;
use bytes::Bytes;
use clap::Args;
use hyper::{Method, StatusCode};
use lictor_api_client::{
    client::{Agent, ClientError},
    query::Query,
    target::{self, HttpFlags},
};
use lictor_base::network::Network;
use lictor_config::Log;
use lictor_mesh::proxy::{ProxySettings, Registration, UpstreamSettings};
use lictor_net::{
    limits::{open_files, raise_descriptors},
    sources::Sources,
};
use lictor_node::Logger;
use lictor_proxy::mesh::{Api, ApiError, Engine, Reply, Source};
use lictor_sys::signals::Signals;

use self::registration::OwnRegistration;
use super::registered::{Registered, check_mesh};

const EXAMPLES: &str = "\
The token needs service:write for the service, and may call only what it can read.

Examples:
  The proxy that was registered with the service web (connect { sidecar_service {} }):
    lictor connect proxy -sidecar-for web
  Call db at 127.0.0.1:5432, with the identity of web:
    lictor connect proxy -service web -upstream db:5432
  Offer the program at port 5432 as db, and register this proxy while it runs:
    lictor connect proxy -service db -service-addr 127.0.0.1:5432 -listen :8443 -register";

const MAX_CONNECTIONS: u64 = 65_536;
/// The descriptors for the ports, the log and the requests to the agent.
const RESERVED_DESCRIPTORS: u64 = 128;
/// Longer than any blocking query of the proxy, which sets its own limits.
const REQUEST_LIMIT: Duration = Duration::from_mins(10);

/// Flags of `connect proxy`.
#[derive(Args, Debug)]
#[command(after_long_help = EXAMPLES)]
pub struct ProxyFlags {
    /// ID of the service whose registered proxy this is (or CONNECT_SIDECAR_FOR)
    #[arg(long, value_name = "ID", conflicts_with_all = ["proxy_id", "service"])]
    sidecar_for: Option<String>,
    /// ID of this proxy's registration at the agent (or CONNECT_PROXY_ID)
    #[arg(long, value_name = "ID", conflicts_with = "service")]
    proxy_id: Option<String>,
    /// Service whose identity the proxy has, for a proxy from flags alone; it need not be registered
    #[arg(long, value_name = "NAME")]
    service: Option<String>,
    /// Service to call at a local port, or NAME.query for a prepared query; may be repeated
    #[arg(long, value_name = "NAME:[IP:]PORT", value_parser = addresses::upstream)]
    upstream: Vec<UpstreamSettings>,
    /// Public network whose clients may use the ports of upstreams; repeatable
    #[arg(long, value_name = "CIDR")]
    allowed_cidr: Vec<Network>,
    /// Address for the callers in the mesh
    #[arg(long, value_name = "[IP]:PORT", value_parser = addresses::public, requires = "service_addr")]
    listen: Option<SocketAddr>,
    /// Address of the program that gets their connections
    #[arg(long, value_name = "HOST:PORT", value_parser = addresses::application, requires = "listen")]
    service_addr: Option<(String, u16)>,
    /// Register the proxy as NAME-proxy while it runs, so that callers find it; needs service:write for that name too
    #[arg(long)]
    register: bool,
    /// Suffix of that registration's ID, for several proxies of a service at one agent
    #[arg(long, value_name = "SUFFIX")]
    register_id: Option<String>,
    /// Lowest level in the log
    #[arg(long, value_name = "LEVEL", default_value = "info", ignore_case = true,
        value_parser = ["trace", "debug", "info", "warn", "err", "error"])]
    log_level: String,
    /// Log one JSON object per line
    #[arg(long)]
    log_json: bool,
    #[command(flatten)]
    http: HttpFlags,
}

pub async fn run(flags: ProxyFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let selection = flags.selection()?;
    let agent = target::agent(&flags.http)?;
    check_mesh(&agent).await?;
    let (service, source) = flags.source(selection, &agent).await?;

    let mut signals = Signals::termination()?;
    let registration = match flags.listen {
        Some(address) if flags.register => {
            Some(OwnRegistration::create(&agent, &service, flags.register_id.as_deref(), address).await?)
        }
        _ => None,
    };
    writeln!(out, "Running the proxy of {service} (Ctrl-C ends it)")?;
    out.flush()?;
    let logger = Logger::start(&Log { level: flags.log_level.into(), json: flags.log_json, file: None, syslog: None })?;

    raise_descriptors();
    let connections = (open_files().saturating_sub(RESERVED_DESCRIPTORS) / 2).clamp(16, MAX_CONNECTIONS);
    let engine = Engine::new(connections as usize, Sources::default().with(&flags.allowed_cidr));
    engine.start_watchdog();
    let proxy = engine.start(Arc::new(RemoteApi(agent.clone().with_timeout(REQUEST_LIMIT))), source);

    let keeping_registered = async {
        match &registration {
            Some(registration) => registration.keep().await,
            None => pending().await,
        }
    };
    let result = tokio::select! {
        _ = signals.next() => Ok(ExitCode::SUCCESS),
        denial = denial(&agent, &service) => Err(denial),
        never = keeping_registered => match never {},
    };

    // Callers should choose other instances before the port closes.
    if let Some(registration) = registration {
        registration.remove().await;
    }
    drop(proxy);
    engine.shutdown().await;
    logger.flush();
    result
}

/// Which proxy to run.
enum Selection {
    Registered(Registered),
    Service(String),
}

impl ProxyFlags {
    fn selection(&self) -> anyhow::Result<Selection> {
        if self.register && self.listen.is_none() {
            bail!("-register needs -listen and -service-addr");
        }
        if self.register_id.is_some() && !self.register {
            bail!("-register-id needs -register");
        }
        if let Some(service) = &self.service {
            if self.upstream.is_empty() && self.listen.is_none() {
                bail!("The proxy would have no port (add -upstream, or -listen and -service-addr)");
            }
            return Ok(Selection::Service(service.clone()));
        }
        if !self.upstream.is_empty() || self.listen.is_some() {
            bail!("-upstream and -listen need -service: a registered proxy gets its ports from its registration");
        }

        let registered = Registered::select(self.proxy_id.clone(), self.sidecar_for.clone());
        registered.map(Selection::Registered).context("Name the proxy with -sidecar-for, -proxy-id or -service")
    }

    /// Returns the name of the service too.
    async fn source(&self, selection: Selection, agent: &Agent) -> anyhow::Result<(String, Source)> {
        match selection {
            Selection::Service(service) => Ok((service.clone(), Source::Fixed(Box::new(self.registration(service))))),
            Selection::Registered(registered) => {
                let (id, registration) = registered.read(agent).await?;
                Ok((registration.proxy.destination_service_name, Source::Registered(id)))
            }
        }
    }

    fn registration(&self, service: String) -> Registration {
        let datacenter = self.http.datacenter.clone().unwrap_or_default();
        let in_datacenter =
            |upstream: &UpstreamSettings| UpstreamSettings { datacenter: datacenter.clone(), ..upstream.clone() };
        let (host, port) = self.service_addr.clone().unwrap_or_default();
        Registration {
            address: self.listen.map_or_default(|address| address.ip().to_string()),
            port: self.listen.map_or(0, |address| address.port()),
            proxy: ProxySettings {
                destination_service_name: service,
                local_service_address: host,
                local_service_port: port.into(),
                upstreams: self.upstream.iter().map(in_datacenter).collect(),
                ..ProxySettings::default()
            },
            ..Registration::default()
        }
    }
}

/// Returns if the token may not have the identity of the service at the start.
async fn denial(agent: &Agent, service: &str) -> anyhow::Error {
    match agent.get_response(Query::of("/v1/agent/connect/ca/leaf", service).as_str()).await {
        Err(error @ ClientError::Status { status: StatusCode::FORBIDDEN | StatusCode::BAD_REQUEST, .. }) => {
            anyhow::Error::new(error).context(format!("Cannot get the certificate of {service}"))
        }
        _ => pending().await,
    }
}

struct RemoteApi(Agent);

#[async_trait]
impl Api for RemoteApi {
    async fn send(&self, path: &str, body: Option<Bytes>) -> Result<Reply, ApiError> {
        let response = match body {
            Some(body) => self.0.request(Method::POST, path, body).await,
            None => self.0.find(path).await,
        };
        match response {
            Ok(response) => Ok(Reply { found: response.found, headers: response.headers, body: response.body }),
            Err(ClientError::Status { status, reason, .. }) => {
                Err(ApiError::Status { status: status.as_u16(), reason })
            }
            Err(ClientError::NoResponse { reason, .. }) => Err(ApiError::NoResponse(reason.to_string())),
            Err(other) => Err(ApiError::NoResponse(other.to_string())),
        }
    }
}
