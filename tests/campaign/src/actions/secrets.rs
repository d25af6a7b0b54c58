//! Changes of tokens and policies, and rotations of keys.

use std::time::Duration;

use base64::{Engine, prelude::BASE64_STANDARD};
use lictor_tests::http;
use serde_json::json;

use super::{Outcome, Performed, heal, settle};
use crate::{
    installation::{Installation, tokens},
    oracles::health,
    schedule::Feature,
    timeline::{Trouble, now},
};

/// Changes of tokens are tried during faults, too. Whether they succeed does not matter: oracles compare with the leader.
const ATTEMPT_LIMIT: Duration = Duration::from_secs(3);
/// A sidecar requests a certificate when it has reached no server for this long.
const CERTIFICATE_DELAY: Duration = Duration::from_secs(30);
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
    expect_new_certificates(installation, datacenter);
    Ok(Outcome::Done)
}

/// The servers have a new CA, and forget the former one when they restart.
pub fn expect_new_certificates(installation: &Installation, datacenter: usize) {
    if installation.schedule.has(Feature::AutoEncrypt) {
        installation.timeline().record_ongoing(Trouble::Procedure(datacenter), now(), CERTIFICATE_DELAY);
    }
}

pub fn rotate_gossip_key(installation: &mut Installation) -> Performed {
    // A member that misses a rotation is excluded for good.
    heal(installation, |_| true)?;
    for datacenter in installation.datacenters() {
        installation.retry(|installation| health::members(installation, datacenter))?;
    }
    let (old, new) = (installation.gossip_key.clone(), BASE64_STANDARD.encode(rand::random::<[u8; 32]>()));
    let server = installation.operator(0);
    for (method, key) in [("POST", &new), ("PUT", &new), ("DELETE", &old)] {
        let body = json!({"Key": key}).to_string();
        installation.retry(|_| Ok(server.require(method, "/v1/operator/keyring", body.as_bytes())?))?;
    }
    installation.gossip_key = new;
    installation.images.clear();
    installation.stranger = None;
    Ok(Outcome::Done)
}
