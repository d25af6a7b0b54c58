//! Without faults, the reports say that everything is healthy, and name exactly the agents that run.

use std::collections::BTreeSet;

use lictor_tests::agent::texts;
use serde_json::Value;

use super::{Oracle, Violation, leader};
use crate::{
    installation::{Installation, Node},
    schedule::Feature,
};

/// The status of a member that is alive, in `/v1/agent/members`.
const ALIVE: u64 = 1;

fn names(installation: &Installation, selected: impl Fn(&Node) -> bool) -> Vec<String> {
    let names = installation.select(selected).into_iter().map(|at| installation.nodes[at].name.clone());
    names.collect::<BTreeSet<_>>().into_iter().collect()
}

fn report(node: &Node, path: &str) -> Result<Value, Violation> {
    node.http().json(path).map_err(|error| Oracle::Health.violated(format!("{}: {error:.1200}", node.name)))
}

fn ensure(holds: bool, node: &Node, wrong: impl FnOnce() -> String) -> Result<(), Violation> {
    if holds { Ok(()) } else { Err(Oracle::Health.violated(format!("{} {}", node.name, wrong()))) }
}

/// All servers are healthy voters, and each has what the leader had when this check began.
pub fn servers(installation: &Installation, datacenter: usize) -> Result<(), Violation> {
    let leader = leader(installation, datacenter)?;
    let written = crate::timeline::now().as_micros().to_string();
    let key = "/v1/kv/probe";
    leader.http().put(key, &written.as_str().into()).map_err(|error| Oracle::Availability.violated(error))?;
    voters(installation, datacenter)?;
    installation.servers(datacenter).into_iter().map(|at| &installation.nodes[at]).try_for_each(|server| {
        let has_it = || {
            server
                .http()
                .json(&format!("{key}?raw&stale"))
                .and_then(|found| lictor_tests::wait::ensure(found == written, || found.to_string()))
        };
        let caught_up = lictor_tests::wait::attempt(std::time::Duration::from_secs(1), has_it);
        ensure(caught_up.is_ok(), server, || format!("is reported as healthy, but lacks a write: {caught_up:?}"))
    })
}

/// The leader reports all servers as healthy voters.
pub fn voters(installation: &Installation, datacenter: usize) -> Result<(), Violation> {
    let leader = leader(installation, datacenter)?;
    let health = report(leader, "/v1/operator/autopilot/health")?;
    let expected = names(installation, |node| node.datacenter == datacenter && node.is_server);
    let are_voters = health["Servers"].as_array().into_iter().flatten().all(|server| server["Voter"] == true);
    let is_right =
        texts(&health["Servers"], "/Name") == expected && health["FailureTolerance"] == (expected.len() - 1) / 2;
    ensure(health["Healthy"] == true && are_voters && is_right, leader, || format!("reports {health} for {expected:?}"))
}

/// Every agent tells a caller without a token that it is ready, and that a rollout may go on.
pub fn readiness(installation: &Installation, datacenter: usize) -> Result<(), Violation> {
    let agents = installation.select(|node| node.datacenter == datacenter);
    agents.into_iter().map(|at| &installation.nodes[at]).try_for_each(|node| {
        let answer = node.http().showing(None).get("/v1/lictor/ready?synced")?;
        ensure(answer.status == 200, node, || format!("is not ready: {}", answer.text()))
    })
}

/// An upgrade waits exactly while only some servers are older, and is complete afterwards unless it is held.
pub fn upgrade(installation: &Installation, datacenter: usize) -> Result<(), Violation> {
    let older = installation.older_servers(datacenter);
    let expected: &[&str] = if older == installation.servers(datacenter) {
        // The state is about the servers. A newer sidecar begins no upgrade.
        &["complete"]
    } else if !older.is_empty() {
        &["waiting"]
    } else if !installation.schedule.has(Feature::HeldUpgrade) {
        &["complete"]
    } else if installation.finished.contains(&datacenter) {
        // New and older disks bring the hold back.
        &["complete", "held"]
    } else {
        &["held"]
    };
    let upgraded = installation.select(|node| node.datacenter == datacenter && !node.runs_previous_release);
    upgraded.into_iter().map(|at| &installation.nodes[at]).try_for_each(|node| {
        let status = report(node, "/v1/lictor/upgrade")?;
        let state = status["State"].as_str().unwrap_or_default();
        let may_return = state != "complete" || !older.is_empty();
        let is_right = expected.contains(&state) && status["RollbackTo"].is_string() == may_return;
        ensure(is_right, node, || format!("reports the upgrade {status} instead of {expected:?}"))
    })
}

fn alive(node: &Node, path: &str) -> Result<Vec<String>, Violation> {
    let members = report(node, path)?;
    let alive: Value =
        members.as_array().into_iter().flatten().filter(|member| member["Status"] == ALIVE).cloned().collect();
    Ok(texts(&alive, "/Name"))
}

/// Every server sees the servers of its datacenter in the LAN pool, and all servers in the WAN pool.
pub fn gossip_of_servers(installation: &Installation, datacenter: usize) -> Result<(), Violation> {
    let expected = names(installation, |node| node.datacenter == datacenter && node.is_server);
    for node in installation.servers(datacenter).into_iter().map(|at| &installation.nodes[at]) {
        let lan = alive(node, "/v1/agent/members")?;
        ensure(expected.iter().all(|name| lan.contains(name)), node, || format!("sees the members {lan:?}"))?;
        let wan = alive(node, "/v1/agent/members?wan=1")?;
        ensure(wan.len() == installation.select(|node| node.is_server).len(), node, || {
            format!("sees the servers {wan:?}")
        })?;
    }
    Ok(())
}

/// Every agent sees all others of its datacenter as alive, every server sees all servers, and the catalog agrees.
pub fn members(installation: &Installation, datacenter: usize) -> Result<(), Violation> {
    let expected = names(installation, |node| node.datacenter == datacenter);
    gossip_of_servers(installation, datacenter)?;
    let mut clusters = BTreeSet::new();
    for node in installation.agents(datacenter).into_iter().map(|at| &installation.nodes[at]) {
        let found = alive(node, "/v1/agent/members")?;
        ensure(found == expected, node, || format!("sees the members {found:?} instead of {expected:?}"))?;
        clusters.insert(report(node, "/v1/status/cluster")?["ClusterID"].as_str().map(str::to_owned));
    }
    let leader = leader(installation, datacenter)?;
    ensure(clusters.len() <= 1 && !clusters.contains(&None), leader, || {
        format!("leads agents of the clusters {clusters:?}")
    })?;
    // A host with an empty data directory has a new ID.
    let members = report(leader, "/v1/agent/members")?;
    let nodes = report(leader, "/v1/catalog/nodes")?;
    let registered = texts(&nodes, "/ID");
    for member in members.as_array().into_iter().flatten().filter(|member| member["Status"] == ALIVE) {
        let is_registered = registered.iter().any(|id| member["Tags"]["id"] == **id);
        ensure(is_registered, leader, || format!("has no node with the ID of the member {}", member["Name"]))?;
    }
    let mut passing = texts(&report(leader, "/v1/health/service/host?passing")?, "/Node/Node");
    passing.dedup();
    ensure(passing == expected, leader, || format!("has passing checks for {passing:?} instead of {expected:?}"))
}
