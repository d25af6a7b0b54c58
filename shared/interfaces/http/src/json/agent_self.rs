//! The response of `/v1/agent/self`: the agent's identity and its `Stats`, whose values are strings as in Consul.

use std::{collections::BTreeMap, sync::Arc, thread, time::Duration};

use lictor_backend::ServersReport;
use lictor_base::{consul_version::Change, coordinate::Coordinate, duration};
use lictor_consul_json::coordinate::CoordinateRow;
use lictor_gossip::{Member, MemberStatus, tags};
use lictor_registry::{
    model::{Check, Index, Node},
    view::{Age, Contact},
};
use serde_json::{Value, json};

use super::agent::MemberRow;
use crate::Settings;

/// The version of Consul 1.10's Raft protocol, which some clients check.
const RAFT_PROTOCOL: u8 = 3;

/// Builds are reproducible, so they have no date. Clients expect a time after Go's zero.
pub const BUILD_DATE: &str = "1970-01-01T00:00:01Z";

/// The data for the response.
pub struct AgentSelf<'a> {
    /// The agent's configuration.
    pub settings: &'a Settings,
    /// The setting `discovery_max_stale`.
    pub max_stale: Duration,
    /// The ACL settings.
    pub access: &'a lictor_acl::Settings,
    pub node: &'a Node,
    /// The agent as a member of the LAN pool.
    pub own: &'a Member,
    /// The agent's network coordinate.
    pub coordinate: Coordinate,
    /// The number of services registered here.
    pub services: usize,
    /// The checks registered here.
    pub checks: &'a [Arc<Check>],
    /// The leader's address; empty if no leader is known.
    pub leader: String,
    /// The addresses of the voting servers.
    pub peers: Vec<String>,
    /// When this node last heard from the leader.
    pub contact: Contact,
    /// The leader's report about the servers; empty if it did not send one.
    pub report: ServersReport,
    /// The index of this node's copy of the registry.
    pub applied: Index,
    /// The number of known datacenters.
    pub datacenters: usize,
    /// The LAN pool.
    pub lan: PoolStats,
    /// The WAN pool, if it is in it.
    pub wan: Option<PoolStats>,
    /// The number of tasks in the process.
    pub tasks: usize,
    pub has_mesh: bool,
}

/// Statistics of a pool.
pub struct PoolStats {
    pub members: Vec<Member>,
    /// Whether the pool's messages are encrypted.
    pub encrypted: bool,
    /// The local health score: 0 if this node is healthy, higher if it is slow.
    pub health_score: u32,
    /// How often the set of members has changed.
    pub changes: u64,
    /// The Lamport time of the last event.
    pub last_event: u64,
}

/// The release of Envoy that the tests run. Nomad takes it for the tag of the image.
const ENVOY_VERSION: &str = "1.40.2";

/// Where Envoy gets its configuration as a proxy of the mesh.
fn xds(debug_config: &serde_json::Map<String, Value>) -> Value {
    let port = |name| debug_config.get(name).and_then(Value::as_i64).unwrap_or(-1);
    let plaintext = port("GRPCPort");
    let tls = port("GRPCTLSPort");
    json!({
        "SupportedProxies": {"envoy": [ENVOY_VERSION]},
        "Port": if tls > 0 { tls } else { plaintext },
        "Ports": {"Plaintext": plaintext, "TLS": tls},
    })
}

type Section = BTreeMap<&'static str, String>;

