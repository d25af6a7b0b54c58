//! Two clusters with the same name of their datacenter can reach each other.

use lictor_tests::{
    agent::{Agent, texts},
    cluster::Cluster,
    wait,
};

use super::*;

/// A cluster of one server with keys in `test/` and an instance `test`. It has had more elections than a new cluster, so it
/// would win against one.
fn test_server() -> Agent {
    let mut server = Agent::server("test", 1).with_config_directory();
    for _ in 0..4 {
        server.kill();
        server.start();
        fill(&server, "test", 10);
    }
    register(&server, "test");
    server
}

fn gossip_address(agent: &Agent) -> String {
    agent.address(agent.ports.serf_lan).to_string()
}

/// Sets the agent's `retry_join`, from its next start on.
fn set_targets(agent: &Agent, targets: &[&Agent]) {
    let targets: Vec<String> = targets.iter().map(|target| gossip_address(target)).collect();
    agent.write_file("join.json", &json!({"retry_join": targets, "retry_interval": "1s"}).to_string());
}

fn has_members(agent: &Agent, pool: &str, expected: &[&str]) -> Result<(), String> {
    let members = texts(&agent.http().json(&format!("/v1/agent/members{pool}"))?, "/Name");
    wait::ensure(members == expected, || format!("{} has the members {members:?}", agent.name))
}

const SERVERS: [&str; 3] = ["server-1", "server-2", "server-3"];

#[test]
fn a_join_of_two_clusters_fails_and_both_keep_their_data() {
    let production = Cluster::start(3, 0);
    let mut test = test_server();
    fill(&production.servers[0], "production", 5);
    let apart = |test: &Agent| {
        for server in &production.servers {
            has_folders(server, &["production/"])?;
            has_voters(server, &SERVERS)?;
            has_members(server, "", &SERVERS)?;
        }
        has_folders(test, &["test/"]).and(has_voters(test, &["test"])).and(has_members(test, "", &["test"]))
    };
    wait::until("both have their data", LIMIT, || apart(&test));
    let ids = [cluster_id(&production.servers[0]), cluster_id(&test)];
    for (from, to) in [(&test, &production.servers[0]), (&production.servers[1], &test)] {
        let joined = from.command(&["join", &gossip_address(to)]);
        let error = String::from_utf8_lossy(&joined.stderr);
        assert!(!joined.status.success() && ids.iter().all(|id| error.contains(id)), "{error}");
        [from, to].into_iter().for_each(|agent| wait_for_refusal(agent, "gossip"));
    }
    // A server with the data directory of another cluster, and the settings of this one.
    set_targets(&test, &[&production.servers[2]]);
    test.kill();
    test.start();
    wait_for_refusal(&production.servers[2], "gossip");
    assert_eq!(cluster_id(&test), ids[1]);
    wait::hold("the clusters stay apart", WATCH, || apart(&test));
    assert_eq!(production.servers[2].log().matches(REFUSAL).count(), 1, "retries are not logged");
}

#[test]
fn a_reused_address_does_not_merge_pools() {
    let test = test_server();
    for has_joined in [true, false] {
        let server = Agent::server("production", 1).started();
        let mut host = Agent::sidecar("former").with_config_directory();
        set_targets(&host, &[&server]);
        host = host.started();
        wait::until("the host is a member", LIMIT, || has_members(&server, "", &["former", "production"]));
        host.kill();
        fs::remove_dir_all(host.data_directory()).unwrap();
        host.rename("new");
        set_targets(&host, &Vec::from_iter(has_joined.then_some(&test)));
        host.start();
        wait::until("the former host has failed", LIMIT, || {
            let status = server.check_status("former", "serfHealth")?;
            wait::ensure(status.as_deref() == Some("critical"), || format!("{status:?}"))
        });
        wait::hold("the pools stay apart", WATCH, || {
            has_members(&server, "", &["former", "production"])?;
            has_members(&host, "", if has_joined { &["new", "test"] } else { &["new"] })
        });
    }
}

#[test]
fn a_sidecar_changes_its_cluster_only_when_its_own_is_gone() {
    let mut own = Agent::server("own", 1).started();
    let other = test_server();
    register(&own, "own");
    let mut sidecar = Agent::sidecar("sidecar").with_config_directory();
    set_targets(&sidecar, &[&own]);
    sidecar = sidecar.started();
    register_own(&sidecar);
    wait_for_web([&own, &sidecar], &["own", "sidecar"]);

    // A sidecar that has left does not return to its members, but it asks them.
    wait::until("the members are stored", LIMIT, || fs::metadata(sidecar.data_directory().join("gossip/lan.members")));
    set_targets(&sidecar, &[&other]);
    assert!(sidecar.terminate().success());
    sidecar.start();
    wait::until("it is refused", LIMIT, || wait::ensure(sidecar.log().contains(REFUSAL), || sidecar.log()));
    wait::hold("it does not change sides", WATCH, || has_members(&other, "", &["test"]));

    for (targets, leaves) in [(vec![&other, &own], true), (vec![&other], false)] {
        set_targets(&sidecar, &targets);
        assert!(!leaves || sidecar.terminate().success());
        sidecar.kill();
        sidecar = sidecar.started();
        wait_for_refusal(&sidecar, "gossip");
        wait_for_web([&own, &sidecar], &["own", "sidecar"]);
        wait::hold("it stays", WATCH, || {
            has_web(&sidecar, &["own", "sidecar"]).and(has_members(&other, "", &["test"]))
        });
    }

    own.kill();
    wait_for_web([&other, &sidecar], &["sidecar", "test"]);
    assert!(sidecar.log().contains("changing to the cluster at a join address"));
    assert_eq!(cluster_id(&sidecar), cluster_id(&other));
    own = own.started();
    wait::hold("the former cluster does not get it back", WATCH, || has_web(&sidecar, &["sidecar", "test"]));
    has_voters(&own, &["own"]).and(has_folders(&other, &["test/"])).unwrap();
}

