//! An agent that cannot know whether a name exists answers SERVFAIL.

use std::{fs, time::Duration};

use hickory_proto::{
    op::ResponseCode::{self, NXDomain, NoError, ServFail},
    rr::RecordType,
};
use lictor_tests::{agent::Agent, cluster::Cluster, command::succeeded, dns::Transport, wait};
use serde_json::json;

const LIMIT: Duration = Duration::from_secs(60);
const SERVERS: &str = "consul.service.consul";

fn expect(agent: &Agent, name: &str, expected: ResponseCode) {
    for transport in [Transport::Udp, Transport::Tcp] {
        wait::until(&format!("{name} at {} is {expected}", agent.name), LIMIT, || {
            let code = agent.dns().ask(transport, name, RecordType::A)?.metadata.response_code;
            wait::ensure(code == expected, || code.to_string())
        });
    }
}

#[test]
fn a_restarted_server_and_its_sidecar_know_the_age_of_the_state() {
    let mut cluster = Cluster::start(2, 0);
    let file = cluster.servers[0].data_directory().join("last-contact");
    let time =
        wait::until("the contact is stored", LIMIT, || fs::read_to_string(&file).map_err(|error| error.to_string()));
    cluster.servers[1].kill();
    cluster.servers[0].terminate();

    let five_days_ms = 5 * 24 * 3_600_000;
    fs::write(&file, (time.parse::<u64>().unwrap() - five_days_ms).to_string()).unwrap();
    cluster.servers[0].start();
    let mut sidecar = Agent::sidecar("host").joining([&cluster.servers[0].ports]);
    sidecar.start();
    for agent in [&cluster.servers[0], &sidecar] {
        wait::until("it has the state", LIMIT, || agent.http().json("/v1/catalog/nodes?stale"));
        expect(agent, SERVERS, ServFail);
        let age_ms = agent.http().json("/v1/lictor/why/consul").unwrap()["LastContactMs"].as_u64().unwrap();
        assert_eq!(age_ms / five_days_ms, 1);
    }

    cluster.servers[1].start();
    expect(&cluster.servers[0], SERVERS, NoError);
    expect(&sidecar, SERVERS, NoError);
}

#[test]
fn a_server_that_has_crashed_does_not_deny_its_last_registration() {
    let mut cluster = Cluster::start(2, 0);
    let registration = json!({"Node": "external", "Address": "127.0.7.1", "Service": {"Service": "last"}});
    cluster.servers[0].http().put("/v1/catalog/register", &registration).unwrap();
    cluster.kill_servers();

    let server = &mut cluster.servers[0];
    server.start();
    expect(server, SERVERS, NoError);
    let code = server.dns().ask(Transport::Udp, "last.service.consul", RecordType::A).unwrap().metadata.response_code;
    assert_ne!(code, NXDomain);
}

#[test]
fn a_host_that_has_missed_its_removal_stops_answering() {
    let mut cluster = Cluster::init(1, 1);
    let mut host = cluster.sidecars.remove(0);
    host.terminate();
    succeeded(&mut cluster.files().admin(&["hosts", "remove", "sidecar-1"]));
    host.start();
    host.wait_for_log("this host no longer belongs to the cluster", LIMIT);

    expect(&host, SERVERS, ServFail);
    expect(&host, "later.service.consul", ServFail);
    assert!(!host.command(&["ready"]).status.success());
}

#[test]
fn a_host_without_its_tokens_denies_no_name() {
    let mut cluster = Cluster::init(1, 2);
    succeeded(&mut cluster.files().admin(&["hosts", "remove", "sidecar-1"]));
    cluster.sidecars[0].wait_for_log("this host no longer belongs to the cluster", LIMIT);
    expect(&cluster.sidecars[0], SERVERS, ServFail);

    let host = &mut cluster.sidecars[1];
    host.terminate();
    fs::write(host.data_directory().join("enrollment.json"), "{").unwrap();
    host.remove_flag("-invitation");
    host.start();
    expect(host, SERVERS, ServFail);
}

#[test]
fn neither_an_empty_successor_nor_a_missing_primary_denies_names() {
    let mut first = Cluster::init(1, 0);
    let mut second = first.add_datacenter("dc2", 1, 0);
    let remote = &mut second.servers[0];
    remote.wait_for_log("cluster ID stored", LIMIT);
    let backup = remote.http().get("/v1/snapshot").unwrap().body;
    remote.http().put("/v1/agent/service/register", &json!({"Name": "db"})).unwrap();
    expect(&first.servers[0], "db.service.dc2.consul", NoError);

    remote.kill();
    fs::remove_dir_all(remote.data_directory()).unwrap();
    remote.start();
    expect(&first.servers[0], "consul.service.dc2.consul", NoError);
    expect(&first.servers[0], "db.service.dc2.consul", ServFail);
    remote.http().require("PUT", "/v1/snapshot", &backup).unwrap();
    expect(&first.servers[0], "db.service.dc2.consul", NXDomain);

    first.kill_servers();
    remote.kill();
    remote.start();
    expect(remote, "consul.service.dc3.consul", NXDomain);
    expect(remote, "consul.service.dc1.consul", ServFail);
}

#[test]
fn a_restarted_server_tells_an_unreachable_datacenter_from_one_that_has_left() {
    let mut cluster = Cluster::start(1, 1);
    let server = &mut cluster.servers[0];
    let sidecar = &cluster.sidecars[0];
    let join = format!("-retry-join-wan={}", server.address(server.ports.serf_wan));
    let mut remote = Agent::server("remote", 1).argument("-datacenter=dc2").argument(join).started();
    remote.http().put("/v1/agent/service/register", &json!({"Name": "db"})).unwrap();
    for (name, failover) in [("named", json!({"Datacenters": ["dc2"]})), ("nearest", json!({"NearestN": 1}))] {
        let query = json!({"Name": name, "Service": {"Service": "db", "Failover": failover}});
        server.http().require("POST", "/v1/query", query.to_string().as_bytes()).unwrap();
    }
    let expect_all = |server: &Agent, expected| {
        for agent in [server, sidecar] {
            wait::until("it has a leader", LIMIT, || agent.http().json("/v1/query?consistent"));
            for name in ["db.service.dc2.consul", "named.query.consul", "nearest.query.consul"] {
                expect(agent, name, expected);
            }
        }
    };
    expect_all(server, NoError);

    remote.kill();
    // The second process has never met the datacenter.
    for _ in 0..2 {
        server.terminate();
        server.start();
        expect_all(server, ServFail);
    }
    remote.start();
    expect_all(server, NoError);

    assert!(remote.command(&["leave"]).status.success());
    expect_all(server, NXDomain);
    server.terminate();
    server.start();
    expect_all(server, NXDomain);
}
