//! Decides which server gets the requests for the leader: the *target*.
//!
//! The target is the leader that the role or a server has named last. If a request stays unanswered, or anything else raises a
//! doubt, one probe asks all servers for their leader. If the leader does not answer but a follower knows it, that follower
//! becomes the target and relays. Requests in flight and a sidecar's stream leave a server that the probe has found wanting.
//!
//! In a large pool, a probe waits longer if all servers are slow, and probes in a row have growing pauses. Otherwise, slow servers would get
//! probes from all nodes all the time, and the one that answers first would get all their streams and requests.

use std::{collections::HashMap, time::Duration};

use futures_util::{StreamExt, stream::FuturesUnordered};
use lictor_base::backoff::{Backoff, slowdown};
use tokio::{
    sync::{Notify, watch},
    time::{Instant, sleep, timeout_at},
};

use super::Servers;

/// A request that is unanswered for this long raises a doubt.
pub(super) const STALL: Duration = Duration::from_millis(300);
/// A server that does not answer a probe within this time is silent.
const PROBE_LIMIT: Duration = Duration::from_millis(400);
/// In a large pool, it must also be this many times as slow as the quickest server.
const SLOWER: u32 = 4;
/// The shortest pause between two probes.
const PROBE_PAUSE: Duration = Duration::from_millis(200);
/// The time until the next probe if the last one has found a server wanting.
const RECHECK: Duration = Duration::from_secs(5);
/// This many probes in a row are not slowed down. They cover an election.
const QUICK_PROBES: u32 = 3;
/// After this time without a doubt, probes are quick again.
const CALM: Duration = Duration::from_secs(4);
/// Connections to other servers than the one in use stay open for this time. Then their pings have cost as much as a new handshake.
pub const SPARE_CONNECTIONS: Duration = Duration::from_secs(20);

/// The result of a probe.
#[derive(Clone, Debug, Default)]
pub(super) struct Findings {
    /// The servers that know a leader.
    working: Vec<String>,
    /// Those that know none.
    leaderless: Vec<String>,
    /// Those that did not answer, while others did.
    pub silent: Vec<String>,
}

impl Findings {
    /// Whether the server is silent or knows no leader.
    pub fn is_wanting(&self, server: &String) -> bool {
        self.silent.contains(server) || self.leaderless.contains(server)
    }

    /// Whether other servers work, and this one does not.
    pub fn has_better_than(&self, server: &String) -> bool {
        !self.working.is_empty() && self.is_wanting(server)
    }
}

/// What a node knows about the way to the leader.
#[derive(Debug, Default)]
pub struct Router {
    pub(super) target: watch::Sender<Option<String>>,
    pub(super) findings: watch::Sender<Findings>,
    recheck: Notify,
}

impl Router {
    /// Starts a probe, or another one after the current.
    pub fn recheck(&self) {
        self.recheck.notify_one();
    }

    /// Waits for a probe that finds `server` silent or without a leader, and returns the servers that work.
    pub async fn better_than(&self, server: &String) -> Vec<String> {
        let mut findings = self.findings.subscribe();
        loop {
            // The sender is a part of `self`.
            let _ = findings.changed().await;
            let findings = findings.borrow_and_update();
            if findings.has_better_than(server) {
                return findings.working.clone();
            }
        }
    }

    pub(super) fn set_target(&self, server: String) {
        // This is later news than the last probe, and no reason to end a request.
        self.findings.send_if_modified(|findings| {
            findings.silent.retain(|silent| *silent != server);
            false
        });
        self.target.send_if_modified(|target| target.replace(server.clone()) != Some(server));
    }

    /// Follows the role's leader, and probes. Never returns.
    pub(super) async fn run(&self, servers: &impl Servers) {
        let follow = async {
            let mut changes = servers.leader_changes();
            while changes.next().await.is_some() {
                servers.leader().into_iter().for_each(|leader| self.set_target(leader));
            }
        };
        let probe = async {
            let mut is_sound = true;
            let mut in_a_row = 0_u32;
            loop {
                let calm_at = Instant::now() + CALM;
                tokio::select! {
                    () = self.recheck.notified() => {}
                    () = sleep(RECHECK), if !is_sound => {}
                }
                in_a_row = if Instant::now() < calm_at { in_a_row.saturating_add(1) } else { 1 };

                is_sound = self.probe(servers).await;
                let pauses = Backoff::in_pool(PROBE_PAUSE, servers.pool_size());
                sleep(pauses.jittered(in_a_row.saturating_sub(QUICK_PROBES - 1), rand::random())).await;
            }
        };
        tokio::join!(follow, probe, self.close_spare_connections(servers));
    }

    /// Never returns.
    async fn close_spare_connections(&self, servers: &impl Servers) {
        let mut target = self.target.subscribe();
        let mut findings = self.findings.subscribe();
        let mut may_have_spares = false;
        loop {
            may_have_spares = tokio::select! {
                _ = target.changed() => true,
                _ = findings.changed() => true,
                () = sleep(SPARE_CONNECTIONS), if may_have_spares => {
                    self.target.borrow().iter().for_each(|target| servers.close_all_except(target));
                    false
                }
            };
        }
    }

    /// Returns whether nothing needs another look.
    async fn probe(&self, servers: &impl Servers) -> bool {
        let asked = servers.to_ask();
        let changes = self.target.subscribe();
        let answers = ask_all(servers, &asked).await;
        let mut findings = Findings::default();
        let mut leader = None;
        for server in asked {
            match answers.get(&server).cloned() {
                Some(Some(named)) => {
                    leader = Some(named).filter(|named| *named == server || !servers.is_relayed()).or(leader);
                    findings.working.push(server);
                }
                Some(None) => findings.leaderless.push(server),
                None => findings.silent.push(server),
            }
        }
        if findings.working.is_empty() && findings.leaderless.is_empty() {
            // This node may be the slow one.
            findings.silent.clear();
        }
        let needs_relay = leader.is_none() && !findings.working.is_empty();
        let relay = || {
            let current = self.target.borrow().clone().filter(|target| findings.working.contains(target));
            current.or_else(|| Some(findings.working[rand::random_range(0..findings.working.len())].clone()))
        };
        // A leader that was named during the probe is the later news.
        if !changes.has_changed().unwrap_or(false)
            && let Some(target) = if needs_relay { relay() } else { leader }
        {
            self.set_target(target);
        }
        let is_sound = !needs_relay && findings.silent.is_empty();
        self.findings.send_replace(findings);
        is_sound
    }
}

/// The leaders that these servers name, without the servers that do not answer in time.
async fn ask_all(servers: &impl Servers, asked: &[String]) -> HashMap<String, Option<String>> {
    let start = Instant::now();
    let mut limit = PROBE_LIMIT * slowdown(servers.pool_size());
    let mut open = FuturesUnordered::new();
    for server in asked {
        open.push(async move { (server, servers.leader_of(server).await) });
    }

    let mut answers = HashMap::new();
    while let Ok(Some((server, answer))) = timeout_at(start + limit, open.next()).await {
        if let Ok(leader) = answer {
            answers.insert(server.clone(), leader);
            limit = (start.elapsed() * SLOWER).clamp(PROBE_LIMIT, limit);
        }
    }
    answers
}
