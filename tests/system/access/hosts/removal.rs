//! `hosts remove`, `force-leave -prune` and `invite -revoke` end what they say, and say what they do not end.

use std::time::Duration;

use lictor_tests::{cluster::Cluster, command::attempt, wait};
use serde_json::{Value, json};

use super::{ENDED, LIMIT, admin, invite, restore, save, secrets, valid, wait_for_status, wait_until_working};

fn assert_has(text: &str, parts: &[&str]) {
    assert!(parts.iter().all(|part| text.contains(part)), "{parts:?} in {text}");
}

#[test]
fn a_removed_host_returns_only_with_a_later_invitation() {
    let cluster = Cluster::init(1, 0);
    let [id, invitation] = invite(&cluster, &[]);
    let [named, _] = invite(&cluster, &["-node=web"]);
    let mut host = cluster.files().host("web", &invitation).started();
    // With a token that could also create the node.
    host.http().put("/v1/agent/service/register", &json!({"Name": "shop"})).unwrap();
    wait_until_working(&host);
    let tokens = valid(&cluster, &secrets(&host));
    assert_has(&admin(&cluster, &["hosts", "show", "web"]), &["alive", &id, &tokens[0], &tokens[1]]);
    let snapshot = save(&cluster);

    let report = admin(&cluster, &["hosts", "remove", "WEB"]);
    assert_has(&report, &[&tokens[0], &tokens[1], &named, "instance shop", &format!("-revoke={id}"), "gossip key"]);
    host.wait_for_log(ENDED, LIMIT);
    restore(&cluster, &snapshot);
    assert!(!host.ends_within(Duration::from_secs(8)), "{}", host.log());
    assert!(host.terminate().success());
    host.start();
    wait::until("it is refused again", LIMIT, || wait::ensure(host.log().matches(ENDED).count() == 2, || host.log()));

    assert_eq!(valid(&cluster, &secrets(&host)).len(), 0);
    assert_eq!(cluster.servers[0].http().json("/v1/catalog/node/web").unwrap(), Value::Null);
    assert_eq!(admin(&cluster, &["hosts", "list"]), "");
    assert_has(&admin(&cluster, &["hosts", "list", "-all"]), &["web", "removed"]);
    assert_has(&admin(&cluster, &["hosts", "remove", "web"]), &["already"]);
    assert_has(
        &attempt(&mut cluster.files().admin(&["hosts", "remove", "server-1"])).unwrap_err(),
        &["no issued tokens"],
    );

    host.terminate();
    host.change_flag("-invitation", &invite(&cluster, &[])[1]);
    host.start();
    wait_until_working(&host);
}

#[test]
fn a_host_that_is_removed_right_after_a_power_loss_leaves_no_trace() {
    let mut cluster = Cluster::init(1, 2);
    cluster.sidecars[0].kill();
    cluster.sidecars[1].http().require("DELETE", "/v1/lictor/hosts/sidecar-1", b"").unwrap();
    assert_eq!(valid(&cluster, &secrets(&cluster.sidecars[0])).len(), 0);
    wait::until("it is no member", LIMIT, || {
        let members = admin(&cluster, &["members"]);
        wait::ensure(!members.contains("sidecar-1"), || members)
    });
    wait_for_status(&cluster, "sidecar-1", None);
}

#[test]
fn pruning_ends_the_tokens_of_a_host_or_says_that_they_stay() {
    let mut cluster = Cluster::init(1, 2);
    let mut host = cluster.sidecars.remove(0);
    let other = &cluster.sidecars[0];
    let refusal = attempt(&mut cluster.files().admin(&["force-leave", "-prune", "sidecar-1"])).unwrap_err();
    assert_has(&refusal, &["still counts as alive", "lictor hosts remove sidecar-1"]);

    let secret = "00000000-0000-4000-8000-000000000076";
    other.http().put("/v1/acl/policy", &json!({"Name": "operator", "Rules": r#"operator = "write""#})).unwrap();
    other.http().put("/v1/acl/token", &json!({"SecretID": secret, "Policies": [{"Name": "operator"}]})).unwrap();
    host.terminate();
    wait_for_status(&cluster, "sidecar-1", None);
    let output = other.command(&["force-leave", "-prune", "-token", secret, "sidecar-1"]);
    assert!(output.status.success(), "{output:?}");
    assert_has(&String::from_utf8_lossy(&output.stderr), &["tokens stay valid"]);
    assert_eq!(valid(&cluster, &secrets(&host)).len(), 2);

    wait::until("it is pruned", LIMIT, || other.http().require("PUT", "/v1/agent/force-leave/sidecar-1?prune", b""));
    assert_eq!(valid(&cluster, &secrets(&host)).len(), 0);
}

#[test]
fn an_invitation_outlasts_a_note_and_names_its_hosts_when_it_is_revoked() {
    let cluster = Cluster::init(1, 1);
    let [id, invitation] = invite(&cluster, &["-description=web & shop"]);
    assert_has(&admin(&cluster, &["invite", "-list"]), &["web & shop"]);
    admin(&cluster, &["acl", "token", "update", "-accessor-id", &id, "-description=keep it"]);
    let mut spare = cluster.files().host("spare", &invitation).started();
    wait_until_working(&spare);
    spare.terminate();
    wait_for_status(&cluster, "spare", None);

    for arguments in [&["invite", "-revoke", &id][..], &["hosts", "list", "-invitation", &id]] {
        let report = admin(&cluster, arguments);
        assert!(
            report.contains("spare  absent") && report.contains(" 127.") && !report.contains("sidecar-1"),
            "{report}"
        );
    }
}
