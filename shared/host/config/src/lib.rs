//! The configuration of an agent: files and flags, merged into one immutable struct.
//!
//! `flags` parses the command line, `file` finds the files, and `hcl` and `decode` parse them. Each
//! source becomes a `layer` configuration, in which every setting is optional. These are merged in
//! order: files in the given order (those of a directory by name), `-hcl`, environment variables,
//! flags. Later values replace earlier ones, lists are appended, and maps are merged by key. `keys`
//! lists the keys that are ignored or rejected. `resolve` fills in defaults, expands address templates,
//! validates the result and creates a [`Config`]. This module starts nothing and writes no files.
//!
//! An agent reads the configuration files of Consul. Ignored and
//! incomplete settings cause warnings (`warnings`). Errors are limited to protections
//! that Lictor does not provide, to gossip keys of 24 bytes, and to settings that Consul rejects as well.
//!
//! `settings/table.rs` defines the simple settings, and `CONTRIBUTING.md` describes how to add one.

mod address;
mod aliases;
mod arguments;
mod changed_defaults;
mod decode;
mod error;
mod file;
mod flags;
mod host;
mod keys;
mod late_addresses;
mod layer;
mod origins;
mod platform;
mod reload;
mod resolve;
mod sections;
mod settings;
mod stanzas;
#[cfg(test)]
mod tests;
mod warnings;

use std::{
    net::{IpAddr, SocketAddr},
    ops::RangeInclusive,
    path::PathBuf,
    time::Duration,
};

use lictor_agent::{
    OfflineRegistrations, ScriptChecks,
    definition::{CheckRegistration, ServiceDefinition},
};
use lictor_base::{cluster::ClusterId, consul_version::ConsulVersion};
use lictor_net::limits::{Connections, Rate};
use lictor_registry::{
    fields::DefinitionError,
    model::{Autopilot, Locality, Meta},
    state::Protection,
};
use smol_str::SmolStr;
use uuid::Uuid;

pub use self::sections::{dns, http};
pub use self::{
    arguments::{go_style_args, parse_go_style, with_go_booleans},
    error::ConfigError,
    flags::AgentFlags,
    late_addresses::{EmptyTemplate, LateAddresses},
    layer::Values,
    origins::is_setting_name,
    reload::needs_restart,
    sections::{
        acl::Acl,
        agentless::AgentlessAccess,
        backup::{Backup, BackupPlace},
        catalog_copy::{CatalogCopy, CopyMode, MAX_PREFETCHED},
        docker::Docker,
        enrollment::{Enrollment, EnrollmentRequest, IntroToken, Introduction, Proof, SidecarOutline},
        gossip::Gossip,
        limits::RequestLimits,
        mesh::{MeshSettings, MeshSwitch},
        networks::AllowedNetworks,
        service_proxy,
        telemetry::Telemetry,
        traces::Traces,
    },
};
use self::{host::Host, layer::Partial, origins::Origins};

