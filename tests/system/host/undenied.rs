//! A service that runs is found, or its lookup fails: after a shutdown in any order, and beside servers on empty disks.

use std::{fs, time::Duration};

use lictor_tests::{
    agent::Agent,
    cluster::Cluster,
    dns,
    namespaces::{self, Network, Packets},
    wait,
};
use serde_json::json;

const LIMIT: Duration = Duration::from_secs(60);

fn register(host: &Agent, name: &str) {
    host.http().put("/v1/agent/service/register", &json!({"Name": name, "Port": 80})).unwrap();
}

/// The response code of DNS for a name below `consul`, and the status of HTTP for a path.
fn codes(host: &Agent, name: &str, path: &str) -> Result<String, String> {
    let answer = host.dns().ask(dns::Transport::Udp, &format!("{name}.consul"), hickory_proto::rr::RecordType::A)?;
    Ok(format!("{:?} {}", answer.metadata.response_code, host.http().get(path)?.status))
}

fn expect(host: &Agent, name: &str, path: &str, expected: &str) {
    wait::until(&format!("{name} at {} is {expected}", host.name), LIMIT, || {
        codes(host, name, path).and_then(|found| wait::ensure(found == expected, || found.clone()))
    });
}

fn expect_service(host: &Agent, service: &str, expected: &str) {
    expect(host, &format!("{service}.service"), &format!("/v1/health/service/{service}?passing"), expected);
}

#[test]
fn hosts_that_stop_before_the_servers_and_return_first_deny_no_running_service() {
    let mut cluster = Cluster::init(1, 3);
    register(&cluster.sidecars[0], "web");
    cluster.sidecars.iter().for_each(|host| expect_service(host, "web", "NoError 200"));
    cluster.sidecars[0].terminate();
    cluster.sidecars[1..].iter().for_each(|host| expect_service(host, "web", "NXDomain 200"));
    cluster.sidecars[1].terminate();
    cluster.servers[0].terminate();

    cluster.sidecars[..2].iter_mut().for_each(Agent::start);
    let [_, restarted, running] = &cluster.sidecars[..] else { unreachable!() };
    for host in [restarted, running] {
        expect_service(host, "web", "ServFail 500");
        let why = host.http().json("/v1/lictor/why/web").unwrap().to_string();
        assert!(why.contains("may lack some"), "{why}");
    }
    // A search list asks for names that no host has.
    [restarted, running].iter().for_each(|host| expect_service(host, "absent", "NXDomain 200"));
    register(restarted, "new");
    expect_service(running, "new", "ServFail 500");

    cluster.servers[0].start();
    for host in &cluster.sidecars {
        expect_service(host, "web", "NoError 200");
        expect_service(host, "absent", "NXDomain 200");
    }
}

#[test]
fn an_agent_that_is_cut_off_from_the_servers_denies_no_new_service() {
    if !namespaces::enter_test() {
        return;
    }
    let network = Network::of(3);
    let mut cluster = Cluster::start_on(&network.hosts, 1, 2, |agent| agent);
    network.block(1, 0, Some(cluster.servers[0].ports.server), Packets::Dropped);
    cluster.sidecars[0].wait_for_log("no leader is known: lookups use", LIMIT);
    register(&cluster.sidecars[1], "new");
    expect_service(&cluster.sidecars[0], "new", "ServFail 500");

    cluster.kill_servers();
    cluster.sidecars[1].wait_for_log("no leader is known: lookups use", LIMIT);
    expect_service(&cluster.sidecars[0], "new", "ServFail 500");
    expect_service(&cluster.sidecars[0], "absent", "NXDomain 200");
}

#[test]
fn servers_on_empty_disks_deny_no_known_name_until_a_restore() {
    let mut cluster = Cluster::start(1, 1);
    let server = cluster.servers[0].http();
    let backup = server.get("/v1/snapshot").unwrap().body;
    let external = json!({"Node": "rds", "Address": "10.0.0.77", "Service": {"Service": "db", "Port": 5432}});
    let query = json!({"Name": "near", "Service": {"Service": "db"}}).to_string();
    server.require("POST", "/v1/query", query.as_bytes()).unwrap();
    server.put("/v1/catalog/register", &external).unwrap();
    let host = &cluster.sidecars[0];
    register(host, "web");
    expect_service(host, "db", "NoError 200");
    let former = host.cluster_id().unwrap();

    cluster.servers[0].kill();
    fs::remove_dir_all(cluster.servers[0].data_directory()).unwrap();
    cluster.servers[0].start();
    let names = [
        ("db.service", "/v1/health/service/db", "NXDomain 200"),
        ("rds.node", "/v1/catalog/node/rds", "NXDomain 200"),
        ("near.query", "/v1/query/near/execute", "NXDomain 404"),
    ];
    wait::until("the host follows the new cluster", LIMIT, || {
        assert!(!codes(host, "db.service", "/v1/status/leader")?.starts_with("NXDomain"));
        wait::ensure(host.cluster_id()? != former, String::new)
    });
    names.iter().for_each(|(name, path, _)| expect(host, name, path, "ServFail 500"));
    expect_service(host, "web", "NoError 200");
    expect_service(host, "absent", "NXDomain 200");

    // This backup lacks the names, so they are gone.
    server.require("PUT", "/v1/snapshot?force", &backup).unwrap();
    names.iter().for_each(|(name, path, denial)| expect(host, name, path, denial));
}

#[test]
fn the_names_of_a_former_cluster_end_with_discovery_max_stale() {
    let mut cluster = Cluster::start_with(1, 1, |agent| agent.argument("-hcl=discovery_max_stale = \"3s\""));
    let external = json!({"Node": "rds", "Address": "10.0.0.77", "Service": {"Service": "db"}});
    cluster.servers[0].http().put("/v1/catalog/register", &external).unwrap();
    expect_service(&cluster.sidecars[0], "db", "NoError 200");

    cluster.servers[0].kill();
    fs::remove_dir_all(cluster.servers[0].data_directory()).unwrap();
    cluster.servers[0].start();
    expect_service(&cluster.sidecars[0], "db", "NXDomain 200");
}
