//! The chart, and the commands that its Jobs and its manual use.

use std::{fs, path::Path};

use lictor_tests::{
    binary, child,
    command::{attempt, succeeded},
    former, installed,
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
    if has_node_programs() {
        on_a_node(tempfile::tempdir().unwrap().path(), "scenario.py");
    }
}

#[tier(release)]
#[test]
fn the_previous_chart_is_upgraded_and_recovered_on_a_real_node() {
    let Some(program) = former::find().filter(|_| has_node_programs()) else { return };
    let files = tempfile::tempdir().unwrap();
    let directory = files.path().join("former");
    fs::create_dir(&directory).unwrap();
    fs::copy(program, directory.join("lictor")).unwrap();

    let archive = directory.join("chart.tar");
    let tree = format!("{}:examples/deploy/helm/lictor", former::COMMIT);
    let mut git = child::command("git");
    succeeded(git.current_dir(source::root()).args(["archive", "--prefix=chart/", &tree, "--output"]).arg(&archive));
    succeeded(child::command("tar").current_dir(&directory).arg("-xf").arg(&archive));

    on_a_node(files.path(), "recovery.py");
    on_a_node(files.path(), "new_cluster.py");
}

fn has_node_programs() -> bool {
    let mut programs = PROGRAMS.into_iter().chain(["kubelet", "containerd", "coredns"]);
    programs.all(|program| installed::find_or(program, "see docs/testing.md").is_some())
}

/// Runs a script in a new Kubernetes cluster.
fn on_a_node(files: &Path, script: &str) {
    let mut command = child::command(source::root().join("tests/kubernetes/on-a-node"));
    command.arg(format!("--files={}", files.display())).arg(binary::optimized("release", "lictor"));
    succeeded(command.args(["python3", "-u", &format!("test/{script}")]));
}

/// The default values are applied at every start of a control plane.
pub fn other_values_are_accepted(Setup { kubernetes, .. }: &Setup) {
    let dry_run = ["--dry-run=server"];
    let external =
        "--set=externalServers.address=https://lictor.example.com:8501,sync.cluster=prod,sidecar.enabled=true";
    kubernetes.apply_chart(
        "shop",
        &["--set=sidecar.enabled=true,server.replicas=5,sync.trustedNamespaces={*}"],
        &dry_run,
    );
    kubernetes.apply_chart("shop", &[external], &dry_run);
    let further = format!("--values={}", source::root().join("tests/kubernetes/config/further-values.yaml").display());
    kubernetes.apply_chart("shop", &[&further], &dry_run);
    a_parent_chart_switches_the_chart_on_and_off();
}

fn a_parent_chart_switches_the_chart_on_and_off() {
    let parent = tempfile::tempdir().unwrap();
    let dependency = json!({"name": "lictor", "version": env!("CARGO_PKG_VERSION"), "condition": "lictor.enabled"});
    let description = json!({"apiVersion": "v2", "name": "shop", "version": "1.0.0", "dependencies": [dependency]});
    fs::write(parent.path().join("Chart.yaml"), description.to_string()).unwrap();
    fs::create_dir(parent.path().join("charts")).unwrap();
    succeeded(child::command("cp").arg("-r").arg(chart()).arg(parent.path().join("charts")));

    for (is_enabled, monitors) in [(true, 1), (false, 0)] {
        let metrics = "lictor.metrics.enabled=true,lictor.metrics.podMonitor.enabled=true";
        let values = format!("--set=lictor.enabled={is_enabled},{metrics},global.team=shop");
        let rendered = succeeded(child::command("helm").args(["template", "shop", &values]).arg(parent.path()));
        assert_eq!(rendered.contains("name: shop-lictor-server"), is_enabled);
        assert_eq!(rendered.matches("kind: PodMonitor").count(), monitors);
    }
}

pub fn a_secret_is_replaced_only_on_request(Setup { kubernetes, lictor }: &Setup) {
    const SECRET: &str = "/api/v1/namespaces/shop/secrets/keys";

    let directory = tempfile::tempdir().unwrap();
    let store = |content: &[u8], user: &str, flags: &[&str]| {
        fs::write(directory.path().join("key"), content).unwrap();
        let mut command = lictor.files().admin(&["kubernetes", "secret", "-namespace=shop", "-from"]);
        command.arg(directory.path()).env("KUBECONFIG", kubernetes.path(&format!("{user}.kubeconfig")));
        attempt(command.args(flags).arg("keys"))
    };
    let stored = || kubernetes.send("GET", SECRET, &json!({}))["data"].take();

    assert!(store(b"1", "sync", &[]).unwrap_err().contains("status 403: secrets is forbidden"));
    assert_eq!(store(b"\xff", "admin", &[]).unwrap(), "The Secret shop/keys was created");
    assert_eq!(store(b"2", "admin", &[]).unwrap(), "The Secret shop/keys exists, and was kept");
    assert_eq!(stored(), json!({"key": "/w=="}));
    assert_eq!(store(b"3", "admin", &["-replace"]).unwrap(), "The Secret shop/keys was replaced");
    assert_eq!(stored(), json!({"key": "Mw=="}));

    let further = json!({"metadata": {"labels": {"backup": "yes"}}, "data": {"other": "MA=="}});
    kubernetes.send("PATCH", SECRET, &further);
    assert_eq!(store(b"4", "admin", &["-update"]).unwrap(), "The Secret shop/keys was updated");
    assert_eq!(stored(), json!({"key": "NA==", "other": "MA=="}));
    assert_eq!(kubernetes.send("GET", SECRET, &json!({}))["metadata"]["labels"]["backup"], "yes");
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
