//! Decides which members of the pool are servers. Every host has the gossip key, so tags are only a claim.
//!
//! A claim holds if Raft's membership has exactly that server, or if the claimed address has confirmed it over a connection on which it
//! proved itself (see `trust`). All other members count as sidecars: they move, replace and announce nothing.

use std::{
    collections::HashMap,
    error::Error,
    sync::Arc,
    time::{Duration, Instant},
};

use futures_util::future::join_all;
use lictor_gossip::{Member, MemberStatus, tags};

use super::formation;
use crate::{
    raft::{RaftNode, ServerAddress, ServerInfo},
    trust::Trust,
};

/// The most claims that one pass verifies.
const MAX_CLAIMS_PER_PASS: usize = 32;
/// The time before a claim is verified again after a failure. It grows until the claim is logged.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// A claim is logged once, at this failure. A server that has just stopped fails a few times.
const LOGGED_FAILURE: u32 = 4;

/// The identity of a server according to a member's tags.
#[derive(Clone, PartialEq, Eq)]
struct Claim {
    /// `None` during the first moments of a server.
    raft_id: Option<u64>,
    address: ServerAddress,
}

enum Verdict {
    Proven,
    Failed { at: Instant, failures: u32 },
}

/// The results of verifying the members' claims.
pub struct Proofs {
    raft: RaftNode,
    trust: Arc<Trust>,
    own: Claim,
    datacenter: String,
    /// By the member's name.
    verdicts: HashMap<String, (Claim, Verdict)>,
}

impl Proofs {
    pub fn new(raft: RaftNode, trust: Arc<Trust>, address: ServerAddress, datacenter: String) -> Self {
        let own = Claim { raft_id: Some(raft.id()), address };
        Self { raft, trust, own, datacenter, verdicts: HashMap::new() }
    }

    /// Verifies the claims of running members, the longest waiting first. Returns whether any remains unproven.
    pub async fn verify(&mut self, members: &[Member]) -> bool {
        let claims: HashMap<&String, Claim> =
            members.iter().filter_map(|member| Some((&member.name, self.claim(member)?))).collect();
        self.verdicts.retain(|name, (claim, _)| claims.get(name) == Some(claim));

        let mut due: Vec<_> = self.unproven(members).map(|member| (self.last_failure(member), &member.name)).collect();
        due.retain(|(failure, _)| {
            failure.is_none_or(|(at, failures)| at.elapsed() >= RETRY_PAUSE * failures.min(LOGGED_FAILURE))
        });
        due.sort();

        let attempts = due.into_iter().take(MAX_CLAIMS_PER_PASS).map(|(failure, name)| {
            self.attempt(name.clone(), claims[name].clone(), failure.map_or(0, |(_, failures)| failures))
        });
        let verdicts = join_all(attempts).await;
        self.verdicts.extend(verdicts);
        self.unproven(members).next().is_some()
    }

    /// Removes the tags of a server from the members without a proof.
    pub fn demote_unproven(&self, members: Vec<Member>) -> Vec<Member> {
        self.change_unproven(members, |member| {
            tags::demote(member);
            member.tags.remove(formation::RAFT_ID);
        })
    }

    /// The members for the formation of a cluster; `None` until each claim has been tried. A member without a proof is no candidate,
    /// but its claim is enough to prevent a second cluster.
    pub fn for_formation(&self, members: Vec<Member>) -> Option<Vec<Member>> {
        let are_tried = self.unproven(&members).all(|member| self.last_failure(member).is_some());
        are_tried.then(|| self.change_unproven(members, |member| member.status = MemberStatus::Failed))
    }

    async fn attempt(&self, name: String, claim: Claim, earlier_failures: u32) -> (String, (Claim, Verdict)) {
        let Err(error) = self.check(&claim).await else {
            return (name, (claim, Verdict::Proven));
        };
        let failures = earlier_failures.saturating_add(1);
        if failures == LOGGED_FAILURE {
            let address = &claim.address.rpc;
            let reason = error.to_string();
            tracing::warn!(server = %name, address, reason, "member claims to be a server, but has not proven it");
        }
        (name, (claim, Verdict::Failed { at: Instant::now(), failures }))
    }

    async fn check(&self, claim: &Claim) -> Result<(), Box<dyn Error + Send + Sync>> {
        let raft_id = claim.raft_id.unwrap_or_default();
        self.trust.check_claim(raft_id, &claim.address).await?;
        Ok(self.raft.verify(raft_id, &claim.address).await?)
    }

    fn change_unproven(&self, mut members: Vec<Member>, change: impl Fn(&mut Member)) -> Vec<Member> {
        let servers = self.raft.servers();
        members
            .iter_mut()
            .filter(|member| tags::is_server(member) && !self.is_proven(member, &servers))
            .for_each(change);
        members
    }

    /// The running members with a complete claim that does not hold yet.
    fn unproven<'a>(&self, members: &'a [Member]) -> impl Iterator<Item = &'a Member> {
        let servers = self.raft.servers();
        members.iter().filter(move |member| {
            let is_complete = self.claim(member).is_some_and(|claim| claim.raft_id.is_some());
            is_complete && member.status.is_running() && !self.is_proven(member, &servers)
        })
    }

    fn is_proven(&self, member: &Member, servers: &[ServerInfo]) -> bool {
        let Some(claim) = self.claim(member) else { return false };
        let matches_claim = |server: &ServerInfo| {
            // A server that has stopped cannot prove its last address.
            let has_stopped = !member.status.is_running() && server.address.name == claim.address.name;
            claim.raft_id.is_none_or(|id| id == server.raft_id) && (server.address == claim.address || has_stopped)
        };
        claim == self.own
            || servers.iter().any(matches_claim)
            || matches!(self.verdicts.get(&member.name), Some((proven, Verdict::Proven)) if *proven == claim)
    }

    fn claim(&self, member: &Member) -> Option<Claim> {
        let rpc = tags::server_address(member, &self.datacenter)?;
        Some(Claim { raft_id: formation::raft_id(member), address: formation::address(member, rpc) })
    }

    fn last_failure(&self, member: &Member) -> Option<(Instant, u32)> {
        match self.verdicts.get(&member.name)? {
            (_, Verdict::Failed { at, failures }) => Some((*at, *failures)),
            (_, Verdict::Proven) => None,
        }
    }
}
