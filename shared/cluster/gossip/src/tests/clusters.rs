//! Tests a WAN pool in simulated time while a new cluster takes the place of a datacenter.

use std::net::SocketAddr;

use lictor_base::cluster::{ClusterId, OwnCluster};
use uuid::Uuid;

use crate::{
    config::{PoolConfig, Timing},
    tags,
    test_network::{Network, SECOND},
    wire::Reply,
};

impl Network {
    /// Starts the servers of a datacenter, which join each other and then form a cluster.
    fn start_datacenter(&mut self, number: u8, size: u8, cluster: ClusterId) -> Vec<usize> {
        let generation = u64::try_from(self.now.as_millis()).unwrap() + 1;
        let start = |index| {
            let address = SocketAddr::from(([10, 0, number, index], 8302));
            let config = PoolConfig {
                timing: Timing::wan(),
                tags: tags::own(&format!("dc{number}"), Uuid::new_v4(), Some((8300, 8302))),
                cluster: Some(OwnCluster::default()),
                ..PoolConfig::new(format!("server-{index}.dc{number}"), address)
            };
            self.start_with(&config, generation)
        };
        let servers: Vec<usize> = (1..=size).map(start).collect();
        servers[1..].iter().for_each(|server| self.join(*server, servers[0]));
        self.pass(SECOND);
        for server in &servers {
            self.call(*server, |protocol, now| protocol.set_cluster(now, cluster));
        }
        servers
    }
}

#[test]
fn another_datacenter_accepts_all_servers_of_a_rebuilt_one() {
    for seed in 0..60 {
        let mut network = Network::new(seed.into(), Timing::wan());
        let former = network.start_datacenter(1, 5, ClusterId::random());
        let remote = network.start_datacenter(2, 1, ClusterId::random())[0];
        network.join(remote, former[0]);
        // The remote server's next exchange falls into each phase of the change.
        network.pass((30 + seed) * SECOND);
        assert!(network.is_whole());

        former.iter().for_each(|server| network.nodes[*server].running = false);
        let cluster = ClusterId::random();
        network.start_datacenter(1, 5, cluster);
        network.until(&format!("seed {seed}"), 70 * SECOND, |network| {
            let records = network.nodes[remote].protocol.table.all();
            network.is_whole() && records.filter(|record| record.cluster() == Some(cluster)).count() == 5
        });
    }
}

#[test]
fn a_host_that_still_waits_for_its_cluster_accepts_the_pool_that_it_has_joined() {
    for has_joined in [true, false] {
        let mut network = Network::new(1, Timing::wan());
        let servers = network.start_datacenter(1, 2, ClusterId::random());
        let address = SocketAddr::from(([10, 0, 1, 9], 8302));
        let config = PoolConfig {
            tags: tags::own("dc1", Uuid::new_v4(), None),
            cluster: Some(OwnCluster::default()),
            ..PoolConfig::new("host", address)
        };
        let host = network.start_with(&config, 1);
        if has_joined {
            network.join(host, servers[0]);
        }

        // This server does not know the host's name yet.
        let request =
            network.call(servers[1], |protocol, now| protocol.push_pull_request(now, protocol.addressee(address)));
        let reply = network.call(host, |protocol, now| protocol.answer(now, request));
        assert_eq!(matches!(reply, Reply::Known(_)), has_joined, "{reply:?}");
    }
}
