//! The leader's duties for the identity of the cluster: it creates the ID, and adds no server of another cluster.

use lictor_backend::{ServerReport, ServersReport, forward::AskError};
use lictor_base::cluster::{ClusterId, OtherCluster};
use lictor_gossip::{Member, tags};
use lictor_registry::{command::Command, level::ClusterLevel, state::State};
use lictor_telemetry::refusals::{self, Protocol};

use super::Duties;
use crate::raft::ServerInfo;

/// The command that gives the cluster its ID, and with it level 2, once all servers support that. For a silent server, its tag
/// in the pool counts, so that a new cluster works although a server has failed right after the formation.
pub fn command(state: &State, own: Option<ClusterId>, report: &ServersReport, members: &[Member]) -> Option<Command> {
    let is_ready = |server: &ServerReport| match server.support {
        Some(support) => support.program >= ClusterLevel::V2,
        None => members
            .iter()
            .any(|member| tags::id(member) == Some(server.node_id) && member.tags.contains_key(tags::CLUSTER)),
    };
    let is_due = state.cluster().is_none() && report.servers.iter().all(is_ready);
    is_due.then(|| Command::Identify(own.unwrap_or_else(ClusterId::random)))
}

impl Duties {
    /// Whether the member at `rpc` may be added to these `servers`: it is in no cluster yet, or in this one. In the
    /// second case, its voters must overlap with `servers`, because the cluster ID does not distinguish a server of
    /// 0.1.0, or a copy recovered by `peers.json`. Reports a refusal.
    pub(super) async fn may_add(&self, member: &Member, rpc: &str, servers: &[ServerInfo]) -> bool {
        let refuse = |reason: &dyn std::fmt::Display| {
            refusals::report(Protocol::Raft, rpc, reason);
            false
        };

        let own = self.cluster.get();
        let theirs = tags::cluster(member);
        if let Err(other) = OtherCluster::check(own, theirs) {
            return refuse(&other);
        }
        // Release 0.1.0 would be added to a cluster of level 2, and show its level only with its first response.
        if own.is_some() && !member.tags.contains_key(tags::CLUSTER) {
            let reason = format!("server {} runs an earlier version than all others; upgrade it", member.name);
            refusals::report_too_old(rpc, reason);
            return false;
        }
        if !member.tags.contains_key(tags::FORMED) {
            return true;
        }

        let remedy = "check the join addresses, or move its data directory aside";
        let report = match self.client.servers(rpc, true, &self.authority.own_credential()).await {
            Ok(report) => report,
            // It may lack the servers' current secret, and has no leader to ask about it.
            Err(AskError::Denied(..) | AskError::Rejected(_)) if own.zip(theirs).is_some() => return true,
            Err(error) => {
                return refuse(&format_args!("server {} does not say its cluster ({error}); {remedy}", member.name));
            }
        };
        let is_ours = |id| servers.iter().any(|server| server.address.node_id == id);
        report.servers.is_empty()
            || report.servers.iter().any(|server| server.voter && is_ours(server.node_id))
            || refuse(&format_args!("server {} belongs to a cluster of other servers; {remedy}", member.name))
    }
}
