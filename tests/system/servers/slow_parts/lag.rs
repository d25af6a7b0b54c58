//! Agents that answer, but lag: their answers state the true age, and they hold up no other host.

use std::{
    net::Ipv4Addr,
    time::{Duration, Instant},
};

use lictor_tests::{
    agent::Agent, binary, cluster::Cluster, command::attempt, doctor, hanging_syncs::HangingSyncs, namespaces, wait,
};
use serde_json::json;

use super::{LIMIT, narrow, register_megabytes};

/// The promise is 10 s. After 30 s, a hanging follower applies some entries, and a narrow link has carried those of the test.
const SOON: Duration = Duration::from_secs(16);
const FOLLOWING: &str = "following server";

fn cluster_with_disks(sidecars: usize) -> (Cluster, HangingSyncs) {
    let disks = HangingSyncs::new().unwrap();
    let with_disk = |mut agent: Agent| {
        agent.set_environment(&disks.environment(&agent.name));
        agent
    };
    let cluster = Cluster::init_with(&binary::path("lictor"), 3, sidecars, with_disk);
    (cluster, disks)
}

/// Registers an instance of `app` with this port, and a passing check.
fn register(agent: &Agent, port: u16) {
    let check = json!({"TTL": "1h", "Status": "passing"});
    let service = json!({"ID": format!("app-{port}"), "Name": "app", "Port": port, "Check": check});
    agent.http().put("/v1/agent/service/register", &service).unwrap();
}

fn report(agent: &Agent, port: u16, result: &str) {
    agent.http().require("PUT", &format!("/v1/agent/check/{result}/service:app-{port}"), b"").unwrap();
}

fn wait_for_ports(agent: &Agent, expected: &[u16]) {
    wait::until(&format!("DNS at {} has {expected:?}", agent.name), SOON, || {
        let mut ports = agent.dns().ports("app.service.consul")?;
        ports.sort_unstable();
        wait::ensure(ports == expected, || format!("{ports:?}"))
    });
}

fn age(agent: &Agent) -> Duration {
    let answer = agent.http().get("/v1/health/service/app?stale").unwrap();
    Duration::from_millis(answer.header("x-consul-lastcontact").unwrap().parse().unwrap())
}

fn streams(host: &Agent) -> usize {
    host.log().matches(FOLLOWING).count()
}

/// The server that the host follows. It has handed the leadership over, if it had that.
fn followed_follower(cluster: &Cluster, host: &Agent) -> usize {
    wait::until("the host follows a follower", LIMIT, || {
        let log = host.log();
        let line = log.lines().rfind(|line| line.contains(FOLLOWING)).ok_or("it follows none")?;
        let is_named = |server: &Agent| line.contains(&server.address(server.ports.server).to_string());
        let followed = cluster.servers.iter().position(is_named).ok_or(line)?;
        if followed == cluster.leader() {
            attempt(&mut cluster.files().admin(&["operator", "raft", "transfer-leader"]))?;
            return Err("it has followed the leader".to_owned());
        }
        cluster.servers[followed].http().json("/v1/operator/autopilot/health").map(|_| followed)
    })
}

#[test]
fn a_follower_whose_disk_hangs_holds_up_no_host() {
    let (cluster, disks) = cluster_with_disks(1);
    let host = &cluster.sidecars[0];
    let hanging = &cluster.servers[followed_follower(&cluster, host)];
    let leader = &cluster.servers[cluster.leader()];
    for (agent, port) in [(leader, 1), (leader, 2), (host, 3), (hanging, 4)] {
        register(agent, port);
    }
    wait_for_ports(host, &[1, 2, 3, 4]);

    disks.hang(&hanging.name).unwrap();
    leader.http().put("/v1/kv/unstored", &1.into()).unwrap();
    report(leader, 2, "fail");
    let failed = Instant::now();
    for result in ["fail", "pass", "fail"] {
        report(host, 3, result);
    }
    // Its journal cannot confirm the result.
    drop(hanging.http().send("PUT", "/v1/agent/check/fail/service:app-4", &[], b""));
    wait_for_ports(host, &[1]);
    host.http().json("/v1/health/service/app?consistent").unwrap();

    let missed_for = failed.elapsed();
    assert!(age(hanging) >= missed_for, "{:?} after {missed_for:?}", age(hanging));
    let lags = format!("error lag {}", hanging.name);
    let does_not_follow = format!("error server {}", hanging.name);
    doctor::wait_for(leader, &[(&lags, "lag behind"), (&does_not_follow, "no further one may fail")]);

    disks.resume(&hanging.name).unwrap();
    wait_for_ports(hanging, &[1]);
    doctor::wait_for_none(leader, &hanging.name);
}

