//! The time from killing the leader until another server acknowledges a write.

use std::{
    thread,
    time::{Duration, Instant},
};

use lictor_tests::cluster::Cluster;

use crate::{
    figure::{Figure, quantile},
    registry,
    sections::{Effort, cluster},
};

/// Timeout of one attempt. The server responds earlier if it can.
const TRY_LIMIT: Duration = Duration::from_secs(5);
/// Pause between two attempts.
const TRY_EVERY: Duration = Duration::from_millis(10);
/// Time after which the section fails.
const LIMIT: Duration = Duration::from_secs(30);

/// Runs the section.
pub fn run(effort: Effort, give: &mut dyn FnMut(Figure)) {
    let mut cluster = cluster();
    let times: Vec<f64> = (1..=effort.choose(2, 5)).map(|round| fail_over(&mut cluster, round)).collect();
    let all: Vec<String> = times.iter().map(|time| format!("{time:.2}")).collect();
    let figure = Figure::new("killed until writes work", quantile(&times, 0.5), "s");
    give(figure.noted(format!("all: {} s", all.join(", "))));
}

fn fail_over(cluster: &mut Cluster, round: usize) -> f64 {
    let leader = cluster.leader();
    let other = cluster.servers[(leader + 1) % cluster.servers.len()].http().with_time_out(TRY_LIMIT);
    let instance = registry::instance("web", 0, registry::PORT + round);
    let start = Instant::now();
    cluster.servers[leader].kill();
    while let Err(error) = other.put("/v1/catalog/register", &instance) {
        assert!(start.elapsed() < LIMIT, "no write after {LIMIT:?}: {error}");
        thread::sleep(TRY_EVERY);
    }
    let time = start.elapsed().as_secs_f64();
    cluster.servers[leader].start();
    cluster.settle();
    time
}
