//! Recovery from a permanent loss of quorum, by `peers.json`.

use lictor_tests::{agent::Agent, cluster::Cluster, ports::Ports, wait};
use rustix::process::Signal;
use serde_json::Value;

use super::*;

fn peers_file(server: &Agent) -> PathBuf {
    server.data_directory().join("raft/peers.json")
}

fn identity(server: &Agent) -> Value {
    serde_json::from_slice(&fs::read(server.data_directory().join("server.json")).unwrap()).unwrap()
}

/// Writes the file that names these servers, for each of them.
fn write_peers(servers: &[Agent]) {
    let peer = |server: &Agent| {
        let id = fs::read_to_string(server.data_directory().join("node-id")).unwrap();
        json!({"id": id, "address": server.address(server.ports.server).to_string()})
    };
    let peers = Value::from_iter(servers.iter().map(peer)).to_string();
    servers.iter().for_each(|server| fs::write(peers_file(server), &peers).unwrap());
}

#[test]
fn one_server_goes_on_with_all_that_was_written_and_new_ones_join_it() {
    let mut cluster = Cluster::start(3, 1);
    for number in 0..100 {
        put(&cluster.sidecars[0], &format!("k/{number:03}")).unwrap();
    }
    // The remaining server is a follower, which knows only what the leader replicated to it.
    let left = (cluster.leader() + 1) % 3;
    wait::until("it has the last key", LIMIT, || cluster.servers[left].http().json("/v1/kv/k/099?stale"));
    cluster.kill_servers();
    let mut survivor = cluster.servers.swap_remove(left);
    cluster.servers.clear();

    let raft_id = identity(&survivor)["raft_id"].clone();
    let node_id = identity(&survivor)["node_id"].as_str().unwrap().to_owned();
    let address = format!("127.0.0.1:{}", survivor.ports.server);
    let bad = [
        ("[]".to_owned(), "it lists no server"),
        (json!([{"id": "5e26a3af-f4fc-4104-a8bb-4da9f19cb278", "address": address}]).to_string(), "unknown server ID"),
    ];
    for (text, reason) in bad {
        fs::write(peers_file(&survivor), &text).unwrap();
        survivor.start();
        let log = survivor.directory().join(format!("{}.log", survivor.name));
        assert!(!survivor.wait_for_end().success());
        let log = fs::read_to_string(log).unwrap();
        assert!(log.contains("peers.json") && log.contains(reason), "{log}");
        assert!(peers_file(&survivor).exists());
    }

    fs::write(peers_file(&survivor), json!([{"id": node_id, "address": address}]).to_string()).unwrap();
    survivor.start();
    wait::until("the one that is left leads and writes", LIMIT, || put(&survivor, "after"));
    assert!(!peers_file(&survivor).exists() && survivor.data_directory().join("raft/peers.json.done").exists());
    has_voters(&survivor, &[&survivor.name]).unwrap();
    assert_eq!(identity(&survivor)["raft_id"], raft_id);
    let keys = survivor.http().json("/v1/kv/k/?keys").unwrap();
    assert_eq!(keys.as_array().unwrap().len(), 100);
    // The sidecar reconnects to the recovered server.
    wait::until("the sidecar writes", LIMIT, || put(&cluster.sidecars[0], "by-sidecar"));

    // A normal restart still works.
    survivor.kill();
    survivor.start();
    wait::until("it leads again", LIMIT, || put(&survivor, "restarted"));

    // New servers join. One of them has the name of a lost server.
    let ports: Vec<Ports> = vec![survivor.ports];
    let lost = if survivor.name == "server-1" { "server-2" } else { "server-1" };
    let new = [lost, "server-new"].map(|name| Agent::server(name, 3).joining(&ports).started());
    let mut expected = vec![survivor.name.as_str(), lost, "server-new"];
    expected.sort_unstable();
    for server in new.iter().chain([&survivor]) {
        wait::until(&format!("{} knows three voters", server.name), LIMIT, || has_voters(server, &expected));
    }
    // The new servers continue without the recovered one, once a
    // majority has committed the configuration of three voters.
    wait::until("a write after the last of them came", LIMIT, || put(&survivor, "joined"));
    survivor.kill();
    wait::until("the new ones write", LIMIT, || put(&new[1], "without"));
    let keys = new[0].http().json("/v1/kv/k/?keys").unwrap();
    assert_eq!(keys.as_array().unwrap().len(), 100);
}

/// The instances of `web` after [`recover_a_server_that_lagged`].
const RECOVERED: [&str; 3] = ["early", "sidecar-1", "sidecar-2"];

/// Returns as soon as the sidecars have the state of the first server. The two others are excluded, and do not run.
fn recover_a_server_that_lagged() -> Cluster {
    let used = |agent: Agent| if agent.name == "sidecar-2" { agent.argument(USED_MODE) } else { agent };
    let mut cluster = Cluster::start_with(3, 2, used);
    register(&cluster.servers[0], "early");
    wait_for_web(cluster.agents(), &["early"]);
    let id = cluster_id(&cluster.servers[0]);
    cluster.servers[0].kill();
    fill(&cluster.servers[1], "lost", 100);
    register(&cluster.servers[1], "lost");
    cluster.sidecars.iter().for_each(register_own);
    wait_for_web(&cluster.sidecars, &["early", "lost", "sidecar-1", "sidecar-2"]);

    cluster.servers[1..].iter_mut().for_each(Agent::kill);
    write_peers(&cluster.servers[..1]);
    cluster.servers[0].start();
    wait_for_web(cluster.sidecars.iter().chain(&cluster.servers[..1]), &RECOVERED);
    assert_eq!(cluster_id(&cluster.servers[0]), id);
    cluster
}

