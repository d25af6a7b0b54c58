//! A server leaves, or returns under another name.

use lictor_tests::{
    agent::{Agent, texts},
    cluster::Cluster,
    wait,
};

use super::*;

const TOKEN: &str = "8e1d1e4f-0000-4000-8000-000000000001";

fn enable_access_control(server: &Agent) {
    let acl = json!({"enabled": true, "default_policy": "deny", "tokens": {"initial_management": TOKEN}});
    server.write_file("acl.json", &json!({"acl": acl}).to_string());
}

#[test]
fn leave_succeeds_after_the_removal_is_committed() {
    let mut cluster = Cluster::start_with(3, 0, |agent| {
        let agent = agent.with_config_directory().with_token(TOKEN);
        enable_access_control(&agent);
        agent
    });
    while cluster.servers.len() > 1 {
        let leader = cluster.leader();
        // First the leader, then the follower of the remaining two.
        let mut leaving = cluster.servers.remove(if cluster.servers.len() == 3 { leader } else { 1 - leader });
        assert!(leaving.command(&["leave", "-token", TOKEN]).status.success());
        // Nothing of it may be needed any more.
        leaving.kill();
        let names: Vec<&str> = cluster.servers.iter().map(|server| server.name.as_str()).collect();
        has_voters(&cluster.servers[cluster.leader()], &names).unwrap();
    }
    put(&cluster.servers[0], "after").unwrap();
}

#[test]
fn without_a_leader_a_server_leaves_only_by_force() {
    let mut cluster = Cluster::start(3, 0);
    cluster.servers[1..].iter_mut().for_each(Agent::kill);
    for (arguments, cause) in [
        (&["leave"][..], "no leader confirms that the others have a quorum"),
        (&["leave", "-force"], "no leader has confirmed its removal"),
    ] {
        let left = cluster.servers[0].command(arguments);
        let error = String::from_utf8_lossy(&left.stderr);
        assert!(!left.status.success() && error.contains(cause), "{error}");
    }
    assert!(cluster.servers[0].wait_for_end().success());
}

#[test]
fn a_server_that_the_quorum_needs_refuses_to_leave_and_stays_a_voter_if_forced() {
    let mut cluster = Cluster::init(3, 0);
    let leader = cluster.leader();
    cluster.servers[(leader + 1) % 3].kill();
    for needed in [leader, (leader + 2) % 3] {
        let needed = &cluster.servers[needed];
        let answer = needed.http().with_time_out(LIMIT).send("PUT", "/v1/agent/leave", &[], b"").unwrap();
        assert!(answer.status == 409 && answer.text().contains("only 1 of 2 voters"), "{}", answer.text());
        assert_eq!(needed.http().json("/v1/agent/self").unwrap()["Member"]["Status"], 1);
        put(needed, "refused").unwrap();
    }

    let needed = &mut cluster.servers[(leader + 2) % 3];
    let forced = needed.http().with_time_out(LIMIT).send("PUT", "/v1/agent/leave?force", &[], b"").unwrap();
    assert!(forced.text().contains("no leader has confirmed its removal"), "{}", forced.text());
    needed.wait_for_end();
    needed.start();
    fill(needed, "after", 1);
    has_voters(needed, &["server-1", "server-2", "server-3"]).unwrap();
}

