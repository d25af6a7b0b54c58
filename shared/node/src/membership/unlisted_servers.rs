//! Tells `doctor` of servers that this server's `retry_join` lacks. With an empty data directory, it would not look for its cluster
//! there, and could form a second one.

use std::{
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use lictor_base::{
    tasks::{Tasks, detached},
    ticks::next_tick,
};
use lictor_config::{AgentFlags, Config, RoleConfig};
use lictor_doctor::{Notices, Symptom, SymptomKind};
use lictor_gossip::{MemberStatus, Pool, tags};

const INTERVAL: Duration = Duration::from_secs(5);

/// Starts the task on a server that may form a cluster.
pub(crate) fn watch(flags: AgentFlags, config: &Config, pool: Pool, notices: Notices, tasks: &Tasks) {
    if listed_addresses(config).is_none() {
        return;
    }
    let mut config = config.clone();
    tasks.spawn_loop("unlisted servers", async move {
        loop {
            next_tick(INTERVAL).await;
            // The files of the next start count, and the operator may have corrected them.
            let flags = flags.clone();
            if symptom(&config, &pool).is_some()
                && let Ok(Ok(current)) = detached("unlisted servers", move || Config::load(&flags)).await
            {
                config = current;
            }
            notices.set(SymptomKind::Join, symptom(&config, &pool));
        }
    });
}

/// The addresses in `retry_join`. `None` if the node forms no cluster, or has no fixed list: a name may stand for any server.
fn listed_addresses(config: &Config) -> Option<Vec<IpAddr>> {
    let join = &config.join;
    let forms_cluster = matches!(config.role, RoleConfig::Server { expect: 1.., .. });
    if !forms_cluster || join.retry.is_empty() || !join.providers.is_empty() {
        return None;
    }
    let ip = |host: &String| host.parse::<SocketAddr>().map(|address| address.ip()).or_else(|_| host.parse()).ok();
    join.retry.iter().chain(&join.start).map(ip).collect()
}

fn symptom(config: &Config, pool: &Pool) -> Option<Symptom> {
    let mut known = listed_addresses(config)?;
    known.push(pool.own().address.ip());
    let unlisted: Vec<String> = pool
        .servers()
        .iter()
        .filter(|member| member.status == MemberStatus::Alive && !known.contains(&member.address.ip()))
        .filter(|member| tags::server_address(member, &config.datacenter).is_some())
        .map(|member| member.address.to_string())
        .collect();

    let summary = "Servers could form a second cluster after the loss of their disks";
    let remedy = "Add these addresses to retry_join in their files. They need no restart";
    (!unlisted.is_empty()).then(|| Symptom::warning(SymptomKind::Join, summary, remedy).with(unlisted.join(", ")))
}
