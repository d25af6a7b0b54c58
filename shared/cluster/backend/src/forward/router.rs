//! Decides which server gets the requests for the leader: the *target*.
//!
//! The target is the leader that the role or a server has named last. If a request stays unanswered, or a caller asks
//! for a recheck, one probe asks all servers for their leader. If the leader does not answer but a follower knows it,
//! that follower becomes the target and relays. Requests in flight and a sidecar's stream leave a server that the probe
//! has found silent, lagging or without a leader.
//!
//! In a large pool, probes in a row have growing pauses. Otherwise, slow servers would get probes from all nodes all the time.

use std::time::Duration;

use futures_util::StreamExt;
use lictor_base::backoff::Backoff;
use tokio::{
    sync::{Notify, watch},
    time::{Instant, sleep},
};

use super::{ProbeResult, Servers, SpareConnections, probe::probe};

/// A request that is unanswered for this long starts a probe.
pub(super) const STALL: Duration = Duration::from_millis(300);
/// The shortest pause between two probes.
const PROBE_PAUSE: Duration = Duration::from_millis(200);
/// The time until the next probe if the last one has found a silent server, or a relay is needed.
const RECHECK: Duration = Duration::from_secs(5);
/// This many probes in a row are not slowed down. They cover an election.
const QUICK_PROBES: u32 = 3;
/// After this time without a probe, probes are quick again.
const QUIET_PERIOD: Duration = Duration::from_secs(4);

/// What a node knows about the way to the leader.
#[derive(Debug, Default)]
pub struct Router {
    pub(super) target: watch::Sender<Option<String>>,
    pub(super) last_probe: watch::Sender<ProbeResult>,
    /// The server from which the node's view is being updated.
    pub(super) followed: watch::Sender<Option<String>>,
    recheck: Notify,
    spare_connections: SpareConnections,
}

impl Router {
    /// Starts a probe, or another one after the current.
    pub fn recheck(&self) {
        self.recheck.notify_one();
    }

    /// Returns the result of the next probe that ends.
    pub async fn next_probe(&self) -> ProbeResult {
        let mut last_probe = self.last_probe.subscribe();
        // The sender is a part of `self`.
        let _ = last_probe.changed().await;
        last_probe.borrow().clone()
    }

    /// Names the server that gets stale reads, because it has everything that the view has.
    pub fn set_followed(&self, server: Option<String>) {
        self.followed.send_if_modified(|followed| std::mem::replace(followed, server) != *followed);
    }

    /// Returns when the node begins to follow another server than this one.
    pub(super) async fn follows_other_than(&self, server: &String) {
        let mut followed = self.followed.subscribe();
        loop {
            // The sender is a part of `self`.
            let _ = followed.changed().await;
            if followed.borrow_and_update().as_ref().is_some_and(|followed| followed != server) {
                return;
            }
        }
    }

    pub(super) fn set_target(&self, server: String) {
        // This is newer than the last probe. Receivers are not notified, because no request has to end.
        self.last_probe.send_if_modified(|last_probe| {
            last_probe.silent.retain(|silent| *silent != server);
            false
        });
        self.target.send_if_modified(|target| {
            let has_changed = target.as_ref() != Some(&server);
            if has_changed {
                *target = Some(server.clone());
                self.spare_connections.set_in_use(server);
            }
            has_changed
        });
    }

    /// Follows the role's leader, and probes. Never returns.
    pub(super) async fn run(&self, servers: &impl Servers) {
        let close_spares = self.spare_connections.run(|target| servers.close_all_except(target));
        tokio::join!(self.follow_leader(servers), self.probe_on_demand(servers), close_spares);
    }

    async fn follow_leader(&self, servers: &impl Servers) {
        let mut changes = servers.leader_changes();
        while changes.next().await.is_some() {
            servers.leader().into_iter().for_each(|leader| self.set_target(leader));
        }
    }

    async fn probe_on_demand(&self, servers: &impl Servers) {
        let mut is_settled = true;
        let mut in_a_row = 0_u32;
        loop {
            let quiet_at = Instant::now() + QUIET_PERIOD;
            tokio::select! {
                () = self.recheck.notified() => {}
                () = sleep(RECHECK), if !is_settled => {}
            }
            in_a_row = if Instant::now() < quiet_at { in_a_row.saturating_add(1) } else { 1 };

            is_settled = self.probe(servers).await;
            let pauses = Backoff::in_pool(PROBE_PAUSE, servers.pool_size());
            sleep(pauses.jittered(in_a_row.saturating_sub(QUICK_PROBES - 1), rand::random())).await;
        }
    }

    /// Updates the target. Returns false if the probe must be repeated after [`RECHECK`].
    async fn probe(&self, servers: &impl Servers) -> bool {
        let changes = self.target.subscribe();
        let result = probe(servers).await;

        let needs_relay = result.leader.is_none() && !result.working.is_empty();
        let relay = || {
            let current = self.target.borrow().clone().filter(|target| result.working.contains(target));
            current.or_else(|| Some(result.working[rand::random_range(0..result.working.len())].clone()))
        };
        // A leader named during the probe is newer than its result.
        if !changes.has_changed().unwrap_or(false)
            && let Some(target) = if needs_relay { relay() } else { result.leader.clone() }
        {
            self.set_target(target);
        }

        let is_settled = !needs_relay && result.silent.is_empty();
        self.last_probe.send_replace(result);
        self.spare_connections.restart_timer();
        is_settled
    }
}
