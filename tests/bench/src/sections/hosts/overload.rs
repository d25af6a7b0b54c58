//! What hosts notice while their servers get a tenth of a core for a minute, and how soon they can write afterwards.

use std::{
    fs, thread,
    time::{Duration, Instant},
};

use lictor_tests::{
    agent::Agent,
    cluster::{Cluster, fleet},
    process, wait,
};
use serde_json::json;

use super::fleet::SETTLING;
use crate::{figure::Figure, sections::Effort};

const HOSTS: usize = 200;
/// The minute has three of these parts.
const PART: Duration = Duration::from_secs(20);
const LOOKUP_PAUSE: Duration = Duration::from_millis(100);

/// What happened during one [`PART`].
#[derive(Default)]
struct Observed {
    failed_lookups: usize,
    missing_instances: usize,
    connections_per_second: f64,
}

/// Runs the section.
pub fn run(_: Effort, give: &mut dyn FnMut(Figure)) {
    let servers = Cluster::init(3, 0);
    let first_term = term(&servers);
    let mut cluster = fleet::behind_one_address(servers, HOSTS);
    thread::sleep(SETTLING);
    let settled_term = term(&cluster);
    give(Figure::new("elections while the hosts join", settled_term - first_term, "").at_most(0.0));

    let Cluster { servers, sidecars, .. } = &mut cluster;
    let mut parts = thread::scope(|scope| {
        scope.spawn(|| {
            process::throttle(3 * PART, |signal| servers.iter_mut().for_each(|server| server.signal(signal)))
        });
        vec![observe(sidecars), observe(sidecars), observe(sidecars)]
    });
    let recovery = thread::scope(|scope| {
        let writing = scope.spawn(|| time_until_all_write(sidecars));
        parts.push(observe(sidecars));
        writing.join().expect("all hosts write")
    });

    let failed: usize = parts.iter().map(|part| part.failed_lookups).sum();
    let missing = parts.iter().map(|part| part.missing_instances).max().unwrap_or_default();
    give(Figure::new("elections during the overload", term(&cluster) - settled_term, "").at_most(0.0));
    give(Figure::new("failed lookups", failed as f64, "").at_most(0.0));
    give(Figure::new("most instances missing from DNS", missing as f64, "").at_most(0.0));
    let late = Figure::new("new connections, last 20 s", parts[2].connections_per_second, "/s");
    give(late.at_most(parts[0].connections_per_second).noted("the budget is the rate of the first 20 s"));
    give(Figure::new("until all hosts have written", recovery.as_secs_f64(), "s"));
}

fn term(cluster: &Cluster) -> f64 {
    wait::until("the term", PART, || cluster.servers[0].gauge("lictor_raft_term")) as f64
}

/// Asks the hosts in turn for all instances.
fn observe(hosts: &[Agent]) -> Observed {
    let mut observed = Observed::default();
    let mut own_connections = 0.0;
    let start = Instant::now();
    let before = accepted_connections();

    for host in hosts.iter().cycle().take_while(|_| start.elapsed() < PART) {
        match host.dns().over_tcp().addresses(&format!("{}.service.consul", fleet::SERVICE)) {
            Ok(addresses) => observed.missing_instances = observed.missing_instances.max(HOSTS - addresses.len()),
            Err(_) => observed.failed_lookups += 1,
        }
        own_connections += 1.0;
        thread::sleep(LOOKUP_PAUSE);
    }
    observed.connections_per_second =
        (accepted_connections() - before - own_connections) / start.elapsed().as_secs_f64();
    observed
}

fn time_until_all_write(hosts: &[Agent]) -> Duration {
    let start = Instant::now();
    for host in hosts {
        wait::until(&format!("{} writes", host.name), 6 * PART, || host.http().put("/v1/kv/last", &json!(host.name)));
    }
    start.elapsed()
}

/// All TCP connections that this machine has accepted.
fn accepted_connections() -> f64 {
    let counters = fs::read_to_string("/proc/net/snmp").unwrap_or_else(|error| panic!("/proc/net/snmp: {error}"));
    let mut rows = counters.lines().filter(|line| line.starts_with("Tcp:")).map(str::split_whitespace);
    let mut passive_opens = || rows.next()?.zip(rows.next()?).find(|(name, _)| *name == "PassiveOpens")?.1.parse().ok();
    passive_opens().expect("/proc/net/snmp has PassiveOpens")
}
