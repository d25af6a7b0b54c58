//! The cluster that users run, with the unchanged files of `lictor init` and an invited host, by turns with one that has
//! neither TLS nor access control.

use lictor_tests::cluster::Cluster;

use super::{Effort, in_turn, servers::writes};
use crate::{
    figure::Figure,
    footprint,
    load::wrk::{self, Requests},
    processor::{Processes, Work},
    registry,
};

const SECONDS: u64 = 2;
const INSTANCES: usize = 10;
/// The name, the path, the Lua code and the number of callers.
const LOADS: [(&str, &str, &str, usize); 6] = [
    ("health, cached, 64 callers", "/v1/health/service/web?passing&cached", "", 64),
    ("health, default, 64 callers", "/v1/health/service/web?passing", "", 64),
    ("health, default, one caller", "/v1/health/service/web?passing", "", 1),
    ("writes of keys, 64 callers", "/", writes::PUT, 64),
    ("writes of keys, one caller", "/", writes::PUT, 1),
    ("registrations, 64 callers", "/", writes::REGISTRATION, 64),
];

/// Runs the section.
pub fn run(effort: Effort, give: &mut dyn FnMut(Figure)) {
    let secured = Cluster::init(3, 1);
    let plain = Cluster::start(3, 1);
    for cluster in [&secured, &plain] {
        registry::fill(cluster, &[("web".into(), INSTANCES)]);
    }

    let token = format!("X-Consul-Token: {}", secured.files().token());
    for (what, path, script, callers) in LOADS {
        let script = format!("{}{script}", writes::COUNT);
        let requests = Requests { path, header: "", script: &script, callers };
        let (own, reference, note) = in_turn(effort.choose(1, 5), |is_secured| match is_secured {
            true => measure(&secured, Requests { header: &token, ..requests }),
            false => measure(&plain, requests),
        });
        let figure = Figure::new(what, own.per_cpu_second(), "/CPU-s").noted(note);
        give(Figure { reference: Some(reference.per_cpu_second()), ..figure });
    }

    let figure = footprint::memory(secured.sidecars[0].pid()).figure("the host's agent afterwards");
    give(Figure { reference: Some(footprint::memory(plain.sidecars[0].pid()).anonymous_mib), ..figure });
}

fn measure(cluster: &Cluster, requests: Requests<'_>) -> (Work, String) {
    let host = &cluster.sidecars[0];
    let processes = Processes::of(cluster);
    processes.rest();

    let address = host.address(host.ports.http);
    let work = processes.during(|| wrk::run_at(address, requests, SECONDS, host.directory()).count);
    let note = format!("{:.0}/s; {}", work.per_second(), work.shares());
    (work, note)
}
