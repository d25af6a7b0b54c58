//! Gossip encryption in a live cluster: keys are rotated under load and
//! listed through a sidecar, and nodes without the key are rejected.

use std::{
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread,
    time::Duration,
};

use lictor_tests::{agent::Agent, binary, child, cluster::Cluster, ports::Ports, stop::Stop, wait};

const OLD: &str = "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=";
/// Longest time to wait for a condition on a busy machine.
const LIMIT: Duration = Duration::from_secs(30);

fn response(agent: &Agent, line: &str) -> (Option<i32>, String) {
    let output = agent.command(&line.split(' ').collect::<Vec<_>>());
    (output.status.code(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

/// Names of nodes whose `serfHealth` is critical according to `agent`.
fn not_passing(agent: &Agent) -> Result<Vec<String>, String> {
    let critical = agent.http().json("/v1/health/state/critical?stale")?;
    Ok(lictor_tests::agent::texts(&critical, "/Node"))
}

#[test]
fn a_rotation_changes_the_pools_of_all_datacenters() {
    const NEW: &str = "BBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBA=";
    let server =
        |name: &str| Agent::dev(name).argument(format!("-datacenter={name}")).argument(format!("-encrypt={OLD}"));
    let one = server("one").started();
    let _two = server("two").argument(format!("-retry-join-wan={}", one.address(one.ports.serf_wan))).started();
    wait::until("the datacenters are joined", LIMIT, || one.http().json("/v1/catalog/nodes?dc=two"));
    for step in [format!("keyring -install={NEW}"), format!("keyring -use={NEW}"), format!("keyring -remove={OLD}")] {
        let (code, printed) = response(&one, &step);
        assert_eq!(code, Some(0), "{step}: {printed}");
    }
    let (_, list) = response(&one, "keyring -list");
    assert!(list.contains(&format!("two (LAN):\n  {NEW} [1/1]")) && !list.contains(OLD), "{list}");
}

#[test]
fn keys_are_rotated_on_a_live_cluster_and_strangers_stay_outside() {
    let cluster = Cluster::start_with(3, 2, |agent| agent.argument(format!("-encrypt={OLD}")));
    let ports: Vec<Ports> = cluster.servers.iter().map(|agent| agent.ports).collect();
    let sidecar = &cluster.sidecars[0];
    let made = child::command(binary::path("lictor")).arg("keygen").output().unwrap();
    assert!(made.status.success(), "{made:?}");
    let new = String::from_utf8(made.stdout).unwrap();
    let new = new.trim();
    let done = AtomicBool::new(false);
    thread::scope(|scope| {
        let running = Stop(&done);
        let watcher = scope.spawn(|| {
            let mut failures = Vec::new();
            let mut writes = 0;
            while !done.load(Relaxed) {
                failures.extend(not_passing(sidecar).unwrap());
                let answer = cluster.sidecars[1].http().send("PUT", "/v1/kv/traffic", &[], b"x").unwrap();
                assert_eq!(answer.text(), "true");
                writes += 1;
            }
            (failures, writes)
        });
        for (step, sentence) in [
            (format!("keyring -install={new}"), "==> Installing new gossip encryption key...\n"),
            (format!("keyring -use={new}"), "==> Changing primary gossip encryption key...\n"),
            (format!("keyring -remove={OLD}"), "==> Removing gossip encryption key...\n"),
        ] {
            assert_eq!(response(sidecar, &step), (Some(0), sentence.to_owned()), "{step}");
        }
        // Longer than gossip takes to mark a member as failed.
        thread::sleep(Duration::from_secs(10));
        drop(running);
        let (failures, writes) = watcher.join().unwrap();
        assert!(failures.is_empty() && writes > 0, "{failures:?}");
    });
    let (_, list) = response(sidecar, "keyring -list");
    assert!(list.contains(&format!("dc1 (LAN):\n  {new} [5/5]")), "{list}");
    assert!(!list.contains(OLD), "{list}");

    for (name, key) in [("stranger-1", Some(OLD)), ("stranger-2", None)] {
        let stranger = Agent::sidecar(name).joining(&ports);
        let stranger = match key {
            Some(key) => stranger.argument(format!("-encrypt={key}")),
            None => stranger,
        };
        let mut stranger = stranger;
        stranger.start();
        wait::until("it says that it stays outside", LIMIT, || {
            let log = stranger.log();
            wait::ensure(log.contains("cannot join"), || log)
        });
        let members = sidecar.http().json("/v1/agent/members").unwrap();
        assert_eq!(members.as_array().unwrap().len(), 5, "{members}");
    }
    let metrics = cluster.servers[0].http().get("/v1/agent/metrics?format=prometheus").unwrap().text();
    let dropped = metrics.lines().filter(|line| line.starts_with("lictor_gossip_dropped_total{"));
    assert!(dropped.into_iter().any(|line| !line.ends_with(" 0")), "nothing of the strangers' was counted: {metrics}");
}
