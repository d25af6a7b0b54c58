//! `lictor envoy bootstrap` and `lictor grpc bootstrap`: the configuration with which proxies and gRPC clients follow
//! services at this host's agent.

use std::{io, net::SocketAddr, process::ExitCode};

use clap::{Args, Subcommand};
use serde_json::{Map, Value, json};

const ENVOY_EXAMPLES: &str = "\
Examples:
  Start a proxy for requests to http://NAME.service.consul/:
    lictor envoy bootstrap > envoy.yaml
    envoy -c envoy.yaml
    curl --proxy http://127.0.0.1:10000 http://web.service.consul/
  Follow two services only, one of them with a tag:
    lictor envoy bootstrap -service=web -service=v2.api";

const GRPC_EXAMPLES: &str = "\
Examples:
  Let a program reach services as xds:///NAME:
    lictor grpc bootstrap > xds.json
    GRPC_XDS_BOOTSTRAP=xds.json ./program";

/// What to do for Envoy.
#[derive(Debug, Subcommand)]
pub enum EnvoyCommand {
    /// Write the configuration of a proxy that follows services at this host's agent
    Bootstrap(EnvoyFlags),
}

/// What to do for gRPC clients.
#[derive(Debug, Subcommand)]
pub enum GrpcCommand {
    /// Write the bootstrap file of clients that resolve xds:///NAME at this host's agent
    Bootstrap(GrpcFlags),
}

/// Flags of both commands.
#[derive(Args, Debug)]
struct ClientFlags {
    /// The gRPC port of the agent
    #[arg(long, value_name = "IP:PORT", default_value = "127.0.0.1:8502")]
    grpc_addr: SocketAddr,
    /// The name of the client in the agent's log
    #[arg(long, value_name = "ID", default_value = "lictor")]
    id: String,
    /// The client's token [default: the agent's default token]
    #[arg(long, value_name = "TOKEN", default_value = "", hide_default_value = true)]
    token: String,
}

/// Flags of `envoy bootstrap`.
#[derive(Args, Debug)]
#[command(after_long_help = ENVOY_EXAMPLES)]
pub struct EnvoyFlags {
    /// The port at which the proxy takes requests, on 127.0.0.1
    #[arg(long, value_name = "PORT", default_value_t = 10_000, value_parser = clap::value_parser!(u16).range(1..))]
    port: u16,
    /// Follow only this service, NAME or TAG.NAME; can be repeated [default: all services]
    #[arg(long = "service", value_name = "NAME")]
    services: Vec<String>,
    #[command(flatten)]
    client: ClientFlags,
}

/// Flags of `grpc bootstrap`.
#[derive(Args, Debug)]
#[command(after_long_help = GRPC_EXAMPLES)]
pub struct GrpcFlags {
    #[command(flatten)]
    client: ClientFlags,
}

impl ClientFlags {
    /// The metadata that the client sends in its first request.
    fn metadata(&self, more: Map<String, Value>) -> Value {
        let token = (!self.token.is_empty()).then(|| ("token".to_owned(), json!(self.token)));
        token.into_iter().chain(more).collect::<Map<_, _>>().into()
    }
}

/// Runs `lictor envoy`.
pub fn envoy(command: &EnvoyCommand, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let EnvoyCommand::Bootstrap(flags) = command;
    let mut more = Map::from_iter([("port".to_owned(), json!(flags.port))]);
    if !flags.services.is_empty() {
        more.insert("services".to_owned(), json!(flags.services));
    }

    let options = "envoy.extensions.upstreams.http.v3.HttpProtocolOptions";
    let http2 = json!({"http2_protocol_options": {}});
    let options = json!({options: {"@type": format!("type.googleapis.com/{options}"), "explicit_http_config": http2}});
    let address = &flags.client.grpc_addr;
    let address = json!({"socket_address": {"address": address.ip(), "port_value": address.port()}});
    let endpoints = json!([{"lb_endpoints": [{"endpoint": {"address": address}}]}]);

    // JSON is also YAML.
    writeln!(
        out,
        "node: {node}
dynamic_resources:
  ads_config: {ads}
  cds_config: {source}
  lds_config: {source}
static_resources:
  clusters:
  - name: lictor
    typed_extension_protocol_options: {options}
    load_assignment: {assignment}",
        node = json!({"id": flags.client.id, "cluster": "lictor", "metadata": flags.client.metadata(more)}),
        ads = json!({"api_type": "DELTA_GRPC", "transport_api_version": "V3",
                     "grpc_services": [{"envoy_grpc": {"cluster_name": "lictor"}}]}),
        source = json!({"ads": {}, "resource_api_version": "V3"}),
        assignment = json!({"cluster_name": "lictor", "endpoints": endpoints}),
    )?;
    Ok(ExitCode::SUCCESS)
}

/// Runs `lictor grpc`.
pub fn grpc(command: &GrpcCommand, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let GrpcCommand::Bootstrap(GrpcFlags { client }) = command;
    let server = json!({"server_uri": client.grpc_addr.to_string(), "channel_creds": [{"type": "insecure"}],
                        "server_features": ["xds_v3"]});
    let node = json!({"id": client.id, "metadata": client.metadata(Map::new())});
    writeln!(out, "{:#}", json!({"xds_servers": [server], "node": node}))?;
    Ok(ExitCode::SUCCESS)
}
