//! While `doctor` is content, any agent can be stopped and started, and returns with its services and answers.

use std::collections::BTreeSet;

use super::{Oracle, Violation, leader};
use crate::{actions, installation::Installation, schedule::Action};

const SERVICES: [&str; 3] = ["app", "web", actions::applications::SERVICE];
const LOCAL_NAMES: [&str; 2] = ["printer", "db.own.example"];

/// Restarts the agents whose files or tokens have changed, or else the one that `choice` selects.
pub fn judge(installation: &mut Installation, choice: usize) -> Result<(), Violation> {
    let candidates = installation.select(|node| !node.runs_previous_release);
    let mut agents = std::mem::take(&mut installation.suspects);
    agents.retain(|at| candidates.contains(at));
    if agents.is_empty() && !candidates.is_empty() {
        agents.insert(candidates[choice % candidates.len()]);
    }

    for at in agents {
        restart(installation, at).map_err(|violation| {
            let name = &installation.nodes[at].name;
            Oracle::Restarts.violated(format!("after a stop and a start of {name}: {}", violation.detail))
        })?;
    }
    Ok(())
}

fn restart(installation: &mut Installation, at: usize) -> Result<(), Violation> {
    let before = installation.retry(|installation| facts(installation, at))?;
    actions::restart_one(installation, at, Action::Restart)?;
    installation.retry(|installation| {
        let after = facts(installation, at)?;
        if after == before {
            return Ok(());
        }
        Err(format!("lost {:?}, gained {:?}", &before - &after, &after - &before).into())
    })
}

/// The agent's services in the catalog, and its answers.
fn facts(installation: &Installation, at: usize) -> Result<BTreeSet<String>, Violation> {
    let node = &installation.nodes[at];
    let mut facts = BTreeSet::new();

    let catalog = leader(installation, node.datacenter)?.http().json(&format!("/v1/catalog/node/{}", node.name))?;
    for (id, service) in catalog["Services"].as_object().into_iter().flatten() {
        facts.insert(format!("the service {id} at port {}", service["Port"]));
    }
    for service in SERVICES {
        let ports = node.dns().over_tcp().ports(&format!("{service}.service.consul"))?;
        facts.extend(ports.iter().map(|port| format!("the answer {port} for {service}")));
    }
    for name in LOCAL_NAMES {
        facts.insert(format!("the answer {:?} for {name}", node.dns().addresses(name)?));
    }
    Ok(facts)
}
