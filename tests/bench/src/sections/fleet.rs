//! What real idle agents cost, without TLS and with the files of `lictor init`. Bytes are those of the whole loopback interface.

use std::{fs, thread, time::Duration};

use lictor_tests::{binary, cluster::Cluster, fleet};

use super::Effort;
use crate::{figure::Figure, footprint, processor::Processes};

/// The time after the last join in which gossip spreads it, and the hosts write their first coordinates.
pub const SETTLING: Duration = Duration::from_secs(30);

/// Runs the section.
pub fn run(effort: Effort, give: &mut dyn FnMut(Figure)) {
    let lictor = binary::path("lictor");
    let ours = measure("100 hosts", &fleet::plain(&lictor, 100), effort);
    match effort.consul {
        None => ours.into_iter().for_each(&mut *give),
        Some(consul) => {
            let theirs = measure("Consul", &fleet::plain(consul, 100), effort);
            for ((ours, theirs), share) in ours.into_iter().zip(theirs).zip([1.0, 0.75, 2.0, 0.5]) {
                give(Figure { reference: Some(theirs.value), ..ours.at_most(theirs.value * share) });
            }
        }
    }

    measure("200 hosts", &fleet::plain(&lictor, 200), effort).into_iter().for_each(&mut *give);
    measure("100 invited", &fleet::behind_one_address(Cluster::init(3, 0), 100), effort).into_iter().for_each(give);
}

fn measure(name: &str, cluster: &Cluster, effort: Effort) -> [Figure; 4] {
    thread::sleep(SETTLING);
    let bytes = Processes::of(cluster).during(|| {
        let before = loopback_bytes();
        thread::sleep(Duration::from_secs(effort.choose(20, 60)));
        loopback_bytes() - before
    });

    let hosts = cluster.sidecars.len() as f64;
    [
        Figure::new(format!("{name}: three servers"), bytes.share_of("server") * 100.0, "% of a core"),
        Figure::new(format!("{name}: a host"), bytes.share_of("sidecar") * 100.0 / hosts, "% of a core"),
        Figure::new(format!("{name}: traffic for a host"), bytes.per_second() / hosts, "bytes/s"),
        Figure::new(
            format!("{name}: PSS of a host"),
            footprint::memory(cluster.sidecars[0].pid()).proportional_mib,
            "MiB",
        ),
    ]
}

fn loopback_bytes() -> f64 {
    let devices = fs::read_to_string("/proc/net/dev").unwrap_or_else(|error| panic!("/proc/net/dev: {error}"));
    let counters = devices.lines().find_map(|line| line.trim_start().strip_prefix("lo:"));
    counters
        .and_then(|counters| counters.split_whitespace().next()?.parse().ok())
        .expect("/proc/net/dev counts the bytes of lo")
}
