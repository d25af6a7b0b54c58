//! Decides which server gets the requests for the leader: the *target*.
//!
//! The target is the leader that the role or a server has named last. If a request stays unanswered, or a caller asks
//! for a recheck, one probe asks all servers for their leader. If the leader does not answer but a follower knows it,
//! that follower becomes the target and relays. Requests in flight and a sidecar's stream leave a server that the probe
//! has found silent or without a leader.
//!
//! In a large pool, a probe waits longer if all servers are slow, and probes in a row have growing pauses. Otherwise, slow servers would get
//! probes from all nodes all the time, and the quickest server would get all their streams and requests.

use std::{collections::HashMap, time::Duration};

use futures_util::{StreamExt, stream::FuturesUnordered};
use lictor_base::backoff::{Backoff, slowdown};
use tokio::{
    sync::{Notify, watch},
    time::{Instant, sleep, timeout_at},
};

use super::{Servers, SpareConnections};

/// A request that is unanswered for this long starts a probe.
pub(super) const STALL: Duration = Duration::from_millis(300);
/// A server that does not answer a probe within this time is silent.
const PROBE_LIMIT: Duration = Duration::from_millis(400);
/// In a large pool, it must also be this many times as slow as the quickest server.
const SLOWNESS_FACTOR: u32 = 4;
/// The shortest pause between two probes.
const PROBE_PAUSE: Duration = Duration::from_millis(200);
/// The time until the next probe if the last one has found a silent server, or a relay is needed.
const RECHECK: Duration = Duration::from_secs(5);
/// This many probes in a row are not slowed down. They cover an election.
const QUICK_PROBES: u32 = 3;
/// After this time without a probe, probes are quick again.
const QUIET_PERIOD: Duration = Duration::from_secs(4);

#[derive(Clone, Debug, Default)]
pub(super) struct ProbeResult {
    /// The servers that know a leader.
    working: Vec<String>,
    /// Those that know none.
    leaderless: Vec<String>,
    /// Those that did not answer, while others did.
    pub silent: Vec<String>,
}

impl ProbeResult {
    /// Whether the server is silent or knows no leader.
    pub fn is_unusable(&self, server: &String) -> bool {
        self.silent.contains(server) || self.leaderless.contains(server)
    }

    /// Whether other servers work, and this one does not.
    pub fn has_better_than(&self, server: &String) -> bool {
        !self.working.is_empty() && self.is_unusable(server)
    }
}

/// What a node knows about the way to the leader.
#[derive(Debug, Default)]
pub struct Router {
    pub(super) target: watch::Sender<Option<String>>,
    pub(super) last_probe: watch::Sender<ProbeResult>,
    recheck: Notify,
    spare_connections: SpareConnections,
}

impl Router {
    /// Starts a probe, or another one after the current.
    pub fn recheck(&self) {
        self.recheck.notify_one();
    }

    /// Waits for a probe that finds `server` silent or without a leader, and returns the servers that work.
    pub async fn better_than(&self, server: &String) -> Vec<String> {
        let mut last_probe = self.last_probe.subscribe();
        loop {
            // The sender is a part of `self`.
            let _ = last_probe.changed().await;
            let last_probe = last_probe.borrow_and_update();
            if last_probe.has_better_than(server) {
                return last_probe.working.clone();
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
        let asked = servers.candidates();
        let changes = self.target.subscribe();
        let answers = ask_all(servers, &asked).await;

        let mut result = ProbeResult::default();
        let mut leader = None;
        for server in asked {
            match answers.get(&server).cloned() {
                Some(Some(named)) => {
                    leader = Some(named).filter(|named| *named == server || !servers.is_relayed()).or(leader);
                    result.working.push(server);
                }
                Some(None) => result.leaderless.push(server),
                None => result.silent.push(server),
            }
        }
        if result.working.is_empty() && result.leaderless.is_empty() {
            // This node may be the slow one.
            result.silent.clear();
        }

        let needs_relay = leader.is_none() && !result.working.is_empty();
        let relay = || {
            let current = self.target.borrow().clone().filter(|target| result.working.contains(target));
            current.or_else(|| Some(result.working[rand::random_range(0..result.working.len())].clone()))
        };
        // A leader named during the probe is newer than its result.
        if !changes.has_changed().unwrap_or(false)
            && let Some(target) = if needs_relay { relay() } else { leader }
        {
            self.set_target(target);
        }

        let is_settled = !needs_relay && result.silent.is_empty();
        self.last_probe.send_replace(result);
        self.spare_connections.restart_timer();
        is_settled
    }
}

/// The leaders that these servers name, without the servers that do not answer in time.
async fn ask_all(servers: &impl Servers, asked: &[String]) -> HashMap<String, Option<String>> {
    let start = Instant::now();
    let mut limit = PROBE_LIMIT * slowdown(servers.pool_size());
    let mut pending = FuturesUnordered::new();
    for server in asked {
        pending.push(async move { (server, servers.leader_of(server).await) });
    }

    let mut answers = HashMap::new();
    while let Ok(Some((server, answer))) = timeout_at(start + limit, pending.next()).await {
        if let Ok(leader) = answer {
            answers.insert(server.clone(), leader);
            limit = (start.elapsed() * SLOWNESS_FACTOR).clamp(PROBE_LIMIT, limit);
        }
    }
    answers
}
