//! A leader whose connections are reset and refused looks as if it had ended, so the others replace it immediately. It
//! still runs, and must not answer a default read with a value that the new leader has overwritten.

use std::{
    sync::atomic::{AtomicBool, Ordering::SeqCst},
    thread,
    time::Duration,
};

use lictor_tests::{cluster::Cluster, namespaces::Network, stop::Stop, wait};
use serde_json::json;

use super::{HEAL_LIMIT, SERVERS, on_separate_hosts, settled_leader};

const ROUNDS: usize = 3;
/// Readers in addition to the main thread. Concurrent reads may share a confirmation by the quorum.
const READERS: usize = 2;
/// Short, so that a read that waits for a quorum does not keep a reader from starting the next one.
const READ_TIMEOUT: Duration = Duration::from_millis(250);
/// How long reads continue after the write: longer than an election timeout.
const READ_TIME: Duration = Duration::from_secs(2);

fn run_round(cluster: &mut Cluster, network: &Network) {
    let leader = settled_leader(cluster);
    cluster.servers[leader].http().put("/v1/kv/x", &json!("old")).unwrap();
    let reader = cluster.servers[leader].http().with_time_out(READ_TIMEOUT);
    let is_overwritten = AtomicBool::new(false);
    let stop = AtomicBool::new(false);
    let read = || {
        let was_overwritten = is_overwritten.load(SeqCst);
        let is_old = reader.json("/v1/kv/x?raw").is_ok_and(|value| value == "old");
        wait::ensure(!(was_overwritten && is_old), || "the former leader returned the overwritten value".into())
    };
    wait::until("a read at the leader", HEAL_LIMIT, || reader.json("/v1/kv/x?raw"));
    thread::scope(|scope| {
        let _stop = Stop(&stop);
        for _ in 0..READERS {
            scope.spawn(|| {
                while !stop.load(SeqCst) {
                    read().unwrap();
                }
            });
        }
        network.reset_connections(leader, 0..SERVERS);
        let follower = cluster.servers[(leader + 1) % SERVERS].http();
        wait::until("a write at a follower", HEAL_LIMIT, || follower.put("/v1/kv/x", &json!("new")));
        is_overwritten.store(true, SeqCst);
        wait::hold("default reads are linearizable", READ_TIME, read);
    });
    network.heal();
}

#[test]
fn a_replaced_leader_that_still_runs_answers_no_stale_read() {
    on_separate_hosts(|cluster, network| {
        for _ in 0..ROUNDS {
            run_round(cluster, network);
        }
    });
}
