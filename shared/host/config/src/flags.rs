//! The flags of `agent`, by Consul's names.

use lictor_sys::timed_files;
use std::path::{Path, PathBuf};

use clap::{ArgAction, Args};
use smol_str::SmolStr;

use super::{
    error::ConfigError,
    file::{self, Format},
    keys,
    layer::Partial,
};

/// How an agent is started. A flag wins over the same setting in a file.
#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = "Agent")]
pub struct AgentFlags {
    /// Run a single server without persistent data, for development
    #[arg(long)]
    dev: Option<bool>,
    /// Run as a server, which takes part in Raft [default: as a sidecar]
    #[arg(long)]
    pub(super) server: Option<bool>,
    /// Form a cluster with this server alone
    #[arg(long)]
    pub(super) bootstrap: Option<bool>,
    /// Number of servers that form the cluster
    #[arg(long, value_name = "N")]
    pub(super) bootstrap_expect: Option<usize>,
    /// Node name [default: the host name]
    #[arg(long = "node", value_name = "NAME")]
    pub(super) node_name: Option<SmolStr>,
    /// Node ID, a UUID [default: stored in the data directory, or derived from the host]
    #[arg(long, value_name = "UUID")]
    pub(super) node_id: Option<SmolStr>,
    /// Node metadata; repeatable
    #[arg(long, value_name = "KEY:VALUE", action = ArgAction::Append)]
    pub(super) node_meta: Vec<String>,
    /// Datacenter of this node [default: dc1]
    #[arg(long, value_name = "NAME")]
    pub(super) datacenter: Option<SmolStr>,
    /// Directory for persistent data; required for servers
    #[arg(long, value_name = "DIR")]
    pub(super) data_dir: Option<PathBuf>,
    /// Configuration file (.json or .hcl), or a directory whose files are read in the order of their names; repeatable
    #[arg(long, value_name = "PATH", visible_alias = "config-dir", action = ArgAction::Append)]
    config_file: Vec<PathBuf>,
    /// Format of files without the extension .json or .hcl
    #[arg(long, value_name = "json|hcl", value_parser = format)]
    config_format: Option<Format>,
    /// Reload when a configuration file or a certificate has changed
    #[arg(long)]
    pub(super) auto_reload_config: Option<bool>,
    /// Settings in HCL, read after the files; repeatable
    #[arg(long, value_name = "TEXT", action = ArgAction::Append)]
    hcl: Vec<String>,
    /// Address for gossip and the servers' port [default: 0.0.0.0; -dev: 127.0.0.1]
    #[arg(long = "bind", value_name = "IP")]
    pub(super) bind_addr: Option<SmolStr>,
    /// Address for LAN gossip [default: that of -bind]
    #[arg(long = "serf-lan-bind", value_name = "IP")]
    pub(super) serf_lan_addr: Option<SmolStr>,
    /// Address for WAN gossip [default: that of -bind]
    #[arg(long = "serf-wan-bind", value_name = "IP")]
    pub(super) serf_wan_addr: Option<SmolStr>,
    /// Address advertised to other nodes [default: the bind address, or the only private one]
    #[arg(long = "advertise", value_name = "IP")]
    pub(super) advertise_addr: Option<SmolStr>,
    /// Address advertised to other datacenters [default: -advertise]
    #[arg(long = "advertise-wan", value_name = "IP")]
    pub(super) advertise_addr_wan: Option<SmolStr>,
    /// Addresses for HTTP and DNS, separated by spaces [default: 127.0.0.1]
    #[arg(long = "client", value_name = "IP")]
    pub(super) client_addr: Option<SmolStr>,
    /// Join a protected cluster with what `lictor invite` has printed; needed only at the first start
    #[arg(long, value_name = "TEXT")]
    pub(super) invitation: Option<SmolStr>,
    /// Member to join at startup; the agent exits if that fails; repeatable
    #[arg(long = "join", value_name = "HOST[:PORT]", action = ArgAction::Append)]
    pub(super) start_join: Vec<String>,
    /// Member to join, with retries; repeatable
    #[arg(long, value_name = "HOST[:PORT]", action = ArgAction::Append)]
    pub(super) retry_join: Vec<String>,
    /// Maximum pause between attempts to join [default: 30s]
    #[arg(long, value_name = "TIME")]
    pub(super) retry_interval: Option<String>,
    /// Maximum number of attempts to join; 0: no limit [default: 0]
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    pub(super) retry_max: Option<i64>,
    /// Server of another datacenter to join at startup; the agent exits if that fails; repeatable (servers)
    #[arg(long = "join-wan", value_name = "HOST[:PORT]", action = ArgAction::Append)]
    pub(super) start_join_wan: Vec<String>,
    /// Server of another datacenter to join, with retries; repeatable (servers)
    #[arg(long, value_name = "HOST[:PORT]", action = ArgAction::Append)]
    pub(super) retry_join_wan: Vec<String>,
    /// Maximum pause between attempts to join another datacenter [default: 30s]
    #[arg(long, value_name = "TIME")]
    pub(super) retry_interval_wan: Option<String>,
    /// Maximum number of attempts to join another datacenter; 0: no limit [default: 0]
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    pub(super) retry_max_wan: Option<i64>,
    /// HTTP port; -1: disabled [default: 8500]
    #[arg(long, value_name = "PORT", allow_negative_numbers = true)]
    pub(super) http_port: Option<i32>,
    /// HTTPS port; -1: disabled [default: -1]
    #[arg(long, value_name = "PORT", allow_negative_numbers = true)]
    pub(super) https_port: Option<i32>,
    /// DNS port (UDP and TCP); -1: disabled [default: 8600]
    #[arg(long, value_name = "PORT", allow_negative_numbers = true)]
    pub(super) dns_port: Option<i32>,
    /// gRPC port for applications; -1: disabled [default: 8502]
    #[arg(long, value_name = "PORT", allow_negative_numbers = true)]
    pub(super) grpc_port: Option<i32>,
    /// gRPC port with TLS; -1: disabled [default: 8503 on servers with a certificate for it]
    #[arg(long, value_name = "PORT", allow_negative_numbers = true)]
    pub(super) grpc_tls_port: Option<i32>,
    /// Port of servers for Raft, writes and watch streams [default: 8300]
    #[arg(long, value_name = "PORT")]
    pub(super) server_port: Option<i32>,
    /// LAN gossip port (UDP and TCP) [default: 8301]
    #[arg(long, value_name = "PORT")]
    pub(super) serf_lan_port: Option<i32>,
    /// WAN gossip port of servers [default: 8302]
    #[arg(long, value_name = "PORT", allow_negative_numbers = true)]
    pub(super) serf_wan_port: Option<i32>,
    /// DNS domain [default: consul.]
    #[arg(long, value_name = "DOMAIN")]
    pub(super) domain: Option<SmolStr>,
    /// Additional DNS domain with the same content
    #[arg(long, value_name = "DOMAIN")]
    pub(super) alt_domain: Option<SmolStr>,
    /// DNS server for other names; repeatable
    #[arg(long = "recursor", value_name = "IP[:PORT]", action = ArgAction::Append)]
    pub(super) recursors: Vec<SmolStr>,
    /// Enable script checks from all sources
    #[arg(long)]
    pub(super) enable_script_checks: Option<bool>,
    /// Enable script checks from configuration files only
    #[arg(long)]
    pub(super) enable_local_script_checks: Option<bool>,
    /// Accepted for compatibility: each check has its own setting
    #[arg(long = "check_output_max_size", value_name = "BYTES")]
    check_output_max_size: Option<usize>,
    /// Log level: trace, debug, info, warn or err [default: info]
    #[arg(long, value_name = "LEVEL")]
    pub(super) log_level: Option<SmolStr>,
    /// Log one JSON object per line
    #[arg(long)]
    pub(super) log_json: Option<bool>,
    /// Also log to this file, or to a file in this directory (ending in /)
    #[arg(long, value_name = "PATH")]
    pub(super) log_file: Option<SmolStr>,
    /// Maximum size of a log file in bytes before rotation [default: 0, no limit]
    #[arg(long, value_name = "BYTES")]
    pub(super) log_rotate_bytes: Option<i64>,
    /// Rotate the log file after this time [default: 24h]
    #[arg(long, value_name = "TIME")]
    pub(super) log_rotate_duration: Option<String>,
    /// Number of old log files to keep; 0: all, -1: none [default: 0]
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    pub(super) log_rotate_max_files: Option<i64>,
    /// File for the process ID
    #[arg(long, value_name = "PATH")]
    pub(super) pid_file: Option<PathBuf>,
    /// Serve the web UI at /ui/ [default: on with -dev]
    #[arg(long)]
    pub(super) ui: Option<bool>,
    /// Accepted for compatibility
    #[arg(long, hide = true)]
    rejoin: Option<bool>,
    /// Accepted for compatibility
    #[arg(long, hide = true)]
    disable_host_node_id: Option<bool>,
    /// Keep the gossip keys in memory only
    #[arg(long)]
    pub(super) disable_keyring_file: Option<bool>,
    /// Also log to the local syslog
    #[arg(long = "syslog")]
    pub(super) enable_syslog: Option<bool>,
    /// Rejected if set: see `keys`
    #[arg(long, hide = true)]
    read_replica: Option<bool>,
    /// Rejected if set: see `keys`
    #[arg(long, hide = true)]
    non_voting_server: Option<bool>,
    /// Accepted for compatibility
    #[arg(long, value_name = "N", hide = true)]
    protocol: Option<i32>,
    /// Accepted for compatibility
    #[arg(long, value_name = "N", hide = true)]
    raft_protocol: Option<i32>,
    /// Accepted for compatibility
    #[arg(long, value_name = "TIME", hide = true)]
    default_query_time: Option<String>,
    /// Accepted for compatibility
    #[arg(long, value_name = "TIME", hide = true)]
    max_query_time: Option<String>,
    /// Rejected if set: see `keys`
    #[arg(long, value_name = "NAME", hide = true)]
    segment: Option<String>,
    /// Accepted for compatibility
    #[arg(long, value_name = "DIR", hide = true)]
    ui_dir: Option<String>,
    /// Path of the web UI [default: /ui/]
    #[arg(long = "ui-content-path", value_name = "PATH")]
    pub(super) ui_path: Option<SmolStr>,
    /// Accepted for compatibility
    #[arg(long, value_name = "HOST[:PORT]", hide = true, action = ArgAction::Append)]
    primary_gateway: Vec<String>,
    /// Gossip encryption key, from `lictor keygen`; a private configuration file is safer
    #[arg(long, value_name = "KEY")]
    pub(super) encrypt: Option<SmolStr>,
    /// Public network from which ports without a protection accept connections; repeatable
    #[arg(long = "allowed-cidr", value_name = "CIDR", action = ArgAction::Append)]
    pub(super) allowed_cidrs: Vec<SmolStr>,
    /// The only networks of the members of this datacenter; repeatable
    #[arg(long, value_name = "CIDR", action = ArgAction::Append)]
    pub(super) serf_lan_allowed_cidrs: Vec<SmolStr>,
    /// The only networks of the servers in the WAN pool; repeatable
    #[arg(long, value_name = "CIDR", action = ArgAction::Append)]
    pub(super) serf_wan_allowed_cidrs: Vec<SmolStr>,
    /// Network from which HTTP writes are allowed; repeatable [default: all networks]
    #[arg(long = "allow-write-http-from", value_name = "CIDR", action = ArgAction::Append)]
    pub(super) http_write_from: Vec<SmolStr>,
    /// The settings that the servers have issued to this node. Files and flags take precedence.
    #[arg(skip)]
    pub issued_settings: Option<serde_json::Value>,
}