#[test]
fn a_leader_whose_disk_hangs_hands_over_unless_all_do() {
    let (cluster, disks) = cluster_with_disks(1);
    let host = &cluster.sidecars[0];
    let first = cluster.leader();
    let leader = &cluster.servers[first];
    let others = [1, 2].map(|offset| &cluster.servers[(first + offset) % 3]);
    register(host, 1);
    register(leader, 2);
    wait_for_ports(host, &[1, 2]);

    let former_streams = streams(host);
    cluster.servers.iter().for_each(|server| disks.hang(&server.name).unwrap());
    let impatient = leader.http().with_time_out(Duration::from_secs(1));
    assert!(impatient.put("/v1/kv/unstored", &1.into()).is_err());
    wait::hold("nobody looks for a better server", Duration::from_secs(7), || {
        wait::ensure(!leader.log().contains("handing over") && streams(host) == former_streams, || host.log())
    });

    others.iter().for_each(|server| disks.resume(&server.name).unwrap());
    let former = json!(leader.address(leader.ports.server).to_string());
    wait::until("another server leads", SOON, || {
        let named = others[0].http().json("/v1/status/leader")?;
        wait::ensure(named != former && named != "", || named.to_string())
    });

    // It cannot store its vote for the successor, and finds that by asking.
    drop(leader.http().send("PUT", "/v1/agent/check/fail/service:app-2", &[], b""));
    wait_for_ports(host, &[1]);
}

#[test]
fn a_host_on_a_narrow_link_states_its_age_and_reports_its_failures() {
    if !namespaces::enter_test() {
        return;
    }
    let cluster = Cluster::init(3, 1);
    let host = &cluster.sidecars[0];
    let leader = &cluster.servers[cluster.leader()];
    for (agent, port) in [(leader, 1), (leader, 2), (host, 3), (host, 4)] {
        register(agent, port);
    }
    wait_for_ports(host, &[1, 2, 3, 4]);

    let former_streams = streams(host);
    // A connection that opens slowly is also tried from the system's address.
    let addresses = [host.address(0).ip(), Ipv4Addr::LOCALHOST.into()];
    narrow(addresses.map(|address| format!("match ip dst {address} match ip sport 8300 0xffff")));
    register_megabytes(leader, 300);
    report(leader, 2, "fail");
    let failed = Instant::now();
    for (port, result) in [(3, "fail"), (4, "fail"), (3, "pass")] {
        report(host, port, result);
    }
    wait_for_ports(leader, &[1, 3]);

    assert!(!host.dns().ports("app.service.consul").unwrap().contains(&4), "it knows its own results");

    // DNS may have the failure sooner, by a hint.
    wait::until("the host has caught up", LIMIT, || {
        let missed_for = failed.elapsed();
        let age = age(host);
        let critical = host.http().json("/v1/health/state/critical?stale")?.to_string();
        let has_failure = critical.contains("service:app-2");
        assert!(has_failure || age >= missed_for, "{age:?} after {missed_for:?}");
        wait::ensure(has_failure, || critical)
    });
    assert!(host.log().contains("lags behind the leader"));
    // One other server shows that the link is its own.
    assert!(streams(host) <= former_streams + 1, "{}", host.log());
}

#[test]
fn a_host_leaves_a_server_whose_link_is_narrow() {
    if !namespaces::enter_test() {
        return;
    }
    let cluster = Cluster::init(3, 1);
    let host = &cluster.sidecars[0];
    let followed = &cluster.servers[followed_follower(&cluster, host)];
    let leader = &cluster.servers[cluster.leader()];
    register(leader, 1);
    register(leader, 2);
    wait_for_ports(host, &[1, 2]);

    narrow([format!("match ip src {} match ip dst {}", followed.address(0).ip(), host.address(0).ip())]);
    register_megabytes(leader, 300);
    report(leader, 2, "fail");
    wait_for_ports(host, &[1]);
    host.wait_for_log("switching to another server", SOON);
}
