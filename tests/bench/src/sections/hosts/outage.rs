//! How soon hosts without servers learn of each other's failures, and whether they ever lose a healthy instance.

use std::{
    collections::BTreeSet,
    net::IpAddr,
    thread,
    time::{Duration, Instant},
};

use lictor_tests::{
    agent::Agent,
    cluster::{Cluster, fleet},
    wait,
};
use serde_json::{Value, json};

use super::fleet::SETTLING;
use crate::{figure::Figure, sections::Effort};

const HOSTS: usize = 100;
/// The number of failures of each kind.
const FAILURES: usize = 3;
/// How long the hosts are asked after the servers' start.
const RETURN: Duration = Duration::from_secs(60);
const ROUND_PAUSE: Duration = Duration::from_millis(50);

/// Asks all hosts for the instances of the fleet.
struct Observer {
    healthy: BTreeSet<IpAddr>,
    /// The answers that have failed, or lacked a healthy instance.
    incomplete: u32,
}

impl Observer {
    /// Asks each host once. Returns how many have an instance that is not healthy.
    fn round(&mut self, hosts: &[Agent]) -> usize {
        thread::sleep(ROUND_PAUSE);
        let mut outdated = 0;
        for host in hosts {
            let found = host.dns().over_tcp().addresses(&format!("{}.service.consul", fleet::SERVICE));
            let found = BTreeSet::from_iter(found.unwrap_or_default());
            self.incomplete += u32::from(!found.is_superset(&self.healthy));
            outdated += usize::from(!found.is_subset(&self.healthy));
        }
        outdated
    }

    /// The seconds from `start` until no host returns the instance of `failed`.
    fn time_until_gone(&mut self, failed: &Agent, hosts: &[Agent], start: Instant) -> f64 {
        self.healthy.remove(&failed.address(0).ip());
        wait::until("the instance has left", RETURN, || {
            let outdated = self.round(hosts);
            wait::ensure(outdated == 0, || format!("{outdated} hosts have it"))
        });
        start.elapsed().as_secs_f64()
    }
}

/// Runs the section.
pub fn run(_: Effort, give: &mut dyn FnMut(Figure)) {
    let mut cluster = fleet::behind_one_address(Cluster::init(3, 0), HOSTS);
    let check = json!({"Name": "own", "ServiceID": fleet::SERVICE, "TTL": "1h", "Status": "passing"});
    for host in &cluster.sidecars {
        host.http().put("/v1/agent/check/register", &check).expect("a host takes a check");
    }
    thread::sleep(SETTLING);
    let mut observer =
        Observer { healthy: cluster.sidecars.iter().map(|host| host.address(0).ip()).collect(), incomplete: 0 };
    cluster.kill_servers();

    let mut longest = 0.0_f64;
    for failing in &cluster.sidecars[..FAILURES] {
        let start = Instant::now();
        failing.http().put("/v1/agent/check/fail/own", &Value::Null).expect("a check fails without servers");
        longest = longest.max(observer.time_until_gone(failing, &cluster.sidecars, start));
    }
    give(Figure::new("a failed check leaves DNS", longest, "s"));

    let mut longest = 0.0_f64;
    for running in (HOSTS - FAILURES..HOSTS).rev() {
        let start = Instant::now();
        cluster.sidecars[running].freeze();
        longest =
            longest.max(observer.time_until_gone(&cluster.sidecars[running], &cluster.sidecars[..running], start));
    }
    give(Figure::new("a vanished host leaves DNS", longest, "s"));

    cluster.servers.iter_mut().for_each(Agent::start);
    let hosts = &cluster.sidecars[..HOSTS - FAILURES];
    let start = Instant::now();
    let mut outdated = 0;
    while start.elapsed() < RETURN {
        outdated += observer.round(hosts);
    }
    let behind = hosts.iter().filter(|host| host.gauge("lictor_doubted_instances") != Ok(0)).count();
    give(Figure::new("answers that lack a healthy instance", observer.incomplete.into(), "").at_most(0.0));
    give(Figure::new("answers with a failed instance, as the servers return", outdated as f64, "").at_most(0.0));
    give(Figure::new("hosts that need hints a minute later", behind as f64, "").at_most(0.0));
}