fn format(word: &str) -> Result<Format, &'static str> {
    Format::of(word).ok_or("not json or hcl")
}

impl AgentFlags {
    /// Creates flags that only read `paths` (files and directories).
    /// `format` is the format of files without a known extension.
    ///
    /// # Errors
    /// The format is unknown.
    pub fn of_files(paths: Vec<PathBuf>, format: Option<&str>) -> Result<Self, ConfigError> {
        let format = format.map(|word| {
            let problem =
                || ConfigError::setting("-config-format", format!("invalid format {word:?} (give json or hcl)"));
            Format::of(word).ok_or_else(problem)
        });
        Ok(Self { config_file: paths, config_format: format.transpose()?, ..Self::default() })
    }

    #[must_use]
    pub fn with_data_dir(self, data_dir: Option<PathBuf>) -> Self {
        Self { data_dir, ..self }
    }

    /// The files and directories to read, in order.
    pub fn files(&self) -> impl Iterator<Item = &Path> {
        self.config_file.iter().map(PathBuf::as_path)
    }

    /// The files that would be read now. A path that cannot be listed is returned unchanged.
    pub fn present_files(&self) -> Vec<PathBuf> {
        let format = self.format();
        let listed = |path| match timed_files::access(path, move |path| Ok(file::list(path, format))) {
            Ok(Ok(files)) => files.into_iter().map(|(file, _)| file).collect(),
            _ => vec![path.to_owned()],
        };
        self.files().flat_map(listed).collect()
    }