#[test]
fn force_leave_refuses_a_server_that_has_failed_only_in_gossip_and_is_needed() {
    let mut cluster = Cluster::start_with(3, 0, Agent::with_config_directory);
    let leader = cluster.leader();
    let needed = &mut cluster.servers[(leader + 1) % 3];
    needed.kill();
    needed.write_file("key.hcl", r#"encrypt = "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=""#);
    needed.start();
    fill(needed, "before", 1);
    let name = needed.name.clone();
    cluster.servers[(leader + 2) % 3].kill();

    let client = cluster.servers[leader].http().with_time_out(LIMIT);
    wait::until("the server has failed in gossip", LIMIT, || {
        let members = client.json("/v1/agent/members")?;
        let has_failed = |member: &serde_json::Value| member["Name"] == name.as_str() && member["Status"] == 4;
        wait::ensure(members.as_array().into_iter().flatten().any(has_failed), || members.to_string())
    });
    let answer = client.send("PUT", &format!("/v1/agent/force-leave/{name}"), &[], b"").unwrap();
    assert!(answer.status == 409 && answer.text().contains("only 1 of 2 voters"), "{}", answer.text());
    put(&cluster.servers[leader], "after").unwrap();
}

/// Lets two followers leave at the same time, and returns the sorted statuses.
fn leave_at_once(cluster: &Cluster, leader: usize) -> [u16; 2] {
    let leave = |distance: usize| {
        let server = &cluster.servers[(leader + distance) % cluster.servers.len()];
        let client = server.http().with_time_out(LIMIT);
        std::thread::spawn(move || client.send("PUT", "/v1/agent/leave", &[], b"").unwrap().status)
    };
    let mut statuses = [1, 2].map(leave).map(|thread| thread.join().unwrap());
    statuses.sort_unstable();
    statuses
}

#[test]
fn two_servers_leave_at_once_only_if_the_quorum_needs_neither() {
    for (servers, statuses) in [(3, [200, 200]), (4, [200, 409])] {
        let mut cluster = Cluster::start(servers, 0);
        let leader = cluster.leader();
        if servers == 4 {
            cluster.servers[leader]
                .http()
                .put("/v1/operator/autopilot/configuration", &json!({"CleanupDeadServers": false}))
                .unwrap();
            cluster.servers[(leader + 3) % 4].kill();
        }
        assert_eq!(leave_at_once(&cluster, leader), statuses);
        fill(&cluster.servers[leader], "after", 1);
    }
}

#[test]
fn a_removed_server_returns_without_the_secret_of_the_servers() {
    let mut cluster = Cluster::start_with(2, 0, |agent| agent.with_config_directory().with_token(TOKEN));
    cluster.servers.iter().for_each(|server| drop(cluster_id(server)));
    assert!(cluster.servers[1].command(&["leave"]).status.success());
    cluster.servers[1].wait_for_end();
    cluster.servers[0].kill();
    cluster.servers.iter().for_each(enable_access_control);
    cluster.servers[0].start();
    fill(&cluster.servers[0], "meanwhile", 1);
    cluster.servers[1].start();
    wait::until("it votes again", LIMIT, || has_voters(&cluster.servers[0], &["server-1", "server-2"]));
}

#[test]
fn a_server_keeps_its_data_and_its_id_under_another_name() {
    for servers in [1, 3] {
        let mut cluster = Cluster::start(servers, 0);
        let server = &mut cluster.servers[0];
        fill(server, "kept", 1);
        register_own(server);
        let id = server.http().json("/v1/agent/self").unwrap()["Config"]["NodeID"].clone();
        assert_eq!(id, fs::read_to_string(server.data_directory().join("node-id")).unwrap());
        server.kill();
        server.rename("renamed");
        server.start();
        cluster.settle();
        let server = &cluster.servers[0];
        let names = &["renamed", "server-2", "server-3"][..servers];
        wait::until("everything has the new name", LIMIT, || {
            let nodes = texts(&server.http().json("/v1/catalog/nodes")?, "/Node");
            wait::ensure(nodes == names, || format!("{nodes:?}"))?;
            has_voters(server, names).and(has_folders(server, &["kept/"])).and(has_web(server, &["server-1"]))
        });
        assert_eq!(server.http().json("/v1/agent/self").unwrap()["Config"]["NodeID"], id);
    }
}

#[test]
fn a_sidecar_finds_its_only_server_after_that_has_left_and_returned() {
    let mut cluster = Cluster::start(1, 1);
    assert!(cluster.servers[0].command(&["leave"]).status.success());
    cluster.servers[0].wait_for_end();
    // Without its own join targets, the server does not look for the sidecar.
    cluster.servers[0].start();
    fill(&cluster.sidecars[0], "after", 1);
}
