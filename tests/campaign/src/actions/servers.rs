//! Changes of the servers and of addresses, the recovery of a lost quorum, and meetings with another cluster.

use std::fs;

use serde_json::{Value, json};

use super::{Outcome, Performed, data::roll_back, disks, heal, one_server, one_target, settle};
use crate::{
    installation::{Installation, LIMIT, Node, RPC_PORT, node},
    oracles::Violation,
    schedule::{Feature, Step},
    timeline::{Trouble, now},
};

/// The most servers that a datacenter grows to.
const MOST_SERVERS: usize = 5;
/// Hosts that stay free for a new address and for another cluster.
const RESERVED_HOSTS: usize = 3;
/// A key that only the other cluster has.
pub const FOREIGN_KEY: &str = "/v1/kv/foreign";
const SERVES_MIRROR: Outcome = Outcome::Skipped("the mirror needs this address");

fn serves_mirror(installation: &Installation, agent: usize) -> bool {
    installation.mirror.as_ref().is_some_and(|mirror| mirror.agent == agent)
}

pub fn is_network_full(installation: &Installation) -> bool {
    installation.select(|_| true).len() + RESERVED_HOSTS >= installation.network.hosts.len()
}

pub fn add(installation: &mut Installation, datacenter: usize) -> Performed {
    if is_network_full(installation) || installation.servers(datacenter).len() >= MOST_SERVERS {
        return Ok(Outcome::Skipped("there are enough servers"));
    }
    settle(installation, datacenter)?;
    let at = installation.add(datacenter, true)?;
    if installation.schedule.has(Feature::InitFiles) {
        installation.add_folder(&installation.nodes[at])?;
    }
    installation.images.remove(&datacenter);
    installation.start(at)?;
    Ok(Outcome::Done)
}

pub fn remove(installation: &mut Installation, step: Step) -> Performed {
    if installation.servers(step.datacenter).len() < 2 {
        return Ok(Outcome::Skipped("it is the only server"));
    }
    settle(installation, step.datacenter)?;
    let at = one_server(installation, step);
    if serves_mirror(installation, at) {
        return Ok(SERVES_MIRROR);
    }
    installation.timeline().begin(Trouble::Down(at));
    installation.timeline().members[at].address = None;
    installation.nodes[at].http().with_time_out(LIMIT).put("/v1/agent/leave", &Value::Null)?;
    installation.wait_for_exit(at)?;
    installation.nodes[at].has_left = true;
    if let Some(folder) = installation.folder(&installation.nodes[at]) {
        fs::remove_dir_all(&folder).map_err(|error| format!("{}: {error}", folder.display()))?;
    }
    installation.images.remove(&step.datacenter);
    Ok(Outcome::Done)
}

pub fn change_address(installation: &mut Installation, step: Step) -> Performed {
    let at = one_target(installation, step);
    if serves_mirror(installation, at) {
        return Ok(SERVES_MIRROR);
    }
    if installation.folder(&installation.nodes[at]).is_some() {
        return Ok(Outcome::Skipped("the server's files have its address"));
    }
    heal(installation, |other| other == at)?;
    let Some(place) = installation.free_place() else { return Ok(Outcome::Skipped("no host is free")) };
    let start = now();
    installation.kill(&[at]);
    installation.nodes[at].place = place;
    installation.nodes[at].host = installation.network.hosts[place].clone();
    installation.timeline().record(Trouble::Impaired(at), start);
    if installation.nodes[at].is_server {
        installation.images.remove(&step.datacenter);
    }
    installation.start(at)?;
    // A rebuilt server may not have met the sidecars yet, and then cannot send them its new address.
    if installation.nodes[at].is_server && !installation.has_data_of_last_calm(at) {
        super::data::correct_join_addresses(installation, step.datacenter)?;
    }
    Ok(Outcome::Done)
}

/// Follows `quorum-loss.md`. The surviving server may have been down or cut off, and may therefore lack writes.
pub fn recover(installation: &mut Installation, step: Step) -> Performed {
    let datacenter = step.datacenter;
    let servers = installation.servers(datacenter);
    if servers.len() < 2 {
        return super::data::rebuild(installation, datacenter);
    }
    let survivor = one_server(installation, step);
    if !installation.has_data_of_last_calm(survivor) {
        settle(installation, datacenter)?;
    }
    roll_back(installation, datacenter, installation.calm_since, |installation| {
        installation.kill(&servers);
        for &at in &servers {
            installation.nodes[at].fault = None;
            installation.nodes[at].set_disk_full(false)?;
            installation.timeline().end(|trouble| [Trouble::Impaired(at), Trouble::Lagging(at)].contains(&trouble));
        }
        write_peers(&installation.nodes[survivor])?;
        heal(installation, |_| false)?;
        installation.start(survivor)?;
        installation.retry(|installation| Ok(installation.leader(datacenter).ok_or("no leader".to_owned())?))?;
        let joining =
            format!(r#"-hcl=bootstrap_expect = 0 retry_join = ["{}"]"#, installation.nodes[survivor].address());
        for &at in servers.iter().filter(|&&at| at != survivor) {
            if installation.schedule.has(Feature::InitFiles) {
                installation.nodes[at].next_flags.push(joining.clone());
            }
            disks::start_empty(installation, at)?;
        }
        Ok(())
    })
}

fn write_peers(server: &Node) -> Result<(), String> {
    let id = fs::read_to_string(server.data_directory().join("node-id"))
        .map_err(|error| format!("node-id of {}: {error}", server.name))?;
    let peers = json!([{"id": id.trim(), "address": format!("{}:{RPC_PORT}", server.address())}]);
    node::write(&server.data_directory().join("raft/peers.json"), peers.to_string())
}

/// The server of another cluster with the name of this datacenter, the same keys, and [`FOREIGN_KEY`].
pub fn stranger(installation: &mut Installation, datacenter: usize) -> Result<&mut Node, Violation> {
    let kept = installation.stranger.take().filter(|stranger| stranger.datacenter == datacenter);
    if let Some(stranger) = kept {
        return Ok(installation.stranger.insert(stranger));
    }
    let mut stranger = installation.new_node(format!("stranger-{}", now().as_millis()), datacenter, 0, true)?;
    stranger.bootstrap_expect = Some(1);
    let mut settings = installation.settings(&stranger);
    settings["primary_datacenter"] = settings["datacenter"].clone();
    settings["retry_join"] = json!([]);
    settings["retry_join_wan"] = json!([]);
    if let Some(acl) = settings.get_mut("acl") {
        *acl = json!({"enabled": true, "tokens": {"initial_management": crate::installation::tokens::MANAGEMENT}});
    }
    stranger.write_settings(&settings)?;
    stranger.start(&installation.programs.agent(&stranger)?, &[]);
    installation.retry(|_| Ok(stranger.http().put(FOREIGN_KEY, &json!(true))?))?;
    Ok(installation.stranger.insert(stranger))
}

pub fn foreign_join(installation: &mut Installation, step: Step) -> Performed {
    // A sidecar that has lost its servers may change to the other cluster, as its settings direct.
    heal(installation, |_| true)?;
    installation.retry(|installation| crate::oracles::health::members(installation, step.datacenter))?;
    let address = stranger(installation, step.datacenter)?.address();
    let agent = installation.nodes[one_target(installation, step)].http();
    // The oracles judge the effect, whatever the answer is.
    agent.send("PUT", &format!("/v1/agent/join/{address}"), &[], b"")?;
    Ok(Outcome::Done)
}
