//! Narrow links and hanging disks. The Raft simulation has the elections on slow disks.

mod lag;
mod versions;

use std::time::Duration;

use lictor_tests::{
    agent::Agent,
    child,
    cluster::Cluster,
    command::succeeded,
    doctor,
    namespaces::{self, tc},
    wait,
};
use serde_json::{Map, json};

const LIMIT: Duration = Duration::from_secs(120);

/// Limits the packets of each filter, such as `match ip src 127.0.0.2`, to 2 Mbit/s.
fn narrow(filters: impl IntoIterator<Item = String>) {
    succeeded(child::command("ip").args(["link", "set", "lo", "mtu", "1500"]));
    tc("qdisc add dev lo root handle 1: htb");
    for (class, filter) in (1..).zip(filters) {
        tc(&format!("class add dev lo parent 1: classid 1:{class} htb rate 2mbit"));
        tc(&format!("filter add dev lo parent 1: protocol ip u32 {filter} flowid 1:{class}"));
    }
}

fn narrow_links_to(agents: &[&Agent]) {
    narrow(agents.iter().map(|agent| format!("match ip dst {}", agent.address(0).ip())));
}

/// Registers services from `web-0` on. 150 of them need 18 s on a narrow link.
fn register_megabytes(server: &Agent, count: usize) {
    let meta: Map<_, _> = (0..60).map(|key| (format!("key-{key}"), "x".repeat(500).into())).collect();
    for number in 0..count {
        let service = json!({"Service": format!("web-{number}"), "Meta": meta});
        let registration = json!({"Node": "external", "Address": "127.0.7.1", "Service": service});
        server.http().put("/v1/catalog/register", &registration).unwrap();
    }
}

#[test]
fn a_server_and_a_sidecar_get_megabytes_over_narrow_links() {
    if !namespaces::enter_test() {
        return;
    }
    let mut cluster = Cluster::init(3, 0);
    let mut host = cluster.files().invite("host");
    let leader = cluster.leader();
    let follower = (leader + 1) % 3;
    cluster.servers[follower].kill();
    register_megabytes(&cluster.servers[leader], 150);

    narrow_links_to(&[&host, &cluster.servers[follower]]);
    cluster.servers[follower].start();
    host.start();
    for agent in [&host, &cluster.servers[follower]] {
        wait::until("it is ready", LIMIT, || agent.http().require("GET", "/v1/lictor/ready", b""));
    }

    cluster.servers[leader].kill();
    cluster.servers[(leader + 2) % 3].kill();
    for agent in [&host, &cluster.servers[follower]] {
        assert_eq!(agent.dns().ports("web-149.service.consul"), Ok(vec![0]));
    }
}

#[test]
fn a_new_server_votes_only_when_it_has_the_large_entries() {
    if !namespaces::enter_test() {
        return;
    }
    let mut cluster = Cluster::init(1, 0);
    register_megabytes(&cluster.servers[0], 150);
    let mut added = cluster.further_server();
    narrow_links_to(&[&added]);
    added.start();

    // A write would wait for a voter that is behind.
    let first = cluster.servers[0].http().with_time_out(Duration::from_secs(8));
    wait::until("both servers vote", LIMIT, || {
        let configuration = first.json("/v1/operator/raft/configuration?stale")?;
        first.put("/v1/kv/written", &1.into()).unwrap();
        let voters = configuration["Servers"].as_array().unwrap().iter().filter(|server| server["Voter"] == true);
        wait::ensure(voters.count() == 2, || configuration.to_string())
    });
}

#[test]
fn the_doctor_names_a_server_whose_disk_hangs() {
    let mut cluster = Cluster::init(3, 0);
    let leader = cluster.leader();
    let hanging = &mut cluster.servers[(leader + 1) % 3];
    hanging.kill();
    hanging.set_environment(&[("LICTOR_SLOW_DISK_MS", "20000".into())]);
    hanging.start();
    // Until it has answered the leader once, it can report nothing, and is named as a server that does not follow.
    wait::until("it is ready", LIMIT, || hanging.http().require("GET", "/v1/lictor/ready", b""));

    let finding = format!("error disk {}", hanging.name);
    cluster.servers[leader].http().put("/v1/kv/written", &1.into()).unwrap();
    doctor::wait_for(&cluster.servers[leader], &[(&finding, "hang")]);
}
