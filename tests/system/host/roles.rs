//! A role follows its check while the servers are gone or out of reach, and a host that returns has none.

use std::time::Duration;

use lictor_tests::{
    agent::Agent,
    cluster::Cluster,
    namespaces::{self, Network, Packets},
    wait,
};
use serde_json::{Value, json};

const LIMIT: Duration = Duration::from_secs(30);

/// Registers `db` at the first two sidecars, at the ports 1 and 2. The first is the primary.
fn register_db(cluster: &Cluster) {
    for (port, host) in (1..=2).zip(&cluster.sidecars) {
        let db = json!({"Name": "db", "Port": port, "Check": {"CheckID": "role", "TTL": "1h", "Tag": "primary"}});
        host.http().put("/v1/agent/service/register", &db).unwrap();
    }
    report(&cluster.sidecars[0], "pass");
    all_find(&cluster.sidecars, &[1]);
}

fn report(host: &Agent, verb: &str) {
    host.http().put(&format!("/v1/agent/check/{verb}/role"), &Value::Null).unwrap();
}

/// Whether DNS and HTTP return exactly these primaries. For none, DNS may fail.
fn finds(host: &Agent, expected: &[u16]) -> Result<(), String> {
    let in_dns = host.dns().over_tcp().ports("primary.db.service.consul");
    let rows = host.http().json("/v1/health/service/db?passing&stale&tag=primary")?;
    let in_http: Vec<_> = rows.as_array().unwrap().iter().map(|row| row["Service"]["Port"].clone()).collect();
    let is_right = in_dns.clone().unwrap_or_default() == expected && in_http == expected;
    wait::ensure(is_right, || format!("{} has {in_dns:?} in DNS and {in_http:?} in HTTP", host.name))
}

fn all_find(hosts: &[Agent], expected: &[u16]) {
    for host in hosts {
        wait::until(&format!("the primaries are {expected:?}"), LIMIT, || finds(host, expected));
    }
}

#[test]
fn a_role_moves_without_servers_and_stays_when_they_return() {
    let mut cluster = Cluster::init(1, 3);
    register_db(&cluster);
    cluster.kill_servers();

    report(&cluster.sidecars[0], "fail");
    all_find(&cluster.sidecars, &[]);
    let asking = &cluster.sidecars[2];
    assert!(asking.dns().ports("primary.db.service.consul").is_err());
    assert_eq!(asking.dns().over_tcp().ports("db.service.consul").unwrap(), [1, 2]);

    report(&cluster.sidecars[1], "pass");
    all_find(&cluster.sidecars, &[2]);
    let why = asking.http().json("/v1/lictor/why/primary.db.service.consul").unwrap().to_string();
    assert!(why.contains("Its roles are those that its host reports"), "{why}");

    // The servers still have the role on this host.
    cluster.sidecars[0].kill();
    cluster.servers[0].start();
    wait::until("the server has the new primary alone", 2 * LIMIT, || {
        cluster.sidecars[1..].iter().for_each(|host| finds(host, &[2]).unwrap());
        cluster.servers[0].check_status(&cluster.sidecars[0].name, "serfHealth").and_then(|status| {
            wait::ensure(status.as_deref() == Some("critical"), || format!("the former primary is {status:?}"))
        })?;
        finds(&cluster.servers[0], &[2])
    });
}

#[test]
fn a_host_that_returns_has_no_role_until_its_check_has_run() {
    for has_servers in [true, false] {
        let mut cluster = Cluster::init(1, 3);
        // That stores its copy, with the tokens.
        cluster.sidecars[0].terminate();
        cluster.sidecars[0].start();
        cluster.sidecars[0].wait_for_http();
        register_db(&cluster);
        if !has_servers {
            cluster.kill_servers();
        }
        cluster.sidecars[0].kill();
        all_find(&cluster.sidecars[1..], &[]);
        report(&cluster.sidecars[1], "pass");
        all_find(&cluster.sidecars[1..], &[2]);

        cluster.sidecars[0].start();
        wait::until("the host answers", LIMIT, || cluster.sidecars[0].http().json("/v1/agent/checks").map(drop));
        let asking = &cluster.sidecars[2];
        wait::until("the host has returned", LIMIT, || {
            finds(asking, &[2]).unwrap();
            let ports = asking.dns().over_tcp().ports("db.service.consul")?;
            wait::ensure(ports == [1, 2], || format!("{ports:?}"))
        });
        wait::hold("its former result gives no role", Duration::from_secs(2), || finds(asking, &[2]));

        report(&cluster.sidecars[0], "pass");
        all_find(&cluster.sidecars[1..], &[1, 2]);
    }
}

#[test]
fn a_host_that_cannot_reach_the_servers_gives_up_its_role_everywhere() {
    if !namespaces::enter_test() {
        return;
    }
    let network = Network::of(4);
    let cluster = Cluster::start_on(&network.hosts, 1, 3, |agent| agent);
    register_db(&cluster);

    network.block(1, 0, Some(cluster.servers[0].ports.server), Packets::Dropped);
    report(&cluster.sidecars[0], "fail");
    report(&cluster.sidecars[1], "pass");
    all_find(&cluster.sidecars, &[2]);
    all_find(&cluster.servers, &[2]);
}

#[test]
fn a_partial_copy_denies_no_primary_that_it_lacks() {
    let partial = |agent: Agent| match agent.name.as_str() {
        "sidecar-1" | "sidecar-2" => agent.argument(r#"-hcl=catalog_copy { mode = "used" }"#),
        _ => agent,
    };
    let mut cluster = Cluster::start_with(1, 3, partial);
    for (port, host) in (1..=2).zip(&cluster.sidecars) {
        let db = json!({"Name": "db", "Port": port, "Check": {"CheckID": "role", "TTL": "1h", "Tag": "primary"}});
        host.http().put("/v1/agent/service/register", &db).unwrap();
    }
    report(&cluster.sidecars[0], "pass");
    all_find(&cluster.sidecars[2..], &[1]);
    cluster.kill_servers();

    let [primary, replica, _] = &cluster.sidecars[..] else { unreachable!() };
    wait::until("the replica's host answers from its own instances", LIMIT, || {
        wait::ensure(replica.dns().ports("db.service.consul")? == [2], String::new)
    });
    for selection in ["tag=primary", "filter=Service.Port==1"] {
        assert_eq!(replica.http().get(&format!("/v1/health/service/db?stale&{selection}")).unwrap().status, 500);
    }
    // Its clients must drop an instance that has lost the role.
    report(primary, "fail");
    wait::until("the former primary is gone at its own host", LIMIT, || finds(primary, &[]));
}
