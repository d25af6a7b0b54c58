//! Backups, restores, and large changes of keys.

use std::time::Duration;

use base64::{Engine, prelude::BASE64_STANDARD};
use lictor_tests::wait;
use serde_json::{Value, json};

use super::{Outcome, Performed, disks, heal, settle};
use crate::{
    installation::{Installation, LIMIT, Node},
    oracles::{Oracle, Violation, health, leader},
    schedule::{Action, Feature},
    timeline::{Rollback, Span, Time, Trouble, now},
};

/// A key that is set just before a restore, so that no backup has it.
const AFTER_BACKUP: &str = "/v1/kv/after-backup";
/// Stands for the ID of the cluster that a rebuild replaces.
const LOST_CLUSTER: &str = "5ca1ab1e-0000-4000-8000-00000000c1d0";
/// How long gossip needs to declare the former servers failed, if no other sidecar confirms it.
const FAILURE_DETECTION: Duration = Duration::from_secs(25);
/// The tree that is deleted has this many transactions of this many keys.
const TREE: (usize, usize) = (160, 64);
/// The number of large keys, and the bytes of each.
const LARGE_KEYS: u64 = 40;
const LARGE_VALUE_BYTES: usize = 100_000;
/// The bytes that `overwrite` writes to them.
const OVERWRITTEN_BYTES: u64 = 80_000_000;

pub fn backup(installation: &mut Installation, datacenter: usize) -> Performed {
    settle(installation, datacenter)?;
    let start = now();
    let server = installation.operator(datacenter).with_time_out(LIMIT);
    let snapshot = installation.retry(|_| Ok(server.require("GET", "/v1/snapshot", b"")?))?.body;
    installation.backups.insert(datacenter, (snapshot, start));
    Ok(Outcome::Done)
}

/// Runs an operation after which the servers may lack everything since `from`, also the tokens of hosts.
pub fn roll_back(
    installation: &mut Installation,
    datacenter: usize,
    from: Time,
    operate: impl FnOnce(&mut Installation) -> Result<(), Violation>,
) -> Performed {
    discard_writes(installation, datacenter, from, |installation| {
        operate(installation)?;
        settle(installation, datacenter)?;
        // As hosts.md says, a host whose tokens are gone needs a new invitation.
        let has_lost_tokens = |node: &Node| node.invitation.as_ref().is_some_and(|(_, joined)| *joined >= from);
        for at in installation.select(|node| node.datacenter == datacenter && has_lost_tokens(node)) {
            heal(installation, |other| other == at)?;
            installation.kill(&[at]);
            installation.start_invited(at)?;
        }
        Ok(())
    })
}

/// Runs an operation that may discard the writes since `from`, and waits for healthy servers.
fn discard_writes(
    installation: &mut Installation,
    datacenter: usize,
    from: Time,
    operate: impl FnOnce(&mut Installation) -> Result<(), Violation>,
) -> Performed {
    let start = now();
    operate(installation)?;
    settle(installation, datacenter)?;
    // Other datacenters get their tokens from the primary one.
    let concerns_all = datacenter == 0 && installation.schedule.has(Feature::AccessControl);
    let mut timeline = installation.timeline();
    for affected in installation.datacenters().filter(|&other| concerns_all || other == datacenter) {
        timeline.record(Trouble::Procedure(affected), start);
    }
    let is_restore = timeline.actions.last() == Some(&Action::Restore);
    let (discarded, operation) = (Span::since(from), Span::since(start));
    timeline.rollbacks.push(Rollback { datacenter, discarded, operation, is_restore });
    Ok(Outcome::Done)
}

fn send_backup(installation: &mut Installation, datacenter: usize) -> Result<(), Violation> {
    // The backup may be that of a lost cluster, and clients write to its successor at once.
    let path = if installation.was_rebuilt { "/v1/snapshot?force" } else { "/v1/snapshot" };
    installation.put(datacenter, AFTER_BACKUP, &json!(true))?;
    let server = installation.operator(datacenter).with_time_out(LIMIT);
    installation.retry(|installation| Ok(server.require("PUT", path, &installation.backups[&datacenter].0)?))?;
    // A mirror copies the key back.
    if datacenter == 0 && installation.mirror.is_some() {
        return Ok(());
    }
    let is_gone = || wait::ensure(server.get(AFTER_BACKUP)?.status == 404, || "a newer key survived a restore".into());
    installation.retry(|_| Ok(is_gone()?))
}

pub fn restore(installation: &mut Installation, datacenter: usize) -> Performed {
    settle(installation, datacenter)?;
    let saved = installation.backups[&datacenter].1;
    let operate = |installation: &mut Installation| send_backup(installation, datacenter);
    match installation.schedule.has_returning_hosts() {
        true => discard_writes(installation, datacenter, saved, operate),
        false => roll_back(installation, datacenter, saved, operate),
    }
}

