//! The life of invited hosts: they join, are switched off, return days later, lose their tokens, and are removed.

use std::thread;

use lictor_tests::agent::texts;
use rustix::process::Signal;
use serde_json::json;

use super::{Outcome, Performed, applications, gather, processes::variant, servers, settle};
use crate::{
    installation::{Fault, Installation, Node, tokens},
    oracles::{Oracle, Violation, doctor},
    schedule::{Action, Feature, Step, Target},
    timeline::{Trouble, now},
};

/// More than the life of a sidecar's certificate, and less than `server_rejoin_age_max`.
const DAYS: u32 = 4;
/// The services that clients register by HTTP.
const OF_CLIENTS: [&str; 3] = ["app", "steered", "beacon"];
const NO_SIDECAR: Outcome = Outcome::Skipped("there is no such sidecar without a fault");

/// The step's target if that is a sidecar, or else the first one.
fn intact_sidecar(installation: &Installation, step: Step) -> Option<usize> {
    let target = if matches!(step.target, Target::Sidecar(_)) { step.target } else { Target::Sidecar(0) };
    installation.resolve(step.datacenter, target).pop().filter(|&at| installation.nodes[at].fault.is_none())
}

pub fn add(installation: &mut Installation, datacenter: usize) -> Performed {
    if servers::is_network_full(installation) {
        return Ok(Outcome::Skipped("there are enough hosts"));
    }
    settle(installation, datacenter)?;
    let at = installation.add(datacenter, false)?;
    installation.start_invited(at)?;
    Ok(Outcome::Done)
}

pub fn shut_down(installation: &mut Installation, step: Step) -> Performed {
    let Some(at) = intact_sidecar(installation, step) else { return Ok(NO_SIDECAR) };
    installation.wait_for_http(at)?;
    installation.timeline().begin(Trouble::Down(at));
    installation.timeline().begin(Trouble::Impaired(at));
    installation.nodes[at].signal(Signal::TERM);
    installation.wait_for_exit(at)?;
    installation.nodes[at].fault = Some(Fault::Killed);

    // This must not end the host.
    if variant(step, &[false, true]) {
        let name = &installation.nodes[at].name;
        let deployment = json!({"Node": name, "Address": format!("{name}.example")});
        // The servers may have a fault.
        drop(installation.operator(step.datacenter).put("/v1/catalog/register", &deployment));
    }
    Ok(Outcome::Done)
}

/// Sidecars with a fault stay off until it ends.
pub fn days_later(installation: &mut Installation, step: Step) -> Performed {
    installation.datacenters().try_for_each(|datacenter| settle(installation, datacenter))?;
    installation.kill(&installation.select(|_| true));
    for node in installation.nodes.iter_mut().filter(|node| node.fault.is_some()) {
        node.set_disk_full(false)?;
        node.fault = Some(Fault::Killed);
    }
    installation.days_passed += DAYS;
    // A server refuses a data directory that is too old.
    installation.images.clear();

    let sidecars = installation.select(|node| !node.is_server && node.fault.is_none());
    sidecars.into_iter().try_for_each(|at| installation.start(at))?;
    thread::sleep(step.pause);
    installation.select(|node| node.is_server).into_iter().try_for_each(|at| installation.start(at))?;
    Ok(Outcome::Done)
}

/// As hosts.md says, a host without its journal lacks the tokens of its services until they send a heartbeat or are registered again.
/// Call it while the clients pause.
pub fn register_again(installation: &mut Installation) -> Result<(), Violation> {
    if installation.schedule.steps.iter().any(|step| step.action == Action::RotateToken) {
        applications::send_heartbeats(installation)?;
    }

    // The other agents' own token may write every service.
    let needs_tokens = |node: &Node| node.invitation.is_some() || installation.schedule.has(Feature::InitFiles);
    for at in installation.select(needs_tokens) {
        let timeline = installation.timeline().clone();
        if timeline.times(Trouble::Replaced(at)) == 0 && !installation.may_have_lost_journal(&timeline, at) {
            continue;
        }

        let agent = installation.nodes[at].http().showing(Some(tokens::WRITER));
        installation.retry(|_| {
            let services = agent.json("/v1/agent/services")?;
            let services = services.as_object().into_iter().flatten();
            for (id, service) in
                services.filter(|(_, service)| OF_CLIENTS.iter().any(|name| service["Service"] == *name))
            {
                let [name, port, tags, meta] = ["Service", "Port", "Tags", "Meta"].map(|field| &service[field]);
                let body = json!({"ID": id, "Name": name, "Port": port, "Tags": tags, "Meta": meta});
                agent.put("/v1/agent/service/register", &body)?;
            }
            Ok(())
        })?;
    }
    Ok(())
}

pub fn revoke(installation: &mut Installation, step: Step) -> Performed {
    // Otherwise `doctor` may name the host for another reason.
    gather(installation)?;
    installation.shared.pause();
    register_again(installation)?;
    installation.shared.resume();
    installation.retry(|installation| doctor::is_content(installation, step.datacenter))?;
    let Some(at) = intact_sidecar(installation, step) else { return Ok(NO_SIDECAR) };

    let start = now();
    let server = installation.operator(step.datacenter);
    let description = format!("{} of node {},", variant(step, &["Agent", "DNS"]), installation.nodes[at].name);
    installation.retry(|_| {
        for id in texts(&server.json("/v1/lictor/invitations")?, "/ID") {
            server.require("DELETE", &format!("/v1/lictor/invitations/{id}"), b"")?;
        }
        for token in server.json("/v1/acl/tokens")?.as_array().into_iter().flatten() {
            let [id, text] = ["AccessorID", "Description"].map(|key| token[key].as_str().unwrap_or_default());
            if text.starts_with(&description) {
                server.require("DELETE", &format!("/v1/acl/token/{id}"), b"")?;
            }
        }
        Ok(())
    })?;
    installation.retry(|installation| doctor::names(installation, &installation.nodes[at]))?;

    installation.kill(&[at]);
    installation.start_invited(at)?;
    installation.timeline().record(Trouble::Impaired(at), start);
    Ok(Outcome::Done)
}

pub fn remove(installation: &mut Installation, step: Step) -> Performed {
    gather(installation)?;
    let Some(at) = intact_sidecar(installation, step) else { return Ok(NO_SIDECAR) };
    let start = now();
    let server = installation.operator(step.datacenter);
    let name = installation.nodes[at].name.clone();
    let path = format!("/v1/lictor/hosts/{name}");
    installation.retry(|_| Ok(server.require("DELETE", &path, b"")?))?;

    thread::sleep(step.pause);
    let host = installation.retry(|_| Ok(server.json(&path)?))?;
    let node = installation.retry(|_| Ok(server.json(&format!("/v1/catalog/node/{name}"))?))?;
    if host["Status"] != "removed" || node["Node"]["ID"] == host["NodeID"] {
        return Err(Oracle::Secrecy.violated(format!("{name} has returned after its removal: {host}, {node}")));
    }

    installation.kill(&[at]);
    installation.start_invited(at)?;
    installation.timeline().record(Trouble::Impaired(at), start);
    installation.timeline().record(Trouble::Down(at), start);
    Ok(Outcome::Done)
}
