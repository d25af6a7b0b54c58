//! How soon a change in Kubernetes is in DNS, and whether its cost for the sync grows with the cluster.

use std::{
    collections::HashMap,
    net::Ipv4Addr,
    ops::Range,
    time::{Duration, Instant},
};

use lictor_tests::{
    cluster::Cluster,
    kubernetes::{ControlPlane, SLICES},
    process::Process,
    wait,
};
use serde_json::{Value, json};

use crate::{
    figure::{Figure, quantile},
    footprint,
    processor::thread_times,
    sections::Effort,
};

const SIZES: [u32; 2] = [1000, 10_000];
/// The budget for the cost of a change, as a multiple of that at a tenth of the size.
const GROWTH: f64 = 2.0;
const MAX_MIB: f64 = 100.0;
const LIMIT: Duration = Duration::from_secs(120);

/// Runs the section.
pub fn run(effort: Effort, give: &mut dyn FnMut(Figure)) {
    let kubernetes = ControlPlane::start().expect("the section's programs are installed");
    let lictor = Cluster::init(3, 1);
    kubernetes.grant(&lictor.servers[0], "prod", "");
    kubernetes.add_service("large");

    let mut existing = 0;
    let mut smaller_cost = None;
    for size in SIZES {
        add_endpoints(&kubernetes, existing..size);
        existing = size;
        let mut sync = kubernetes.sync(&lictor, "prod", &[]);
        let done = format!("in sync: {size} instances");
        let ((), start) = wait::timed(&done, LIMIT, || wait::ensure(sync.log().contains(&done), || sync.log()));
        give(Figure::new(format!("{size} endpoints: first copy"), start.as_secs_f64(), "s"));

        let (delays_ms, cost_ms) = measure_changes(&kubernetes, &lictor, &sync, effort.choose(50, 500));
        let delay = Figure::new(format!("{size} endpoints: longest delay"), quantile(&delays_ms, 1.0), "ms");
        give(delay.noted(format!("median: {:.0}", quantile(&delays_ms, 0.5))));
        let cost = Figure::new(format!("{size} endpoints: a change"), cost_ms, "CPU-ms");
        give(match smaller_cost.replace(cost_ms) {
            Some(smaller) => Figure { reference: Some(smaller), ..cost.at_most(GROWTH * smaller) },
            None => cost,
        });

        // A successor needs the most memory, because it reads both sides.
        stop(&mut sync);
        let mut successor = kubernetes.sync(&lictor, "prod", &[]);
        wait::until(&done, LIMIT, || wait::ensure(successor.log().contains(&done), || successor.log()));
        give(footprint::memory(successor.id()).figure(format!("{size} endpoints: memory")).at_most(MAX_MIB));
        give(Figure::new(format!("{size} endpoints: peak RSS"), (successor.memory().peak >> 20) as f64, "MiB"));
        stop(&mut successor);
    }
}

fn stop(sync: &mut Process) {
    lictor_tests::child::signal(sync.id(), "TERM");
    sync.wait(LIMIT);
}

fn add_endpoints(kubernetes: &ControlPlane, numbers: Range<u32>) {
    for first in numbers.step_by(200) {
        kubernetes.add_slice(&format!("large{first}"), "large", &endpoints(first..first + 100, true));
        for first in (first + 100..first + 200).step_by(10) {
            let name = format!("small{first}");
            kubernetes.add_service(&name);
            kubernetes.add_slice(&name, &name, &endpoints(first..first + 10, true));
        }
    }
}

fn endpoints(numbers: Range<u32>, is_first_ready: bool) -> Value {
    let first = numbers.start;
    let endpoint = |number: u32| {
        json!({
            "addresses": [Ipv4Addr::from_bits(0x0a01_0000 + number)],
            "conditions": {"ready": is_first_ready || number != first},
            "targetRef": {"kind": "Pod", "name": format!("web-7d9f8c6b5-{number}")},
            "nodeName": format!("worker-{}", number / 30),
            "zone": "zone-a",
        })
    };
    numbers.map(endpoint).collect()
}

/// Each round changes a pod of the large Service, and then one of a small Service, whose answer fits into DNS.
/// Returns the delay of each round, and the sync's CPU time for a change.
fn measure_changes(kubernetes: &ControlPlane, lictor: &Cluster, sync: &Process, rounds: u32) -> (Vec<f64>, f64) {
    let dns = lictor.sidecars[0].dns().over_tcp();
    let before: HashMap<_, _> = thread_times(sync.id()).into_iter().collect();
    let mut delays_ms = Vec::new();
    for round in 0..rounds {
        let is_ready = round % 2 == 1;
        let start = Instant::now();
        kubernetes.send("PATCH", &format!("{SLICES}/large0"), &json!({"endpoints": endpoints(0..100, is_ready)}));
        kubernetes.send("PATCH", &format!("{SLICES}/small100"), &json!({"endpoints": endpoints(100..110, is_ready)}));
        wait::timed("DNS has the change", LIMIT, || {
            let found = dns.addresses("small100-shop.service.consul")?.len();
            wait::ensure(found == 9 + usize::from(is_ready), || format!("{found} addresses"))
        });
        delays_ms.push(start.elapsed().as_secs_f64() * 1e3);
    }

    let spent_ms: f64 =
        thread_times(sync.id()).iter().map(|(thread, time)| time - before.get(thread).unwrap_or(&0.0)).sum();
    (delays_ms, spent_ms / f64::from(2 * rounds))
}
