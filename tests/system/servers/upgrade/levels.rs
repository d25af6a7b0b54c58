//! The rise of a cluster's level: its archive, its interruption, and the refusal of older programs afterwards.

use std::{fs, path::Path};

use lictor_tests::{agent::Agent, binary, child, cluster::Cluster, command::succeeded, doctor, former, wait};
use serde_json::json;

use super::{HOLD, LIMIT, operate, upgrade, wait_for_status};

const TOO_OLD: &str = "too old for its cluster, which needs level 6 (Lictor 0.6.0)";

fn copy(from: &Path, to: &Path) {
    succeeded(child::command("cp").arg("--archive").args([from, to]));
}

#[test]
fn the_level_rises_after_the_last_server_and_then_refuses_the_older_program() {
    let Some(former) = former::find() else { return };
    let mut cluster = Cluster::init_with(&former, 3, 0, |agent| agent.of_program(&former));
    let data = cluster.servers[2].data_directory();
    let [old_disk, new_disk] = ["old", "new"].map(|name| data.with_file_name(name));
    for server in 0..2 {
        upgrade(&mut cluster.servers[server]);
        cluster.settle();
    }
    cluster.servers[2].kill();
    copy(&data, &old_disk);
    wait_for_status(&cluster, &["Level: 5", "waits for server-3 (no answer)", "no server has upgrade.hold"]);
    cluster.servers[2].upgrade();
    cluster.servers[2].start();
    wait_for_status(&cluster, &["Level: 6", "complete", "not possible"]);

    let server = &mut cluster.servers[2];
    server.kill();
    copy(&data, &new_disk);
    server.roll_back(&former);
    server.start();
    server.wait_for_log("start the later release of Lictor again", LIMIT);
    assert_eq!(server.wait_for_end().code(), Some(1));
    succeeded(child::command("diff").arg("--recursive").args([&data, &new_disk]));

    fs::remove_dir_all(&data).unwrap();
    copy(&old_disk, &data);
    server.start();
    server.wait_for_log(TOO_OLD, LIMIT);
    doctor::wait_for(&cluster.servers[0], &[("error server server-3", "do not follow")]);

    upgrade(&mut cluster.servers[2]);
    cluster.settle();
    assert!(fs::read_to_string(data.join("server.json")).unwrap().contains(r#""level": 6"#));
}

#[test]
fn a_new_cluster_has_its_level_at_once_and_adds_no_older_server() {
    let Some(former) = former::find() else { return };
    let server = Agent::server("new", 1).started();
    let status = || server.http().json("/v1/lictor/upgrade").unwrap();
    assert_eq!([&status()["Level"], &status()["Snapshot"]], [&json!(6), &json!(null)]);

    let mut old = Agent::server("old", 3).of_program(&former).joining([&server.ports]);
    old.start();
    server.wait_for_log(TOO_OLD, LIMIT);
    assert_eq!(status()["Agents"][1]["Role"], "not-admitted");
    doctor::wait_for(&server, &[("warning upgrade old", "too old")]);
    assert!(!server.log().contains("another cluster"), "{}", server.log());

    upgrade(&mut old);
    wait::until("the server is added", LIMIT, || {
        wait::ensure(status()["Agents"][1]["Level"] == 6, || status().to_string())
    });
}

#[test]
fn the_level_rises_only_with_an_archive_that_the_older_program_can_restore() {
    let Some(former) = former::find() else { return };
    let mut cluster = Cluster::init_with(&former, 1, 0, |agent| agent.of_program(&former));
    cluster.servers[0].http().put("/v1/kv/before", &json!(1)).unwrap();
    let archives = cluster.servers[0].data_directory().join("before-upgrade");
    fs::write(&archives, "not a directory").unwrap();
    upgrade(&mut cluster.servers[0]);
    doctor::wait_for(&cluster.servers[0], &[("warning upgrade", "cannot save the current state")]);
    assert!(operate(&cluster, "finish").unwrap_err().contains("nothing was changed"));
    wait_for_status(&cluster, &["Level: 5", "Going back: possible"]);

    fs::remove_file(&archives).unwrap();
    let archive = archives.join("1.snap");
    assert!(operate(&cluster, "finish").unwrap().contains(archive.to_str().unwrap()));

    let later = archives.join("later.snap");
    succeeded(cluster.files().admin(&["snapshot", "save"]).arg(&later));
    for snapshot in [archive, later] {
        let rebuilt = Agent::dev("rebuilt").of_program(&former).started();
        rebuilt.http().require("PUT", "/v1/snapshot", &fs::read(snapshot).unwrap()).unwrap();
        assert_eq!(rebuilt.http().json("/v1/kv/before?raw"), Ok(json!(1)));
    }
}

#[test]
fn a_finish_without_one_server_leaves_nothing() {
    let mut cluster = Cluster::init_with(&binary::path("lictor"), 3, 0, |agent| {
        if agent.name == "server-3" { agent } else { agent.argument(format!("-hcl={HOLD}")) }
    });
    wait_for_status(&cluster, &["Level: 5", "held", "some servers lack upgrade.hold"]);
    let leader = cluster.leader();
    let follower = if leader == 2 { 1 } else { 2 };
    cluster.servers[follower].kill();

    let refusal = operate(&cluster, "finish").unwrap_err();
    assert!(refusal.contains(&cluster.servers[follower].name), "{refusal}");
    assert!(!cluster.servers[leader].data_directory().join("before-upgrade/1.snap").exists());
    wait_for_status(&cluster, &["Level: 5", "Going back: possible"]);
}

#[cfg(debug_assertions)]
#[test]
fn an_interrupted_rise_is_completed_despite_the_hold() {
    let mut cluster = Cluster::init_with(&binary::path("lictor"), 1, 0, |mut agent| {
        // The first rise is that to the level of the previous release.
        agent.set_environment(&[("LICTOR_FAIL_POINT", "level-stored:1".into())]);
        agent.argument(format!("-hcl={HOLD}"))
    });
    wait_for_status(&cluster, &["Level: 5", "held"]);
    operate(&cluster, "finish").unwrap_err();

    let server = &mut cluster.servers[0];
    assert!(!server.wait_for_end().success());
    server.set_environment(&[]);
    server.start();
    wait_for_status(&cluster, &["Level: 6", "complete"]);
}
