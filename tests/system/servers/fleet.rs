//! The connections of hosts to their servers: where they come from, and how they are counted.

use std::{
    collections::BTreeSet,
    fs,
    net::{Ipv4Addr, SocketAddr},
    time::Duration,
};

use lictor_tests::{
    agent::Agent,
    binary,
    cluster::{Cluster, fleet},
    wait,
};
use rustix::process::Signal;
use serde_json::json;

const LIMIT: Duration = Duration::from_secs(30);

/// The peers of the established connections to a server's port.
fn peers(server: &Agent) -> BTreeSet<SocketAddr> {
    let parse = |text: &str| {
        let (ip, port) = text.split_once(':')?;
        let ip = Ipv4Addr::from(u32::from_str_radix(ip, 16).ok()?.to_ne_bytes());
        Some(SocketAddr::from((ip, u16::from_str_radix(port, 16).ok()?)))
    };
    let peer = |line: &str| match line.split_whitespace().collect::<Vec<_>>()[..] {
        [_, local, remote, "01", ..] if parse(local)? == server.address(server.ports.server) => parse(remote),
        _ => None,
    };
    fs::read_to_string("/proc/net/tcp").unwrap().lines().filter_map(peer).collect()
}

#[test]
fn agents_connect_from_their_bound_addresses() {
    let cluster = Cluster::init(3, 2);
    let bound: BTreeSet<_> = cluster.agents().map(|agent| agent.address(0).ip()).collect();
    wait::until("the servers see all agents at their own addresses", LIMIT, || {
        let seen: BTreeSet<_> = cluster.servers.iter().flat_map(peers).map(|peer| peer.ip()).collect();
        wait::ensure(seen == bound, || format!("they see {seen:?}"))
    });
}

#[test]
fn hosts_behind_one_address_each_have_the_limit_of_a_client() {
    let limited = |server: Agent| server.argument("-hcl=limits { rpc_max_conns_per_client = 5 }");
    let cluster = fleet::behind_one_address(Cluster::init_with(&binary::path("lictor"), 1, 0, limited), 6);

    for host in &cluster.sidecars {
        host.http().put("/v1/kv/last", &json!(host.name)).unwrap();
        wait::until("the host has all instances", LIMIT, || {
            let ports = host.dns().over_tcp().ports("app.service.consul")?;
            wait::ensure(ports.len() == 6, || format!("{ports:?}"))
        });
    }
    wait::until("each host has two connections from the common address", LIMIT, || {
        let peers = peers(&cluster.servers[0]);
        wait::ensure(peers.iter().filter(|peer| peer.ip() == Ipv4Addr::LOCALHOST).count() >= 12, || {
            format!("{peers:?}")
        })
    });
}

#[test]
fn a_host_returns_to_two_connections_after_it_has_asked_other_servers() {
    let mut cluster = Cluster::init(3, 1);
    let host = cluster.sidecars[0].address(0).ip();
    let connections = |server: &Agent| peers(server).iter().filter(|peer| peer.ip() == host).count();

    cluster.servers.iter_mut().for_each(|server| server.signal(Signal::STOP));
    // It skips a server that gossip has declared failed before its turn.
    wait::until("the host asks other servers", LIMIT, || {
        let counts: Vec<_> = cluster.servers.iter().map(connections).collect();
        wait::ensure(counts.iter().sum::<usize>() > 2, || format!("{counts:?}"))
    });
    cluster.servers.iter_mut().for_each(|server| server.signal(Signal::CONT));

    wait::until("the host writes", LIMIT, || cluster.sidecars[0].http().put("/v1/kv/a", &json!(1)));
    wait::until("the host has one for its stream and one for its requests", 4 * LIMIT, || {
        let counts: Vec<_> = cluster.servers.iter().map(connections).collect();
        wait::ensure(counts.iter().sum::<usize>() == 2, || format!("{counts:?}"))
    });
}
