//! Names that are used again, and the end of a host's tokens.

use std::time::Duration;

use lictor_tests::{agent::Agent, binary, cluster::Cluster, wait};
use serde_json::json;

use super::{ENDED, LIMIT, admin, invite, secrets, valid, wait_for_refusal, wait_for_status, wait_until_working};

#[test]
fn a_new_host_gets_the_name_of_a_failed_one_but_neither_its_tokens_nor_its_services() {
    let mut cluster = Cluster::init(1, 1);
    cluster.sidecars[0].http().put("/v1/agent/service/register", &json!({"Name": "former"})).unwrap();
    cluster.settle();
    cluster.sidecars[0].kill();
    wait_for_status(&cluster, "sidecar-1", Some("critical"));

    let mut successor = cluster.files().invite("sidecar-1").started();
    wait_until_working(&successor);
    assert_eq!(valid(&cluster, &secrets(&cluster.sidecars[0])).len(), 0);
    assert_eq!(successor.http().json("/v1/catalog/service/former").unwrap(), json!([]));

    // The former host has a valid invitation, and returns during a reboot of its successor.
    successor.terminate();
    wait_for_status(&cluster, "sidecar-1", None);
    cluster.sidecars[0].start();
    cluster.sidecars[0].wait_for_log(ENDED, LIMIT);
    successor.start();
    wait_until_working(&successor);
}

#[test]
fn of_hosts_that_start_together_with_one_name_one_is_admitted() {
    let cluster = Cluster::init(1, 0);
    let [_, invitation] = invite(&cluster, &[]);
    let mut hosts = Vec::from(["web", "web", "WEB"].map(|name| cluster.files().host(name, &invitation)));
    hosts.iter_mut().for_each(Agent::start);

    while hosts.len() > 1 {
        let refused = wait::until("a host exits", LIMIT, || {
            hosts.iter_mut().position(|host| host.ends_within(Duration::from_millis(50))).ok_or("all run".to_owned())
        });
        assert!(wait_for_refusal(&mut hosts.remove(refused)).contains("exists (choose another name"));
    }
    wait_until_working(&hosts[0]);
    assert_eq!(valid(&cluster, &secrets(&hosts[0])).len(), 2);
}

#[test]
fn an_external_node_ends_the_tokens_of_the_host_that_had_its_name() {
    let mut cluster = Cluster::init(1, 1);
    cluster.sidecars[0].terminate();
    wait_for_status(&cluster, "sidecar-1", None);
    admin(&cluster, &["services", "register", "-external", "-node=SIDECAR-1", "-name=db", "-address=192.0.2.5"]);
    assert_eq!(valid(&cluster, &secrets(&cluster.sidecars[0])).len(), 0);

    for (node, warning) in [("-node=sidecar-1", "will remove its services"), ("-node=server-1", "is a server")] {
        let output = cluster.files().admin(&["invite", node]).output().unwrap();
        assert!(output.status.success() && String::from_utf8_lossy(&output.stderr).contains(warning), "{output:?}");
    }
    let mut impostor = cluster.files().host("server-1", &invite(&cluster, &["-node=server-1"])[1]);
    impostor.start();
    assert!(wait_for_refusal(&mut impostor).contains("is a server"));
}

#[test]
fn the_tokens_of_a_host_that_stays_away_end() {
    let setting = r#"-hcl=auto_config { forget_hosts_after = "10s" }"#;
    let mut cluster = Cluster::init_with(&binary::path("lictor"), 1, 2, |agent| agent.argument(setting));
    cluster.sidecars[0].terminate();
    wait_for_status(&cluster, "sidecar-1", None);
    wait::until("its tokens end", LIMIT, || {
        let left = valid(&cluster, &secrets(&cluster.sidecars[0]));
        wait::ensure(left.is_empty(), || format!("{left:?}"))
    });
    assert_eq!(valid(&cluster, &secrets(&cluster.sidecars[1])).len(), 2);
}
