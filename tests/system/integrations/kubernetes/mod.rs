//! The sync and the chart with a real API server. Its start is expensive, so each test has several steps.

mod chart;
mod outages;
mod services;

use std::time::Duration;

use lictor_tests::{
    agent::Agent,
    cluster::Cluster,
    kubernetes::{ControlPlane, SLICES},
    process::Process,
    wait,
};
use serde_json::{Value, json};

const LIMIT: Duration = Duration::from_secs(60);
const NODE: &str = "k8s-sync-prod";

/// Both sides, with a token for the cluster `prod`.
struct Setup {
    kubernetes: ControlPlane,
    lictor: Cluster,
}

impl Setup {
    fn start() -> Option<Self> {
        let setup = Self { kubernetes: ControlPlane::start()?, lictor: Cluster::init(1, 1) };
        setup.kubernetes.grant(setup.server(), "prod", "");
        Some(setup)
    }

    fn server(&self) -> &Agent {
        &self.lictor.servers[0]
    }

    fn host(&self) -> &Agent {
        &self.lictor.sidecars[0]
    }

    /// Starts a replica, and waits for a text in its log.
    fn sync(&self, logged: &str) -> Process {
        let replica = self.kubernetes.sync(&self.lictor, "prod", &[]);
        wait_for_log(&replica, logged);
        replica
    }

    fn add_service(&self, name: &str, address: &str) {
        self.kubernetes.add_service(name);
        self.kubernetes.add_slice(name, name, &json!([{"addresses": [address]}]));
    }

    fn move_service(&self, name: &str, address: &str) {
        self.kubernetes.send("PATCH", &format!("{SLICES}/{name}"), &json!({"endpoints": [{"addresses": [address]}]}));
    }

    fn wait_for_addresses(&self, service: &str, expected: &[&str]) {
        wait::until(&format!("{service} has {expected:?}"), LIMIT, || {
            let found = self.host().dns().addresses(&format!("{service}.service.consul"))?;
            wait::ensure(found.iter().map(ToString::to_string).eq(expected.iter().copied()), || format!("{found:?}"))
        });
    }

    /// Changes with every row of the sync's node.
    fn node_index(&self) -> String {
        let response = self.server().http().require("GET", &format!("/v1/catalog/node/{NODE}"), b"").unwrap();
        response.header("x-consul-index").unwrap().into()
    }

    /// Replaces the metadata of a node, as any registration does.
    fn register_node(&self, node: &str, meta: &Value) {
        let registration = json!({"Node": node, "Address": "127.0.0.1", "NodeMeta": meta});
        self.server().http().put("/v1/catalog/register", &registration).unwrap();
    }

    fn node_meta(&self, node: &str) -> Value {
        self.server().http().json(&format!("/v1/catalog/node/{node}?consistent")).unwrap()["Node"]["Meta"].take()
    }

    fn why(&self, service: &str) -> String {
        self.host().http().json(&format!("/v1/lictor/why/{service}")).unwrap().to_string()
    }
}

fn wait_for_log(replica: &Process, text: &str) {
    wait::until(&format!("the sync logs {text:?}"), LIMIT, || {
        wait::ensure(replica.log().contains(text), || replica.log())
    });
}
