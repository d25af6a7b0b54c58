//! A real control plane of Kubernetes without nodes, and `lictor kubernetes sync` with only the chart's permissions.

use std::{fs, path::PathBuf, process::Command, time::Duration};

use rustix::process::Signal;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::{
    agent::Agent, child, cluster::Cluster, command::succeeded, http, installed, ports, process::Process, source, wait,
};

pub const PROGRAMS: [&str; 5] = ["etcd", "kube-apiserver", "kube-controller-manager", "kubectl", "helm"];
/// Has the chart, and enforces the Pod Security level `restricted`.
pub const CHART_NAMESPACE: &str = "lictor";
pub const SERVICES: &str = "/api/v1/namespaces/shop/services";
pub const SLICES: &str = "/apis/discovery.k8s.io/v1/namespaces/shop/endpointslices";
const START_LIMIT: Duration = Duration::from_secs(120);

pub fn chart() -> PathBuf {
    source::root().join("examples/deploy/helm/lictor")
}

pub struct ControlPlane {
    api_server: Option<Process>,
    others: Vec<Process>,
    /// Goes through `kubectl proxy`, as the administrator.
    api: http::Client,
    directory: TempDir,
}

impl ControlPlane {
    /// Starts etcd and the API server, with the chart's objects and the namespace `shop`. `None` if a program is missing.
    pub fn start() -> Option<Self> {
        for program in PROGRAMS {
            installed::find_or(program, "`test_tools` in .ci/tools.sh installs it")?;
        }
        let directory = TempDir::new().unwrap_or_else(|error| panic!("a temporary directory: {error}"));
        let proxy_port = ports::free();
        let api = http::Client::new(proxy_port).with_time_out(START_LIMIT);
        let mut plane = Self { api_server: None, others: Vec::new(), api, directory };

        succeeded(plane.script("prepare").args([&ports::free_address().to_string(), "6443"]));
        plane.others.push(plane.spawn("etcd", &mut plane.script("etcd")));
        plane.others.push(plane.spawn("proxy", plane.tool("kubectl").args(["proxy", &format!("--port={proxy_port}")])));
        plane.start_api_server(&[]);

        let labels = json!({"pod-security.kubernetes.io/enforce": "restricted", "pod-security.kubernetes.io/warn": "restricted"});
        plane.send("POST", "/api/v1/namespaces", &json!({"metadata": {"name": CHART_NAMESPACE, "labels": labels}}));
        plane.send("POST", "/api/v1/namespaces", &json!({"metadata": {"name": "shop"}}));
        plane.apply_chart(CHART_NAMESPACE, &[], &[]);

        let token = succeeded(plane.tool("kubectl").args(["create", "token", "lictor-sync", "-n", CHART_NAMESPACE]));
        plane.write("sync.kubeconfig", &plane.read("admin.kubeconfig").replace(&plane.read("admin.token"), &token));
        Some(plane)
    }

    /// Renders the chart, and fails if the API server refuses an object or warns about one.
    pub fn apply_chart(&self, namespace: &str, helm_flags: &[&str], kubectl_flags: &[&str]) {
        let rendered =
            succeeded(self.tool("helm").args(["template", "lictor", "-n", namespace]).arg(chart()).args(helm_flags));
        let file = self.write("chart.yaml", &rendered);
        succeeded(
            self.tool("kubectl")
                .args(["apply", "--warnings-as-errors", "-n", namespace, "-f"])
                .arg(file)
                .args(kubectl_flags),
        );
    }

    /// Starts the controller that derives EndpointSlices from Pods.
    pub fn start_controller_manager(&mut self) {
        let mut command = self.script("controller-manager");
        self.others.push(self.spawn("controller-manager", command.arg("--controllers=endpointslice-controller")));
    }

    pub fn start_api_server(&mut self, flags: &[&str]) {
        let mut command = self.script("api-server");
        // Without the plugin, a pod needs no service account.
        command.arg("--disable-admission-plugins=ServiceAccount").args(flags);
        self.api_server = Some(self.spawn("api-server", &mut command));
        wait::until("the API server is ready", START_LIMIT, || self.api.require("GET", "/readyz", b""));
    }

