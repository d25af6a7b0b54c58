//! Servers return from older images of their disks.

use std::{fs, thread, time::Duration};

use lictor_tests::{agent::Agent, cluster::Cluster, wait};
use rustix::process::Signal;
use serde_json::Value;

use super::*;

/// Checks autopilot's failure tolerance, and the names of the healthy servers.
fn has_health(agent: &Agent, tolerance: u64, healthy: &[&str]) -> Result<(), String> {
    let state = agent.http().json("/v1/operator/autopilot/state")?;
    let servers = state["Servers"].as_object().into_iter().flatten().filter(|(_, server)| server["Healthy"] == true);
    let found = texts(&servers.map(|(_, server)| server.clone()).collect(), "/Name");
    wait::ensure(state["FailureTolerance"] == tolerance && found == healthy, || state.to_string())
}

/// Three servers and a sidecar. The first two have images, which lack the keys in `later/` and the instance `later`.
fn cluster_with_images() -> Cluster {
    let mut cluster = Cluster::start(3, 1);
    fill(&cluster.servers[0], "early", 5);
    for number in 0..2 {
        wait::until("it has the first keys", LIMIT, || has_folders(&cluster.servers[number], &["early/"]));
        take_image(&mut cluster.servers[number]);
        cluster.settle();
    }
    fill(&cluster.servers[2], "later", 50);
    register(&cluster.servers[2], "later");
    wait_for_web(cluster.agents(), &["later"]);
    cluster
}

#[test]
fn a_follower_catches_up_and_then_counts() {
    let mut cluster = Cluster::start(3, 0);
    let leader = cluster.leader();
    let follower = (leader + 1) % 3;
    let other = (leader + 2) % 3;
    take_image(&mut cluster.servers[follower]);
    fill(&cluster.servers[leader], "later", 50);
    wait::until("it has followed", LIMIT, || cluster.servers[follower].http().json("/v1/kv/later/049?stale"));
    fill(&cluster.servers[follower], "latest", 1);
    restore_image(&mut cluster.servers[follower]);
    cluster.servers[follower].start();
    wait::until("it has caught up", LIMIT, || cluster.servers[follower].http().json("/v1/kv/later/049?stale"));
    wait::until("it is healthy", LIMIT, || {
        has_health(&cluster.servers[leader], 1, &["server-1", "server-2", "server-3"])
    });
    assert!(cluster.servers[leader].log().contains("has lost log entries"));
    cluster.servers[other].kill();
    fill(&cluster.servers[leader], "last", 1);
}

#[test]
fn a_majority_from_older_disks_does_not_outvote_a_running_server() {
    let mut cluster = cluster_with_images();
    cluster.servers[..2].iter_mut().for_each(restore_image);
    cluster.servers[..2].iter_mut().for_each(Agent::start);
    fill(&cluster.servers[0], "new", 1);
    for server in &cluster.servers {
        wait::until("nothing is lost", LIMIT, || has_folders(server, &["early/", "later/", "new/"]));
    }
}

#[test]
fn a_server_that_a_majority_from_older_disks_has_left_behind_keeps_its_data_and_does_not_count() {
    let mut cluster = cluster_with_images();
    cluster.kill_servers();
    cluster.servers[..2].iter_mut().for_each(restore_image);
    cluster.servers[..2].iter_mut().for_each(Agent::start);
    fill(&cluster.servers[0], "new", 100);
    register(&cluster.servers[0], "new");
    let leader = cluster.leader();
    cluster.servers[2].start();
    [leader, 2].into_iter().for_each(|server| wait_for_refusal(&cluster.servers[server], "raft"));
    wait_for_web(&cluster.sidecars, &["new"]);
    let is_stable = || {
        has_folders(&cluster.servers[2], &["early/", "later/"])?;
        cluster.servers[..2].iter().try_for_each(|server| has_folders(server, &["early/", "new/"]))?;
        has_web(&cluster.sidecars[0], &["new"])
    };
    wait::hold("each side keeps its state", WATCH, is_stable);
    wait::until("it is reported", LIMIT, || has_health(&cluster.servers[0], 0, &["server-1", "server-2"]));

    // The remedy that the log names.
    assert!(cluster.servers[2].log().contains("move its data directory aside"));
    cluster.servers[2].kill();
    fs::remove_dir_all(cluster.servers[2].data_directory()).unwrap();
    cluster.servers[2].start();
    wait::until("it has joined anew", LIMIT, || {
        has_health(&cluster.servers[0], 1, &["server-1", "server-2", "server-3"])
    });
}

