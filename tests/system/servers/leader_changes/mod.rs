//! Callers do not see a change of leader: while a majority is reachable, writes succeed and are applied once. Also the
//! settings that limit how long a request waits and how many requests the servers accept.

mod closed_port;
mod partitions;
mod request_limits;
mod reset_connections;
mod timeouts;

use std::time::Duration;

use lictor_tests::{
    cluster::Cluster,
    namespaces::{Network, enter_test},
    wait,
};

/// The number of servers. They are the first hosts of a network.
const SERVERS: usize = 3;
/// The host of the sidecar.
const SIDECAR_HOST: usize = SERVERS;
/// Longest time to recover after a fault has ended.
const HEAL_LIMIT: Duration = Duration::from_secs(60);

/// Runs `test` with three servers and a sidecar, each on its own host.
fn on_separate_hosts(test: impl FnOnce(&mut Cluster, &Network)) {
    if !enter_test() {
        return;
    }
    let network = Network::of(u8::try_from(SERVERS + 1).unwrap());
    test(&mut Cluster::start_on(&network.hosts, SERVERS, 1, |agent| agent), &network);
}

/// Waits until every agent can write, all servers are up to date, and all agree on the leader. Returns its number.
fn settled_leader(cluster: &mut Cluster) -> usize {
    cluster.settle();
    let marker = rand::random::<u32>();
    for agent in cluster.agents() {
        wait::until(&format!("a write at {}", agent.name), HEAL_LIMIT, || {
            agent.http().put("/v1/kv/settled", &marker.into())
        });
    }
    wait::until("all servers follow one leader", HEAL_LIMIT, || {
        let leader = cluster.leader();
        let address = cluster.servers[leader].address(cluster.servers[leader].ports.server).to_string();
        for server in &cluster.servers {
            let known = server.http().json("/v1/status/leader")?;
            let value = server.http().json("/v1/kv/settled?raw&stale")?;
            let has_settled = known == address && value == marker;
            wait::ensure(has_settled, || format!("{} has the leader {known} and the marker {value}", server.name))?;
        }
        Ok::<_, String>(leader)
    })
}
