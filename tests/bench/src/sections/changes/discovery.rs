//! Proxies that follow all services by Envoy's discovery API at one sidecar.

use lictor_tests::cluster::Cluster;

use crate::{
    figure::{Figure, quantile},
    footprint::memory,
    load::streams::Streams,
    registry,
    sections::Effort,
};

const SERVICES: usize = 1000;
const INSTANCES_OF_SERVICE: usize = 10;
const PROXIES: usize = 100;

/// Runs the section.
pub fn run(effort: Effort, give: &mut dyn FnMut(Figure)) {
    let cluster = Cluster::start(1, 1);
    let services: Vec<_> = (0..SERVICES).map(|number| (format!("service-{number}"), INSTANCES_OF_SERVICE)).collect();
    registry::fill(&cluster, &services);
    let sidecar = &cluster.sidecars[0];
    let anonymous = || memory(sidecar.pid()).anonymous_mib;
    let before = anonymous();
    let streams = Streams::discover(sidecar.ports.grpc, PROXIES, SERVICES);
    let each_kib = (anonymous() - before) * 1024.0 / PROXIES as f64;
    let times: Vec<f64> = (0..effort.choose(5, 50)).map(|number| time_of_change(&cluster, &streams, number)).collect();
    let figure = Figure::new(format!("until {PROXIES} proxies have a change"), quantile(&times, 0.5), "ms");
    give(figure.noted(format!("longest {:.1} ms", quantile(&times, 1.0))));
    let what = format!("memory of a proxy that follows {SERVICES} services");
    give(Figure::new(what, each_kib, "KiB").noted("anonymous"));
}

/// The time from a change until the last proxy has it, in milliseconds.
fn time_of_change(cluster: &Cluster, streams: &Streams, number: usize) -> f64 {
    let instance = registry::instance(&format!("service-{}", number * 17 % SERVICES), 0, registry::PORT + 1 + number);
    let begun = std::time::Instant::now();
    let times = streams.times_of(|| registry::register(cluster.servers[0].http(), &instance));
    times.iter().map(|time| time.duration_since(begun).as_secs_f64() * 1000.0).fold(0.0, f64::max)
}