    pub fn kill_api_server(&mut self) {
        self.api_server.take().expect("the API server runs").kill();
    }

    pub fn signal_api_server(&mut self, signal: Signal) {
        self.api_server.as_mut().expect("the API server runs").signal(signal);
    }

    /// Sends a request that must succeed. `PATCH` merges.
    pub fn send(&self, method: &str, path: &str, body: &Value) -> Value {
        let content_type = if method == "PATCH" { "application/merge-patch+json" } else { "application/json" };
        let response = self.api.send(method, path, &[("Content-Type", content_type)], body.to_string().as_bytes());
        let response = response.unwrap_or_else(|error| panic!("{method} {path}: {error}"));
        assert!(response.status < 300, "{method} {path}: {}", response.text());
        serde_json::from_slice(&response.body).unwrap_or_else(|error| panic!("{method} {path}: {error}"))
    }

    /// Creates a Service in `shop` whose slices the caller writes.
    pub fn add_service(&self, name: &str) {
        let spec = json!({"clusterIP": "None", "ports": [{"name": "http", "port": 80}]});
        self.send("POST", SERVICES, &json!({"metadata": {"name": name}, "spec": spec}));
    }

    pub fn add_slice(&self, name: &str, service: &str, endpoints: &Value) {
        let slice = json!({
            "metadata": {"name": name, "labels": {"kubernetes.io/service-name": service}},
            "addressType": "IPv4",
            "ports": [{"name": "http", "port": 8080}],
            "endpoints": endpoints,
        });
        self.send("POST", SLICES, &slice);
    }

    /// Creates a token with the chart's policy for the cluster `name`, and with further rules. Its syncs use it from now on.
    pub fn grant(&self, agent: &Agent, name: &str, further_rules: &str) {
        let rules = fs::read_to_string(chart().join("files/sync-policy.hcl")).expect("the chart has a policy");
        let policy = format!("sync-{}", rand::random::<u32>());
        let put = |path, body| agent.http().put(path, &body).unwrap_or_else(|error| panic!("{error}"));
        put("/v1/acl/policy", json!({"Name": policy, "Rules": rules.replace("CLUSTER", name) + further_rules}));

        let created = put("/v1/acl/token", json!({"Policies": [{"Name": policy}]}));
        let token: Value = serde_json::from_slice(&created.body).expect("a token is JSON");
        self.write(&format!("{name}.token"), token["SecretID"].as_str().expect("a token has a secret"));
    }

    /// Starts a replica for the cluster `name`, with the token of [`Self::grant`]. It talks HTTPS to the first server.
    pub fn sync(&self, lictor: &Cluster, name: &str, flags: &[&str]) -> Process {
        let mut command = lictor.files().admin(&["kubernetes", "sync", "-cluster", name]);
        command.arg("-kubeconfig").arg(self.path("sync.kubeconfig"));
        command.arg("-token-file").arg(self.path(&format!("{name}.token")));
        self.spawn(&format!("sync-{name}-{}", rand::random::<u32>()), command.args(flags))
    }

    pub fn path(&self, file: &str) -> PathBuf {
        self.directory.path().join(file)
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.path(file)).unwrap_or_else(|error| panic!("{file}: {error}"))
    }

    fn write(&self, file: &str, text: &str) -> PathBuf {
        fs::write(self.path(file), text).unwrap_or_else(|error| panic!("{file}: {error}"));
        self.path(file)
    }

    fn tool(&self, program: &str) -> Command {
        let mut command = child::command(program);
        command.env("KUBECONFIG", self.path("admin.kubeconfig")).env("HOME", self.directory.path());
        command
    }

    fn script(&self, step: &str) -> Command {
        let mut command = child::command(source::root().join("tests/kubernetes/control-plane"));
        command.arg(step).arg(self.directory.path());
        command
    }

    fn spawn(&self, name: &str, command: &mut Command) -> Process {
        Process::start(name, self.directory.path(), command)
    }
}
