//! The longest time without a successful write, for one caller at a sidecar that writes a key at a time, while the
//! leader freezes or has heavy work.

use std::{
    net::SocketAddr,
    sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    thread,
    time::{Duration, Instant},
};

use lictor_tests::{cluster::Cluster, http::Client, large::keys, stop::Stop, wait};
use rustix::process::Signal;

use super::writes;
use crate::{
    figure::{Figure, quantile},
    sections::Effort,
};

const KEYS: usize = 300_000;
/// Concurrent listings.
const LISTINGS: usize = 4;
/// The caller gives up a write after this time, and sends the next.
const CALLER_TIMEOUT: Duration = Duration::from_secs(1);
/// Pause between two writes.
const PACE: Duration = Duration::from_millis(1);
/// Successful writes before and after the event.
const MARGIN_WRITES: usize = 10;
/// Time for the servers to store pending changes.
const SETTLE: Duration = Duration::from_secs(3);
/// How long the caller continues after the deletion, while the servers remove the keys in the background.
const CLEAN_UP: Duration = Duration::from_secs(10);
/// Time after which the section fails.
const LIMIT: Duration = Duration::from_secs(60);

/// Runs the section.
pub fn run(effort: Effort, give: &mut dyn FnMut(Figure)) {
    let mut cluster = Cluster::start_with(3, 1, |agent| agent.argument(writes::LIMITS));
    let addresses: Vec<SocketAddr> = cluster.servers.iter().map(|server| server.address(server.ports.http)).collect();
    keys::fill(&addresses, effort.choose(KEYS / 10, KEYS)).unwrap_or_else(|reason| panic!("{reason}"));

    let mut measure = |what: &str, runs: usize, event: fn(&mut Cluster, usize) -> f64| {
        let times = (0..runs).map(|_| {
            thread::sleep(SETTLE);
            let leader = cluster.leader();
            event(&mut cluster, leader)
        });
        let times: Vec<f64> = times.collect();
        let all: Vec<String> = times.iter().map(|time| format!("{time:.3}")).collect();
        give(Figure::new(what, quantile(&times, 0.5), "s").noted(format!("all: {} s", all.join(", "))));
    };
    measure("four listings with a separator", effort.runs(), list);
    measure("the leader is stopped with SIGSTOP", effort.runs(), freeze);
    measure("all keys are deleted", 1, delete);
}

fn list(cluster: &mut Cluster, leader: usize) -> f64 {
    let client = cluster.servers[leader].http().with_time_out(LIMIT);
    longest_stall(cluster.sidecars[0].http(), || {
        thread::scope(|scope| {
            for _ in 0..LISTINGS {
                scope.spawn(|| client.json("/v1/kv/?keys&separator=/").unwrap_or_else(|error| panic!("{error}")));
            }
        });
    })
}

fn freeze(cluster: &mut Cluster, leader: usize) -> f64 {
    let sidecar = cluster.sidecars[0].http();
    let stall = longest_stall(sidecar, || cluster.servers[leader].freeze());
    cluster.servers[leader].signal(Signal::CONT);
    cluster.settle();
    stall
}

fn delete(cluster: &mut Cluster, leader: usize) -> f64 {
    let client = cluster.servers[leader].http().with_time_out(LIMIT);
    longest_stall(cluster.sidecars[0].http(), || {
        let answer = client.send("DELETE", "/v1/kv/?recurse", &[], b"").unwrap_or_else(|error| panic!("{error}"));
        assert_eq!(answer.status, 200, "the deletion: {}", answer.text());
        thread::sleep(CLEAN_UP);
    })
}

/// The longest time between two successful writes, in seconds, from before `event` until writes succeed after it.
fn longest_stall(sidecar: Client, event: impl FnOnce()) -> f64 {
    let sidecar = sidecar.with_time_out(CALLER_TIMEOUT);
    let stop = AtomicBool::new(false);
    let written = AtomicUsize::new(0);
    let wait_for_writes = || {
        let goal = written.load(Relaxed) + MARGIN_WRITES;
        wait::until("writes succeed", LIMIT, || wait::ensure(written.load(Relaxed) >= goal, || "too few".into()));
    };
    thread::scope(|scope| {
        let caller = scope.spawn(|| {
            let mut successes = Vec::new();
            while !stop.load(Relaxed) {
                if sidecar.put("/v1/kv/caller", &successes.len().into()).is_ok() {
                    successes.push(Instant::now());
                    written.fetch_add(1, Relaxed);
                }
                thread::sleep(PACE);
            }
            successes
        });
        let stop_caller = Stop(&stop);
        wait_for_writes();
        event();
        wait_for_writes();
        drop(stop_caller);
        let successes: Vec<Instant> = caller.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        successes.windows(2).map(|pair| (pair[1] - pair[0]).as_secs_f64()).fold(0.0, f64::max)
    })
}
