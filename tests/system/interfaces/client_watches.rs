//! `lictor-client` watches keys, another datacenter and a prepared query.

use std::{fmt::Debug, fs, time::Duration};

use lictor_client::{Config, Endpoints, KeyChange, KeySnapshot, Keys, Service, WatchedKeys};
use lictor_tests::{agent::Agent, cluster::Cluster, former, wait};
use rustix::process::Signal;
use serde_json::json;
use tokio::{runtime::Runtime, sync::watch::Receiver};

const LIMIT: Duration = Duration::from_secs(30);

fn config(agent: &Agent) -> Config {
    Config::default().address(agent.address(agent.ports.grpc).to_string())
}

fn client(agent: &Agent) -> lictor_client::Agent {
    lictor_client::Agent::new(&config(agent).token(agent.token().unwrap_or_default())).unwrap()
}

fn until<T: Clone + Debug>(watch: &Receiver<T>, condition: impl Fn(&T) -> bool) -> T {
    wait::until("the watch", LIMIT, || {
        let current = watch.borrow().clone();
        if condition(&current) { Ok(current) } else { Err(format!("{current:?}")) }
    })
}

/// Waits until the watch works and has this many keys.
fn snapshot_with(watch: &Receiver<WatchedKeys>, keys: usize) -> KeySnapshot {
    let has_keys = |current: &WatchedKeys| current.snapshot.as_ref().is_some_and(|snapshot| snapshot.len() == keys);
    until(watch, |current| current.trouble.is_none() && has_keys(current)).snapshot.unwrap()
}

fn changes(earlier: &KeySnapshot, later: &KeySnapshot) -> Vec<String> {
    let describe = |change| match change {
        KeyChange::Set(entry) => format!("{}={}", entry.key, String::from_utf8_lossy(&entry.value)),
        KeyChange::Deleted(entry) => format!("-{}", entry.key),
    };
    later.changes_since(earlier).map(describe).collect()
}

fn has_trouble(trouble: Option<&String>, text: &str) -> bool {
    trouble.is_some_and(|trouble| trouble.contains(text))
}

fn register(agent: &Agent, id: &str) {
    let service = json!({"ID": id, "Name": "web", "Check": {"CheckID": id, "TTL": "10m", "Status": "passing"}});
    agent.http().put("/v1/agent/service/register", &service).unwrap();
}

fn wait_for_instances(watch: &Receiver<Endpoints>, ids: &[&str]) {
    until(watch, |current| current.instances.iter().map(|instance| &instance.id.as_ref().unwrap().instance).eq(ids));
}

#[test]
fn a_copy_of_keys_follows_transactions_restarts_and_restores() {
    let mut cluster = Cluster::init(1, 1);
    let runtime = Runtime::new().unwrap();
    let _context = runtime.enter();
    let server = cluster.servers[0].http();
    server.put("/v1/kv/app/a", &json!(1)).unwrap();
    server.put("/v1/kv/apple", &json!(1)).unwrap();
    let backup = server.require("GET", "/v1/snapshot", b"").unwrap().body;

    let agent = client(&cluster.sidecars[0]);
    let folder = agent.watch_keys(Keys::with_prefix("app/"));
    let key = agent.watch_keys(Keys::named("app/b"));
    let first = snapshot_with(&folder, 1);
    assert_eq!(changes(&KeySnapshot::default(), &first), ["app/a=1"]);
    assert!(first.began_again_since(&KeySnapshot::default()));
    snapshot_with(&key, 0);

    let operation = |verb, key| json!({"KV": {"Verb": verb, "Key": key, "Value": "Mg=="}});
    let transaction = json!([operation("delete", "app/a"), operation("set", "app/b"), operation("set", "app/bc")]);
    server.put("/v1/txn", &transaction).unwrap();
    let second = snapshot_with(&folder, 2);
    assert_eq!(changes(&first, &second), ["-app/a", "app/b=2", "app/bc=2"]);
    assert!(!second.began_again_since(&first) && second.index() > first.index());
    assert_eq!(snapshot_with(&key, 1).get("app/b"), second.get("app/b"));

    // The copy outlasts the agent. The folder's watch resumes, and the other one has missed a change.
    let other = agent.watch_keys(Keys::named("apple"));
    let before_gap = snapshot_with(&other, 1);
    cluster.sidecars[0].kill();
    assert_eq!(until(&folder, |current| current.trouble.is_some()).snapshot.unwrap().len(), 2);
    server.require("DELETE", "/v1/kv/apple", b"").unwrap();
    cluster.sidecars[0].start();
    assert!(!snapshot_with(&folder, 2).began_again_since(&second));
    assert!(snapshot_with(&other, 0).began_again_since(&before_gap));

    server.require("PUT", "/v1/snapshot", &backup).unwrap();
    let restored = snapshot_with(&folder, 1);
    assert_eq!(changes(&second, &restored), ["app/a=1", "-app/b", "-app/bc"]);
    assert!(restored.began_again_since(&second));

    let stranger = config(&cluster.sidecars[0]).token("5ca1ab1e-0000-4000-8000-00000000dead");
    let refused = lictor_client::Agent::new(&stranger).unwrap().watch_keys(Keys::named("app/a"));
    assert!(until(&refused, |current| has_trouble(current.trouble.as_ref(), "one with key:read")).snapshot.is_none());
}

