//! A server that has missed a revocation returns while the others are down.

use std::fs;

use lictor_tests::{binary, cluster::Cluster, former};
use rustix::process::Signal;

use super::*;

const KEY: &str = "/v1/kv/password?stale&raw";
const IN_PRIMARY: &str = "/v1/kv/password?stale&raw&dc=dc1";
/// The agent that receives it decides alone.
const SELF: &str = "/v1/agent/self";
const SNAPSHOT: &str = "/v1/snapshot?stale";
const SERVERS: &str = "/v1/operator/raft/configuration?stale";
const READS_KEYS: &str = r#"key_prefix "" { policy = "read" }"#;
/// The server that misses the changes.
const OLD: usize = 2;

fn management_token(agent: &Agent) -> &'static str {
    create_token(agent, &json!({"Policies": [{"Name": "global-management"}]}))
}

/// Removes all rules of the policy `reduced`.
fn reduce(server: &Agent) {
    let policy = server.http().json("/v1/acl/policy/name/reduced").unwrap();
    let path = format!("/v1/acl/policy/{}", policy["ID"].as_str().unwrap());
    put(server, &path, &json!({"Name": "reduced", "Rules": ""}));
}

/// Writes the key, and stops the server [`OLD`] when it has everything so far.
fn leave_one_behind(cluster: &mut Cluster) {
    put(&cluster.servers[0], "/v1/kv/password", &json!("old"));
    let old = &mut cluster.servers[OLD];
    wait_for_answer(old, old.token(), KEY, (200, "old"));
    old.terminate();
    put(&cluster.servers[0], "/v1/kv/password", &json!("new"));
}

/// Replaces the running servers by [`OLD`], which still accepts the token.
fn bring_it_back(cluster: &mut Cluster, revoked: &'static str) {
    cluster.servers[..OLD].iter_mut().for_each(Agent::kill);
    cluster.servers[OLD].start();
    wait_for_answer(&cluster.servers[OLD], Some(revoked), KEY, (200, "old"));
}

fn refuses(agent: &Agent, token: &'static str, paths: &[&str]) -> Result<(), String> {
    paths.iter().try_for_each(|path| {
        let answer = agent.http().showing(Some(token)).get(path)?;
        wait::ensure(answer.status >= 403 && answer.status != 404, || {
            format!("{path} at {}: {}", agent.name, answer.status)
        })
    })
}

#[test]
fn sidecars_take_nothing_from_it_except_for_an_operator() {
    let used = |agent: Agent| if agent.name == "sidecar-2" { agent.argument(USED_MODE) } else { agent };
    let mut cluster = Cluster::init_with(&binary::path("lictor"), 3, 2, used);
    let admin = Some(cluster.files().token());
    let deleted = management_token(&cluster.servers[0]);
    let reduced = token(&cluster.servers[0], "reduced", READS_KEYS);
    leave_one_behind(&mut cluster);

    reduce(&cluster.servers[0]);
    delete_token(&cluster.servers[0], deleted);
    cluster.sidecars.iter().for_each(|sidecar| wait_for_answer(sidecar, Some(deleted), SELF, (403, "ACL not found")));
    // This one has only its stored copy afterwards.
    cluster.sidecars[1].terminate();
    bring_it_back(&mut cluster, deleted);
    start_alone(&mut cluster.sidecars[1]);

    for sidecar in &cluster.sidecars {
        wait_for_answer(sidecar, admin, SERVERS, (200, "server-3"));
        wait_for_answer(sidecar, admin, KEY, (500, "lack changes that this agent has seen"));
        refuses(sidecar, deleted, &[SELF, KEY, SNAPSHOT, SERVERS]).unwrap();
        refuses(sidecar, reduced, &[KEY, "/v1/kv/?recurse&stale"]).unwrap();
        for path in [SNAPSHOT, "/v1/lictor/backups", "/v1/lictor/upgrade?stale", "/v1/status/cluster?stale"] {
            answers(sidecar, admin, path, (200, "")).unwrap();
        }
        answers(sidecar, admin, "/v1/lictor/doctor", (200, "No leader answers")).unwrap();
    }

    cluster.servers[0].start();
    cluster.sidecars.iter().for_each(|sidecar| wait_for_answer(sidecar, admin, KEY, (200, "new")));
}

#[test]
fn a_deleted_token_stays_refused_if_it_runs_the_previous_release() {
    let Some(former) = former::find() else { return };
    let older = |agent: Agent| if agent.name.starts_with("server") { agent.of_program(&former) } else { agent };
    let mut cluster = Cluster::init_with(&former, 3, 1, older);
    let deleted = management_token(&cluster.servers[0]);
    leave_one_behind(&mut cluster);
    delete_token(&cluster.servers[0], deleted);
    wait_for_answer(&cluster.sidecars[0], Some(deleted), SELF, (403, "ACL not found"));
    bring_it_back(&mut cluster, deleted);

    let sidecar = &cluster.sidecars[0];
    wait_for_answer(sidecar, sidecar.token(), SERVERS, (200, "server-3"));
    wait::hold("the token is refused", WATCH, || refuses(sidecar, deleted, &[SELF, KEY, SNAPSHOT]));
}

