//! The names, addresses, ports and command lines of all processes. This module starts nothing.

use std::{
    fs, io,
    net::{Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
    time::Duration,
};

use lictor_api_client::client::{AddressError, Agent};
use serde_json::json;

use super::ports;

/// Timeout of a request to an agent. Without a leader, a write may wait at a sidecar.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const SERVERS: usize = 3;
const SIDECARS: usize = 2;
/// Number of ports of one agent.
const PORTS: usize = 6;
/// The name of the service.
pub const SERVICE: &str = "hello";

/// All processes of the demo.
pub struct Plan {
    pub servers: Vec<Host>,
    /// The sidecars, one for each host with instances.
    pub sidecars: Vec<Host>,
    /// The instances. The first is registered with a file, the
    /// second over HTTP, each at the sidecar with the same index.
    pub instances: Vec<Instance>,
    /// The port that the first sidecar forwards to the service.
    pub forwarded: SocketAddr,
}

/// An agent and the host it represents.
pub struct Host {
    /// The node name.
    pub name: String,
    /// The host's address, used by gossip and services. HTTP and DNS listen on 127.0.0.1, as by default.
    pub address: Ipv4Addr,
    /// A client of its HTTP API.
    pub http: Agent,
    ports: [u16; PORTS],
    is_server: bool,
    directory: PathBuf,
}

/// An instance of the service.
pub struct Instance {
    /// The name and service ID.
    pub name: String,
    /// The address it listens on.
    pub address: SocketAddr,
    /// Its tag in the registration.
    pub tag: &'static str,
}

impl Plan {
    /// Selects addresses and ports and creates the directories below `scratch`.
    ///
    /// # Errors
    /// There are not enough free ports, or a directory cannot be created.
    pub fn new(scratch: &Path) -> io::Result<Self> {
        let addresses = ports::addresses((SERVERS + SIDECARS) as u8);
        let mut ports = ports::free(&addresses, (SERVERS + SIDECARS) * PORTS + SIDECARS + 1)?;

        let mut hosts = Vec::new();
        for (index, address) in addresses.into_iter().enumerate() {
            let is_server = index < SERVERS;
            let name =
                if is_server { format!("server-{}", index + 1) } else { format!("sidecar-{}", index + 1 - SERVERS) };
            let host_ports: [u16; PORTS] = std::array::from_fn(|_| ports.pop().unwrap_or_default());
            let directory = scratch.join(&name);
            fs::create_dir_all(directory.join("config"))?;
            let http = Agent::new(&format!("127.0.0.1:{}", host_ports[HTTP]))
                .map_err(|error: AddressError| io::Error::other(error))?;
            let http = http.with_timeout(REQUEST_TIMEOUT);
            hosts.push(Host { name, address, http, ports: host_ports, is_server, directory });
        }

        let forwarded = (Ipv4Addr::LOCALHOST, ports.pop().unwrap_or_default()).into();
        let sidecars = hosts.split_off(SERVERS);
        let instances = ["file", "http"].into_iter().zip(&sidecars).zip(ports).enumerate();
        let instances = instances.map(|(index, ((tag, host), port))| Instance {
            name: format!("{SERVICE}-{}", index + 1),
            address: (host.address, port).into(),
            tag,
        });
        Ok(Self { instances: instances.collect(), servers: hosts, sidecars, forwarded })
    }

    /// The command line of an agent. It joins through the gossip addresses of the other servers.
    pub fn agent_arguments(&self, host: &Host) -> Vec<String> {
        let mut arguments: Vec<String> = vec!["agent".into()];
        if host.is_server {
            arguments.extend(["-server".into(), format!("-bootstrap-expect={SERVERS}")]);
        }
        arguments.extend([format!("-node={}", host.name), format!("-bind={}", host.address)]);
        arguments.push(format!("-data-dir={}", host.directory.join("data").display()));
        arguments.push(format!("-config-dir={}", host.config_directory().display()));
        for server in self.servers.iter().filter(|server| server.name != host.name) {
            arguments.push(format!("-retry-join={}:{}", server.address, server.ports[SERF_LAN]));
        }
        arguments.push("-retry-interval=500ms".into());
        if host.name == self.sidecars[0].name {
            arguments.push(format!(r#"-hcl=service_proxy {{ forward {{ "{}" = "{SERVICE}" }} }}"#, self.forwarded));
        }
        for (flag, port) in PORT_FLAGS.iter().zip(host.ports) {
            arguments.push(format!("-{flag}={port}"));
        }
        arguments
    }

    /// The server with this Raft address.
    pub fn server_at(&self, address: &str) -> Option<&Host> {
        self.servers.iter().find(|server| format!("{}:{}", server.address, server.ports[SERVER]) == address)
    }

    /// All agents, servers first.
    pub fn hosts(&self) -> impl Iterator<Item = &Host> {
        self.servers.iter().chain(&self.sidecars)
    }
}

const PORT_FLAGS: [&str; PORTS] =
    ["http-port", "dns-port", "serf-lan-port", "serf-wan-port", "server-port", "grpc-port"];
const HTTP: usize = 0;
const DNS: usize = 1;
const SERF_LAN: usize = 2;
const SERVER: usize = 4;

impl Host {
    /// The address of its DNS server.
    pub fn dns(&self) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.ports[DNS]).into()
    }

    /// The address of its HTTP API.
    pub fn http_address(&self) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.ports[HTTP]).into()
    }

    /// The directory of its configuration files.
    pub fn config_directory(&self) -> PathBuf {
        self.directory.join("config")
    }
}

impl Instance {
    /// The command line of the instance.
    pub fn arguments(&self) -> Vec<String> {
        vec!["hello".into(), format!("--listen={}", self.address), format!("--name={}", self.name)]
    }

    /// The configuration file that registers the instance.
    pub fn file(&self) -> String {
        let Self { name, address, tag } = self;
        let tcp = address.to_string();
        let check = json!({ "name": "accepts connections", "tcp": tcp, "interval": "1s", "timeout": "500ms" });
        let service = json!({ "id": name, "name": SERVICE, "port": address.port(), "tags": [tag], "check": check });
        format!("{:#}\n", json!({ "service": service }))
    }

    /// The request body that registers the instance.
    pub fn body(&self) -> String {
        let Self { name, address, tag } = self;
        let tcp = address.to_string();
        let check = json!({ "Name": "accepts connections", "TCP": tcp, "Interval": "1s", "Timeout": "500ms" });
        json!({ "ID": name, "Name": SERVICE, "Port": address.port(), "Tags": [tag], "Check": check }).to_string()
    }
}
