//! Names and images that are used again, and the end of a host's tokens.

use std::fs;

use lictor_tests::{binary, child, cluster::Cluster, command::succeeded, doctor, wait};
use serde_json::json;

use super::{LIMIT, admin, secrets, valid, wait_until_working};

fn wait_for_status(cluster: &Cluster, node: &str, expected: Option<&str>) {
    wait::until(&format!("{node} is {expected:?}"), LIMIT, || {
        let status = cluster.servers[0].check_status(node, "serfHealth")?;
        wait::ensure(status.as_deref() == expected, || format!("{status:?}"))
    });
}

#[test]
fn a_new_host_gets_the_name_of_a_failed_one_but_neither_its_tokens_nor_its_services() {
    let mut cluster = Cluster::init(1, 1);
    cluster.sidecars[0].http().put("/v1/agent/service/register", &json!({"Name": "former"})).unwrap();
    cluster.settle();
    cluster.sidecars[0].kill();
    wait_for_status(&cluster, "sidecar-1", Some("critical"));

    let successor = cluster.files().invite("sidecar-1").started();
    wait_until_working(&successor);
    assert_eq!(valid(&cluster, &secrets(&cluster.sidecars[0])).len(), 0);
    assert_eq!(successor.http().json("/v1/catalog/service/former").unwrap(), json!([]));
}

#[test]
fn a_copied_data_directory_with_a_new_name_is_a_new_node() {
    let mut cluster = Cluster::init(1, 1);
    cluster.sidecars[0].kill();
    let copy = cluster.files().invite("copy");
    succeeded(child::command("cp").arg("-aT").args([cluster.sidecars[0].data_directory(), copy.data_directory()]));
    let copy = copy.started();

    cluster.sidecars[0].start();
    wait_until_working(&copy);
    wait_until_working(&cluster.sidecars[0]);
}

#[test]
fn a_copy_with_the_name_of_a_running_host_is_reported_and_takes_nothing_from_it() {
    let cluster = Cluster::init(1, 1);
    let original = &cluster.sidecars[0];
    let mut copy = cluster.files().invite("sidecar-1");
    fs::create_dir_all(copy.data_directory()).unwrap();
    for file in ["enrollment.json", "node-id"] {
        fs::copy(original.data_directory().join(file), copy.data_directory().join(file)).unwrap();
    }
    copy.start();

    doctor::wait_for(&cluster.servers[0], &[("warning duplicate server-1", &copy.address(0).ip().to_string())]);
    assert_eq!(valid(&cluster, &secrets(original)).len(), 2);
    wait_until_working(original);
}

#[test]
fn pruning_a_host_ends_its_tokens_and_leaving_does_not() {
    let mut cluster = Cluster::init(1, 1);
    let issued = secrets(&cluster.sidecars[0]);
    admin(&cluster, &["force-leave", "-prune", "sidecar-1"]);
    cluster.sidecars[0].terminate();
    wait::until("it has left", LIMIT, || {
        let members = admin(&cluster, &["members"]);
        wait::ensure(members.contains("left"), || members)
    });
    assert_eq!(valid(&cluster, &issued).len(), 2);

    admin(&cluster, &["force-leave", "-prune", "sidecar-1"]);
    assert_eq!(valid(&cluster, &issued).len(), 0);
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
