//! The life of invited hosts in a cluster of `lictor init`: what they miss, restores, and names that are used again.

mod datacenters;
mod names;
mod restores;
mod returning;

use std::{
    fs,
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
    time::Duration,
};

use lictor_tests::{agent::Agent, cluster::Cluster, command::succeeded, wait};
use serde_json::{Value, json};

/// Longest time to wait for a condition on a busy machine.
const LIMIT: Duration = Duration::from_secs(60);

fn admin(cluster: &Cluster, arguments: &[&str]) -> String {
    succeeded(&mut cluster.files().admin(arguments))
}

fn finds(host: &Agent, name: &str) -> Result<(), String> {
    let found = host.dns().addresses(name)?;
    wait::ensure(!found.is_empty(), || format!("{} does not find {name}", host.name))
}

/// Waits until the host can write a new service, finds it by DNS, and gossips with the servers.
fn wait_until_working(host: &Agent) {
    static SERVICES: AtomicUsize = AtomicUsize::new(0);
    let name = format!("fresh-{}", SERVICES.fetch_add(1, Relaxed));
    wait::until(&format!("{} works", host.name), LIMIT, || {
        let instance = json!({"Node": "external", "Address": "192.0.2.1", "Service": {"Service": name}});
        host.http().put("/v1/catalog/register", &instance)?;
        finds(host, &format!("{name}.service.consul"))?;
        let status = host.check_status(&host.name, "serfHealth")?;
        wait::ensure(status.as_deref() == Some("passing"), || format!("its node is {status:?}"))
    });
}

fn stored(host: &Agent) -> Value {
    serde_json::from_slice(&fs::read(host.data_directory().join("enrollment.json")).unwrap()).unwrap()
}

/// The secrets of the host's two tokens.
fn secrets(host: &Agent) -> [String; 2] {
    ["agent", "dns"].map(|key| stored(host)["settings"]["acl"]["tokens"][key].as_str().unwrap().into())
}

/// The accessor IDs of those secrets that are valid.
fn valid(cluster: &Cluster, secrets: &[String]) -> Vec<String> {
    let accessor = |secret: &String| {
        let client = cluster.servers[0].http().showing(None);
        let answer = client.send("GET", "/v1/acl/token/self", &[("X-Consul-Token", secret)], b"").unwrap();
        let token: Option<Value> = (answer.status != 403).then(|| serde_json::from_slice(&answer.body).unwrap());
        token.map(|token| token["AccessorID"].as_str().unwrap().to_owned())
    };
    secrets.iter().filter_map(accessor).collect()
}

fn delete_tokens(cluster: &Cluster, host: &Agent) {
    for accessor in valid(cluster, &secrets(host)) {
        admin(cluster, &["acl", "token", "delete", "-accessor-id", &accessor]);
    }
}
