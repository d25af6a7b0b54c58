//! The leader's duties for the identity of the cluster: it creates the ID, and adds no server of another cluster.

use std::collections::HashSet;

use lictor_acl::Credential;
use lictor_backend::forward::AskError;
use lictor_base::cluster::{ClusterId, OtherCluster};
use lictor_gossip::{Member, tags};
use lictor_proto::client::Client;
use lictor_registry::{command::Command, state::State};
use lictor_telemetry::refusals::{self, Protocol};

use super::formation;
use crate::raft::ServerInfo;

/// The command that gives the cluster its ID, if `state` has none. It waits until all servers have a version that applies
/// it: one that had skipped it could later lead and create a second ID.
pub fn command(state: &State, own: Option<ClusterId>, servers: &[ServerInfo], members: &[Member]) -> Option<Command> {
    if state.history().cluster.is_some() {
        return None;
    }
    let capable = members.iter().filter(|member| member.tags.contains_key(tags::CLUSTER));
    let capable: HashSet<u64> = capable.filter_map(formation::raft_id).collect();
    let is_ready = servers.iter().all(|server| capable.contains(&server.raft_id));
    is_ready.then(|| Command::Identify(own.unwrap_or_else(ClusterId::random)))
}

/// Whether a server at `rpc` may be added to these `servers`: it is in no cluster yet, or in this one. Then one of them
/// must be among its voters: the IDs do not tell an earlier version apart, or a copy recovered by `peers.json`. Reports a
/// refusal.
pub async fn may_add(
    (member, rpc): (&Member, &str),
    (own, servers): (Option<ClusterId>, &[ServerInfo]),
    client: &Client,
    by: &Credential,
) -> bool {
    let refuse = |reason: &dyn std::fmt::Display| {
        refusals::report(Protocol::Raft, rpc, reason);
        false
    };
    let theirs = tags::cluster(member);
    if let Err(other) = OtherCluster::check(own, theirs) {
        return refuse(&other);
    }
    // It would ignore commands that the log may have since the cluster has its ID.
    if own.is_some() && !member.tags.contains_key(tags::CLUSTER) {
        return refuse(&format_args!("server {} runs an earlier version than all others; upgrade it", member.name));
    }
    if !member.tags.contains_key(tags::FORMED) {
        return true;
    }
    let remedy = "check the join addresses, or empty its data directory";
    let report = match client.servers(rpc, true, by).await {
        Ok(report) => report,
        // It may lack the servers' current secret, and has no leader to ask about it.
        Err(AskError::Denied(_) | AskError::Rejected(_)) if own.zip(theirs).is_some() => return true,
        Err(error) => {
            return refuse(&format_args!("server {} does not say its cluster ({error}); {remedy}", member.name));
        }
    };
    let is_ours = |id| servers.iter().any(|server| server.address.node_id == id);
    report.servers.is_empty()
        || report.servers.iter().any(|server| server.voter && is_ours(server.node_id))
        || refuse(&format_args!("server {} belongs to a cluster of other servers; {remedy}", member.name))
}