#[test]
fn a_sidecar_accepts_disks_from_before_the_removal_of_a_server() {
    let mut cluster = Cluster::start(3, 1);
    register(&cluster.servers[0], "early");
    for number in 0..3 {
        wait_for_web(cluster.agents(), &["early"]);
        take_image(&mut cluster.servers[number]);
        cluster.settle();
    }
    cluster.servers[2].http().require("PUT", "/v1/agent/leave", b"").unwrap();
    cluster.servers[2].wait_for_end();
    register(&cluster.servers[0], "lost");
    wait_for_web(&cluster.sidecars, &["early", "lost"]);
    wait::until("it knows of the removal", LIMIT, || {
        let peers = cluster.sidecars[0].http().json("/v1/status/peers")?;
        wait::ensure(peers.as_array().is_some_and(|peers| peers.len() == 2), || peers.to_string())
    });

    cluster.servers[..2].iter_mut().for_each(Agent::kill);
    cluster.servers.iter_mut().for_each(restore_image);
    cluster.servers.iter_mut().for_each(Agent::start);
    wait_for_web(&cluster.sidecars, &["early"]);
}

#[test]
fn sidecars_load_everything_again_even_if_the_index_has_passed_theirs() {
    let used = |agent: Agent| if agent.name.ends_with(['2', '4']) { agent.argument(USED_MODE) } else { agent };
    let mut cluster = Cluster::start_with(1, 4, |agent| used(agent).argument("-hcl=leave_on_terminate = false"));
    register(&cluster.servers[0], "early");
    take_image(&mut cluster.servers[0]);
    register(&cluster.servers[0], "lost");
    cluster.sidecars.iter().for_each(register_own);
    let own = ["sidecar-1", "sidecar-2", "sidecar-3", "sidecar-4"];
    wait_for_web(cluster.agents(), &[&["early", "lost"], &own[..]].concat());

    // Two sidecars sleep while the index grows. The others restart from their saved copies, without a journal.
    let (running, restarting) = cluster.sidecars.split_at_mut(2);
    assert!(restarting.iter_mut().all(|sidecar| sidecar.terminate().success()));
    for sidecar in restarting.iter() {
        std::fs::remove_file(sidecar.data_directory().join("registrations.journal")).unwrap();
    }
    let waiting = running.iter().map(|sidecar| {
        let client = sidecar.http().with_time_out(2 * LIMIT);
        let path = "/v1/health/service/web?stale";
        let index: u64 = client.get(path).unwrap().header("x-consul-index").unwrap().parse().unwrap();
        thread::spawn(move || (index, client.get(&format!("{path}&index={index}&wait=10m")).unwrap()))
    });
    let waiting: Vec<_> = waiting.collect();
    running.iter_mut().for_each(Agent::freeze);
    restore_image(&mut cluster.servers[0]);
    cluster.servers[0].start();
    fill(&cluster.servers[0], "new", 200);
    running.iter_mut().for_each(|sidecar| sidecar.signal(Signal::CONT));
    restarting.iter_mut().for_each(Agent::start);

    wait_for_web(cluster.agents(), &[&["early"], &own[..]].concat());
    assert!(cluster.sidecars.iter().all(|sidecar| sidecar.log().contains("another history")));
    for (before, answer) in waiting.into_iter().map(|reader| reader.join().unwrap()) {
        assert!(answer.header("x-consul-index").unwrap().parse::<u64>().unwrap() > before);
    }
}

#[test]
fn a_sidecar_that_crashes_afterwards_does_not_bring_back_its_former_registrations() {
    let mut cluster = Cluster::start(1, 0);
    take_image(&mut cluster.servers[0]);
    let mut sidecar = Agent::sidecar("host").joining([&cluster.servers[0].ports]).started();
    let http = sidecar.http();
    let file = sidecar.data_directory().join("last-good.state");
    let register = |name: &str| http.put("/v1/agent/service/register", &json!({"Name": name})).unwrap();
    register("former");
    // The file is written at most every 30 seconds.
    let stored = wait::until("the service is stored", LIMIT + Duration::from_secs(30), || {
        let content = fs::read(&file).map_err(|error| error.to_string())?;
        wait::ensure(content.windows(6).any(|part| part == b"former"), || "not yet".into()).map(|()| content)
    });
    restore_image(&mut cluster.servers[0]);
    cluster.servers[0].start();
    wait::until("the sidecar follows", LIMIT, || wait::ensure(sidecar.log().contains("another history"), String::new));
    wait::until("the new lineage is stored", Duration::from_secs(10), || {
        wait::ensure(fs::read(&file).is_ok_and(|content| content != stored), || "the former file".into())
    });
    http.put("/v1/agent/service/deregister/former", &Value::Null).unwrap();
    register("later");
    let has_only_later = |services: Value| {
        wait::ensure(services.get("former").is_none() && services.get("later").is_some(), || services.to_string())
    };
    wait::until("the changes", LIMIT, || has_only_later(cluster.servers[0].http().json("/v1/catalog/services")?));
    sidecar.kill();
    sidecar.start();
    wait::until("the registrations are restored", LIMIT, || has_only_later(http.json("/v1/agent/services")?));
}
