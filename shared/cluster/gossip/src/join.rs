//! Joins a pool by exchanging tables with some of its members.
//!
//! A node that knows no cluster joins one address at a time, so that it does not connect the pools of two. A sidecar may
//! change its cluster: if a join is refused by another one, and none of its servers answers anywhere. If most of
//! its servers are still join targets, and the other cluster has not taken their place, it first waits for them.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use futures_util::{StreamExt, future::BoxFuture, stream};
use lictor_base::cluster::ClusterId;
use lictor_telemetry::refusals;

use super::{
    Pool,
    error::{ExchangeError, JoinError},
    limits::MAX_JOINS_AT_ONCE,
    member::{MemberStatus, Record},
    protocol::Presence,
    runtime::Shared,
    tags, transport,
    wire::{PoolState, Request},
};

/// How long a sidecar's servers may be silent before it changes to a cluster that has not replaced them. It covers a reboot, or
/// a short partition.
const SERVER_GRACE_PERIOD: Duration = Duration::from_mins(5);

/// What an address knows of a running cluster.
struct ServingPool {
    address: SocketAddr,
    cluster: Option<ClusterId>,
    /// The addresses of its present and former members.
    members: Vec<SocketAddr>,
}

impl Pool {
    /// Exchanges tables with each address. Returns how many of them responded; this node's own address counts.
    ///
    /// # Errors
    /// No address responded. The error has the cause for each of them.
    pub async fn join(&self, addresses: &[SocketAddr]) -> Result<usize, JoinError> {
        self.join_some(addresses, addresses).await
    }