#[test]
fn keys_are_not_more_open_than_over_http() {
    let mut cluster = Cluster::init(1, 0);
    let runtime = Runtime::new().unwrap();
    let _context = runtime.enter();
    let folder = cluster.files().directory().join(cluster.servers[0].address(0).ip().to_string());
    let server = &mut cluster.servers[0];
    let settings = r#"
        ports { http = -1, https = 8501 }
        http_config { block_endpoints = ["/v1/kv/secret/"] }
    "#;
    fs::write(folder.join("z-http.hcl"), settings).unwrap();
    server.kill();
    server.start();

    let anonymous = lictor_client::Agent::new(&config(server)).unwrap();
    snapshot_with(&anonymous.watch_keys(Keys::with_prefix("app/")), 0);
    let blocked = client(server).watch_keys(Keys::named("secret/a"));
    until(&blocked, |current| has_trouble(current.trouble.as_ref(), "http_config.block_endpoints"));

    fs::write(folder.join("z-tls.hcl"), "tls { https { verify_incoming = true } }").unwrap();
    server.signal(Signal::HUP);
    wait::until("a refusal", LIMIT, || {
        let watch = anonymous.watch_keys(Keys::with_prefix("app/"));
        let first = until(&watch, |current| current.snapshot.is_some() || current.trouble.is_some());
        wait::ensure(has_trouble(first.trouble.as_ref(), "more open than the agent's HTTP"), || format!("{first:?}"))
    });
    snapshot_with(&client(server).watch_keys(Keys::with_prefix("app/")), 0);
}

#[test]
fn endpoints_follow_another_datacenter_and_a_query() {
    let first = Cluster::init(1, 1);
    let second = first.add_datacenter("dc2", 1, 0);
    let runtime = Runtime::new().unwrap();
    let _context = runtime.enter();
    let host = &first.sidecars[0];
    register(host, "near");
    register(&second.servers[0], "far-1");
    let query = json!({"Name": "any", "Service": {"Service": "web", "Failover": {"Datacenters": ["dc2"]}}});
    host.http().require("POST", "/v1/query", query.to_string().as_bytes()).unwrap();

    let agent = client(host);
    let remote = agent.watch(Service::named("web").in_datacenter("dc2"));
    let queried = agent.watch(Service::from_query("any"));
    wait_for_instances(&remote, &["far-1"]);
    wait_for_instances(&queried, &["near"]);

    register(&second.servers[0], "far-2");
    host.http().require("PUT", "/v1/agent/check/fail/near", b"").unwrap();
    wait_for_instances(&remote, &["far-1", "far-2"]);
    wait_for_instances(&queried, &["far-1", "far-2"]);
    host.http().require("PUT", "/v1/agent/check/pass/near", b"").unwrap();
    wait_for_instances(&queried, &["near"]);

    let invalid = agent.watch(Service::from_query("any").tagged("v2"));
    until(&invalid, |current| has_trouble(current.trouble.as_ref(), "tags"));
}

#[test]
fn watches_continue_through_the_upgrade_of_their_agent() {
    let Some(former) = former::find() else { return };
    let mut server = Agent::server("server", 1).of_program(&former).started();
    let runtime = Runtime::new().unwrap();
    let _context = runtime.enter();
    register(&server, "near");
    let query = json!({"Name": "web", "Service": {"Service": "web"}});
    server.http().require("POST", "/v1/query", query.to_string().as_bytes()).unwrap();

    let agent = client(&server);
    wait_for_instances(&agent.watch(Service::named("web").in_datacenter("dc1")), &["near"]);
    let queried = agent.watch(Service::from_query("web"));
    wait_for_instances(&queried, &["near"]);
    let keys = agent.watch_keys(Keys::with_prefix("app/"));
    snapshot_with(&keys, 0);

    server.kill();
    server.upgrade();
    let server = server.started();
    server.http().put("/v1/kv/app/a", &json!(1)).unwrap();
    register(&server, "next");
    wait_for_instances(&queried, &["near", "next"]);
    snapshot_with(&keys, 1);
}
