//! `limits.request_limits` of a server sheds the excess of reads and writes, wherever they enter the cluster. It sheds
//! no check updates and no session renewals, and a reload changes it.

use std::{
    sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    thread,
    time::{Duration, Instant},
};

use lictor_tests::{agent::Agent, cluster::Cluster, stop::Stop, wait};
use serde_json::{Value, json};

use super::HEAL_LIMIT;

/// The number of concurrent requests.
const REQUESTS: usize = 20;
/// The most requests that a rate of one per second admits in a burst, as in Consul.
const LARGEST_BURST: u64 = 10;
/// The statuses of a shed request.
const SHED: [u16; 2] = [429, 503];
/// Longest time until the catalog has a check's new status.
const UPDATE_LIMIT: Duration = Duration::from_secs(5);

fn write_limits(server: &Agent, mode: &str, rate: u32) {
    let limits = format!("mode = \"{mode}\" write_rate = {rate} read_rate = {rate}");
    server.write_file("limits.hcl", &format!("limits {{ request_limits {{ {limits} }} }}\n"));
}

fn reload(server: &Agent, mode: &str, rate: u32) {
    write_limits(server, mode, rate);
    server.http().put("/v1/agent/reload", &Value::Null).unwrap();
}

/// Starts a server with this mode and rates of one per second, and a sidecar without limits.
fn start(mode: &str) -> Cluster {
    Cluster::start_with(1, 1, |agent| {
        let agent = agent.with_config_directory();
        if agent.name.starts_with("server") {
            write_limits(&agent, mode, 1);
        }
        agent
    })
}

/// Sends requests for different keys below `prefix` concurrently. Returns the keys whose requests were not shed, sorted.
fn admitted(agent: &Agent, method: &str, prefix: &str) -> Vec<String> {
    let client = agent.http();
    let send = |key: String| {
        let body: &[u8] = if method == "PUT" { b"value" } else { b"" };
        let answer = client.send(method, &format!("/v1/kv/{key}"), &[], body).unwrap();
        let is_admitted = answer.status == 200 || (method == "GET" && answer.status == 404);
        assert!(is_admitted || SHED.contains(&answer.status), "{method} {key}: {} {}", answer.status, answer.text());
        is_admitted.then_some(key)
    };
    thread::scope(|scope| {
        let keys = (0..REQUESTS).map(|number| format!("{prefix}/{number:02}"));
        let callers: Vec<_> = keys.map(|key| scope.spawn(move || send(key))).collect();
        callers.into_iter().filter_map(|caller| caller.join().unwrap()).collect()
    })
}

#[test]
fn the_excess_is_refused_and_not_applied() {
    let cluster = start("enforcing");
    let server = &cluster.servers[0];
    let sidecar = &cluster.sidecars[0];
    let mut written = Vec::new();
    for (agent, method) in [(sidecar, "PUT"), (server, "PUT"), (sidecar, "GET")] {
        let since = Instant::now();
        let keys = admitted(agent, method, &format!("limited/{}", agent.name));
        let most = usize::try_from(LARGEST_BURST + since.elapsed().as_secs() + 1).unwrap().min(REQUESTS - 1);
        assert!(keys.len() <= most, "{method} at {}: {} of {REQUESTS} were admitted", agent.name, keys.len());
        if method == "PUT" {
            written.extend(keys);
        }
    }
    wait::until("a write within the rate", HEAL_LIMIT, || sidecar.http().put("/v1/kv/limited/later", &json!(1)));
    written.push("limited/later".to_owned());
    written.sort_unstable();
    let stored = wait::until("a read within the rate", HEAL_LIMIT, || sidecar.http().json("/v1/kv/limited/?keys"));
    assert_eq!(stored, json!(written));
}

#[test]
fn a_reload_changes_the_limits_and_only_enforcing_refuses() {
    let cluster = start("permissive");
    let server = &cluster.servers[0];
    let sidecar = &cluster.sidecars[0];
    let rows = [
        ("permissive", 1, false),
        ("enforcing", 1, true),
        ("enforcing", 1_000_000, false),
        ("enforcing", 1, true),
        ("disabled", 1, false),
    ];
    for (row, (mode, rate, sheds)) in rows.into_iter().enumerate() {
        if row > 0 {
            reload(server, mode, rate);
        }
        for (agent, method) in [(sidecar, "PUT"), (server, "PUT"), (sidecar, "GET")] {
            let count = admitted(agent, method, &format!("reloaded/{row}")).len();
            assert_eq!(count < REQUESTS, sheds, "{mode} at {rate}/s, {method} at {}: {count} admitted", agent.name);
        }
    }
}

/// Waits until the catalog has this status for the check `beat` of `agent`.
fn wait_for_status(cluster: &Cluster, agent: &Agent, status: &str) {
    wait::until(&format!("the check of {} is {status}", agent.name), UPDATE_LIMIT, || {
        let found = cluster.sidecars[0].check_status(&agent.name, "beat")?;
        wait::ensure(found.as_deref() == Some(status), || format!("it is {found:?}"))
    });
}

#[test]
fn check_updates_and_session_renewals_are_never_shed() {
    let cluster = start("disabled");
    let server = &cluster.servers[0];
    let sidecar = &cluster.sidecars[0];
    let session = sidecar.http().put("/v1/session/create", &json!({"TTL": "10m"})).unwrap();
    let session: Value = serde_json::from_slice(&session.body).unwrap();
    let renewal = format!("/v1/session/renew/{}", session["ID"].as_str().unwrap());
    for agent in cluster.agents() {
        agent.http().put("/v1/agent/check/register", &json!({"Name": "beat", "TTL": "10m"})).unwrap();
        wait_for_status(&cluster, agent, "critical");
    }
    reload(server, "enforcing", 1);

    let stop = AtomicBool::new(false);
    let shed = AtomicUsize::new(0);
    thread::scope(|scope| {
        let _stop = Stop(&stop);
        scope.spawn(|| {
            while !stop.load(Relaxed) {
                let count = admitted(sidecar, "PUT", "excess").len() + admitted(sidecar, "GET", "excess").len();
                shed.fetch_add(2 * REQUESTS - count, Relaxed);
            }
        });
        wait::until("requests are shed", HEAL_LIMIT, || wait::ensure(shed.load(Relaxed) > 0, || "none".into()));
        for (verb, status) in [("pass", "passing"), ("warn", "warning")].into_iter().cycle().take(REQUESTS / 2) {
            for agent in cluster.agents() {
                agent.http().put(&renewal, &Value::Null).unwrap();
                agent.http().put(&format!("/v1/agent/check/{verb}/beat"), &Value::Null).unwrap();
                wait_for_status(&cluster, agent, status);
            }
        }
    });
}
