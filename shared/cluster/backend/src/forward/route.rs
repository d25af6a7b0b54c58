//! Selects a server for each attempt, and ends an attempt when a better server is known.
//!
//! The first choice is the router's target, then the leader that the role reports, then the other servers in turn. A
//! `NotLeader` response with a hint is followed immediately.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use lictor_acl::Credential;
use lictor_base::backoff::Backoff;
use tokio::time::{Instant, sleep};
use tracing::debug;

use super::{
    AskError, RETRY_PAUSE, Servers, Timeouts, UNREACHABLE_FOR,
    router::{Router, STALL},
    write_ids::Writers,
};
use crate::{BackendError, Delivery, Request, Response};

/// How long a request that cannot be repeated still waits for a server that has been replaced.
const GRACE_PERIOD: Duration = Duration::from_secs(1);

pub(super) struct Route<S> {
    pub(super) servers: S,
    pub(super) timeouts: Timeouts,
    pub(super) router: Arc<Router>,
    pub(super) writers: Writers,
    /// Round-robin counter for the servers.
    turn: AtomicUsize,
}

/// The failures that one request has seen so far.
#[derive(Default)]
pub(super) struct FailedAttempts {
    /// The last server that failed; it is not tried next if there is another.
    failed: Option<String>,
    /// Whether that server was tried because of a `NotLeader` hint.
    by_hint: bool,
    /// Unreachable servers and those that are behind, which are tried after all others.
    unreachable: Vec<String>,
    /// When the first of them was added.
    unreachable_since: Option<Instant>,
    /// Whether a server was behind this node.
    pub(super) has_older_server: bool,
    pauses: u32,
}

impl FailedAttempts {
    fn avoids(&self, server: &String) -> bool {
        self.failed.as_ref() == Some(server) || self.unreachable.contains(server)
    }

    fn add_unreachable(&mut self, server: &String) {
        if !self.unreachable.contains(server) {
            self.unreachable.push(server.clone());
        }
        self.unreachable_since.get_or_insert_with(Instant::now);
    }

    /// Clears the unreachable servers after [`UNREACHABLE_FOR`], since they may be back.
    pub(super) fn retry_unreachable(&mut self) {
        if self.unreachable_since.is_some_and(|since| since.elapsed() >= UNREACHABLE_FOR) {
            self.unreachable.clear();
            self.unreachable_since = None;
        }
    }
}

impl<S: Servers> Route<S> {
    pub(super) fn new(servers: S, timeouts: Timeouts) -> Self {
        Self { servers, timeouts, router: Arc::default(), writers: Writers::default(), turn: AtomicUsize::new(0) }
    }

    /// Sends a request to `server`. It ends with an unknown outcome when a better server is known.
    pub(super) async fn attempt(
        &self,
        server: &String,
        request: &mut Request,
        by: &Credential,
    ) -> Result<Response, AskError> {
        let delivery = request.delivery();
        let may_take_long = matches!(request, Request::Fetch(fetch) if fetch.is_blocking() || !fetch.datacenter.is_empty())
            || matches!(delivery, Delivery::Once { .. });
        let give_up = async {
            self.superseded(server, delivery).await;
            if !delivery.is_repeatable() {
                sleep(GRACE_PERIOD).await;
            }
        };
        let recheck = async {
            loop {
                sleep(STALL).await;
                self.router.recheck();
            }
        };

        tokio::select! {
            biased;
            sent = self.servers.send_to(server, request, by) => sent,
            () = give_up, if !matches!(delivery, Delivery::Once { .. }) => {
                Err(AskError::Unknown("no response before the leader has changed or become unreachable".into()))
            }
            never = recheck, if !may_take_long => never,
        }
    }

    /// Returns when a probe or a new target shows that a request in flight should not wait for `server`.
    async fn superseded(&self, server: &String, delivery: Delivery) {
        let mut target = self.router.target.subscribe();
        let mut last_probe = self.router.last_probe.subscribe();
        let was_target = target.borrow().as_ref() == Some(server);
        loop {
            let has_failed = tokio::select! {
                _ = target.changed() => false,
                _ = last_probe.changed() => {
                    let last_probe = last_probe.borrow_and_update();
                    let needs_leader = !matches!(delivery, Delivery::Http { .. }) && !delivery.is_for_any_server();
                    last_probe.has_better_than(server) || (needs_leader && last_probe.is_unusable(server))
                }
            };
            let has_moved = target.borrow_and_update().as_ref() != Some(server) && was_target;
            if has_failed || (has_moved && !delivery.is_for_any_server()) {
                return;
            }
        }
    }

