//! Upgrades from the previous release, and returns to it.

use super::{Outcome, Performed, for_intact_targets, intact_targets, processes::restart_one, settle};
use crate::{
    installation::Installation,
    oracles::Violation,
    schedule::{Action, Feature, Step},
};

pub fn upgrade(installation: &mut Installation, step: Step) -> Performed {
    for_intact_targets(installation, step, |installation, at| {
        // The manual says: servers first.
        if !installation.nodes[at].is_server {
            upgrade_servers(installation, step.datacenter)?;
        }
        restart_one(installation, at, Action::Upgrade)
    })
}

/// Upgrades the servers of a datacenter that run the previous release.
pub fn upgrade_servers(installation: &mut Installation, datacenter: usize) -> Result<(), Violation> {
    installation.older_servers(datacenter).into_iter().try_for_each(|at| restart_one(installation, at, Action::Upgrade))
}

pub fn roll_back(installation: &mut Installation, step: Step) -> Performed {
    let is_held = installation.schedule.has(Feature::HeldUpgrade) && !installation.finished.contains(&step.datacenter);
    let servers_may = is_held || !installation.older_servers(step.datacenter).is_empty();
    let mut targets = intact_targets(installation, step);
    targets.retain(|&at| servers_may || !installation.nodes[at].is_server);
    targets.iter().rev().try_for_each(|&at| restart_one(installation, at, Action::RollBack))?;
    Ok(if targets.is_empty() {
        Outcome::Skipped("the level has risen, or the target has a fault")
    } else {
        Outcome::Done
    })
}

pub fn finish(installation: &mut Installation, datacenter: usize) -> Performed {
    settle(installation, datacenter)?;
    installation.finished.insert(datacenter);
    let server = installation.operator(datacenter);
    installation.retry(|_| Ok(server.require("POST", "/v1/lictor/upgrade/finish", b"")?))?;
    Ok(Outcome::Done)
}
