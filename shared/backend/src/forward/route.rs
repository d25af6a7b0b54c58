//! Finds the leader, and selects a server for each attempt.
//!
//! The first choice is the server that led at the last request, then the leader that the role reports, then the other
//! servers in turn. A `NotLeader` response with a hint is followed immediately.

use std::sync::{
    Mutex, MutexGuard, PoisonError,
    atomic::{AtomicUsize, Ordering},
};

use tokio::time::Instant;
use tracing::debug;

use super::{AskError, Limits, Servers, UNREACHABLE_FOR};
use crate::BackendError;

pub(super) struct Route<S> {
    pub(super) servers: S,
    pub(super) limits: Limits,
    /// The server that led at the last request.
    remembered: Mutex<Option<String>>,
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
    /// Unreachable servers, which are tried after all others.
    unreachable: Vec<String>,
    /// When the first of them was added.
    since: Option<Instant>,
}

impl FailedAttempts {
    fn avoids(&self, server: &String) -> bool {
        self.failed.as_ref() == Some(server) || self.unreachable.contains(server)
    }

    fn add_unreachable(&mut self, server: &String) {
        if !self.unreachable.contains(server) {
            self.unreachable.push(server.clone());
        }
        self.since.get_or_insert_with(Instant::now);
    }

    /// Clears the unreachable servers after [`UNREACHABLE_FOR`], since they may be back.
    pub(super) fn retry_unreachable(&mut self) {
        if self.since.is_some_and(|since| since.elapsed() >= UNREACHABLE_FOR) {
            self.unreachable.clear();
            self.since = None;
        }
    }
}

impl<S: Servers> Route<S> {
    pub(super) fn new(servers: S, limits: Limits) -> Self {
        Self { servers, limits, remembered: Mutex::new(None), turn: AtomicUsize::new(0) }
    }

    /// Selects the next server: the leader or, with `any_server`, any of them.
    pub(super) fn choose(&self, any_server: bool, tried: &FailedAttempts) -> Option<String> {
        if any_server { self.any(tried) } else { self.next(tried) }
    }

    /// The server that this node follows, unless the request has failed there.
    pub(super) fn followed(&self, tried: &FailedAttempts) -> Option<String> {
        self.servers.followed().filter(|server| !tried.avoids(server))
    }

    /// Selects the next server in turn, whether it leads or not.
    fn any(&self, tried: &FailedAttempts) -> Option<String> {
        let all = self.servers.to_ask();
        let there: Vec<&String> = all.iter().filter(|server| !tried.avoids(server)).collect();
        let turn = self.turn.fetch_add(1, Ordering::Relaxed);
        if there.is_empty() { self.next(tried) } else { Some(there[turn % there.len()].clone()) }
    }

    /// Selects the server for the next attempt.
    fn next(&self, tried: &FailedAttempts) -> Option<String> {
        let known = self.remembered().clone().or_else(|| self.servers.leader());
        if let Some(leader) = known.clone().filter(|leader| !tried.avoids(leader)) {
            return Some(leader);
        }
        let all = self.servers.to_ask();
        let turn = self.turn.fetch_add(1, Ordering::Relaxed);
        let in_turn = |servers: Vec<&String>| {
            let count = servers.len();
            (count > 0).then(|| servers[turn % count].clone())
        };
        in_turn(all.iter().filter(|server| !tried.avoids(server)).collect())
            .or_else(|| in_turn(all.iter().filter(|server| !tried.unreachable.contains(server)).collect()))
            .or_else(|| in_turn(all.iter().collect()))
            .or(known)
    }

    /// Records that `server` failed. Returns whether to try another one without a pause.
    pub(super) fn failed(&self, tried: &mut FailedAttempts, server: String, error: AskError) -> bool {
        debug!(server, %error, "request to server failed");
        let unsent = matches!(error, AskError::Unsent(_));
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
        self.remember(hint);
        if self.all_unreachable(tried) {
            return false;
        }
        tried.by_hint || unsent
    }

    pub(super) fn knows_no_server(&self) -> bool {
        self.remembered().is_none() && self.servers.leader().is_none() && self.servers.to_ask().is_empty()
    }

    pub(super) fn all_unreachable(&self, tried: &FailedAttempts) -> bool {
        self.servers.to_ask().iter().all(|server| tried.unreachable.contains(server))
    }

    pub(super) fn unavailable_error(&self, tried: &FailedAttempts) -> BackendError {
        if self.all_unreachable(tried) { BackendError::NoServers } else { BackendError::NoLeader }
    }

    pub(super) fn remember(&self, leader: Option<String>) {
        *self.remembered() = leader;
    }

    fn remembered(&self) -> MutexGuard<'_, Option<String>> {
        self.remembered.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