/// The complete configuration of an agent, with defaults filled in.
#[derive(Clone, Debug)]
pub struct Config {
    /// The settings that are used as written.
    pub values: Values,
    /// This node's name; the host name by default.
    pub node_name: String,
    /// This node's ID, if configured.
    pub node_id: Option<Uuid>,
    /// User-defined metadata of this node.
    pub node_meta: Meta,
    /// This node's region and zone.
    pub locality: Option<Box<Locality>>,
    /// The version of Consul that this node behaves like.
    pub consul_version: ConsulVersion,
    /// A server does not start after a longer absence; `None`: no limit.
    pub rejoin_age_max: Option<Duration>,
    /// Any other cluster answers lookups only after a restore.
    pub expected_cluster: Option<ClusterId>,
    pub datacenter: String,
    /// The directory for persistent data; `None`: nothing is stored.
    pub data_dir: Option<PathBuf>,
    /// Whether this node is a server or a sidecar.
    pub role: RoleConfig,
    /// The addresses and ports of each interface.
    pub listen: Listen,
    /// Who may connect to these ports.
    pub allowed: AllowedNetworks,
    /// Set if `listen` lacks the addresses of some templates.
    pub late_addresses: Option<LateAddresses>,
    /// The address that other nodes use.
    pub advertise: IpAddr,
    /// The addresses for other nodes in specific networks, such as `wan`.
    pub tagged_addresses: Meta,
    /// The members to join in this datacenter.
    pub join: Join,
    /// The servers to join in other datacenters; empty on a sidecar.
    pub join_wan: Join,
    pub gossip: Gossip,
    /// The cluster's configuration of autopilot, until an operator changes it.
    pub autopilot: Autopilot,
    pub acl: Acl,
    /// The audit log; `None`: disabled.
    pub audit: Option<LogFile>,
    /// The backups that this server takes while it leads; `None`: disabled.
    pub backup: Option<Backup>,
    /// The metrics with Consul's names, and where they are sent.
    pub telemetry: Telemetry,
    /// The export of traces; `None`: disabled.
    pub traces: Option<Traces>,
    /// The TLS settings: certificates, and the verification of peers.
    pub tls: lictor_net::tls::Settings,
    /// Certificates and settings that the servers issue to sidecars.
    pub enrollment: Enrollment,
    pub dns: dns::Settings,
    /// What to do with registrations at this agent while the servers cannot be reached.
    pub without_servers: OfflineRegistrations,
    /// When instances on failed nodes are still returned; `None`: never.
    pub protection: Option<Protection>,
    /// The ports for proxies that are registered together with a service; empty: none is assigned.
    pub sidecar_ports: RangeInclusive<u16>,
    /// Which commands may be run as checks.
    pub script_checks: ScriptChecks,
    /// Limits for clients of the HTTP interface.
    pub http_limits: http::Limits,
    /// Limits for clients of the servers' port.
    pub rpc_limits: Connections,
    /// The rate limit of this node's requests to the servers (`limits.rpc_rate`,
    /// `limits.rpc_max_burst`); `None`, the default: no limit.
    pub rpc_rate: Option<Rate>,
    /// How long this node's requests to the servers wait.
    pub rpc_timeouts: lictor_backend::forward::Timeouts,
    /// When a server sheds load.
    pub request_limits: RequestLimits,
    /// Limits for clients of the gRPC interface.
    pub grpc_limits: Connections,
    /// Maximum number of watch streams per address at the gRPC interface.
    pub grpc_streams_per_client: usize,
    /// The bytes of memory that the agent may use; `None`: what its cgroup or its machine has.
    pub memory_budget: Option<usize>,
    /// Access restrictions and response headers of the HTTP interface.
    pub http_access: http::Access,
    /// The settings of the web UI.
    pub page: http::Page,
    /// Services of other datacenters that this node caches.
    pub remote_copies: Vec<lictor_reads::RemoteService>,
    /// How much of the catalog a sidecar copies.
    pub catalog_copy: CatalogCopy,
    /// Services defined in files.
    pub services: Vec<ServiceDefinition>,
    /// Checks defined in files.
    pub checks: Vec<CheckRegistration>,
    /// Watches defined in files.
    pub watches: Vec<lictor_watch::Definition>,
    /// The registration of containers.
    pub docker: Docker,
    pub service_proxy: service_proxy::ServiceProxy,
    pub mesh: MeshSettings,
    pub agentless: AgentlessAccess,
    pub log: Log,
    /// The file for the process ID.
    pub pid_file: Option<PathBuf>,
    /// Whether profiles can be taken if ACLs are disabled.
    pub enable_debug: bool,
    /// Whether the node leaves the cluster on SIGTERM.
    pub leave_on_terminate: bool,
    /// Whether the agent stops on SIGINT without leaving the cluster.
    pub skip_leave_on_interrupt: bool,
    /// Settings that are accepted but have no effect, as written.
    pub ignored: Vec<String>,
    /// Settings that are not used as written: one sentence each, with the value in use and the remedy.
    pub warnings: Vec<String>,
    /// What the previous release did otherwise with these settings: one sentence each.
    pub changed_defaults: Vec<&'static str>,
}

/// The role of a node in its datacenter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RoleConfig {
    /// It has a copy of the registry.
    Sidecar,
    /// It is a member of the Raft cluster.
    Server {
        /// The number of servers that form the cluster; 0: wait until an existing cluster adds this server.
        expect: usize,
        /// A factor for Raft's timeouts, 1 to 10.
        raft_multiplier: u32,
        /// The number of log entries between snapshots, at least 1; `None`: the server's default.
        snapshot_entries: Option<u64>,
        /// The number of log entries to keep before a snapshot; `None`: the server's default.
        kept_entries: Option<u64>,
    },
}

/// The addresses and ports of each interface.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listen {
    /// The address for the cluster's own ports (gossip, RPC).
    pub bind: IpAddr,
    /// The address for the LAN pool.
    pub serf_lan_bind: IpAddr,
    /// The address for the WAN pool.
    pub serf_wan_bind: IpAddr,
    /// The port of the LAN pool, UDP and TCP.
    pub serf_lan: u16,
    /// The port of the servers' WAN pool, UDP and TCP.
    pub serf_wan: u16,
    /// The servers' port for Raft, writes and watch streams.
    pub server: u16,
    /// The HTTP interface; empty: disabled.
    pub http: Vec<SocketAddr>,
    /// The unix sockets of the HTTP interface.
    pub http_paths: Vec<PathBuf>,
    /// The owner and mode of these sockets.
    pub unix_sockets: http::Ownership,
    /// The DNS interface, UDP and TCP; empty: disabled.
    pub dns: Vec<SocketAddr>,
    /// DNS over TLS; empty: disabled.
    pub dns_tls: Vec<SocketAddr>,
    /// DNS over HTTPS; empty: disabled.
    pub dns_https: Vec<SocketAddr>,
    /// DNS over QUIC; empty: disabled.
    pub dns_quic: Vec<SocketAddr>,
    /// The gRPC interface for applications; empty: disabled.
    pub grpc: Vec<SocketAddr>,
    /// The HTTPS interface; empty: disabled.
    pub https: Vec<SocketAddr>,
    /// The gRPC interface over TLS; empty: disabled.
    pub grpc_tls: Vec<SocketAddr>,
    /// Whether `grpc_tls` was configured explicitly; see `grpc_is_wanted`.
    pub grpc_tls_is_wanted: bool,
    /// Whether `grpc` was configured explicitly. Otherwise it is on loopback, and disabled if its port is in use: Consul's
    /// files and flags rarely set the port, so several agents on one host would have the same default.
    pub grpc_is_wanted: bool,
}

