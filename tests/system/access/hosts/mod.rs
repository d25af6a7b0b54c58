//! The life of invited hosts in a cluster of `lictor init`: what they miss, restores, copies, removal, and names that are used again.

mod certificates;
mod copies;
mod datacenters;
mod identity;
mod names;
mod removal;
mod restores;
mod returning;
mod upgrade;

use std::{
    fs,
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
    time::Duration,
};

use lictor_tests::{agent::Agent, cluster::Cluster, command::succeeded, wait};
use serde_json::{Value, json};

/// Longest time to wait for a condition on a busy machine.
const LIMIT: Duration = Duration::from_secs(60);
/// The log message of a host that was removed or replaced.
const ENDED: &str = "this host no longer belongs to the cluster";

fn admin(cluster: &Cluster, arguments: &[&str]) -> String {
    succeeded(&mut cluster.files().admin(arguments))
}

/// The ID and the text of a new invitation.
fn invite(cluster: &Cluster, flags: &[&str]) -> [String; 2] {
    let created: Value = serde_json::from_str(&admin(cluster, &[&["invite", "-format=json"], flags].concat())).unwrap();
    ["ID", "Invitation"].map(|key| created[key].as_str().unwrap().into())
}

fn wait_for_status(cluster: &Cluster, node: &str, expected: Option<&str>) {
    wait::until(&format!("{node} is {expected:?}"), LIMIT, || {
        let status = cluster.servers[0].check_status(node, "serfHealth")?;
        wait::ensure(status.as_deref() == expected, || format!("{status:?}"))
    });
}

/// Waits until the agent exits with an error, and returns its log.
fn wait_for_refusal(agent: &mut Agent) -> String {
    let has_ended = agent.ends_within(LIMIT);
    let log = agent.log();
    assert!(has_ended && !agent.wait_for_end().success(), "{log}");
    log
}

fn save(cluster: &Cluster) -> Vec<u8> {
    cluster.servers[0].http().require("GET", "/v1/snapshot", b"").unwrap().body
}

/// Returns the warnings.
fn restore(cluster: &Cluster, snapshot: &[u8]) -> String {
    let headers = cluster.servers[0].http().require("PUT", "/v1/snapshot", snapshot).unwrap().headers;
    headers
        .into_iter()
        .filter(|(name, _)| name.eq_ignore_ascii_case("x-lictor-warning"))
        .map(|(_, text)| text)
        .collect()
}

/// Starts the only server again with an empty data directory.
fn rebuild(cluster: &mut Cluster) {
    let server = &mut cluster.servers[0];
    server.kill();
    fs::remove_dir_all(server.data_directory()).unwrap();
    server.start();
    wait::until("the new cluster takes a write", LIMIT, || server.http().require("DELETE", "/v1/kv/new", b""));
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