impl AgentSelf<'_> {
    /// Creates the response.
    pub fn row(&self) -> Value {
        let identity = &self.settings.identity;
        let versions = &self.settings.versions;
        let is_server = identity.server_address.is_some();
        let primary = &self.access.primary_datacenter;
        let primary = if primary.is_empty() { identity.datacenter.as_str() } else { primary };
        let mut debug = self.settings.debug_config.clone();
        let own = json!({
            "Datacenter": identity.datacenter,
            "PrimaryDatacenter": primary,
            "NodeName": identity.node_name,
            "NodeID": identity.node_id,
            "NodeMeta": self.node.meta,
            "ServerMode": is_server,
            "ConnectEnabled": self.has_mesh,
            "EnableDebug": self.settings.debug,
            "Version": versions.consul.number(),
            "DiscoveryMaxStale": duration::show(self.max_stale),
            "HTTPMaxConnsPerClient": self.settings.limits.connections_per_client,
            "SerfPortLAN": self.settings.serf_lan_port,
            "ACLsEnabled": self.access.enabled,
        });
        debug.extend(own.as_object().into_iter().flatten().map(|(key, value)| (key.clone(), value.clone())));
        // Nomad places tasks that need the service mesh at every agent with such a port.
        if !self.has_mesh && versions.consul.has(Change::NoMeshPort) {
            debug.extend(["GRPCPort", "GRPCTLSPort"].map(|name| (name.to_owned(), json!(-1))));
        }

        let xds = self.has_mesh.then(|| xds(&debug));
        let mut row = json!({
            "Config": {
                "Datacenter": identity.datacenter,
                "PrimaryDatacenter": primary,
                "NodeName": identity.node_name,
                "NodeID": identity.node_id,
                "Revision": "",
                "BuildDate": BUILD_DATE,
                "Server": is_server,
                "Version": versions.consul.number(),
                "LictorVersion": versions.own,
            },
            "DebugConfig": debug,
            "Coord": CoordinateRow::from(self.coordinate),
            "Member": MemberRow::new(self.own),
            "Meta": self.node.meta,
            "Stats": self.stats(is_server),
        });
        if let Some(xds) = xds {
            row["xDS"] = xds;
        }
        row
    }

    fn stats(&self, is_server: bool) -> BTreeMap<&'static str, Section> {
        let mut stats = BTreeMap::from([
            ("agent", self.agent()),
            (
                "build",
                section([
                    ("version", self.settings.versions.consul.number().into()),
                    ("prerelease", String::new()),
                    ("revision", String::new()),
                ]),
            ),
            ("consul", self.consul(is_server)),
            ("runtime", self.runtime()),
            ("serf_lan", self.lan.section()),
        ]);
        if is_server {
            stats.insert("raft", self.raft());
        }
        if let Some(wan) = &self.wan {
            stats.insert("serf_wan", wan.section());
        }
        stats
    }

    fn agent(&self) -> Section {
        let of_kind = |kind: &str| self.checks.iter().filter(|check| check.kind == kind).count().to_string();
        section([
            ("services", self.services.to_string()),
            ("checks", self.checks.len().to_string()),
            ("check_monitors", of_kind("script")),
            ("check_ttls", of_kind("ttl")),
        ])
    }

    fn leads(&self) -> bool {
        self.settings.identity.server_address.as_ref() == Some(&self.leader)
    }

    fn consul(&self, is_server: bool) -> Section {
        let acl = if self.access.enabled { "enabled" } else { "disabled" };
        let mut consul = section([("server", is_server.to_string()), ("acl", acl.into())]);
        if is_server {
            consul.extend(section([
                (
                    "bootstrap",
                    self.settings.debug_config.get("Bootstrap").is_some_and(|value| *value == true).to_string(),
                ),
                ("known_datacenters", self.datacenters.to_string()),
                ("leader", self.leads().to_string()),
                ("leader_addr", self.leader.clone()),
            ]));
        } else {
            let is_server = |member: &&Member| tags::is_server(member);
            consul.insert("known_servers", self.lan.members.iter().filter(is_server).count().to_string());
        }
        consul
    }

    fn runtime(&self) -> Section {
        let cpus = thread::available_parallelism().map_or(1, usize::from).to_string();
        // Go's names.
        let arch = match std::env::consts::ARCH {
            "x86_64" => "amd64",
            "aarch64" => "arm64",
            other => other,
        };
        section([
            ("arch", arch.into()),
            ("cpu_count", cpus.clone()),
            ("goroutines", self.tasks.to_string()),
            ("max_procs", cpus),
            ("os", std::env::consts::OS.into()),
            ("version", format!("lictor {}", self.settings.versions.own)),
        ])
    }

    /// This server's Raft status. The position of snapshots in the log is of no use to clients and is omitted.
    fn raft(&self) -> Section {
        let own = self.report.servers.iter().find(|server| server.node_id == self.settings.identity.node_id);
        let leader = self.report.servers.iter().find(|server| server.leader);
        let last_index = own.map_or(self.applied, |own| own.last_index.max(self.applied)).to_string();
        let last_contact = match self.contact.age {
            _ if self.leads() => "0".into(),
            Age::Assumed(_) | Age::Unknown => "never".into(),
            Age::Known(age) => duration::show(age),
        };
        let state = if self.leads() { "Leader" } else { "Follower" };
        let servers = self.peers.iter().map(|address| format!("{{Suffrage:Voter Address:{address}}}"));
        let version = RAFT_PROTOCOL.to_string();
        section([
            ("state", state.into()),
            ("term", leader.map_or(0, |leader| leader.last_term).to_string()),
            ("applied_index", self.applied.to_string()),
            ("commit_index", self.applied.to_string()),
            ("fsm_pending", "0".into()),
            ("last_contact", last_contact),
            ("last_log_index", last_index),
            ("last_log_term", own.map_or(0, |own| own.last_term).to_string()),
            ("last_snapshot_index", "0".into()),
            ("last_snapshot_term", "0".into()),
            ("latest_configuration", format!("[{}]", servers.collect::<Vec<_>>().join(" "))),
            ("latest_configuration_index", "0".into()),
            ("num_peers", self.peers.len().saturating_sub(1).to_string()),
            ("protocol_version", version.clone()),
            ("protocol_version_max", version),
            ("protocol_version_min", "0".into()),
            ("snapshot_version_max", "1".into()),
            ("snapshot_version_min", "0".into()),
        ])
    }
}

impl PoolStats {
    /// Statistics with Serf's keys. Events and queries are never queued here, and coordinates are never reset.
    fn section(&self) -> Section {
        let in_state = |status| self.members.iter().filter(|member| member.status == status).count().to_string();
        section([
            ("members", self.members.len().to_string()),
            ("failed", in_state(MemberStatus::Failed)),
            ("left", in_state(MemberStatus::Left)),
            ("encrypted", self.encrypted.to_string()),
            ("health_score", self.health_score.to_string()),
            ("member_time", self.changes.to_string()),
            ("event_time", (self.last_event + 1).to_string()),
            ("query_time", "1".into()),
            ("event_queue", "0".into()),
            ("intent_queue", "0".into()),
            ("query_queue", "0".into()),
            ("coordinate_resets", "0".into()),
        ])
    }
}

fn section<const N: usize>(values: [(&'static str, String); N]) -> Section {
    values.into()
}
