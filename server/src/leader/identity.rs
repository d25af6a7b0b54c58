//! Keeps the leader from adding a server of another cluster.

use lictor_backend::forward::AskError;
use lictor_base::cluster::OtherCluster;
use lictor_gossip::{Member, tags};
use lictor_telemetry::refusals::{self, Protocol};

use super::Duties;
use crate::raft::ServerInfo;

impl Duties {
    /// Whether the member at `rpc` may be added to these `servers`: it is in no cluster yet, or in this one. In the
    /// second case, its voters must overlap with `servers`, because the cluster ID does not distinguish a server with
    /// the data of 0.1.0, or a copy recovered by `peers.json`. Reports a refusal.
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
