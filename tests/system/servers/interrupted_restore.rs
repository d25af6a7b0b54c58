//! A restore takes effect completely or not at all, wherever the leader crashes. The archive and the registry differ in
//! every key, so that no mixture looks whole.

use std::{collections::BTreeMap, os::unix::process::ExitStatusExt, time::Duration};

use base64::prelude::{BASE64_STANDARD, Engine};
use lictor_tests::{agent::Agent, cluster::Cluster, http::Answer, wait};
use rustix::process::Signal;

/// With these, the archive goes through the log in four parts.
const KEYS: usize = 40;
const VALUE_BYTES: usize = 50_000;
const LIMIT: Duration = Duration::from_secs(60);

/// Keys, with their values in Base64.
type Keys = BTreeMap<String, String>;

/// A cluster whose keys have changed since its archive was saved.
struct Scenario {
    cluster: Cluster,
    archive: Vec<u8>,
    saved: Keys,
    present: Keys,
    /// The index of the present keys.
    index: u64,
}

impl Scenario {
    fn start() -> Self {
        let cluster = Cluster::init(3, 1);
        let sidecar = &cluster.sidecars[0];
        let saved = replace_keys(sidecar, 0, &"s".repeat(VALUE_BYTES));
        let archive = sidecar.http().with_time_out(LIMIT).require("GET", "/v1/snapshot", b"").unwrap().body;
        let present = replace_keys(sidecar, 1, "present");
        let (_, index) = read_keys(sidecar, "consistent").unwrap();
        Self { cluster, archive, saved, present, index }
    }

    fn restore(&self) -> Result<Answer, String> {
        self.cluster.sidecars[0].http().with_time_out(LIMIT).require("PUT", "/v1/snapshot", &self.archive)
    }

    /// Lets the leader abort at this point of a restore, and returns its number.
    fn interrupt_restore(&mut self, fail_point: &str) -> usize {
        let victim = (self.cluster.leader() + 1) % 3;
        let server = &mut self.cluster.servers[victim];
        server.kill();
        server.set_environment(&[("LICTOR_FAIL_POINT", fail_point.into())]);
        server.start();
        server.set_environment(&[]);
        self.cluster.settle();
        self.make_leader(victim);

        assert!(self.restore().is_err(), "a leader that aborts cannot acknowledge");
        assert_eq!(self.cluster.servers[victim].wait_for_end().signal(), Some(Signal::ABORT.as_raw()));
        victim
    }

    fn make_leader(&self, server: usize) {
        let client = self.cluster.servers[server].http();
        let own = client.json("/v1/agent/self").unwrap();
        let path = format!("/v1/operator/raft/transfer-leader?id={}", own["Config"]["NodeID"].as_str().unwrap());
        wait::until("the server leads", LIMIT, || {
            let transfer = client.require("POST", &path, b"");
            wait::ensure(self.cluster.leader() == server, || format!("{transfer:?}"))
        });
    }

    /// Checks the keys without the crashed server, and then at every agent after its return.
    fn assert_keys(&mut self, crashed: usize, expected: &Keys) {
        let (keys, _) = wait::until("the others answer", LIMIT, || read_keys(&self.cluster.sidecars[0], "consistent"));
        assert_same(&keys, expected, "the next leader");

        self.cluster.servers[crashed].start();
        self.cluster.settle();
        for agent in self.cluster.agents() {
            let (keys, index) = read_keys(agent, "stale").unwrap();
            assert_same(&keys, expected, &agent.name);
            assert!(index >= self.index, "{}: the index went from {} to {index}", agent.name, self.index);
        }
    }
}

/// Replaces all keys by ones with consecutive numbers.
fn replace_keys(agent: &Agent, first: usize, value: &str) -> Keys {
    agent.http().require("DELETE", "/v1/kv/?recurse", b"").unwrap();
    let write = |number| {
        let key = format!("key/{number:03}");
        agent.http().require("PUT", &format!("/v1/kv/{key}"), value.as_bytes()).unwrap();
        (key, BASE64_STANDARD.encode(value))
    };
    (first..first + KEYS).map(write).collect()
}

/// All keys and their index, in this consistency mode.
fn read_keys(agent: &Agent, mode: &str) -> Result<(Keys, u64), String> {
    let answer = agent.http().with_time_out(LIMIT).require("GET", &format!("/v1/kv/?recurse&{mode}"), b"")?;
    let rows: Vec<serde_json::Value> = serde_json::from_slice(&answer.body).unwrap();
    let keys = rows.iter().map(|row| (row["Key"].as_str().unwrap().into(), row["Value"].as_str().unwrap().into()));
    Ok((keys.collect(), answer.header("x-consul-index").unwrap().parse().unwrap()))
}

/// Unlike `assert_eq!`, it does not print megabytes.
fn assert_same(found: &Keys, expected: &Keys, place: &str) {
    let differing = found.keys().chain(expected.keys()).find(|key| found.get(*key) != expected.get(*key));
    assert_eq!(differing, None, "at {place}");
}

#[test]
fn a_crash_between_the_parts_changes_nothing_and_an_acknowledged_restore_stays() {
    let mut scenario = Scenario::start();
    let crashed = scenario.interrupt_restore("restore-staged:1");
    scenario.assert_keys(crashed, &scenario.present.clone());

    let leader = scenario.cluster.leader();
    scenario.restore().unwrap();
    scenario.cluster.servers[leader].kill();
    scenario.assert_keys(leader, &scenario.saved.clone());
}

#[test]
fn a_crash_after_the_last_step_restores_everything() {
    let mut scenario = Scenario::start();
    let crashed = scenario.interrupt_restore("restore-committed:0");
    scenario.assert_keys(crashed, &scenario.saved.clone());
}
