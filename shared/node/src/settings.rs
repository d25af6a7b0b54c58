//! Derives the settings of each part of a node from its configuration.

use std::{collections::BTreeMap, net::SocketAddr, time::Duration};

use lictor_agent::AgentSettings;
use lictor_base::{cluster::OwnCluster, consul_version::Change};
use lictor_config::Config;
use lictor_gossip::{KeyringError, PoolConfig, Timing, tags};
use lictor_registry::{
    command::sizes::PAIRS,
    model::{Key, Node},
};
use uuid::Uuid;

use super::{
    RoleError,
    debug_config::debug_config,
    exposure,
    membership::{keyring, rejoin_addresses},
    service_proxy,
};

/// Interval between full comparisons of the agent's services with the registry, if there is no other reason for one.
const SYNC_INTERVAL: Duration = Duration::from_mins(1);

/// Fails if the settings ask for something that this program cannot or must not do.
pub(super) fn check_supported(config: &Config) -> Result<(), RoleError> {
    exposure::check(config)?;
    service_proxy::check_feature(config)?;
    lictor_dns::check_quic(&config.listen.dns_quic)?;
    Ok(lictor_agent::ensure_files_runnable(&config.services, &config.checks, config.script_checks)?)
}

/// The node's tags in the pools.
pub(super) fn own_tags(config: &Config, id: Uuid) -> BTreeMap<String, String> {
    let server = config.is_server().then_some((config.listen.server, config.listen.serf_wan));
    let mut tags = tags::own(&config.datacenter, id, server);
    tags.insert(tags::BUILD.into(), tags::build(config.consul_version));
    if config.is_server() {
        let ports = tags::GRPC_PORTS.into_iter().zip([&config.listen.grpc, &config.listen.grpc_tls]);
        for (tag, addresses) in ports {
            // Clients look for the port at the advertised address.
            let is_reachable = |address: &&SocketAddr| !address.ip().is_loopback() || config.advertise.is_loopback();
            if let Some(address) = addresses.iter().find(is_reachable) {
                tags.insert(tag.into(), address.port().to_string());
            }
        }
        tags.insert(tags::HOLD.into(), config.values.upgrade_hold.to_string());
    }
    if config.acl.settings.enabled {
        tags.insert(tags::ACCESS_CONTROL.into(), "1".into());
    }
    tags
}

pub(super) fn pool_config(
    config: &Config,
    tags: BTreeMap<String, String>,
    cluster: &OwnCluster,
) -> Result<PoolConfig, KeyringError> {
    let bind = SocketAddr::new(config.listen.serf_lan_bind, config.listen.serf_lan);
    let keyring = keyring::open(config, "lan")?;
    Ok(PoolConfig {
        label: format!("lan {}", config.datacenter),
        exports_health: true,
        advertise: Some(SocketAddr::new(config.advertise, config.listen.serf_lan)),
        tags,
        cluster: Some(cluster.clone()),
        admission: exposure::admission(config, "lan", keyring.is_encrypted()),
        keyring,
        rejoin: rejoin_addresses::load(rejoin_addresses::file(config, "lan").as_deref()),
        former_members: rejoin_addresses::load_former(config),
        timing: Timing {
            reap: config.gossip.reconnect_timeout,
            reap_left: config.gossip.left_timeout,
            ..Timing::lan()
        },
        ..PoolConfig::new(config.node_name.clone(), bind)
    })
}

pub(super) fn agent_settings(config: &Config, id: Uuid) -> AgentSettings {
    let mut meta = config.node_meta.clone();
    // The agent adds one more pair, and the servers refuse a node with too many.
    if config.consul_version.has(Change::VersionInNodeMeta) && meta.len() + 2 <= PAIRS {
        meta.insert("consul-version".into(), config.consul_version.number().into());
    }
    AgentSettings {
        node: Node {
            name: config.node_name.as_str().into(),
            id: Some(id),
            address: config.advertise.to_string().into(),
            tagged_addresses: config.tagged_addresses.clone(),
            meta,
            locality: config.locality.clone(),
            ..Node::default()
        },
        datacenter: config.datacenter.as_str().into(),
        is_server: config.is_server(),
        check_update_interval: config.values.check_update_interval,
        script_checks: config.script_checks,
        sync_interval: SYNC_INTERVAL,
        without_servers: config.without_servers,
        sidecar_ports: config.sidecar_ports.clone(),
        proxy_for: config.mesh.proxy_for.iter().map(|name| Key::new(name)).collect(),
    }
}

pub(super) fn read_settings(config: &Config) -> lictor_reads::Settings {
    lictor_reads::Settings {
        datacenter: config.datacenter.clone(),
        node_name: config.node_name.clone(),
        is_server: config.is_server(),
        max_stale: config.values.discovery_max_stale,
        expected_cluster: config.expected_cluster,
        leader_wait: config.rpc_timeouts.hold,
        translates_wan: config.http_access.translates_wan,
        cached_services: config.remote_copies.clone(),
        host: config.dns.host.clone(),
    }
}

pub(super) fn http_settings(config: &Config, node_id: Uuid) -> lictor_http::Settings {
    let server_address = SocketAddr::new(config.advertise, config.listen.server).to_string();
    let domain = config.dns.domain.to_string();
    lictor_http::Settings {
        identity: lictor_http::Identity {
            datacenter: config.datacenter.clone(),
            node_name: config.node_name.clone(),
            node_id,
            server_address: config.is_server().then_some(server_address),
        },
        versions: lictor_http::Versions { consul: config.consul_version, own: env!("CARGO_PKG_VERSION").into() },
        serf_lan_port: config.listen.serf_lan,
        serf_wan_port: config.listen.serf_wan,
        limits: config.http_limits,
        access: config.http_access.clone(),
        page: config.page.clone(),
        page_files: if cfg!(feature = "page") { lictor_ui::FILES } else { &[] },
        dns: (domain.trim_end_matches('.').to_string(), config.listen.dns.first().map_or(0, SocketAddr::port)),
        debug: config.enable_debug,
        data_dir: config.data_dir.clone(),
        token_dir: config.data_dir.clone().filter(|_| config.acl.keeps_tokens),
        consul_metrics: lictor_http::ConsulMetrics {
            naming: config.telemetry.naming.clone(),
            in_prometheus: !config.values.prometheus_retention_time.is_zero(),
        },
        debug_config: debug_config(config),
    }
}

pub(super) fn agentless_settings(config: &Config) -> lictor_agentless::Settings {
    lictor_agentless::Settings {
        checks: config.values.agentless_checks,
        networks: config.agentless.networks.clone(),
        token: config.agentless.token.clone(),
        registrations: config.values.agentless_registrations,
    }
}