fn sidecars_have_recovered_state(cluster: &Cluster) -> Result<(), String> {
    cluster.sidecars.iter().try_for_each(|sidecar| has_web(sidecar, &RECOVERED))
}

#[test]
fn sidecars_wait_for_a_survivor_that_ends_before_its_next_heartbeat() {
    let mut cluster = recover_a_server_that_lagged();
    cluster.servers[0].kill();
    cluster.servers[1..].iter_mut().for_each(Agent::start);
    fill(&cluster.servers[1], "second-registry", 1);
    wait::hold("the sidecars wait for the recovered server", WATCH, || sidecars_have_recovered_state(&cluster));
}

#[test]
fn sidecars_follow_a_survivor_that_lagged_and_excluded_servers_change_nothing() {
    let mut cluster = recover_a_server_that_lagged();

    // Against the manual, the others return with their data. Together they are a majority of the former servers.
    cluster.servers[1..].iter_mut().for_each(Agent::start);
    wait_for_refusal(&cluster.servers[0], "raft");
    // Only a candidate or leader contacts the recovered server.
    wait::until("one of them is refused", LIMIT, || {
        has_refusal(&cluster.servers[1], "raft").or_else(|_| has_refusal(&cluster.servers[2], "raft"))
    });
    cluster.servers[0].kill();
    wait::hold("the sidecars wait for the recovered server", WATCH, || sidecars_have_recovered_state(&cluster));
    cluster.servers[0].start();
    for round in 0..3 {
        for sidecar in &mut cluster.sidecars {
            // Its stream ends, and it may try any server first.
            sidecar.freeze();
        }
        cluster.servers[0].kill();
        cluster.servers[0].start();
        fill(&cluster.servers[0], &format!("new-{round}"), 1);
        cluster.sidecars.iter_mut().for_each(|sidecar| sidecar.signal(Signal::CONT));
        cluster.sidecars.iter().for_each(|sidecar| fill(sidecar, "by-sidecars", 3));
        sidecars_have_recovered_state(&cluster).unwrap();
    }
    has_voters(&cluster.servers[0], &["server-1"]).unwrap();
    has_folders(&cluster.servers[0], &["by-sidecars/", "new-0/", "new-1/", "new-2/"]).unwrap();
    cluster.servers[1..].iter().try_for_each(|server| has_folders(server, &["lost/"])).unwrap();
}

#[test]
fn a_sidecar_leaves_an_excluded_server_that_still_runs() {
    let mut cluster = Cluster::start(3, 1);
    cluster.servers[0].kill();
    register(&cluster.servers[1], "lost");
    wait_for_web(cluster.servers[1..].iter().chain(&cluster.sidecars), &["lost"]);
    cluster.servers[2].kill();
    write_peers(&cluster.servers[..1]);
    cluster.servers[0].start();
    register(&cluster.servers[0], "new");
    wait_for_web(&cluster.sidecars, &["new"]);
    fill(&cluster.sidecars[0], "new", 1);
}

#[test]
fn an_excluded_server_gets_no_vote_while_the_recovery_waits_for_a_survivor() {
    let mut cluster = Cluster::start(3, 0);
    for server in &cluster.servers {
        wait::until("it has the cluster's ID", LIMIT, || server.cluster_id());
    }
    cluster.servers[..2].iter_mut().for_each(Agent::kill);
    let (survivors, [excluded]) = cluster.servers.split_at_mut(2) else { unreachable!() };
    write_peers(survivors);
    survivors[0].start();
    wait::until("the excluded server is refused", LIMIT, || {
        wait::ensure(survivors[0].log().contains("recovered by peers.json without"), || excluded.log())
    });
    survivors[1].start();
    excluded.kill();
    fill(&survivors[0], "new", 1);
}

#[test]
fn the_longest_log_of_several_survivors_wins() {
    let mut cluster = Cluster::start(3, 0);
    // The server with the shorter log gets the higher Raft ID, which must not decide.
    let lost = cluster.servers.remove(cluster.leader());
    cluster.servers.sort_by_key(|server| identity(server)["raft_id"].as_u64());
    cluster.servers[1].kill();
    fill(&lost, "kept", 20);
    wait::until("the other has the keys", LIMIT, || cluster.servers[0].http().json("/v1/kv/kept/019?stale"));
    cluster.servers[0].kill();
    drop(lost);
    write_peers(&cluster.servers);
    cluster.servers.iter_mut().for_each(Agent::start);
    fill(&cluster.servers[1], "new", 1);
    for server in &cluster.servers {
        wait::until("nothing is lost", LIMIT, || has_folders(server, &["kept/", "new/"]));
    }
}
