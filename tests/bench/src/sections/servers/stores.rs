//! Writes next to a million keys, at the leader, by turns with ZooKeeper or etcd.

use std::path::Path;

use super::{million, writes};
use crate::{
    figure::Figure,
    load::{
        etcd::Etcd,
        store::Store,
        wrk::{self, Answers, Requests},
        zookeeper::ZooKeeper,
    },
    processor::{Processes, Work},
    sections::Effort,
};

const KEYS: usize = 1_000_000;
const SECONDS: u64 = 4;

/// Multiples of the other store's figures.
struct Budgets {
    /// The least throughput of 64 writers.
    throughput: f64,
    /// The longest time of a single one.
    latency: f64,
}

/// One run at one store.
struct Turn {
    work: Work,
    p50_ms: f64,
}

/// Runs the section `zookeeper`.
pub fn zookeeper(effort: Effort, give: &mut dyn FnMut(Figure)) {
    compare(ZooKeeper::start, &Budgets { throughput: 1.33, latency: 0.94 }, effort, give);
}

/// Runs the section `etcd`.
pub fn etcd(effort: Effort, give: &mut dyn FnMut(Figure)) {
    compare(Etcd::start, &Budgets { throughput: 1.0, latency: 1.0 }, effort, give);
}

fn compare<S: Store>(start: fn(&Path) -> S, budgets: &Budgets, effort: Effort, give: &mut dyn FnMut(Figure)) {
    let count = effort.choose(KEYS / 10, KEYS);
    let cluster = million::cluster_with_keys(count);
    let leader = &cluster.servers[cluster.leader()];
    let store = start(leader.directory());
    store.fill(count);

    let script = format!("{}{}", writes::COUNT, writes::PUT);
    let in_turn = |callers| {
        let requests = Requests { path: "/", header: "", script: &script, callers };
        let own = || wrk::run(leader.ports.http, requests, SECONDS, leader.directory());
        let peer = || store.write(callers, SECONDS);
        let pair = |_| (turn(&Processes::of(&cluster), own), turn(&store.processes(), peer));
        (0..effort.choose(1, 5)).map(pair).collect::<Vec<_>>()
    };

    let many = in_turn(64);
    let (own, peer) = median(&many, |turn| turn.work.done / SECONDS as f64);
    let figure = Figure::new("writes, 64 callers", own, "/s").at_least(budgets.throughput * peer);
    give(Figure { reference: Some(peer), ..figure });

    let single = in_turn(1);
    let (own, peer) = median(&single, |turn| turn.p50_ms);
    let figure = Figure::new("a write of a single caller, p50", own, "ms").at_most(budgets.latency * peer);
    give(Figure { reference: Some(peer), ..figure });

    // The stores have different clients, whose cost these figures leave out.
    for (what, pairs) in [("writes, 64 callers", many), ("writes, one caller", single)] {
        let (own, peer) = median(&pairs, |turn| turn.work.per_cpu_second());
        give(Figure { reference: Some(peer), ..Figure::new(what, own, "/CPU-s") });
    }
}

fn turn(servers: &Processes, write: impl FnOnce() -> Answers) -> Turn {
    let mut p50_ms = 0.0;
    let work = servers.during(|| {
        let answers = write();
        p50_ms = answers.p50_ms;
        answers.count
    });
    Turn { work, p50_ms }
}

/// The pair with the median ratio.
fn median(pairs: &[(Turn, Turn)], value: impl Fn(&Turn) -> f64) -> (f64, f64) {
    let mut pairs: Vec<(f64, f64)> = pairs.iter().map(|(own, peer)| (value(own), value(peer))).collect();
    pairs.sort_by(|left, right| (left.0 / left.1).total_cmp(&(right.0 / right.1)));
    pairs[pairs.len() / 2]
}