    /// The servers to try. Those that the last probe has found silent are left out.
    fn candidates(&self) -> Vec<String> {
        let all = self.servers.candidates();
        let last_probe = self.router.last_probe.borrow();
        let answering: Vec<String> = all.iter().filter(|server| !last_probe.silent.contains(server)).cloned().collect();
        if answering.is_empty() { all } else { answering }
    }

    /// Selects the next server: the leader or, with `any_server`, any of them.
    pub(super) fn choose(&self, any_server: bool, tried: &FailedAttempts) -> Option<String> {
        if any_server { self.any(tried) } else { self.next(tried) }
    }

    /// The server that this node follows, unless the request has failed there.
    pub(super) fn followed(&self, tried: &FailedAttempts) -> Option<String> {
        self.router.followed.borrow().clone().filter(|server| !tried.avoids(server))
    }

    /// Selects the next server in turn, whether it leads or not.
    fn any(&self, tried: &FailedAttempts) -> Option<String> {
        let all = self.candidates();
        let usable: Vec<&String> = all.iter().filter(|server| !tried.avoids(server)).collect();
        let turn = self.turn.fetch_add(1, Ordering::Relaxed);
        if usable.is_empty() { self.next(tried) } else { Some(usable[turn % usable.len()].clone()) }
    }

    /// Selects the server for the next attempt.
    fn next(&self, tried: &FailedAttempts) -> Option<String> {
        let known = self.router.target.borrow().clone().or_else(|| self.servers.leader());
        let is_silent = |server: &String| self.router.last_probe.borrow().silent.contains(server);
        if let Some(leader) = known.as_ref().filter(|leader| !tried.avoids(leader) && !is_silent(leader)).cloned() {
            return Some(leader);
        }

        let all = self.candidates();
        let turn = self.turn.fetch_add(1, Ordering::Relaxed);
        let in_turn = |servers: Vec<&String>| {
            let count = servers.len();
            (count > 0).then(|| servers[turn % count].clone())
        };
        in_turn(all.iter().filter(|server| !tried.avoids(server)).collect())
            .or_else(|| in_turn(all.iter().filter(|server| !tried.unreachable.contains(server)).collect()))
            .or_else(|| {
                in_turn(self.servers.candidates().iter().filter(|server| !tried.unreachable.contains(server)).collect())
            })
            .or_else(|| in_turn(all.iter().collect()))
            .or(known)
    }

    /// Records that `server` failed. Returns whether to try another one without a pause.
    pub(super) fn record_failure(&self, tried: &mut FailedAttempts, server: String, error: AskError) -> bool {
        debug!(server, %error, "request to server failed");
        let unsent = matches!(error, AskError::Unsent(_) | AskError::Behind);
        tried.has_older_server |= error == AskError::Behind;
        let hint = match error {
            AskError::NotLeader { leader } if !tried.by_hint => leader,
            _ => None,
        };
        if unsent {
            tried.add_unreachable(&server);
        }
        tried.failed = Some(server);

        let hint = hint.filter(|leader| !tried.avoids(leader));
        tried.by_hint = hint.is_some();
        match hint {
            Some(leader) => self.router.set_target(leader),
            None => self.router.recheck(),
        }

        if self.all_unreachable(tried) {
            return false;
        }
        tried.by_hint || unsent
    }

    /// Waits before the next attempt. Returns `None` if the deadline leaves no time for one.
    pub(super) async fn pause(&self, tried: &mut FailedAttempts, deadline: Instant) -> Option<()> {
        // Only attempts that reach a server add to its work.
        tried.pauses = if self.all_unreachable(tried) { 1 } else { tried.pauses + 1 };
        let pause = Backoff::in_pool(RETRY_PAUSE, self.servers.pool_size()).jittered(tried.pauses, rand::random());
        let remaining = deadline.saturating_duration_since(Instant::now());
        if remaining <= RETRY_PAUSE {
            return None;
        }
        sleep(pause.min(remaining - RETRY_PAUSE).max(RETRY_PAUSE)).await;
        Some(())
    }

    pub(super) fn knows_no_server(&self) -> bool {
        self.servers.leader().is_none() && self.servers.candidates().is_empty()
    }

    pub(super) fn all_unreachable(&self, tried: &FailedAttempts) -> bool {
        self.servers.candidates().iter().all(|server| tried.unreachable.contains(server))
    }

    pub(super) fn unavailable_error(&self, tried: &FailedAttempts) -> BackendError {
        if self.all_unreachable(tried) { BackendError::NoServers } else { BackendError::NoLeader }
    }
}
