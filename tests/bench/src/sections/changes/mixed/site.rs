//! A cluster from `lictor init` with its data, and the events that happen at its host.

use std::{
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
    thread,
};

use lictor_tests::{
    cluster::Cluster,
    http::{Answer, Client},
};
use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::registry;

/// The number of instances, keys, tokens and sessions at the usual size.
pub const ROWS: usize = 1000;
/// The instances of a service, and the keys of a folder.
const GROUP: usize = 10;
const CALLERS: usize = 32;
const READER: &str =
    r#"key_prefix "" { policy = "read" } node_prefix "" { policy = "read" } service_prefix "" { policy = "read" }"#;

#[derive(Clone, Copy)]
pub enum Event {
    /// An instance is registered, looked up and deregistered.
    Deployment,
    /// A token is created, used and deleted.
    Login,
    /// A session is created, takes a lock, and ends.
    Lock,
    /// A transaction writes and deletes a key, and a setting is read.
    Deletion,
}

pub struct Site {
    pub cluster: Cluster,
    pub scale: usize,
    /// Secrets that may read everything.
    pub tokens: Vec<String>,
    /// Makes names unique.
    counter: AtomicUsize,
    failures: Mutex<Vec<String>>,
    needless_returns: Mutex<Vec<String>>,
}

impl Site {
    /// Has the services `app-N` and the folders `config/N/`.
    pub fn start(scale: usize) -> Self {
        let cluster = Cluster::init(3, 1);
        let rows = ROWS * scale;
        let services: Vec<_> = (0..rows / GROUP).map(|number| (format!("app-{number}"), GROUP)).collect();
        registry::fill(&cluster, &services);

        let server = cluster.servers[0].http();
        server.put("/v1/acl/policy", &json!({"Name": "reader", "Rules": READER})).expect("the policy is created");
        let add_rows = |number: usize| {
            server.put(&format!("/v1/kv/config/{}/{}", number / GROUP, number % GROUP), &json!(number))?;
            let session = json!({"Name": format!("job-{number}"), "Node": "host-0", "NodeChecks": [], "TTL": "1h"});
            server.put("/v1/session/create", &session)?;
            field(&create_token(server)?, "SecretID")
        };
        let tokens = thread::scope(|scope| {
            let fill = |first| (first..rows).step_by(CALLERS).map(add_rows).collect::<Result<Vec<_>, _>>();
            let callers: Vec<_> = (0..CALLERS).map(|first| scope.spawn(move || fill(first))).collect();
            let filled = callers.into_iter().map(|caller| caller.join().expect("a caller does not panic"));
            filled.flat_map(|tokens| tokens.expect("the rows are created")).collect()
        });

        let counter = AtomicUsize::new(0);
        Self { cluster, scale, tokens, counter, failures: Mutex::default(), needless_returns: Mutex::default() }
    }

    /// Returns whether all requests have succeeded.
    pub fn perform(&self, event: Event) -> bool {
        let number = self.counter.fetch_add(1, Relaxed);
        let result = match event {
            Event::Deployment => self.deploy(number),
            Event::Login => self.log_in(),
            Event::Lock => self.lock(number),
            Event::Deletion => self.delete(number),
        };
        result.map_err(|error| self.record_failure(error)).is_ok()
    }

    fn deploy(&self, number: usize) -> Result<(), String> {
        let name = format!("release-{number}");
        let service = json!({"Name": name, "Port": 80, "Check": {"TTL": "1h", "Status": "passing"}});
        self.host().put("/v1/agent/service/register", &service)?;
        let found = self.cluster.sidecars[0].dns().ports(&format!("{name}.service.consul"))?;
        self.host().put(&format!("/v1/agent/service/deregister/{name}"), &Value::Null)?;
        if found == [80] { Ok(()) } else { Err(format!("DNS has the ports {found:?} for {name}")) }
    }

    fn log_in(&self) -> Result<(), String> {
        let token = create_token(self.host())?;
        self.read("/v1/health/service/app-0?passing", &field(&token, "SecretID")?)?;
        self.host().require("DELETE", &format!("/v1/acl/token/{}", field(&token, "AccessorID")?), b"").map(drop)
    }

    fn lock(&self, number: usize) -> Result<(), String> {
        let session = json!({"Node": "host-0", "NodeChecks": [], "Behavior": "delete", "LockDelay": "1ms"});
        let id = field(&self.host().put("/v1/session/create", &session)?, "ID")?;
        self.host().put(&format!("/v1/kv/locks/{number}?acquire={id}"), &Value::Null)?;
        self.host().put(&format!("/v1/session/destroy/{id}"), &Value::Null).map(drop)
    }

    fn delete(&self, number: usize) -> Result<(), String> {
        let operations = ["set", "delete"].map(|verb| json!({"KV": {"Verb": verb, "Key": format!("jobs/{number}")}}));
        self.host().put("/v1/txn", &json!(operations))?;
        self.read(&format!("/v1/kv/config/{}/0?stale", number % (ROWS / GROUP)), &self.tokens[0]).map(drop)
    }

    fn host(&self) -> Client {
        self.cluster.sidecars[0].http()
    }

    /// Fails unless the status is 200.
    pub fn read(&self, path: &str, token: &str) -> Result<Answer, String> {
        let answer = self.host().showing(None).send("GET", path, &[("X-Consul-Token", token)], b"")?;
        if answer.status == 200 { Ok(answer) } else { Err(format!("{path}: {} {}", answer.status, answer.text())) }
    }

    pub fn record_failure(&self, error: String) {
        self.failures.lock().push(error);
    }

    pub fn record_needless_return(&self, path: &str) {
        self.needless_returns.lock().push(path.to_owned());
    }

    pub fn failures(&self) -> Vec<String> {
        self.failures.lock().clone()
    }

    pub fn needless_returns(&self) -> Vec<String> {
        self.needless_returns.lock().clone()
    }
}

fn create_token(client: Client) -> Result<Answer, String> {
    client.put("/v1/acl/token", &json!({"Policies": [{"Name": "reader"}]}))
}

fn field(answer: &Answer, name: &str) -> Result<String, String> {
    let row: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
    row[name].as_str().map(str::to_owned).ok_or_else(|| format!("no {name} in {}", answer.text()))
}
