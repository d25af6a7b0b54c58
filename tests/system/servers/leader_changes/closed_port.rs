//! A leader whose RPC port accepts no connections hands over, although its heartbeats still reach the followers.

use std::time::{Duration, Instant};

use lictor_tests::{namespaces::Packets, wait};
use serde_json::json;

use super::{SIDECAR_HOST, on_separate_hosts, settled_leader};

/// Longest time until a write succeeds at an agent, also on a busy machine.
const HAND_OVER_LIMIT: Duration = Duration::from_secs(30);

#[test]
fn a_leader_that_nobody_can_connect_to_hands_over() {
    on_separate_hosts(|cluster, network| {
        for packets in [Packets::Rejected, Packets::Dropped] {
            let host = settled_leader(cluster);
            let leader = &cluster.servers[host];
            for other in (0..=SIDECAR_HOST).filter(|&other| other != host) {
                network.block(other, host, Some(leader.ports.server), packets);
            }
            let start = Instant::now();
            let former = leader.address(leader.ports.server).to_string();
            for agent in cluster.agents().filter(|agent| agent.name != leader.name) {
                let what = format!("{packets:?}: {} writes through another leader", agent.name);
                wait::until(&what, HAND_OVER_LIMIT, || {
                    agent.http().put("/v1/kv/closed-port", &json!(what))?;
                    let known = agent.http().json("/v1/status/leader")?;
                    wait::ensure(known != former && known != "", || format!("its leader is {known}"))
                });
            }
            eprintln!("{packets:?}: all other agents write again after {:.2?}", start.elapsed());
            network.heal();
        }
    });
}
