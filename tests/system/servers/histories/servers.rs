//! A server leaves, or returns under another name.

use lictor_tests::{
    agent::{Agent, texts},
    cluster::Cluster,
    wait,
};

use super::*;

#[test]
fn leave_succeeds_after_the_removal_is_committed() {
    const TOKEN: &str = "8e1d1e4f-0000-4000-8000-000000000001";
    let acl = json!({"enabled": true, "default_policy": "deny", "tokens": {"initial_management": TOKEN}});
    let mut cluster = Cluster::start_with(3, 0, |agent| {
        let agent = agent.with_config_directory().shown(TOKEN);
        agent.write_file("acl.json", &json!({"acl": acl}).to_string());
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
fn leave_fails_if_no_leader_removes_the_server() {
    let mut cluster = Cluster::start(3, 0);
    cluster.servers[1..].iter_mut().for_each(Agent::kill);
    let left = cluster.servers[0].command(&["leave"]);
    let error = String::from_utf8_lossy(&left.stderr);
    assert!(!left.status.success() && error.contains("no leader has confirmed its removal"), "{error}");
    assert!(cluster.servers[0].wait_for_end().success());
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
        cluster.wait_until_complete();
        let (server, names) = (&cluster.servers[0], &["renamed", "server-2", "server-3"][..servers]);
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
    // Without join targets of its own, the server does not look for the sidecar.
    cluster.servers[0].start();
    fill(&cluster.sidecars[0], "after", 1);
}
