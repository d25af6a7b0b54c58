//! Starts and joins the gossip pools of a node.

use std::{collections::BTreeMap, sync::Arc};

use lictor_acl::Membership;
use lictor_backend::Backend;
use lictor_base::{cluster::OwnCluster, tasks::Tasks};
use lictor_config::Config;
use lictor_gossip::Pool;
use uuid::Uuid;

use super::{
    duplicates,
    join::{Goal, Joiner},
    rejoin, rejoin_addresses, wan, wan_flood_join,
};
use crate::{RoleError, settings::pool_config};

/// Identifies this node to other members.
pub struct Identity {
    pub id: Uuid,
    pub cluster: OwnCluster,
    pub tags: BTreeMap<String, String>,
}

pub struct Pools {
    pub lan: Pool,
    /// `None` on a sidecar, and if the port is disabled.
    pub wan: Option<Pool>,
}

impl Pools {
    pub async fn start(config: &Config, identity: &Identity, tasks: &Tasks) -> Result<Self, RoleError> {
        let Identity { cluster, tags, .. } = identity;
        let mut lan_tags = tags.clone();
        lan_tags.extend(config.values.discovery_hints.then(crate::hints::first_tag));
        let lan = Pool::start(pool_config(config, lan_tags, cluster)?, tasks).await?;
        let wan = wan::start(config, tags.clone(), cluster, tasks).await?;
        rejoin_addresses::start_saving(config, &lan, wan.as_ref(), tasks);
        Ok(Self { lan, wan })
    }

    /// Joins the targets that must be reachable at startup (`start_join`). A host that has ended joins nothing.
    pub async fn join(&self, config: &Config, membership: &Membership, tasks: &Tasks) -> Result<RetryJoins, RoleError> {
        if membership.has_ended() {
            // Other members may look for it at its former address.
            self.lan.leave().await;
            return Ok(RetryJoins { lan: None, wan: None });
        }

        let lan = Joiner {
            pool: self.lan.clone(),
            name: "LAN",
            default_port: config.listen.serf_lan,
            join: config.join.clone(),
            goal: Goal::OtherMember,
        };
        join_unless_copy(&lan, config, tasks).await?;

        let Some(pool) = self.wan.clone() else { return Ok(RetryJoins { lan: Some(lan), wan: None }) };
        let wan = Joiner {
            pool,
            name: "WAN",
            default_port: config.listen.serf_wan,
            join: config.join_wan.clone(),
            goal: Goal::OtherDatacenter,
        };
        join_unless_copy(&wan, config, tasks).await?;
        wan_flood_join::start(config.datacenter.clone(), lan.pool.clone(), wan.pool.clone(), tasks);
        Ok(RetryJoins { lan: Some(lan), wan: Some(wan) })
    }
}

/// The copy of a single server may meet its duplicate only in the WAN pool.
async fn join_unless_copy(joiner: &Joiner, config: &Config, tasks: &Tasks) -> Result<(), RoleError> {
    let joined = joiner.start().await;
    duplicates::record_encounter(config.data_dir.as_deref(), &joiner.pool)?;
    joined?;
    duplicates::watch(config.data_dir.clone(), joiner.pool.clone(), tasks);
    Ok(())
}

/// The targets that the node joins in the background (`retry_join`).
pub struct RetryJoins {
    lan: Option<Joiner>,
    wan: Option<Joiner>,
}

impl RetryJoins {
    /// After its first success, the task for the LAN pool joins again whenever the node has lost all servers.
    pub fn start(self, config: Arc<Config>, backend: Arc<dyn Backend>, tasks: &Tasks) {
        if let Some(lan) = self.lan {
            let through_hosts = rejoin::through_former_members(config.clone(), lan.pool.clone());
            let rejoin = rejoin::run(config, lan.pool.clone(), backend);
            lan.retry(through_hosts, rejoin, tasks);
        }
        if let Some(wan) = self.wan {
            wan.retry(std::future::pending(), async {}, tasks);
        }
    }
}
