//! The memory of agents, idle and with 10,000 instances, and the size of the slim sidecar's binary.

use std::{thread, time::Duration};

use lictor_tests::{agent::Agent, binary};

use crate::{
    figure::Figure,
    footprint::{Memory, memory, stripped_mb},
    processor::Processes,
    registry,
    sections::{Effort, cluster},
};

const SERVICES: usize = 100;
const INSTANCES: usize = 100;
/// Time for an idle agent to return unused memory to the system.
const SETTLE: Duration = Duration::from_secs(2);

/// Runs the section.
pub fn run(_: Effort, give: &mut dyn FnMut(Figure)) {
    let cluster = cluster();
    let processes = Processes::of(&cluster);
    let rest = || {
        processes.rest();
        thread::sleep(SETTLE);
    };
    rest();
    sidecars("idle", &cluster.sidecars, give);
    let services: Vec<(String, usize)> = (0..SERVICES).map(|number| (format!("service-{number}"), INSTANCES)).collect();
    registry::fill(&cluster, &services);
    rest();
    sidecars("10,000 instances", &cluster.sidecars, give);
    let servers: Vec<Memory> = cluster.servers.iter().map(|server| memory(server.pid())).collect();
    let largest = servers.iter().map(|memory| memory.resident_mib).fold(0.0, f64::max);
    let each: Vec<String> = servers.iter().map(note).collect();
    give(Figure::new("largest server, 10,000 instances", largest, "MiB").noted(each.join("; ")));
    let size = stripped_mb(&binary::optimized("slim", "lictor-sidecar"));
    give(Figure::new("slim sidecar binary, stripped", size, "MB"));
}

fn sidecars(state: &str, sidecars: &[Agent], give: &mut dyn FnMut(Figure)) {
    for (sidecar, binary) in sidecars.iter().zip(["lictor agent", "slim sidecar"]) {
        let memory = memory(sidecar.pid());
        let figure = Figure::new(format!("{binary}, {state}"), memory.resident_mib, "MiB");
        give(figure.noted(note(&memory)));
    }
}

fn note(memory: &Memory) -> String {
    format!("RSS {:.1}, PSS {:.1}", memory.resident_mib, memory.proportional_mib)
}