#[test]
fn a_sidecar_without_a_view_remembers_what_the_servers_have_answered() {
    let mut cluster = denying_cluster();
    let host = bare_sidecar("host", &cluster.servers[0]).joining([&cluster.servers[OLD].ports]).started_unsettled();
    let deleted = management_token(&cluster.servers[0]);
    leave_one_behind(&mut cluster);
    wait_for_answer(&host, Some(MANAGEMENT), SELF, (200, ""));
    delete_token(&cluster.servers[0], deleted);
    wait_for_answer(&host, Some(deleted), SELF, (403, "ACL not found"));
    bring_it_back(&mut cluster, deleted);

    wait_for_answer(&host, Some(MANAGEMENT), SNAPSHOT, (200, ""));
    wait::hold("the token is refused", WATCH, || refuses(&host, deleted, &[SELF, KEY, SNAPSHOT, SERVERS]));
}

fn denying_cluster() -> Cluster {
    let tokens = [own_token("initial_management", MANAGEMENT), own_token("agent", MANAGEMENT)];
    Cluster::start_with(3, 0, |agent| tokens.iter().fold(agent.argument(DENY).with_token(MANAGEMENT), Agent::argument))
}

#[test]
fn a_secondary_datacenter_takes_no_token_from_it_until_it_is_recovered() {
    let mut primary = denying_cluster();
    let mut secondary = datacenters::secondary(&primary.servers[0]).started();
    let host = bare_sidecar("host", &secondary).argument("-datacenter=dc2").argument(own_token("agent", MANAGEMENT));
    let host = host.started();
    let deleted = management_token(&primary.servers[0]);
    wait_for_answer(&host, Some(deleted), SELF, (200, ""));
    leave_one_behind(&mut primary);
    // The recovered server will stay below the index of the deletion.
    for number in 0..50 {
        put(&primary.servers[0], "/v1/kv/lost", &json!(number));
    }
    delete_token(&primary.servers[0], deleted);
    wait_for_answer(&host, Some(deleted), SELF, (403, "ACL not found"));
    bring_it_back(&mut primary, deleted);

    for is_restarted in [false, true] {
        if is_restarted {
            secondary.kill();
            start_alone(&mut secondary);
        }
        wait_for_answer(&host, None, "/v1/status/peers?dc=dc1", (200, ""));
        wait::hold("the token is refused", WATCH, || {
            refuses(&host, deleted, &[SELF, IN_PRIMARY])?;
            refuses(&secondary, deleted, &[SELF, IN_PRIMARY])
        });
    }

    // The recovery discards the deletion.
    let old = &mut primary.servers[OLD];
    old.kill();
    let id = fs::read_to_string(old.data_directory().join("node-id")).unwrap();
    let peers = json!([{"id": id, "address": old.address(old.ports.server).to_string()}]);
    fs::write(old.data_directory().join("raft/peers.json"), peers.to_string()).unwrap();
    old.start();
    wait_for_answer(&host, Some(deleted), SELF, (200, ""));
    wait_for_answer(&host, Some(deleted), IN_PRIMARY, (200, "old"));
}

#[test]
fn a_deletion_that_was_replicated_is_not_undone_by_it() {
    let mut primary = Cluster::init(3, 0);
    let mut secondary = primary.add_datacenter("dc2", 1, 1);
    let admin = Some(primary.files().token());
    let reduced = token(&primary.servers[0], "reduced", READS_KEYS);
    let deleted = management_token(&primary.servers[0]);
    let replicated = token_path(&primary.servers[0], deleted);
    wait_for_answer(&secondary.servers[0], admin, &replicated, (200, ""));
    leave_one_behind(&mut primary);
    reduce(&primary.servers[0]);
    delete_token(&primary.servers[0], deleted);
    secondary.agents().for_each(|agent| wait_for_answer(agent, Some(deleted), SELF, (403, "ACL not found")));
    secondary.servers[0].terminate();
    bring_it_back(&mut primary, deleted);
    secondary.servers[0].start();

    wait_for_answer(&secondary.servers[0], admin, "/v1/status/peers?dc=dc1", (200, ""));
    wait::hold("the token is refused", WATCH, || {
        secondary.agents().try_for_each(|agent| refuses(agent, deleted, &[SELF, IN_PRIMARY]))?;
        secondary.agents().try_for_each(|agent| refuses(agent, reduced, &[IN_PRIMARY]))
    });
    wait_for_answer(&secondary.servers[0], admin, "/v1/catalog/nodes?stale&dc=dc1", (200, "server-3"));
}

#[test]
fn a_restarted_sidecar_takes_no_token_from_a_cache_that_has_missed_its_deletion() {
    let mut primary = Cluster::init(1, 0);
    let mut secondary = primary.add_datacenter_with("dc2", 3, 1, |agent| match agent.name.starts_with("sidecar") {
        true => agent,
        false => agent.argument("-hcl=acl { enable_token_replication = false }"),
    });
    let deleted = management_token(&primary.servers[0]);
    // Now it has a stored state.
    secondary.sidecars[0].terminate();
    secondary.sidecars[0].start();
    secondary.agents().for_each(|agent| wait_for_answer(agent, Some(deleted), SELF, (200, "")));

    secondary.servers[OLD].freeze();
    delete_token(&primary.servers[0], deleted);
    wait_for_answer(&secondary.sidecars[0], Some(deleted), SELF, (403, "ACL not found"));
    primary.kill_servers();
    // It catches up with its own datacenter, so only its cache is old.
    secondary.servers[OLD].signal(Signal::CONT);
    let sidecar = &mut secondary.sidecars[0];
    sidecar.kill();
    wait_for_answer(&secondary.servers[OLD], Some(deleted), "/v1/kv/none?consistent", (404, ""));
    secondary.servers[..OLD].iter_mut().for_each(Agent::kill);

    start_alone(sidecar);
    wait::hold("the token is refused", WATCH, || refuses(sidecar, deleted, &[SELF]));
}
