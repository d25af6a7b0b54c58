//! Servers that work, but slowly.

use lictor_tests::process;

use super::{Outcome, Performed, intact_targets, processes::variant};
use crate::{
    installation::{Fault, Installation},
    schedule::Step,
    timeline::{Trouble, now},
};

/// Below a heartbeat, below an election timeout, and above it.
const DISK_DELAYS_MS: [u32; 3] = [50, 300, 1000];
const NO_SERVER: Outcome = Outcome::Skipped("the target has no server without a fault");

/// Takes the time of the step's pause.
pub fn throttle(installation: &mut Installation, step: Step) -> Performed {
    let servers = intact_servers(installation, step);
    if servers.is_empty() {
        return Ok(NO_SERVER);
    }

    let start = now();
    process::throttle(step.pause, |signal| servers.iter().for_each(|&at| installation.nodes[at].signal(signal)));
    servers.iter().for_each(|&at| installation.timeline().record(Trouble::Impaired(at), start));
    Ok(Outcome::Done)
}

pub fn delay_disk(installation: &mut Installation, step: Step) -> Performed {
    let servers = intact_servers(installation, step);
    for &at in &servers {
        installation.timeline().begin(Trouble::Impaired(at));
        installation.kill(&[at]);
        installation.nodes[at].fault = Some(Fault::SlowDisk);
        installation.start_with(at, vec![("LICTOR_SLOW_DISK_MS", variant(step, &DISK_DELAYS_MS).to_string())])?;
    }
    Ok(if servers.is_empty() { NO_SERVER } else { Outcome::Done })
}

fn intact_servers(installation: &Installation, step: Step) -> Vec<usize> {
    let mut targets = intact_targets(installation, step);
    targets.retain(|&at| installation.nodes[at].is_server);
    targets
}
