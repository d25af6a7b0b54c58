//! The gRPC port of the agent, as Envoy reaches it.

use std::{
    env, fs,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    path::PathBuf,
};

use anyhow::{Context, ensure};
use clap::Args;
use lictor_api_client::{client::Agent, target::TlsFlags};
use lictor_base::text_file;
use lictor_net::outbound::{host_and_port, literal_ip};
use lictor_terminal::warning::warn;
use serde_json::Value;

const DEFAULT_PORT: u16 = 8502;

#[derive(Args, Debug)]
pub struct PortFlags {
    /// The agent's gRPC port: HOST:PORT, https://HOST:PORT or unix://PATH [env: CONSUL_GRPC_ADDR] [default: as the agent tells, or 8502]
    #[arg(long, value_name = "ADDRESS")]
    grpc_addr: Option<String>,
    /// File with CA certificates to verify that port [env: CONSUL_GRPC_CACERT] [default: -ca-file]
    #[arg(long, value_name = "FILE")]
    grpc_ca_file: Option<String>,
    /// Directory with such certificates [env: CONSUL_GRPC_CAPATH] [default: -ca-path]
    #[arg(long, value_name = "DIR")]
    grpc_ca_path: Option<String>,
}

pub enum Socket {
    Tcp(SocketAddr),
    /// Nomad's is relative to the directory of the task.
    Unix(String),
}

pub struct AgentPort {
    pub socket: Socket,
    /// The trusted certificates in PEM; `None` without TLS.
    pub authorities: Option<String>,
}

impl PortFlags {
    pub async fn select(&self, agent: &Agent, tls: &TlsFlags) -> anyhow::Result<AgentPort> {
        let address = match setting(self.grpc_addr.as_ref(), "CONSUL_GRPC_ADDR") {
            Some(address) => address,
            // The token of a service usually may not read the agent.
            None => default_address(&agent.address(), &agent.get("/v1/agent/self").await.unwrap_or_default()),
        };
        let own_file = setting(self.grpc_ca_file.as_ref(), "CONSUL_GRPC_CACERT");
        let own_directory = setting(self.grpc_ca_path.as_ref(), "CONSUL_GRPC_CAPATH");
        let has_own_authorities = own_file.is_some() || own_directory.is_some();

        // As in Consul, the address of a unix socket cannot ask for TLS, so its certificates do.
        let (socket, has_tls) = match address.split_once("://") {
            Some(("unix", path)) => (Socket::Unix(path.into()), has_own_authorities),
            Some((scheme, rest)) => {
                let is_https = scheme.eq_ignore_ascii_case("https");
                ensure!(is_https || scheme == "http", "-grpc-addr: {scheme}:// is unknown (give http, https or unix)");
                (Socket::Tcp(resolve(rest).await.context("-grpc-addr")?), is_https)
            }
            None => (Socket::Tcp(resolve(&address).await.context("-grpc-addr")?), false),
        };
        if !has_tls {
            if has_own_authorities {
                warn(&format!(
                    "Warning: Envoy reaches {address} without TLS (for TLS, begin -grpc-addr with https://)"
                ));
            }
            return Ok(AgentPort { socket, authorities: None });
        }

        let (file, directory) = match has_own_authorities {
            true => (own_file, own_directory),
            false => (setting(tls.ca_file.as_ref(), "CONSUL_CACERT"), setting(tls.ca_path.as_ref(), "CONSUL_CAPATH")),
        };
        let authorities = read_authorities(file, directory)?;
        ensure!(authorities.contains("BEGIN CERTIFICATE"), "No CA certificate verifies {address} (give -grpc-ca-file)");
        Ok(AgentPort { socket, authorities: Some(authorities) })
    }
}

fn setting(flag: Option<&String>, variable: &str) -> Option<String> {
    flag.cloned().or_else(|| env::var(variable).ok()).filter(|value| !value.is_empty())
}

/// The agent's host is that of its HTTP interface.
fn default_address(http_address: &str, description: &Value) -> String {
    let authority = http_address.split_once("://").map_or(http_address, |(_, rest)| rest);
    let ip = host_and_port(authority).ok().and_then(|(host, _)| literal_ip(host));
    let ip: IpAddr = ip.unwrap_or(Ipv4Addr::LOCALHOST.into());

    let port = |name: &str| description["xDS"]["Ports"][name].as_u64().and_then(|port| u16::try_from(port).ok());
    match (port("Plaintext"), port("TLS")) {
        (Some(port), None) => SocketAddr::new(ip, port).to_string(),
        // The token stays on this host, and Envoy needs no certificate of a CA.
        (Some(port), Some(_)) if ip.is_loopback() => SocketAddr::new(ip, port).to_string(),
        (_, Some(port)) => format!("https://{}", SocketAddr::new(ip, port)),
        (None, None) => SocketAddr::new(ip, DEFAULT_PORT).to_string(),
    }
}

fn read_authorities(file: Option<String>, directory: Option<String>) -> anyhow::Result<String> {
    let mut paths = Vec::from_iter(file.map(PathBuf::from));
    if let Some(directory) = directory {
        for entry in fs::read_dir(&directory).with_context(|| format!("Cannot read {directory}"))? {
            paths.extend(Some(entry?.path()).filter(|path| path.is_file()));
        }
    }
    let read =
        |path: &PathBuf| text_file::read_to_string(path).with_context(|| format!("Cannot read {}", path.display()));
    Ok(paths.iter().map(read).collect::<anyhow::Result<Vec<_>>>()?.join("\n"))
}

/// Envoy takes only IP addresses. Of those of a name, IPv4 comes first, because agents listen there by default.
pub async fn resolve(address: &str) -> anyhow::Result<SocketAddr> {
    let (host, port) = host_and_port(address)?;
    let ips = match literal_ip(host) {
        Some(ip) => vec![ip],
        None if host == "localhost" => vec![Ipv4Addr::LOCALHOST.into()],
        None => lictor_net::resolve::lookup(host).await.with_context(|| format!("cannot look up {host}"))?,
    };
    let ip = ips.into_iter().min_by_key(IpAddr::is_ipv6).with_context(|| format!("{host} has no address"))?;
    Ok(SocketAddr::new(ip, port))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_default_is_a_port_of_the_same_agent() {
        for (http, ports, expected) in [
            ("127.0.0.7:8500", Value::Null, "127.0.0.7:8502"),
            ("unix:///run/lictor.sock", json!({"Plaintext": 1, "TLS": -1}), "127.0.0.1:1"),
            ("localhost:8500", json!({"Plaintext": 1, "TLS": 2}), "127.0.0.1:1"),
            ("https://10.0.0.1:8501", json!({"Plaintext": 1, "TLS": 2}), "https://10.0.0.1:2"),
            ("[::1]:8500", json!({"Plaintext": -1, "TLS": 2}), "https://[::1]:2"),
        ] {
            assert_eq!(default_address(http, &json!({"xDS": {"Ports": ports}})), expected);
        }
    }
}
