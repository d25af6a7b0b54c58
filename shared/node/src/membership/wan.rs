//! The WAN pool, which has the servers of all datacenters as `NODE.DATACENTER`. Sidecars are not in it.

use std::{collections::BTreeMap, net::SocketAddr};

use lictor_base::{cluster::OwnCluster, tasks::Tasks};
use lictor_config::Config;
use lictor_gossip::{KeyringError, Pool, PoolConfig, Timing};

use super::{keyring, known_datacenters, rejoin_addresses};
use crate::{RoleError, exposure};

/// Starts the pool. Returns `None` on a sidecar, and if the port is disabled.
pub(crate) async fn start(
    config: &Config,
    tags: BTreeMap<String, String>,
    cluster: &OwnCluster,
    tasks: &Tasks,
) -> Result<Option<Pool>, RoleError> {
    if !config.is_server() || config.listen.serf_wan == 0 {
        return Ok(None);
    }
    let pool = Pool::start(pool_config(config, tags, cluster)?, tasks).await?;
    known_datacenters::start_saving(config, pool.clone(), tasks);
    Ok(Some(pool))
}

fn pool_config(
    config: &Config,
    mut tags: BTreeMap<String, String>,
    cluster: &OwnCluster,
) -> Result<PoolConfig, KeyringError> {
    let bind = SocketAddr::new(config.listen.serf_wan_bind, config.listen.serf_wan);
    let advertised = config.tagged_addresses.get("wan").and_then(|address| address.parse().ok());
    // Only the LAN pool needs this tag: `wan_flood_join` reads it there.
    tags.remove(lictor_gossip::tags::WAN_PORT);
    let keyring = keyring::open(config, "wan")?;
    Ok(PoolConfig {
        label: "wan".into(),
        advertise: Some(SocketAddr::new(advertised.unwrap_or(config.advertise), config.listen.serf_wan)),
        tags,
        cluster: Some(cluster.clone()),
        timing: Timing {
            reap: config.gossip.reconnect_timeout_wan,
            reap_left: config.gossip.left_timeout,
            ..Timing::wan()
        },
        admission: exposure::admission(config, "wan", keyring.is_encrypted()),
        keyring,
        rejoin: rejoin_addresses::load(rejoin_addresses::file(config, "wan").as_deref()),
        former_datacenters: known_datacenters::load(config),
        ..PoolConfig::new(format!("{}.{}", config.node_name, config.datacenter), bind)
    })
}