    /// Joins `addresses`, which are some of the configured `targets`.
    fn join_some<'a>(
        &'a self,
        addresses: &'a [SocketAddr],
        targets: &'a [SocketAddr],
    ) -> BoxFuture<'a, Result<usize, JoinError>> {
        Box::pin(async move {
            let mut failures = self.join_all(addresses).await;
            let refusing = failures.iter().filter(|(_, error)| error.is_other_cluster()).map(|(address, _)| *address);
            if self.change_cluster(&refusing.collect::<Vec<_>>(), targets).await {
                failures = self.join_all(addresses).await;
            }
            let joined = addresses.len() - failures.len();
            if joined == 0 && !failures.is_empty() { Err(JoinError { failures }) } else { Ok(joined) }
        })
    }

    /// As [`Pool::join`], for a node that has lost its servers. Skips the addresses that know no running cluster: new servers
    /// would not form one after they have heard of the failed servers.
    pub fn rejoin<'a>(&'a self, addresses: &'a [SocketAddr]) -> BoxFuture<'a, Result<usize, JoinError>> {
        Box::pin(async move {
            let serving = self.servers_known_at(addresses).await;
            self.join_some(&serving.into_iter().map(|pool| pool.address).collect::<Vec<_>>(), addresses).await
        })
    }

    /// As [`Pool::join_without_servers`], with the members from before this node has left.
    pub async fn join_former_members(&self) -> bool {
        let former = self.shared.lock().former_members.clone();
        self.join_without_servers(former).await
    }

    /// Joins the first member of this node's cluster that answers at one of the addresses, if it knows no running server. Only
    /// join targets lead to a pool with servers. Returns whether it has joined.
    pub async fn join_without_servers(&self, addresses: Vec<SocketAddr>) -> bool {
        let Some(cluster) = self.shared.cluster.as_ref().and_then(|own| own.get()) else { return false };
        let probe = |address| async move { Some((address, self.records_at(address).await?)) };
        let mut tables = stream::iter(addresses).map(probe).buffer_unordered(MAX_JOINS_AT_ONCE);

        while let Some(table) = tables.next().await {
            if let Some((address, records)) = table
                && records.first().is_some_and(|member| member.cluster() == Some(cluster))
            {
                return !records.iter().any(Record::is_serving) && self.join_one(address).await.is_ok();
            }
        }
        false
    }

    /// Exchanges tables with a failed member if it is back. Another node at its address refuses that.
    pub fn reconnect(&self, address: SocketAddr) -> BoxFuture<'_, Result<(), ExchangeError>> {
        Box::pin(async move {
            let addressee = self.shared.lock().addressee(address);
            exchange(&self.shared, address, addressee).await
        })
    }

    /// Whether a server of a cluster is alive in the pool, other than this node.
    pub fn knows_server(&self) -> bool {
        self.shared.lock().knows_server()
    }

    /// The nodes that this one has rejected within `period` because their name or ID is in use, with the reasons.
    pub fn rejections(&self, period: Duration) -> Vec<(SocketAddr, String)> {
        self.shared.with(|protocol, now| protocol.rejections(now, period))
    }

    async fn join_all(&self, addresses: &[SocketAddr]) -> Vec<(SocketAddr, ExchangeError)> {
        let attempt = |address| async move { Some((address, self.join_one(address).await.err()?)) };
        let attempts = stream::iter(addresses.to_vec()).map(attempt).buffered(MAX_JOINS_AT_ONCE);
        attempts.collect::<Vec<_>>().await.into_iter().flatten().collect()
    }

    async fn join_one(&self, address: SocketAddr) -> Result<(), ExchangeError> {
        let shared = &self.shared;
        if shared.cluster.as_ref().is_none_or(|own| own.get().is_some()) {
            return exchange(shared, address, None).await;
        }
        // The peer cannot tell that this node has joined another cluster, so this node must check the peer.
        let peer = transport::ask(address, &shared.envelope, &Request::Describe).await?;
        let _one_at_a_time = shared.first_joins.lock().await;
        check_peer(shared, address, &peer)?;
        exchange(shared, address, None).await
    }

    /// Lets a sidecar change to the cluster at any of these addresses, if only that cluster has a running server.
    async fn change_cluster(&self, addresses: &[SocketAddr], targets: &[SocketAddr]) -> bool {
        let Some(own) = self.shared.cluster.as_ref() else { return false };
        let former = own.get();
        let is_sidecar = !tags::is_server(&self.own());
        if addresses.is_empty() || !is_sidecar || former.is_none() || self.knows_server() {
            return false;
        }

        let pools = self.servers_known_at(addresses).await;
        let other = pools.iter().find(|pool| pool.cluster.is_some() && pool.cluster != former);
        let Some(ServingPool { cluster: Some(new), members, .. }) = other else { return false };
        let new = *new;

        let known = self.known_addresses(former);
        let has_own = self.servers_known_at(&known).await.iter().any(|pool| pool.cluster == former);
        let own_targets = targets.iter().copied().filter(|target| known.contains(target));
        if has_own || self.may_return(own_targets, members) || self.knows_server() {
            return false;
        }

        let former = former.map(tracing::field::display);
        tracing::warn!(former, %new, "no server of this node's cluster answers: changing to the cluster at a join address");
        own.set(new);
        self.shared.with(|protocol, now| protocol.set_cluster(now, new));
        true
    }

    /// The addresses that may still know this cluster: its failed servers, and the members from previous runs.
    fn known_addresses(&self, cluster: Option<ClusterId>) -> Vec<SocketAddr> {
        let protocol = self.shared.lock();
        let failed = protocol.table.members().filter(|member| member.status == MemberStatus::Failed);
        // A server of a new cluster may have entered the table before it had an ID.
        let is_own =
            |address: &SocketAddr| protocol.table.record_at(*address).is_none_or(|server| server.cluster() == cluster);
        let servers = failed.filter(tags::is_server).map(|member| member.address).filter(is_own);
        servers.chain(protocol.rejoin.iter().chain(&protocol.former_members).copied()).collect()
    }

    /// Whether most of these members have been silent for less than [`SERVER_GRACE_PERIOD`], and none of the
    /// `successors` has their address. They may then be running behind a partition.
    fn may_return(&self, members: impl Iterator<Item = SocketAddr>, successors: &[SocketAddr]) -> bool {
        self.shared.with(|protocol, now| {
            let silences: Vec<_> = members.filter_map(|at| Some((at, protocol.table.silent_for(at, now)?))).collect();
            let recent =
                silences.iter().filter(|(at, silence)| *silence < SERVER_GRACE_PERIOD && !successors.contains(at));
            2 * recent.count() > silences.len()
        })
    }

    /// The table of the member at this address, with its own record first. Nothing is merged at either end.
    async fn records_at(&self, address: SocketAddr) -> Option<Vec<Record>> {
        let table = transport::ask(address, &self.shared.envelope, &Request::PushPull(PoolState::default())).await;
        Some(table.ok()?.records)
    }

    /// The addresses that know a server of a running cluster.
    async fn servers_known_at(&self, addresses: &[SocketAddr]) -> Vec<ServingPool> {
        let probe = |address| async move {
            let records = self.records_at(address).await?;
            let cluster = records.iter().find(|record| record.is_serving())?.cluster();
            Some(ServingPool {
                address,
                cluster,
                members: records.iter().map(|record| record.identity.address).collect(),
            })
        };
        let probes = stream::iter(addresses.to_vec()).map(probe).buffered(MAX_JOINS_AT_ONCE);
        probes.collect::<Vec<_>>().await.into_iter().flatten().collect()
    }
}

async fn exchange(shared: &Arc<Shared>, address: SocketAddr, addressee: Option<String>) -> Result<(), ExchangeError> {
    let request = shared.with(|protocol, now| match protocol.presence {
        Presence::Present => Ok(protocol.push_pull_request(now, addressee)),
        Presence::Leaving | Presence::Left => Err(ExchangeError::Left),
    })?;
    let theirs = shared.ask_member(address, &request).await?;
    check_peer(shared, address, &theirs)?;
    shared.with(|protocol, now| protocol.finish_join(now, theirs));
    Ok(())
}

/// Checks that the sender of a response may be a member, and belongs to no other cluster.
fn check_peer(shared: &Shared, address: SocketAddr, theirs: &PoolState) -> Result<(), ExchangeError> {
    let Some(peer) = theirs.records.first() else { return Ok(()) };
    shared.admission.enforce(peer.identity.address.ip())?;
    let checked = shared.lock().check_cluster(peer);
    checked.inspect_err(|other| refusals::report(refusals::Protocol::Gossip, address, other))?;
    Ok(())
}
