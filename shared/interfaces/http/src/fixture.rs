//! The HTTP interface of a server named `node-a` on a free port, for tests, benchmarks and fuzzing.

#![allow(clippy::unwrap_used, reason = "for tests only")]

use std::{net::SocketAddr, sync::Arc, time::Duration};

use lictor_acl::Authority;
use lictor_agent::{Agent, AgentSettings, OfflineRegistrations, ScriptChecks, sidecar::SIDECAR_PORTS};
use lictor_backend::Backend;
use lictor_base::tasks::Tasks;
use lictor_config::http::{Access, Limits, Page};
use lictor_gossip::{Pool, PoolConfig};
use lictor_net::listeners::Listeners;
use lictor_reads::Reads;
use lictor_registry::{model::Node, view::Reader};
use lictor_telemetry::monitor::Monitor;
use lictor_usage::Usage;
use tokio::sync::mpsc;
use uuid::Uuid;

use crate::{ConsulMetrics, Context, Host, Identity, Settings, TakeProfile, Versions, bind, control, serve};

const NODE: &str = "node-a";
const NODE_ID: Uuid = Uuid::from_u128(1);

/// What a test may change before the interface starts.
pub struct Fixture {
    /// The settings of the interface.
    pub http: Settings,
    /// The settings of reads. The node's name, datacenter and role are taken from `http`.
    pub reads: lictor_reads::Settings,
    pub profiler: Option<TakeProfile>,
}

/// An interface that runs.
pub struct Started {
    pub address: SocketAddr,
    /// The context of its handlers.
    pub context: Arc<Context>,
    /// The requests to the process's main loop.
    pub requests: mpsc::Receiver<control::Request>,
}

impl Default for Fixture {
    fn default() -> Self {
        let server_address = Some("127.0.0.1:8300".into());
        let http = Settings {
            identity: Identity { datacenter: "dc1".into(), node_name: NODE.into(), node_id: NODE_ID, server_address },
            versions: Versions { consul: Default::default(), own: "0.1.0".into() },
            serf_lan_port: 8301,
            serf_wan_port: 8302,
            limits: Limits::default(),
            access: Access::default(),
            page: Page::default(),
            page_files: &[],
            dns: ("consul".into(), 8600),
            debug: false,
            data_dir: None,
            token_dir: None,
            consul_metrics: ConsulMetrics::default(),
            debug_config: serde_json::Map::new(),
        };
        let max_stale = Duration::from_hours(72);
        let leader_wait = Duration::ZERO;
        let reads = lictor_reads::Settings { max_stale, leader_wait, ..lictor_reads::Settings::new(NODE, "dc1") };
        Self { http, reads, profiler: None }
    }
}

impl Fixture {
    /// Starts the interface. Its agent does not write to the registry until it is started.
    ///
    /// # Panics
    /// No port on loopback is free.
    pub async fn start(
        self,
        reader: Reader,
        backend: Arc<dyn Backend>,
        authority: Arc<Authority>,
        tasks: &Tasks,
    ) -> Started {
        let Self { http, mut reads, profiler } = self;
        let Identity { datacenter, node_name, server_address, .. } = http.identity.clone();
        reads.datacenter = datacenter;
        reads.node_name = node_name;
        reads.is_server = server_address.is_some();
        let agent = Agent::new(agent_settings(), reader.clone(), backend.clone(), authority.clone());
        let members = Pool::start(pool(), tasks).await.unwrap();
        let wan = Pool::start(wan_pool(), tasks).await.unwrap();
        let (control, requests) = control::channel();
        let reads = Reads::start(reads, reader.clone(), backend, authority, Some(wan), Usage::new(true, reader), tasks);
        let node = lictor_agentless::Node {
            agent: agent.clone(),
            reads: reads.clone(),
            backend: reads.backend.clone(),
            server_address: http.identity.server_address.clone(),
            check_update_interval: Duration::ZERO,
        };
        let host = Host {
            agent,
            agentless: lictor_agentless::Agentless::start(node, lictor_agentless::Settings::default(), tasks),
            leaves: lictor_local_mesh::Leaves::start(
                lictor_local_mesh::Signer { reads: reads.clone(), ca: None },
                None,
                tasks,
            ),
            members,
            control,
            monitor: Monitor::default(),
            profiler,
            audit: None,
            explainer: None,
            invitation_tls: None,
            own_backend: reads.backend.clone(),
        };
        let context = Context::new(http, reads, host, tasks);
        let listener = bind("127.0.0.1:0".parse().unwrap(), &mut Listeners::default()).await.unwrap();
        let address = listener.local_addr().unwrap();
        tasks.spawn("http", serve(context.clone(), listener, tasks.clone()));
        Started { address, context, requests }
    }
}

fn agent_settings() -> AgentSettings {
    AgentSettings {
        node: Node { name: NODE.into(), id: Some(NODE_ID), address: "127.0.0.1".into(), ..Node::default() },
        datacenter: "dc1".into(),
        is_server: true,
        check_update_interval: Duration::ZERO,
        script_checks: ScriptChecks::Off,
        sync_interval: Duration::from_secs(60),
        without_servers: OfflineRegistrations::Queue,
        sidecar_ports: SIDECAR_PORTS,
        proxy_for: Vec::new(),
    }
}

/// A pool with only `node-a`, which has the tags of a server.
pub(crate) fn pool() -> PoolConfig {
    let tags = [
        ("acls", "0"),
        ("build", "1.10.12"),
        ("dc", "dc1"),
        ("ft_fs", "1"),
        ("ft_si", "1"),
        ("id", "00000000-0000-0000-0000-000000000001"),
        ("port", "8300"),
        ("raft_vsn", "3"),
        ("role", "consul"),
        ("segment", ""),
        ("vsn", "2"),
        ("vsn_max", "3"),
        ("vsn_min", "2"),
        ("wan_join_port", "8302"),
    ];
    let tags = tags.map(|(key, value)| (key.to_string(), value.to_string())).into();
    PoolConfig { tags, ..PoolConfig::new("node-a", "127.0.0.1:0".parse().unwrap()) }
}

/// The WAN pool with only `node-a`.
fn wan_pool() -> PoolConfig {
    let lan = pool();
    let tags = lan.tags.into_iter().filter(|(key, _)| key != "wan_join_port").collect();
    PoolConfig { name: "node-a.dc1".into(), tags, ..pool() }
}
