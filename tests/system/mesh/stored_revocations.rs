//! What an agent has refused, it also refuses after a restart without a leader: after `kill -9`, and with a full or a hanging disk.

use std::time::Instant;

use lictor_tests::{binary, child, doctor, former, hanging_syncs::HangingSyncs, namespaces::enter_test};

use super::{
    tls::{Leaf, Roots, dial},
    *,
};
use crate::access::rules::USED_MODE;

const LOOKUP: &str = "/v1/health/service/db?stale";

/// One server, and hosts with small disks. The second host has a partial copy.
fn with_small_disks(hosts: usize) -> Cluster {
    cluster_with(1, hosts, |agent| {
        if agent.name.starts_with("sidecar") {
            fs::create_dir_all(agent.data_directory()).unwrap();
            let mut mount = child::command("mount");
            succeeded(mount.args(["-t", "tmpfs", "-o", "size=8m,mode=700", "tmpfs"]).arg(agent.data_directory()));
        }
        if agent.name == "sidecar-2" { agent.argument(USED_MODE) } else { agent }
    })
}

fn fill_disk(host: &Agent) {
    let error = fs::write(host.data_directory().join("ballast"), vec![0; 8 << 20]).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::StorageFull);
}

/// Registers `db` elsewhere. The hosts have stored it and all tokens afterwards.
fn store_catalog(cluster: &mut Cluster) {
    register_db(cluster, 80);
    for host in &mut cluster.sidecars {
        wait::until("the lookup", LIMIT, || wait::ensure(host.dns().ports("db.service.consul")? == [80], String::new));
        // A blocking query is held at the copy.
        host.http().json(&format!("{LOOKUP}&index=1")).unwrap();
        assert!(host.terminate().success());
        host.start();
    }
    cluster.settle();
}

fn register_db(cluster: &Cluster, port: u16) {
    let node = json!({"Node": "elsewhere", "Address": "192.0.2.1", "Service": {"Service": "db", "Port": port}});
    cluster.servers[0].http().put("/v1/catalog/register", &node).unwrap();
}

fn revoke(server: &Agent, token: &'static str) {
    let own = with_token(server, token).json("/v1/acl/token/self").unwrap();
    let path = format!("/v1/acl/token/{}", own["AccessorID"].as_str().unwrap());
    server.http().require("DELETE", &path, b"").unwrap();
}

fn status(agent: &Agent, token: &'static str) -> u16 {
    wait::until("an answer", LIMIT, || with_token(agent, token).get(LOOKUP)).status
}

/// Returns without a pause after the first refusal.
fn until_refused(agent: &Agent, token: &'static str) {
    let began = Instant::now();
    while status(agent, token) == 200 {
        assert!(began.elapsed() < LIMIT, "{} accepts the token", agent.name);
    }
}

fn restart_without_servers(cluster: &mut Cluster) {
    cluster.sidecars.iter_mut().for_each(Agent::kill);
    cluster.kill_servers();
    cluster.sidecars.iter_mut().for_each(Agent::start);
}

#[test]
fn a_full_disk_undoes_no_revocation_and_keeps_lookups_and_calls() {
    if !enter_test() {
        return;
    }
    let mut cluster = with_small_disks(2);
    let [web, cron, db, deleted] = ["web", "cron", "db", "deleted"].map(|name| token(&cluster, name));
    intend(&cluster.servers[0], "*", "db", "allow");
    let read_leaves = |host: &Agent| {
        [(web, "web"), (cron, "cron"), (db, "db")]
            .map(|(token, name)| wait::until("a leaf", LIMIT, || Leaf::read(&with_token(host, token), name)))
    };
    cluster.sidecars.iter().for_each(|host| drop(read_leaves(host)));
    store_catalog(&mut cluster);

    cluster.sidecars.iter().for_each(fill_disk);
    register_db(&cluster, 81);
    cluster.sidecars.iter().for_each(|host| host.wait_for_log("an older catalog, and all revocations", LIMIT));
    doctor::wait_for(&cluster.servers[0], &[("warning disk", "Copies of the catalog cannot be stored")]);

    let distrusted = wait_for_root(&cluster);
    admin(&cluster, &["connect", "ca", "rotate", "-distrust"]);
    assert_ne!(wait_for_root(&cluster), distrusted);
    let leaves = Vec::from_iter(cluster.sidecars.iter().map(read_leaves));
    intend(&cluster.servers[0], "cron", "db", "deny");
    revoke(&cluster.servers[0], deleted);
    cluster.sidecars.iter().for_each(|host| until_refused(host, deleted));
    restart_without_servers(&mut cluster);

    for (host, leaves) in cluster.sidecars.iter().zip(leaves) {
        assert_eq!(status(host, web), 200);
        assert_ne!(status(host, deleted), 200);
        assert_eq!(host.dns().ports("db.service.consul").unwrap(), [80]);
        assert!(!root_ids(host).contains(&distrusted));
        assert_eq!(read_leaves(host), leaves);

        let callee = native(host, db, "db");
        let answers = [0, 1].map(|caller| dial(callee.port, &leaves[caller], &Roots::read(host).unwrap()).ok());
        assert_eq!(answers, [Some("db hello".into()), None]);
    }
}

