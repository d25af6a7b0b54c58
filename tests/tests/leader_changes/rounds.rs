//! The leader is killed, frozen and cut off in turn, while callers at the sidecar and at a follower write. No write
//! fails, and none is applied twice. `LICTOR_ROUNDS` sets the number of rounds.

use std::{
    env,
    sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    thread,
    time::{Duration, Instant},
};

use lictor_tests::{agent::Agent, base64, cluster::Cluster, http::Client, namespaces::Network, stop::Stop, wait};
use rustix::process::Signal;
use serde_json::json;

use super::{HEAL_LIMIT, SERVERS, on_separate_hosts, settled_leader};

const DEFAULT_ROUNDS: usize = 6;
/// How long a caller waits for a response.
const CALLER_TIMEOUT: Duration = Duration::from_secs(10);
/// Writes of each caller in each phase of a round. The first may have been committed in the phase before.
const WRITES_PER_PHASE: usize = 3;

#[derive(Clone, Copy, Debug)]
enum Fault {
    Kill,
    Freeze,
    CutOff,
}

/// The ways to write a new key.
#[derive(Clone, Copy, Debug)]
enum Write {
    Put,
    /// A second application returns `false`.
    CheckAndSet,
    /// Sets two values in turn. A second application raises `ModifyIndex`, which a repeated `Put` need not do.
    Transaction,
}

/// Writes one new key after the other, and never sends a request again.
struct Caller {
    client: Client,
    write: Write,
    prefix: String,
    acknowledged: AtomicUsize,
    has_failed: AtomicBool,
}

impl Caller {
    fn new(agent: &Agent, write: Write, round: usize) -> Self {
        Self {
            client: agent.http().with_time_out(CALLER_TIMEOUT),
            write,
            prefix: format!("rounds/{round}/{}/{write:?}/", agent.name),
            acknowledged: AtomicUsize::new(0),
            has_failed: AtomicBool::new(false),
        }
    }

    fn run(&self, stop: &AtomicBool) {
        while !stop.load(Relaxed) {
            let key = format!("{}{}", self.prefix, self.acknowledged.load(Relaxed));
            if let Err(error) = self.write_key(&key) {
                self.has_failed.store(true, Relaxed);
                panic!("the write of {key} failed: {error}");
            }
            self.acknowledged.fetch_add(1, Relaxed);
        }
    }

    fn write_key(&self, key: &str) -> Result<(), String> {
        let put = |query: &str| {
            let text = self.client.put(&format!("/v1/kv/{key}{query}"), &json!(1))?.text();
            wait::ensure(text.trim() == "true", || format!("it returned {text}"))
        };
        let set = |value: &[u8]| json!({"KV": {"Verb": "set", "Key": key, "Value": base64::encode(value)}});
        match self.write {
            Write::Put => put(""),
            Write::CheckAndSet => put("?cas=0"),
            Write::Transaction => self.client.put("/v1/txn", &json!([set(b"first"), set(b"second")])).map(drop),
        }
    }

    fn assert_applied_once(&self) {
        let rows = self.client.json(&format!("/v1/kv/{}?recurse&consistent", self.prefix)).unwrap();
        let rows = rows.as_array().unwrap();
        assert_eq!(rows.len(), self.acknowledged.load(Relaxed), "the keys below {}", self.prefix);
        for row in rows {
            assert_eq!(row["ModifyIndex"], row["CreateIndex"], "applied twice: {row}");
        }
    }
}

fn wait_for_writes(callers: &[Caller], phase: &str) {
    let goals: Vec<usize> = callers.iter().map(|caller| caller.acknowledged.load(Relaxed) + WRITES_PER_PHASE).collect();
    for (caller, goal) in callers.iter().zip(goals) {
        wait::until(&format!("writes of {} {phase}", caller.prefix), HEAL_LIMIT, || {
            assert!(!caller.has_failed.load(Relaxed), "a write of {} failed {phase}", caller.prefix);
            wait::ensure(caller.acknowledged.load(Relaxed) >= goal, || "too few".into())
        });
    }
}

fn run_round(cluster: &mut Cluster, network: &Network, round: usize, fault: Fault) {
    let leader = settled_leader(cluster);
    let agents = [&cluster.sidecars[0], &cluster.servers[(leader + 1 + round % 2) % SERVERS]];
    let writes = [Write::Put, Write::CheckAndSet, Write::Transaction];
    let callers: Vec<Caller> =
        agents.into_iter().flat_map(|agent| writes.map(|write| Caller::new(agent, write, round))).collect();
    let stop = AtomicBool::new(false);
    thread::scope(|scope| {
        let _stop = Stop(&stop);
        for caller in &callers {
            let stop = &stop;
            scope.spawn(move || caller.run(stop));
        }
        wait_for_writes(&callers, "before the fault");
        let start = Instant::now();
        match fault {
            Fault::Kill => cluster.servers[leader].kill(),
            Fault::Freeze => cluster.servers[leader].freeze(),
            Fault::CutOff => network.cut_off(leader),
        }
        wait_for_writes(&callers, &format!("during {fault:?}"));
        eprintln!("round {round}: {fault:?}: all callers write again after {:.2?}", start.elapsed());
        match fault {
            Fault::Kill => cluster.servers[leader].start(),
            Fault::Freeze => cluster.servers[leader].signal(Signal::CONT),
            Fault::CutOff => network.heal(),
        }
        // The former leader may still hold requests, and pass them on when it returns.
        settled_leader(cluster);
        wait_for_writes(&callers, &format!("after {fault:?}"));
    });
    callers.iter().for_each(Caller::assert_applied_once);
}

#[test]
fn no_write_fails_or_is_applied_twice() {
    let rounds = env::var("LICTOR_ROUNDS").map_or(DEFAULT_ROUNDS, |text| text.parse().expect("LICTOR_ROUNDS"));
    on_separate_hosts(module_path!(), "no_write_fails_or_is_applied_twice", |cluster, network| {
        let faults = [Fault::Kill, Fault::Freeze, Fault::CutOff].into_iter().cycle();
        for (round, fault) in (1..=rounds).zip(faults) {
            run_round(cluster, network, round, fault);
        }
    });
}
