//! The cost of counting: the same lookups at a sidecar that counts and at one that does not, measured alternately. And what
//! the reports of 5,000 hosts cost the leader.

use std::{thread, time::Duration};

use lictor_tests::{agent::Agent, cluster::Cluster, wait};
use serde_json::json;

use crate::{
    figure::Figure,
    load::{
        dnsperf::{self, Question},
        possible_connections,
        reports::{LOOKUPS, Reports, START},
        wrk::Requests,
    },
    processor::Processes,
    registry,
    sections::{Effort, ONCE, RUN_SECONDS, in_turn, throughput},
};

/// The share of the throughput that must remain.
const SHARE_LEFT: f64 = 0.95;
const HOSTS: usize = 5000;
const SERVICES: usize = 1000;
/// The port gets a fifth of the descriptors, and one client less than three quarters of that.
const DESCRIPTORS_EACH: u64 = 8;
/// How long the reports are measured.
const MEASURED: Duration = START;

/// Runs the section.
pub fn run(effort: Effort, give: &mut dyn FnMut(Figure)) {
    lookups(effort, give);
    give(reports());
}

fn lookups(effort: Effort, give: &mut dyn FnMut(Figure)) {
    let cluster = Cluster::start(1, 0);
    registry::fill(&cluster, &[("web".into(), 1)]);
    let sidecars = [false, true].map(|counts| {
        let sidecar = Agent::slim_sidecar(&format!("counts-{counts}")).joining([&cluster.servers[0].ports]);
        let sidecar = sidecar.argument(format!("-hcl=usage {{ enabled = {counts} }}")).started();
        registry::wait_for(&sidecar, "web", 1);
        sidecar
    });
    let question = Question { name: "web.service.consul", kind: "A", has_edns: true };
    let requests = Requests { path: "/v1/health/service/web?passing&stale", header: "", script: "", callers: 32 };
    for (what, is_dns) in [("DNS, A, 1 inst.", true), ("health, stale, 1 inst.", false)] {
        let (with, without, _) = in_turn(effort.choose(1, 21), |counts| {
            let sidecar = &sidecars[usize::from(counts)];
            let processes = Processes::one("sidecar", sidecar.pid());
            let directory = sidecar.directory();
            match is_dns {
                true => (
                    processes.during(|| dnsperf::answers(sidecar.ports.dns, question, RUN_SECONDS, directory)),
                    String::new(),
                ),
                false => throughput(ONCE, &processes, sidecar.ports.http, requests, RUN_SECONDS, directory),
            }
        });
        let figure = Figure::new(what, with.per_cpu_second(), "/CPU-s").at_least(SHARE_LEFT * without.per_cpu_second());
        give(Figure { reference: Some(without.per_cpu_second()), ..figure });
    }
}

fn reports() -> Figure {
    let cluster = Cluster::start_with(1, 0, |agent| agent.argument("-hcl=limits { rpc_max_conns_per_client = 6000 }"));
    let server = &cluster.servers[0];
    for host in 0..HOSTS {
        let service = json!({"Service": format!("service-{}", host % SERVICES), "Port": 80});
        registry::register(
            server.http(),
            &json!({"Node": format!("host-{host}"), "Address": "10.0.0.1", "Service": service}),
        );
    }
    // Each host has its own connection, as far as this machine allows.
    let connections = possible_connections(HOSTS, DESCRIPTORS_EACH);
    let processes = Processes::one("server", server.pid());
    let reports = Reports::start(server.ports.server, HOSTS, connections, SERVICES);
    wait::until("every host has reported", 3 * START, || {
        wait::ensure(reports.hosts() == HOSTS, || format!("{} have", reports.hosts()))
    });
    let work = processes.during(|| {
        let before = reports.accepted();
        thread::sleep(MEASURED);
        (reports.accepted() - before) as f64
    });
    assert_eq!(reports.hosts(), HOSTS, "the hosts that still report");
    let note = format!(
        "{:.0} reports/s with {LOOKUPS} services each; includes the pings of {connections} connections",
        work.per_second()
    );
    Figure::new(format!("reports of {HOSTS} hosts"), 100.0 * work.share(), "% of a core").noted(note)
}