pub fn rebuild(installation: &mut Installation, datacenter: usize) -> Performed {
    let servers = installation.servers(datacenter);
    let saved = installation.backups[&datacenter].1;
    heal(installation, |at| servers.contains(&at))?;
    installation.images.remove(&datacenter);
    // A host that has missed a new CA could not learn it from the rebuilt servers (`hosts.md`).
    if installation.ca_replaced > installation.calm_since {
        super::gather(installation)?;
    }
    installation.was_rebuilt = true;
    // As with the Helm chart.
    let awaits_restore = installation.schedule.has(Feature::AccessControl);
    roll_back(installation, datacenter, saved, |installation| {
        installation.kill(&servers);
        installation.timeline().record_ongoing(Trouble::Procedure(datacenter), now(), FAILURE_DETECTION);
        for &at in &servers {
            disks::replace(installation, at, None)?;
            installation.nodes[at].bootstrap_expect = Some(servers.len());
            if awaits_restore {
                installation.nodes[at].next_flags.push(format!("-hcl=expected_cluster_id = \"{LOST_CLUSTER}\""));
            }
        }
        start_new_cluster(installation, datacenter)?;
        correct_join_addresses(installation, datacenter)?;
        if awaits_restore {
            wait_for_empty_cluster(installation, datacenter)?;
        } else {
            settle(installation, datacenter)?;
        }
        send_backup(installation, datacenter)
    })
}

/// Waits until all servers vote, and checks that none of them denies a service.
fn wait_for_empty_cluster(installation: &mut Installation, datacenter: usize) -> Result<(), Violation> {
    let all_servers = installation.select(|node| node.is_server);
    heal(installation, |at| all_servers.contains(&at))?;
    installation.retry(|installation| health::voters(installation, datacenter))?;

    for at in installation.servers(datacenter) {
        let server = &installation.nodes[at];
        if server.http().get("/v1/health/service/host").is_ok_and(|answer| answer.status == 200) {
            return Err(Oracle::Agreement.violated(format!("{} answers a lookup before the restore", server.name)));
        }
    }
    Ok(())
}

/// As backup.md says, one server goes first if they are no longer those that `lictor init` has counted.
fn start_new_cluster(installation: &mut Installation, datacenter: usize) -> Result<(), Violation> {
    let mut servers = installation.servers(datacenter);
    let numbers = servers.iter().map(|&at| installation.nodes[at].number);
    if installation.schedule.has(Feature::InitFiles)
        && !numbers.eq(0..installation.schedule.datacenters[datacenter].servers)
    {
        let first = servers.remove(0);
        installation.nodes[first].next_flags.push("-bootstrap-expect=1".into());
        installation.start(first)?;
        installation.retry(|installation| leader(installation, datacenter).map(drop))?;
    }
    Ok(servers.into_iter().try_for_each(|at| installation.start(at))?)
}

/// As backup.md requires, `retry_join` must lead to the servers of a new cluster. A restart writes their addresses.
pub fn correct_join_addresses(installation: &mut Installation, datacenter: usize) -> Result<(), Violation> {
    let addresses: Vec<_> =
        installation.servers(datacenter).iter().map(|&at| installation.nodes[at].address()).collect();
    let misled = installation.select(|node| {
        node.datacenter == datacenter && installation.needs_retry_join(node) && !node.joins_any(&addresses)
    });
    heal(installation, |at| misled.contains(&at))?;
    installation.kill(&misled);
    Ok(misled.iter().try_for_each(|&at| installation.start(at))?)
}

pub fn delete_tree(installation: &mut Installation, datacenter: usize) -> Performed {
    settle(installation, datacenter)?;
    let (transactions, keys) = TREE;
    for transaction in 0..transactions {
        let value = BASE64_STANDARD.encode([b'x'; 100]);
        let set = |key| json!({"KV": {"Verb": "set", "Key": format!("tree/{transaction}/{key}"), "Value": value}});
        installation.put(datacenter, "/v1/txn", &(0..keys).map(set).collect::<Value>())?;
    }
    let server = installation.operator(datacenter).with_time_out(LIMIT);
    let deleted = server.send("DELETE", "/v1/kv/tree/?recurse", &[], b"")?;
    let left = server.get("/v1/kv/tree/?keys")?;
    if deleted.status != 200 {
        return Err(Oracle::Availability.violated(format!("a large deletion: {} {}", deleted.status, deleted.text())));
    }
    if left.status == 200 && installation.mirror.is_none() {
        return Err(Oracle::Durability.violated("keys are left after the deletion of their tree"));
    }
    Ok(Outcome::Done)
}

pub fn overwrite(installation: &mut Installation, datacenter: usize) -> Performed {
    settle(installation, datacenter)?;
    let leader = installation.leader(datacenter).unwrap_or(installation.servers(datacenter)[0]);
    write_large_keys(installation, leader, OVERWRITTEN_BYTES)?;
    Ok(Outcome::Done)
}

/// Writes this many bytes to the same 4 MB of keys. The values are random, so that a snapshot has their size.
pub fn write_large_keys(installation: &mut Installation, server: usize, bytes: u64) -> Result<(), Violation> {
    let server = installation.nodes[server].http();
    let mut value = vec![0; LARGE_VALUE_BYTES];
    rand::fill(&mut value[..]);
    for number in 0..bytes / LARGE_VALUE_BYTES as u64 {
        value.rotate_left(1);
        let path = format!("/v1/kv/large/{}", number % LARGE_KEYS);
        installation.retry(|_| Ok(server.require("PUT", &path, &value)?))?;
    }
    Ok(())
}
