//! The memory of agents, idle and with 10,000 instances, and the size of the slim sidecar's binary.

use std::{thread, time::Duration};

use lictor_tests::{agent::Agent, cluster::Cluster};

use crate::{
    figure::Figure,
    footprint::{largest, memory, stripped_mb},
    processor::Processes,
    registry,
    sections::{Effort, as_shipped, slim_program},
};

const SERVICES: usize = 100;
const INSTANCES: usize = 100;
/// Time for an idle agent to return unused memory to the system.
const SETTLE: Duration = Duration::from_secs(2);

/// Runs the section.
pub fn run(_: Effort, give: &mut dyn FnMut(Figure)) {
    let cluster = Cluster::start_with(3, 2, as_shipped);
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
    give(largest(&cluster.servers).figure("largest server, 10,000 instances"));
    give(Figure::new("slim sidecar binary, stripped", stripped_mb(&slim_program()), "MB"));
}

fn sidecars(state: &str, sidecars: &[Agent], give: &mut dyn FnMut(Figure)) {
    for (sidecar, binary) in sidecars.iter().zip(["lictor agent", "slim sidecar"]) {
        give(memory(sidecar.pid()).figure(format!("{binary}, {state}")));
    }
}