/// The members that a node joins in one pool.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Join {
    /// Joined once at the start; the process ends if that fails.
    pub start: Vec<String>,
    /// Joined as soon as a member responds.
    pub retry: Vec<String>,
    /// The cloud providers of further members to join in this way.
    pub providers: Vec<lictor_cloud_join::Source>,
    /// Maximum delay between two attempts.
    pub interval: Duration,
    /// Attempts before the process ends; 0: no limit.
    pub max: u32,
}

/// The log settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Log {
    /// The log level in Consul's terms: `trace`, `debug`, `info`, `warn`, `err`.
    pub level: SmolStr,
    /// Whether to log JSON, one object per line.
    pub json: bool,
    /// An additional log file.
    pub file: Option<LogFile>,
    /// The local syslog.
    pub syslog: Option<Syslog>,
}

/// The local syslog.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Syslog {
    /// The number of the facility (RFC 3164, section 4.1.1).
    pub facility: u8,
    /// The datagram socket.
    pub socket: PathBuf,
}

/// A log file and its rotation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogFile {
    /// The current file. Rotated files get a time in their names.
    pub path: PathBuf,
    /// Maximum size before rotation, in bytes; 0: no limit.
    pub rotate_bytes: u64,
    /// Maximum age before rotation.
    pub rotate_after: Duration,
    /// The number of rotated files to keep; `None`: all.
    pub keep: Option<usize>,
}

/// Validates the keys of a configuration file and the types of
/// their values, but not defaults or relations between settings.
///
/// # Errors
/// Names the first key that is unknown, invalid or rejected.
pub fn check_keys(settings: &serde_json::Value) -> Result<(), DefinitionError> {
    decode::decode(settings).map(drop)
}

impl Config {
    /// Reads the files that the flags name and merges all settings.
    ///
    /// # Errors
    /// [`ConfigError`] names the file or flag, the problem and the remedy.
    pub fn load(flags: &AgentFlags) -> Result<Self, ConfigError> {
        Self::load_on(flags, Host::THIS)
    }

    /// As [`Config::load`], with the settings that the servers have issued to an earlier process. `stored` reads them, before anything
    /// is validated. They become a part of `flags`.
    pub fn load_with_stored(
        flags: &mut AgentFlags,
        stored: impl FnOnce(&SidecarOutline) -> Option<serde_json::Value>,
    ) -> Result<Self, ConfigError> {
        let (given, origins) = Self::read_layers(flags, Host::THIS)?;
        flags.issued_settings = SidecarOutline::of(&given).as_ref().and_then(stored);
        Self::resolve(flags, given, Host::THIS).map_err(|error| origins.locate(error))
    }

    fn load_on(flags: &AgentFlags, host: Host) -> Result<Self, ConfigError> {
        let (given, origins) = Self::read_layers(flags, host)?;
        Self::resolve(flags, given, host).map_err(|error| origins.locate(error))
    }

    fn resolve(flags: &AgentFlags, given: Partial, host: Host) -> Result<Self, ConfigError> {
        let issued = flags.issued_settings.as_ref().map(file::read_issued).transpose()?;
        resolve::resolve(issued.unwrap_or_default().then(given), host)
    }

    fn read_layers(flags: &AgentFlags, host: Host) -> Result<(Partial, Origins), ConfigError> {
        let mut merged = Partial::default();
        let mut origins = Origins::default();
        for path in flags.files() {
            for read in file::read(path, flags.format())? {
                merged = origins.merge(merged, read);
            }
        }
        for fragment in flags.fragments() {
            merged = origins.merge(merged, file::read_text("-hcl", fragment)?);
        }

        sections::definitions::remove_repeated_ids(&mut merged);
        merged = origins.merge(merged, host.partial()?.then(flags.partial()?));
        Ok((merged, origins))
    }

    /// Logs ignored settings and other warnings.
    pub fn log_warnings(&self) {
        if !self.ignored.is_empty() {
            tracing::warn!(settings = %self.ignored.join(", "), "ignoring settings without effect");
        }
        for reason in &self.warnings {
            tracing::warn!(%reason, "configuration warning");
        }
    }

    /// Whether other hosts can make this agent send requests of their choice, by its service proxy or by agentless checks.
    pub fn relays_for_other_hosts(&self) -> bool {
        self.values.agentless_checks || self.service_proxy.ports.keys().any(|address| !address.ip().is_loopback())
    }

    /// Whether this node is a server.
    pub fn is_server(&self) -> bool {
        matches!(self.role, RoleConfig::Server { .. })
    }
}
