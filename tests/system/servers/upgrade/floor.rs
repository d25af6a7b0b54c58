//! A cluster that the previous release holds below its own level: this release does not join it, but opens its data.

use std::{fs, path::Path};

use lictor_tests::{agent::Agent, cluster::Cluster, former, wait};
use serde_json::json;

use super::{HOLD, LIMIT, operate, upgrade, wait_for_status};

const REMEDY: &str = "the cluster has level 4, but this release needs level 5: run Lictor 0.5.0 on all servers, finish \
    that upgrade with `lictor operator upgrade finish`";

fn held_cluster(former: &Path, sidecars: usize) -> Cluster {
    let cluster = Cluster::init_with(former, 3, sidecars, |agent| {
        let agent = agent.of_program(former);
        if agent.name.starts_with("server") { agent.argument(format!("-hcl={HOLD}")) } else { agent }
    });
    wait_for_status(&cluster, &["Level: 4", "held"]);
    cluster.servers[0].http().put("/v1/kv/before", &json!(1)).unwrap();
    cluster
}

/// Runs this release's `validate` for a server, and returns all that it prints.
fn validate(cluster: &Cluster, server: &Agent) -> (bool, String) {
    let files = cluster.files().directory().join(server.address(0).ip().to_string());
    let mut command = cluster.files().admin(&["validate", "-data-dir"]);
    let output = command.arg(server.data_directory()).arg(files).output().unwrap();
    (output.status.success(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

#[test]
fn a_rolling_upgrade_is_refused_until_the_previous_one_is_finished() {
    let Some(former) = former::find() else { return };
    let mut cluster = held_cluster(&former, 1);
    let (is_valid, text) = validate(&cluster, &cluster.servers[2]);
    assert!(!is_valid && text.contains(REMEDY), "{text}");

    upgrade(&mut cluster.sidecars[0]);
    let sidecar = cluster.sidecars[0].http();
    wait::until("the sidecar stops the rollout", LIMIT, || {
        let answer = sidecar.get("/v1/lictor/ready?synced")?;
        wait::ensure(answer.status == 503 && answer.text().contains(REMEDY), || answer.text())
    });
    sidecar.put("/v1/agent/service/register", &json!({"Name": "web", "Port": 80})).unwrap();
    wait::until("the servers still learn of its services", LIMIT, || {
        let instances = cluster.servers[0].passing("web")?;
        wait::ensure(instances.len() == 1, || format!("{instances:?}"))
    });

    let server = &mut cluster.servers[2];
    upgrade(server);
    server.wait_for_log(REMEDY, LIMIT);
    assert_eq!(server.wait_for_end().code(), Some(1));
    server.roll_back(&former);
    server.start();
    wait_for_status(&cluster, &["Level: 4", "held"]);

    wait::until("the upgrade is finished", LIMIT, || operate(&cluster, "finish"));
    cluster.settle();
    let (is_valid, text) = validate(&cluster, &cluster.servers[2]);
    assert!(is_valid && !text.contains("level"), "{text}");
    upgrade(&mut cluster.servers[2]);
    cluster.settle();
    assert_eq!(cluster.sidecars[0].http().json("/v1/kv/before?raw"), Ok(json!(1)));
}

#[test]
fn a_server_that_cannot_keep_the_older_data_ends() {
    let Some(former) = former::find() else { return };
    let mut server = Agent::server("server", 1).of_program(&former).argument(format!("-hcl={HOLD}")).started();
    let archives = server.data_directory().join("before-upgrade");
    fs::write(&archives, "not a directory").unwrap();
    upgrade(&mut server);
    server.wait_for_log("cannot save the current state", LIMIT);
    assert_eq!(server.wait_for_end().code(), Some(1));

    fs::remove_file(&archives).unwrap();
    server.start();
    wait::until("a write", LIMIT, || server.http().put("/v1/kv/after", &json!(2)));
    assert!(archives.join("1.snap").exists());
}

#[test]
fn a_quorum_that_starts_from_the_data_raises_it_despite_the_hold() {
    let Some(former) = former::find() else { return };
    let mut cluster = held_cluster(&former, 0);
    cluster.kill_servers();
    let (is_valid, text) = validate(&cluster, &cluster.servers[0]);
    assert!(is_valid && text.contains(REMEDY), "{text}");

    for server in &mut cluster.servers[..2] {
        server.upgrade();
        server.start();
    }
    wait::until("a write", LIMIT, || cluster.servers[0].http().put("/v1/kv/after", &json!(2)));
    let status = operate(&cluster, "status").unwrap();
    assert!(status.contains("before-upgrade/1.snap"), "{status}");
    wait_for_status(&cluster, &["Level: 5", "server-3 (no answer)"]);

    // At the floor, the previous release may take part again.
    cluster.servers[2].start();
    cluster.settle();
    for (key, value) in [("before", 1), ("after", 2)] {
        assert_eq!(cluster.servers[2].http().json(&format!("/v1/kv/{key}?raw&stale")), Ok(json!(value)));
    }
}