    /// Fails if loading the configuration would hang. A start waits instead.
    pub fn check_files_respond(&self) -> Result<(), ConfigError> {
        for path in self.present_files() {
            timed_files::check_responds(&path).map_err(|reason| ConfigError::Unreadable { path, reason })?;
        }
        Ok(())
    }

    /// The problem of the first file that is named but ignored because of its extension.
    pub fn unread_file(&self) -> Option<String> {
        self.files().find_map(|path| file::unread(path, self.format()))
    }

    /// The format of the files, which overrides their extensions.
    pub(super) fn format(&self) -> Option<Format> {
        self.config_format
    }

    /// Settings in HCL, read after the files, in order.
    pub(super) fn fragments(&self) -> impl Iterator<Item = &str> {
        self.hcl.iter().map(String::as_str)
    }

    /// Converts the flags to settings.
    pub(super) fn partial(&self) -> Result<Partial, ConfigError> {
        self.refuse()?;
        let ignored = self.ignored().map(String::from).collect();
        let mut partial = Partial { dev: self.dev, ignored, ..Partial::default() };
        partial.read_flags(self)?;
        partial.tag_addresses();
        Ok(partial)
    }

    /// The flags that are set but have no effect.
    fn ignored(&self) -> impl Iterator<Item = &'static str> {
        let given = [
            (self.check_output_max_size.is_some(), "-check_output_max_size"),
            (self.rejoin.is_some(), "-rejoin"),
            (self.protocol.is_some(), "-protocol"),
            (self.raft_protocol.is_some(), "-raft-protocol"),
            (self.default_query_time.is_some(), "-default-query-time"),
            (self.max_query_time.is_some(), "-max-query-time"),
            (self.ui_dir.is_some(), "-ui-dir"),
            (!self.primary_gateway.is_empty(), "-primary-gateway"),
        ];
        given.into_iter().filter(|(given, _)| *given).map(|(_, flag)| flag)
    }

    /// Rejects flags that request a protection that Lictor does not provide.
    fn refuse(&self) -> Result<(), ConfigError> {
        let asked = [
            (self.read_replica == Some(true), "-read-replica", keys::ALL_VOTE),
            (self.non_voting_server == Some(true), "-non-voting-server", keys::ALL_VOTE),
            (self.segment.as_ref().is_some_and(|name| !name.is_empty()), "-segment", keys::NO_SEGMENTS),
        ];
        match asked.into_iter().find(|(asked, ..)| *asked) {
            Some((_, flag, reason)) => Err(ConfigError::setting(flag, format!("{reason} ({})", keys::REMEDY))),
            None => Ok(()),
        }
    }
}
