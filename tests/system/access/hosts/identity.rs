//! Rows of the catalog do not decide who a host is, and a host knows when it has ended.

use std::fs;

use lictor_tests::{agent::Agent, cluster::Cluster, doctor, wait};
use serde_json::json;

use super::{ENDED, LIMIT, admin, finds, invite, secrets, stored, valid, wait_for_status, wait_until_working};

const NODE_TOKEN: &str = "00000000-0000-4000-8000-000000000096";

fn create_node_token(cluster: &Cluster, node: &str) -> String {
    admin(cluster, &["acl", "token", "create", "-secret", NODE_TOKEN, &format!("-node-identity={node}:dc1")]);
    format!(r#"-hcl=acl {{ tokens {{ agent = "{NODE_TOKEN}" }} }}"#)
}

fn wait_until_unready(host: &Agent, reason: &str) {
    wait::until("the host is not ready", LIMIT, || {
        let answer = host.http().send("GET", "/v1/lictor/ready", &[], b"")?;
        wait::ensure(answer.status == 503 && answer.text().contains(reason), || answer.text())
    });
}

fn assert_dns_fails(host: &Agent) {
    let result = finds(host, "consul.service.consul");
    assert!(result.as_ref().is_err_and(|error| error.contains("Server Failure")), "{result:?}");
}

#[test]
fn a_deployment_during_a_reboot_ends_no_host() {
    let mut cluster = Cluster::init(1, 1);
    cluster.sidecars[0].terminate();
    wait_for_status(&cluster, "sidecar-1", None);
    let deployment = json!({"Node": "sidecar-1", "Address": "sidecar-1.example", "Service": {"Service": "metrics"}});
    cluster.servers[0].http().put("/v1/catalog/register", &deployment).unwrap();
    doctor::wait_for(&cluster.servers[0], &[("warning host", "sidecar-1.example")]);

    cluster.sidecars[0].start();
    wait_until_working(&cluster.sidecars[0]);
    doctor::wait_for_none(&cluster.servers[0], "warning host");
}

#[test]
fn a_host_with_a_token_of_the_operator_keeps_its_identity_until_it_is_removed() {
    let cluster = Cluster::init(1, 0);
    let mut host = cluster.files().invite("web").argument(create_node_token(&cluster, "web")).started();
    wait_until_working(&host);
    host.terminate();
    wait_for_status(&cluster, "web", None);

    let new_id = "0c0ffee0-2222-4333-8444-555555555555";
    let host = host.argument(format!("-node-id={new_id}")).started();
    wait_until_working(&host);
    assert_eq!(valid(&cluster, &secrets(&host)).len(), 2);
    assert!(admin(&cluster, &["hosts", "show", "web"]).contains(new_id));

    admin(&cluster, &["hosts", "remove", "web"]);
    host.wait_for_log(ENDED, LIMIT);
}

#[test]
fn a_token_for_its_node_gets_no_certificate_in_the_name_of_a_host() {
    let mut cluster = Cluster::init(1, 1);
    let token = create_node_token(&cluster, "sidecar-1");
    cluster.sidecars[0].terminate();
    let server = &cluster.servers[0];
    let mut other = Agent::sidecar("sidecar-1")
        .argument(token)
        .argument("-hcl=auto_encrypt { tls = true }")
        .joining_at([server.address(server.ports.serf_lan)]);
    // It asks the servers at its own number of that port.
    other.change_flag("-server-port", &server.ports.server.to_string());
    other.start();
    other.wait_for_log("only the invited host", LIMIT);

    admin(&cluster, &["force-leave", "-prune", "sidecar-1"]);
    other.wait_for_log("the servers have issued this node's certificate", LIMIT);
}

#[test]
fn a_removed_host_says_so_also_after_a_reboot_without_servers() {
    let mut cluster = Cluster::init(1, 2);
    admin(&cluster, &["hosts", "remove", "sidecar-1"]);
    cluster.sidecars[0].wait_for_log(ENDED, LIMIT);

    for is_rebooted in [false, true] {
        if is_rebooted {
            cluster.kill_servers();
            cluster.sidecars[0].terminate();
            cluster.sidecars[0].start();
        }
        let host = &cluster.sidecars[0];
        wait_until_unready(host, "removed or replaced");
        assert_dns_fails(host);
        let why = String::from_utf8(host.command(&["why", "consul"]).stderr).unwrap();
        assert!(why.contains("was removed") && why.contains("lictor invite"), "{why}");
    }
    let members = cluster.sidecars[1].http().json("/v1/agent/members").unwrap();
    assert!(!members.as_array().unwrap().iter().any(|member| member["Name"] == "sidecar-1" && member["Status"] == 1));
}

#[test]
fn a_removed_host_with_a_new_invitation_waits_for_the_servers() {
    let mut cluster = Cluster::init(1, 1);
    admin(&cluster, &["hosts", "remove", "sidecar-1"]);
    cluster.sidecars[0].wait_for_log(ENDED, LIMIT);
    let [_, invitation] = invite(&cluster, &["-node=sidecar-1"]);
    cluster.kill_servers();

    let host = &mut cluster.sidecars[0];
    host.terminate();
    host.change_flag("-invitation", &invitation);
    host.start();
    host.wait_for_log("waiting for a certificate", LIMIT);
    cluster.servers[0].start();
    wait_until_working(host);
}

#[test]
fn a_host_without_its_credentials_denies_no_name_and_is_not_ready() {
    let mut cluster = Cluster::init(1, 1);
    let dns_token = valid(&cluster, &secrets(&cluster.sidecars[0])).remove(1);
    admin(&cluster, &["acl", "token", "delete", "-accessor-id", &dns_token]);
    let host = &mut cluster.sidecars[0];
    wait_until_unready(host, "permissions of lookups");
    assert_dns_fails(host);

    host.terminate();
    fs::write(host.data_directory().join("enrollment.json"), &stored(host).to_string()[..100]).unwrap();
    host.remove_flag("-invitation");
    host.start();
    wait_until_unready(host, "enrollment.json is damaged");
}
