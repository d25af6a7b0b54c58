//! Lictor and Consul with the same flags, data and requests: three servers and two hosts, without TLS and access control.
//!
//! Consul gets its fastest settings: `raft_multiplier = 1`, and the agent's cache for lookups. The CPU time of all agents counts.

use std::path::Path;

use lictor_tests::{
    agent::Agent,
    binary,
    cluster::{Cluster, fleet},
};

use super::{Effort, ONCE, asked, files, in_turn, servers::writes, throughput};
use crate::{
    figure::Figure,
    footprint,
    load::{
        dnsperf::{self, Question},
        wrk::Requests,
    },
    processor::{Processes, Work},
    registry,
};

const SECONDS: u64 = 2;
const SERVICES: usize = 100;
const INSTANCES: usize = 10;

pub fn run(effort: Effort, give: &mut dyn FnMut(Figure)) {
    let consul = start(effort.consul.expect("this section needs --consul PROGRAM"));
    let lictor = start(&binary::path("lictor"));
    let mut compare = |what: &str, measure: &dyn Fn(&Cluster) -> (Work, String)| {
        let (own, other, _) =
            in_turn(effort.choose(1, 5), |is_lictor| measure(if is_lictor { &lictor } else { &consul }));
        let note = format!("{:.0}/s; Consul {:.0}/s", own.per_second(), other.per_second());
        let figure = Figure::new(what, own.per_cpu_second(), "/CPU-s").noted(note);
        give(Figure { reference: Some(other.per_cpu_second()), ..figure });
    };

    compare("DNS, SRV, 10 inst.", &lookups);
    for (what, path, script) in [
        ("health, cached, 10 inst.", "/v1/health/service/web0?passing&cached", ""),
        ("health, default, 10 inst.", "/v1/health/service/web0?passing", ""),
        ("writes of keys", "/", writes::PUT),
        ("registrations", "/", writes::REGISTRATION),
    ] {
        let script = format!("{}{script}", writes::COUNT);
        let requests = Requests { path, header: "", script: &script, callers: 64 };
        compare(what, &|cluster| {
            throughput(ONCE, &Processes::of(cluster), asked(cluster).ports.http, requests, SECONDS, &files(cluster))
        });
    }

    let own = footprint::memory(asked(&lictor).pid());
    let other = footprint::memory(asked(&consul).pid());
    let figure = Figure::new("RSS of the host's agent afterwards", own.resident_mib, "MiB");
    give(Figure { reference: Some(other.resident_mib), ..figure });
    let figure = Figure::new("its anonymous memory", own.anonymous_mib, "MiB");
    give(Figure { reference: Some(other.anonymous_mib), ..figure });
}

fn start(program: &Path) -> Cluster {
    let mut cluster = fleet::plain(program, 1);
    // The load generators connect to 127.0.0.1.
    let host = Agent::sidecar("sidecar-2")
        .of_program(program)
        .argument("-hcl=disable_update_check = true")
        .argument("-hcl=dns_config { use_cache = true }")
        .joining_at(cluster.servers.iter().map(|server| server.address(server.ports.serf_lan)));
    cluster.sidecars.push(host.started_unsettled());

    let services: Vec<_> = (0..SERVICES).map(|number| (format!("web{number}"), INSTANCES)).collect();
    registry::fill(&cluster, &services);
    cluster
}

fn lookups(cluster: &Cluster) -> (Work, String) {
    let question = Question { name: "web0.service.consul", kind: "SRV", has_edns: true };
    let processes = Processes::of(cluster);
    processes.rest();
    let work = processes.during(|| dnsperf::answers(asked(cluster).ports.dns, question, SECONDS, &files(cluster)));
    (work, String::new())
}