#[test]
fn beyond_its_reserve_a_copy_answers_only_what_cannot_have_been_revoked() {
    if !enter_test() {
        return;
    }
    let mut cluster = with_small_disks(1);
    let web = token(&cluster, "web");
    let narrowed = token_of_rules(&cluster, "large", r#"key "secret" { policy = "read" }"#);
    intend(&cluster.servers[0], "web", "db", "allow");
    store_catalog(&mut cluster);
    fill_disk(&cluster.sidecars[0]);

    // Intentions leave room for tokens.
    for turn in 0..10 {
        let source = |number| json!({"Name": format!("caller-{turn}-{number:0>60}"), "Action": "deny"});
        let sources = Vec::from_iter((0..1500).map(source).chain([json!({"Name": "web", "Action": "allow"})]));
        let entry = json!({"Kind": "service-intentions", "Name": "db", "Sources": sources});
        cluster.servers[0].http().put("/v1/config", &entry).unwrap();
    }
    intend(&cluster.servers[0], "web", "db", "deny");
    wait_for_decision(&cluster.sidecars[0], "web", "db", false);
    cluster.sidecars[0].wait_for_log("would allow no call in the mesh", LIMIT);
    restart_without_servers(&mut cluster);
    assert_eq!(status(&cluster.sidecars[0], web), 200);
    assert_ne!(authorized(&cluster.sidecars[0].http(), "web", "db"), Ok(true));

    cluster.servers[0].start();
    cluster.settle();
    let server = &cluster.servers[0];
    let id = server.http().json("/v1/acl/policy/name/large").unwrap()["ID"].as_str().unwrap().to_owned();
    for turn in 0..16 {
        let policy = json!({"Name": "large", "Rules": format!("# {turn}{}", "a".repeat(60_000))});
        server.http().put(&format!("/v1/acl/policy/{id}"), &policy).unwrap();
    }
    cluster.sidecars[0].wait_for_log("would know no token except that of DNS", LIMIT);
    restart_without_servers(&mut cluster);
    assert_ne!(status(&cluster.sidecars[0], narrowed), 200);
    assert_eq!(cluster.sidecars[0].dns().ports("db.service.consul").unwrap(), [80]);

    let directory = cluster.sidecars[0].data_directory();
    fs::remove_file(directory.join("ballast")).unwrap();
    cluster.servers[0].start();
    wait::until("the mark ends", LIMIT, || fs::metadata(directory.join("last-good.state")));
    restart_without_servers(&mut cluster);
    assert_eq!(status(&cluster.sidecars[0], web), 200);
    assert_eq!(authorized(&cluster.sidecars[0].http(), "web", "db"), Ok(false));
}

#[test]
fn a_host_that_was_removed_while_its_disk_was_full_accepts_no_token() {
    if !enter_test() {
        return;
    }
    let mut cluster = with_small_disks(1);
    let web = token(&cluster, "web");
    store_catalog(&mut cluster);
    fill_disk(&cluster.sidecars[0]);

    admin(&cluster, &["hosts", "remove", "sidecar-1"]);
    until_refused(&cluster.sidecars[0], web);
    let file = cluster.sidecars[0].data_directory().join("last-good.state");
    wait::until("the copy is marked", LIMIT, || wait::ensure(!file.exists(), String::new));
    restart_without_servers(&mut cluster);
    assert_ne!(status(&cluster.sidecars[0], web), 200);
}

#[test]
fn a_kill_after_the_first_refusal_undoes_nothing_although_syncs_hang() {
    let disks = HangingSyncs::new().unwrap();
    let mut cluster = Cluster::init_with(&binary::path("lictor"), 1, 1, |mut agent| {
        agent.set_environment(&disks.environment(&agent.name));
        agent
    });
    let [kept, deleted @ ..] = ["kept", "a", "b", "c"].map(|name| token(&cluster, name));
    store_catalog(&mut cluster);

    disks.hang("sidecar-1").unwrap();
    for token in deleted {
        revoke(&cluster.servers[0], token);
        until_refused(&cluster.sidecars[0], token);
    }
    cluster.agents_mut().for_each(Agent::kill);
    disks.resume("sidecar-1").unwrap();

    let host = &mut cluster.sidecars[0];
    host.start();
    assert_eq!(status(host, kept), 200);
    assert!(deleted.iter().all(|token| status(host, token) != 200));
}

#[test]
fn a_server_that_restarts_alone_has_the_revocations_that_it_has_applied() {
    let mut cluster = Cluster::init(3, 0);
    let [kept, deleted] = ["kept", "deleted"].map(|name| token(&cluster, name));
    revoke(&cluster.servers[0], deleted);
    cluster.servers.iter().for_each(|server| until_refused(server, deleted));
    cluster.kill_servers();

    for server in &mut cluster.servers {
        server.start();
        assert_eq!(status(server, kept), 200);
        assert_ne!(status(server, deleted), 200);
        server.kill();
    }
}

#[test]
fn a_restarted_host_takes_no_state_from_before_its_stored_revocations() {
    let mut cluster = Cluster::init(3, 1);
    let deleted = token(&cluster, "deleted");
    store_catalog(&mut cluster);
    // The old server is ahead of the host's stored catalog.
    let kept = token(&cluster, "kept");
    let old = (cluster.leader() + 1) % 3;
    cluster.servers[old].terminate();
    revoke(&cluster.servers[(old + 1) % 3], deleted);
    until_refused(&cluster.sidecars[0], deleted);
    cluster.agents_mut().filter(|agent| agent.is_running()).for_each(Agent::kill);

    cluster.servers[old].start();
    assert_eq!(status(&cluster.servers[old], deleted), 200);
    let host = &mut cluster.sidecars[0];
    host.start();
    host.wait_for_log("no server available", LIMIT);
    wait::hold("the token stays refused", Duration::from_secs(5), || {
        wait::ensure(status(host, deleted) != 200, || host.log())
    });
    assert_eq!(status(host, kept), 200);
}

#[test]
fn both_releases_read_the_revocations_in_a_copy() {
    let Some(former) = former::find() else { return };
    let mut cluster = Cluster::init(1, 1);
    let [kept, first, second] = ["kept", "first", "second"].map(|name| token(&cluster, name));
    store_catalog(&mut cluster);

    revoke(&cluster.servers[0], first);
    until_refused(&cluster.sidecars[0], first);
    cluster.agents_mut().for_each(Agent::kill);
    cluster.sidecars[0].roll_back(&former);
    cluster.sidecars[0].start();
    assert_eq!(status(&cluster.sidecars[0], kept), 200);
    assert_ne!(status(&cluster.sidecars[0], first), 200);

    // The previous release writes a file without a reserve.
    cluster.servers[0].start();
    cluster.servers[0].wait_for_http();
    register_db(&cluster, 81);
    let host = &mut cluster.sidecars[0];
    wait::until("the lookup", LIMIT, || wait::ensure(host.dns().ports("db.service.consul")? == [81], String::new));
    assert!(host.terminate().success());
    cluster.sidecars[0].upgrade();
    cluster.sidecars[0].start();
    cluster.settle();
    revoke(&cluster.servers[0], second);
    until_refused(&cluster.sidecars[0], second);
    restart_without_servers(&mut cluster);
    assert_eq!([kept, first, second].map(|token| status(&cluster.sidecars[0], token) == 200), [true, false, false]);
}
