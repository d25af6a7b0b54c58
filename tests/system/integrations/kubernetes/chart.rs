//! The chart, and the commands that its Jobs and its manual use.

use std::fs;

use lictor_tests::{
    binary, child,
    command::{attempt, succeeded},
    installed,
    kubernetes::{CHART_NAMESPACE, PROGRAMS, chart},
    source, tier,
};
use serde_json::{Value, json};

use super::Setup;

#[tier(quick)]
#[test]
fn the_chart_has_the_version_of_the_program() {
    let description = fs::read_to_string(chart().join("Chart.yaml")).unwrap().replace('"', "");
    for key in ["version", "appVersion"] {
        let expected = format!("{key}: {}", env!("CARGO_PKG_VERSION"));
        assert!(description.lines().any(|line| line == expected), "Chart.yaml needs the line {expected:?}");
    }
}

#[tier(release)]
#[test]
fn the_chart_is_operated_on_a_real_node() {
    let mut programs = PROGRAMS.into_iter().chain(["kubelet", "containerd", "coredns"]);
    if programs.all(|program| installed::find_or(program, "see docs/testing.md").is_some()) {
        let script = source::root().join("tests/kubernetes/on-a-node");
        succeeded(child::command(script).arg(binary::optimized("release", "lictor")));
    }
}

/// The default values are applied at every start of a control plane.
pub fn other_values_are_accepted(Setup { kubernetes, .. }: &Setup) {
    let dry_run = ["--dry-run=server"];
    let external =
        "--set=externalServers.address=https://lictor.example.com:8501,sync.cluster=prod,sidecar.enabled=true";
    kubernetes.apply_chart("shop", &["--set=sidecar.enabled=true,server.replicas=5"], &dry_run);
    kubernetes.apply_chart("shop", &[external], &dry_run);
}

pub fn a_secret_is_replaced_only_on_request(Setup { kubernetes, lictor }: &Setup) {
    let directory = tempfile::tempdir().unwrap();
    let store = |content: &[u8], user: &str, flags: &[&str]| {
        fs::write(directory.path().join("key"), content).unwrap();
        let mut command = lictor.files().admin(&["kubernetes", "secret", "-namespace=shop", "-from"]);
        command.arg(directory.path()).env("KUBECONFIG", kubernetes.path(&format!("{user}.kubeconfig")));
        attempt(command.args(flags).arg("keys"))
    };
    let stored = || kubernetes.send("GET", "/api/v1/namespaces/shop/secrets/keys", &json!({}))["data"].take();

    assert!(store(b"1", "sync", &[]).unwrap_err().contains("status 403: secrets is forbidden"));
    assert_eq!(store(b"\xff", "admin", &[]).unwrap(), "The Secret shop/keys was created");
    assert_eq!(store(b"2", "admin", &[]).unwrap(), "The Secret shop/keys exists, and was kept");
    assert_eq!(stored(), json!({"key": "/w=="}));
    assert_eq!(store(b"3", "admin", &["-replace"]).unwrap(), "The Secret shop/keys was replaced");
    assert_eq!(stored(), json!({"key": "Mw=="}));
}

pub fn a_service_account_logs_in(setup: &Setup) {
    let Setup { kubernetes, lictor } = setup;
    let run = |line: &str| succeeded(&mut lictor.files().admin(&line.split(' ').collect::<Vec<_>>()));
    let accounts = format!("/api/v1/namespaces/{CHART_NAMESPACE}/serviceaccounts");
    kubernetes.send("POST", &accounts, &json!({"metadata": {"name": "web"}}));
    let binding = json!({
        "metadata": {"name": "reviewer"},
        "roleRef": {"kind": "ClusterRole", "name": "cluster-admin"},
        "subjects": [{"kind": "ServiceAccount", "name": "web", "namespace": CHART_NAMESPACE}],
    });
    kubernetes.send("POST", "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings", &binding);
    let issued = kubernetes.send("POST", &format!("{accounts}/web/token"), &json!({}));
    let jwt = issued["status"]["token"].as_str().unwrap();

    let address = fs::read_to_string(kubernetes.path("address")).unwrap().trim().replace(' ', ":");
    let credentials =
        format!("-kubernetes-ca-cert=@{} -kubernetes-service-account-jwt={jwt}", kubernetes.path("ca.crt").display());
    run(&format!(
        "acl auth-method create -name=pods -type=kubernetes -kubernetes-host=https://127.0.0.1:1 {credentials}"
    ));
    run(&format!("acl auth-method update -name=pods -kubernetes-host=https://{address}"));
    run("acl binding-rule create -method=pods -bind-type=service -bind-name=${serviceaccount.name}");

    let login = json!({"AuthMethod": "pods", "BearerToken": jwt}).to_string();
    let response = setup.host().http().showing(None).require("POST", "/v1/acl/login", login.as_bytes()).unwrap();
    assert_eq!(serde_json::from_slice::<Value>(&response.body).unwrap()["ServiceIdentities"][0]["ServiceName"], "web");
}