#[test]
fn a_new_sidecar_does_not_connect_two_clusters() {
    let one = Agent::server("one", 1).started();
    let other = Agent::server("other", 1).started();
    let ids = [cluster_id(&one), cluster_id(&other)];
    let sidecar = Agent::sidecar("sidecar").joining([&one.ports, &other.ports]).started();
    let (joined, refused) = if cluster_id(&sidecar) == ids[0] { (&one, &other) } else { (&other, &one) };
    wait::hold("the pools stay apart", WATCH, || {
        has_members(joined, "", &[&joined.name, "sidecar"]).and(has_members(refused, "", &[&refused.name]))
    });
}

#[test]
fn sidecars_follow_servers_that_were_rebuilt_at_the_same_addresses() {
    let mut cluster =
        Cluster::start_with(3, 2, |agent| if agent.name == "sidecar-2" { agent.argument(USED_MODE) } else { agent });
    register(&cluster.servers[0], "lost");
    cluster.sidecars.iter().for_each(register_own);
    fill(&cluster.servers[0], "keys", 100);
    wait_for_web(cluster.agents(), &["lost", "sidecar-1", "sidecar-2"]);
    let former = cluster_id(&cluster.sidecars[0]);
    cluster.kill_servers();
    for server in &mut cluster.servers {
        fs::remove_dir_all(server.data_directory()).unwrap();
        server.start();
    }
    register(&cluster.servers[0], "new");
    wait_for_web(cluster.agents(), &["new", "sidecar-1", "sidecar-2"]);
    cluster.settle();
    assert_ne!(cluster_id(&cluster.sidecars[0]), former);
    assert!(cluster.sidecars.iter().all(|sidecar| sidecar.log().contains("newly formed cluster")));
}

#[test]
fn sidecars_keep_their_copies_while_rebuilt_servers_wait_for_a_restore() {
    let mut cluster = Cluster::start_with(1, 1, Agent::with_config_directory);
    register(&cluster.servers[0], "saved");
    let snapshot = cluster.servers[0].http().require("GET", "/v1/snapshot", b"").unwrap().body;
    register(&cluster.servers[0], "newer");
    wait_for_web(cluster.agents(), &["newer", "saved"]);

    let expected = format!("expected_cluster_id = \"{}\"", cluster_id(&cluster.servers[0]));
    cluster.servers[0].write_file("expected.hcl", &expected);
    cluster.kill_servers();
    fs::remove_dir_all(cluster.servers[0].data_directory()).unwrap();
    cluster.servers[0].start();
    cluster.sidecars[0].wait_for_log("changing to the cluster at a join address", LIMIT);
    cluster.sidecars[0].wait_for_log("no leader is known", LIMIT);
    wait_for_web(&cluster.sidecars, &["newer", "saved"]);

    cluster.servers[0].http().require("PUT", "/v1/snapshot", &snapshot).unwrap();
    wait_for_web(cluster.agents(), &["saved"]);
}

#[test]
fn a_datacenter_has_one_cluster_in_the_wan_pool() {
    let mut first = Agent::server("first", 1).started();
    let second = Agent::server("second", 1).started();
    let hub = Agent::server("hub", 1).argument("-datacenter=hub").started();
    let join = |agent: &Agent| {
        cluster_id(agent);
        let joined = agent.command(&["join", "-wan", &hub.address(hub.ports.serf_wan).to_string()]);
        wait::ensure(joined.status.success(), || String::from_utf8_lossy(&joined.stderr).into_owned())
    };
    join(&first).unwrap();
    wait::until("the hub knows the cluster of dc1", LIMIT, || has_members(&hub, "?wan=1", &["first.dc1", "hub.hub"]));
    assert!(join(&second).unwrap_err().contains("different clusters"));
    has_members(&hub, "?wan=1", &["first.dc1", "hub.hub"]).unwrap();
    first.kill();
    wait::until("a rebuilt datacenter is accepted", 2 * LIMIT, || join(&second));
}

#[test]
fn another_cluster_at_the_address_of_a_remote_server_does_not_answer_for_its_datacenter() {
    let in_dc2 = |server: Agent| {
        let server = server.argument("-datacenter=dc2").started();
        wait::until("it has an ID", LIMIT, || {
            wait::ensure(server.log().contains("cluster ID stored"), || server.log())
        });
        server
    };
    let mut remote = in_dc2(Agent::server("far", 1));
    fill(&remote, "production", 1);
    let near = Agent::server("near", 1)
        .argument(format!("-retry-join-wan={}", remote.address(remote.ports.serf_wan)))
        .started();
    let folders = || near.http().json("/v1/kv/?keys&separator=/&dc=dc2");
    assert_eq!(wait::until("dc2 answers", LIMIT, folders), json!(["production/"]));
    remote.kill();
    let test = in_dc2(Agent::server("test", 1).with_server_port(remote.ports.server));
    fill(&test, "test", 1);
    wait::until("the request is refused", LIMIT, || {
        assert!(folders().is_err(), "the other cluster has answered");
        has_refusal(&near, "rpc")
    });
}
