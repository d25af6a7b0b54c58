//! Changes of tokens and policies, and rotations of keys.

use std::time::Duration;

use base64::{Engine, prelude::BASE64_STANDARD};
use lictor_tests::http;
use serde_json::json;

use super::{Outcome, Performed, gather, heal, settle};
use crate::{
    installation::{Fault, Installation, tokens},
    oracles::health,
    schedule::Action,
    timeline::{Trouble, now},
};

/// Changes of tokens are tried during faults, too. Whether they succeed does not matter: oracles compare with the leader.
const ATTEMPT_LIMIT: Duration = Duration::from_secs(3);
const NO_LEADER: Outcome = Outcome::Skipped("the primary datacenter did not accept it");

fn primary(installation: &Installation) -> Option<http::Client> {
    Some(installation.nodes[installation.leader(0)?].http().with_time_out(ATTEMPT_LIMIT))
}

pub fn change_policy(installation: &Installation) -> Performed {
    let change = |leader: http::Client| {
        let path = tokens::path(tokens::PROMOTED);
        let is_promoted = leader.json(&path).ok()?["Policies"].as_array()?.len() > 1;
        let policies: &[&str] = if is_promoted { &["public"] } else { &["public", "private"] };
        leader.put(&path, &tokens::update(tokens::PROMOTED, policies)).ok()
    };
    Ok(primary(installation).and_then(change).map_or(NO_LEADER, |_| Outcome::Done))
}

pub fn delete_token(installation: &Installation) -> Performed {
    let change = |leader: http::Client| {
        let path = tokens::path(tokens::GUEST);
        match leader.json(&path) {
            Ok(_) => leader.require("DELETE", &path, b"").ok(),
            Err(_) => leader.put("/v1/acl/token", &tokens::creation(tokens::GUEST, "public")).ok(),
        }
    };
    Ok(primary(installation).and_then(change).map_or(NO_LEADER, |_| Outcome::Done))
}

pub fn rotate_secret(installation: &mut Installation, datacenter: usize) -> Performed {
    settle(installation, datacenter)?;
    let server = installation.operator(datacenter);
    installation.retry(|_| Ok(server.require("POST", "/v1/operator/rotate-secret", b"")?))?;
    Ok(Outcome::Done)
}

pub fn rotate_mesh_root(installation: &Installation, action: Action) -> Performed {
    let mut path = "/v1/connect/ca/rotate".to_owned();
    if action == Action::DistrustMeshRoots {
        // Calls fail until each agent has new leaves.
        installation.timeline().record(Trouble::Procedure(0), now());
        path += "?distrust";
    }
    let rotate = |leader: http::Client| leader.require("POST", &path, b"").ok();
    Ok(primary(installation).and_then(rotate).map_or(NO_LEADER, |_| Outcome::Done))
}

pub fn rotate_gossip_key(installation: &mut Installation) -> Performed {
    if installation.schedule.has_returning_hosts() {
        // A member that cannot store a key stops the rotation, and a server must not miss it.
        let full = installation.select(|node| node.fault == Some(Fault::FullDisk));
        heal(installation, |at| full.contains(&at))?;
        for datacenter in installation.datacenters() {
            settle(installation, datacenter)?;
            installation.retry(|installation| health::gossip_of_servers(installation, datacenter))?;
        }
    } else {
        gather(installation)?;
    }
    let old = installation.gossip_key.clone();
    let new = BASE64_STANDARD.encode(rand::random::<[u8; 32]>());
    let server = installation.operator(0);
    // A member may return between two steps.
    installation.retry(|_| {
        for (method, key) in [("POST", &new), ("PUT", &new), ("DELETE", &old)] {
            server.require(method, "/v1/operator/keyring", json!({"Key": key}).to_string().as_bytes())?;
        }
        Ok(())
    })?;
    installation.set_gossip_key(new)?;
    installation.images.clear();
    installation.stranger = None;
    Ok(Outcome::Done)
}
