//! What key writes cost beside a hundred hosts that they do not concern, by turns with a cluster that has one host.

use std::{
    collections::HashMap,
    path::PathBuf,
    thread,
    time::{Duration, Instant},
};

use lictor_tests::{
    agent::Agent,
    binary,
    cluster::{Cluster, fleet},
    large::connection::Connection,
};

use super::fleet::SETTLING;
use crate::{figure::Figure, processor::thread_times, sections::Effort};

const HOSTS: usize = 100;
const WRITES: usize = 1000;
/// The budget, as a multiple of the cost beside one host.
const GROWTH: f64 = 1.2;
/// The measurement continues for this time after the last write, so that deferred work counts, too.
const AFTERMATH: Duration = Duration::from_secs(2);

/// CPU time, in milliseconds.
#[derive(Clone, Copy)]
struct Cost {
    all: f64,
    /// The part of the hosts that get no request.
    bystanders: f64,
}

/// Runs the section.
pub fn run(effort: Effort, give: &mut dyn FnMut(Figure)) {
    let lictor = binary::path("lictor");
    let small = fleet::plain(&lictor, 1);
    let large = fleet::plain(&lictor, HOSTS);
    // The first writes open connections and create the keys.
    write(&small, 0);
    write(&large, 0);
    thread::sleep(SETTLING);

    let turns = 1..=effort.choose(3, 9);
    let mut pairs: Vec<_> = turns.map(|turn| (cost_of_writes(&large, turn), cost_of_writes(&small, turn))).collect();
    let ratio = |(many, one): &(Cost, Cost)| many.all / one.all;
    pairs.sort_by(|left, right| ratio(left).total_cmp(&ratio(right)));

    let ratios: Vec<String> = pairs.iter().map(|pair| format!("{:.2}", ratio(pair))).collect();
    let (many, one) = pairs[pairs.len() / 2];
    let note = format!("{:.0} at the other hosts; all ratios: {}", many.bystanders, ratios.join(", "));
    let figure = Figure::new(format!("{WRITES} writes beside {HOSTS} hosts"), many.all, "CPU-ms").noted(note);
    give(Figure { reference: Some(one.all), ..figure.at_most(GROWTH * one.all) });
}

/// The cost of the writes, less that of an equally long idle time right after them.
fn cost_of_writes(cluster: &Cluster, turn: usize) -> Cost {
    let (busy, time) = cost_of(cluster, || {
        write(cluster, turn);
        thread::sleep(AFTERMATH);
    });
    let (idle, _) = cost_of(cluster, || thread::sleep(time));
    Cost { all: busy.all - idle.all, bystanders: busy.bystanders - idle.bystanders }
}

/// One caller writes new values of 100 bytes at the first host.
fn write(cluster: &Cluster, turn: usize) {
    let host = &cluster.sidecars[0];
    let mut connection = Connection::new(host.address(host.ports.http));
    for number in 0..WRITES {
        let path = format!("/v1/kv/bench/{number}");
        let response = connection.send("PUT", &path, format!("{turn:0100}").as_bytes());
        let (status, body) = response.unwrap_or_else(|error| panic!("{path}: {error}"));
        assert_eq!(status, 200, "{path}: {}", String::from_utf8_lossy(&body));
    }
}

/// The agents' cost during `work`, and its duration.
fn cost_of(cluster: &Cluster, work: impl FnOnce()) -> (Cost, Duration) {
    let before: HashMap<PathBuf, f64> = cluster.agents().map(Agent::pid).flat_map(thread_times).collect();
    let start = Instant::now();
    work();
    let elapsed = start.elapsed();

    let spent = |agents: &[Agent]| -> f64 {
        agents
            .iter()
            .map(Agent::pid)
            .flat_map(thread_times)
            .map(|(thread, time)| time - before.get(&thread).unwrap_or(&0.0))
            .sum()
    };
    let involved = spent(&cluster.servers) + spent(&cluster.sidecars[..1]);
    let bystanders = spent(&cluster.sidecars[1..]);
    (Cost { all: involved + bystanders, bystanders }, elapsed)
}
