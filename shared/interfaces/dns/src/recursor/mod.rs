//! Resolves names outside our domains with the configured recursors.
//!
//! Responses are passed on unchanged and cached for their TTL (`response`, `cache`, `recent`). Concurrent identical queries share one query
//! (`question`) to the responsible recursors (`upstreams`), over UDP (`datagrams`), or over TCP, TLS or HTTPS (`connection`, `pipeline`, `https`). Silent names
//! get only a part of the resources (`shares`), and queries for our own names never wait here. `probes` finds out why a recursor fails.
//!
//! The forwarder of `hickory-server` is not used. It passes only the name and the type to `hickory-resolver`, so a
//! client's DNSSEC flags would not reach the recursor, and the response would be rebuilt from records.
//! `hickory-resolver` frames the messages of TCP and TLS here, and makes the agent's own lookups in `lictor_net::resolve`.

mod cache;
mod connection;
mod datagrams;
mod https;
mod pipeline;
mod probes;
mod question;
mod recent;
mod response;
mod shares;
#[cfg(test)]
mod socket_tests;
#[cfg(test)]
mod tests;
mod upstreams;

use std::{collections::HashMap, sync::Arc, time::Duration};

use lictor_base::tasks::{Tasks, run_with_grace};
use lictor_config::dns::Settings;
use lictor_net::limits::{Claimant, Lease};
use lictor_telemetry::metrics::recursors::CacheUse;
use parking_lot::Mutex;
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};

pub use self::probes::RecursorFault;
use self::{
    cache::Cache,
    probes::Probe,
    question::Key,
    upstreams::{Route, Upstreams},
};
pub(super) use self::{cache::RecursorAnswer, question::ForwardedQuery, recent::RecentResponses};
use super::{Transport, client::Client};

/// How long a client waits for the recursors if there is an expired answer (RFC 8767, section 5).
const STALE_AFTER: Duration = Duration::from_millis(1800);
/// Replaces [`STALE_AFTER`] for the agent's own lookups, which count against the timeouts of checks.
const STALE_AFTER_FOR_AGENT: Duration = Duration::from_millis(400);
/// Replaces [`STALE_AFTER`] while the recursors are silent.
const STALE_AFTER_IN_OUTAGE: Duration = Duration::from_millis(100);

/// The recursors of a node, with the response cache.
pub(super) struct Recursors {
    upstreams: Upstreams,
    state: Mutex<SharedState>,
    tasks: Tasks,
}

#[derive(Debug)]
struct SharedState {
    cache: Cache,
    in_flight: HashMap<InFlightKey, PendingAnswer>,
    probes: Vec<Arc<Probe>>,
}

/// Closes without a value if no recursor responds.
type PendingAnswer = watch::Receiver<Option<RecursorAnswer>>;
/// TCP queries are separate, because a truncated UDP response does not help them.
type InFlightKey = (Key, Transport);

impl Recursors {
    pub(super) fn new(settings: &Settings, tasks: &Tasks) -> Arc<Self> {
        let cache = Cache::new(settings.recursor_max_stale);
        let state = SharedState { cache, in_flight: HashMap::new(), probes: Vec::new() };
        Arc::new(Self { upstreams: Upstreams::new(settings), state: Mutex::new(state), tasks: tasks.clone() })
    }

    /// Whether both settings configure the recursors in the same way.
    pub(super) fn are_same(one: &Settings, other: &Settings) -> bool {
        one.recursors == other.recursors
            && one.recursor_timeout == other.recursor_timeout
            && one.recursor_strategy == other.recursor_strategy
            && one.recursor_max_stale == other.recursor_max_stale
    }

    /// The number of labels in the domain of the responsible recursors; `None` if no recursor is responsible.
    pub(super) fn domain_labels(&self, query: &ForwardedQuery) -> Option<u8> {
        self.upstreams.route(query).map(|route| route.domain.num_labels())
    }

    /// Acquires a permit to wait for a response; `None` if too many clients are waiting.
    pub(super) fn query_permit(&self, query: &ForwardedQuery, claimant: Claimant) -> Option<Lease> {
        self.upstreams.route(query)?.shares.wait(claimant)
    }

    /// Returns the cached response, unless the recursors have to be asked.
    pub(super) fn cached(&self, query: &ForwardedQuery) -> Option<RecursorAnswer> {
        let now = Instant::now();
        let cached = self.state.lock().cache.get(&query.key(), now)?;
        let source = if cached.is_expired(now) { CacheUse::Stale } else { CacheUse::Hit };
        source.count();
        Some(cached)
    }

    pub(super) fn flush(&self) {
        self.state.lock().cache.clear();
    }

    /// Asks the recursors. If they fail or are slow, returns an expired response, if the cache has any.
    pub(super) async fn resolve(self: &Arc<Self>, query: &ForwardedQuery, client: Client) -> Option<RecursorAnswer> {
        let key = query.key();
        let stale = self.state.lock().cache.fallback(&key, Instant::now());
        let pending = self.join_or_start(query, (key, client.transport), client.claimant());
        let response = async { pending?.wait_for(Option::is_some).await.ok()?.clone() };

        let (source, answer) = match stale {
            None => (CacheUse::Miss, response.await),
            Some(stale) => match timeout(self.stale_after(query, client), response).await {
                Ok(Some(fresh)) if fresh.answer.is_conclusive() => (CacheUse::Miss, Some(fresh)),
                _ => (CacheUse::Stale, Some(stale)),
            },
        };
        source.count();
        answer
    }

    fn stale_after(&self, query: &ForwardedQuery, client: Client) -> Duration {
        if self.upstreams.route(query).is_some_and(Route::is_silent) {
            STALE_AFTER_IN_OUTAGE
        } else if client.address.is_none() {
            STALE_AFTER_FOR_AGENT
        } else {
            STALE_AFTER
        }
    }

    /// Returns `None` if too many queries are in flight.
    fn join_or_start(
        self: &Arc<Self>,
        query: &ForwardedQuery,
        flight_key: InFlightKey,
        claimant: Claimant,
    ) -> Option<PendingAnswer> {
        let mut state = self.state.lock();
        if state.probes.iter().any(|probe| probe.catches(query)) {
            return None;
        }
        // A response may have arrived since the caller has looked.
        if let Some(cached) = state.cache.get(&flight_key.0, Instant::now()) {
            return Some(watch::channel(Some(cached)).1);
        }
        if let Some(pending) = state.in_flight.get(&flight_key) {
            return Some(pending.clone());
        }

        let leases = self.upstreams.route(query)?.shares.send(query, claimant)?;
        let (sender, pending) = watch::channel(None);
        state.in_flight.insert(flight_key.clone(), pending.clone());
        drop(state);

        let in_flight = InFlightQuery { recursors: self.clone(), flight_key, _leases: leases };
        self.tasks.spawn_short(in_flight.run(query.clone(), sender));
        Some(pending)
    }
}

/// A query in flight. Dropping it removes the query.
struct InFlightQuery {
    recursors: Arc<Recursors>,
    flight_key: InFlightKey,
    _leases: [Lease; 2],
}

impl InFlightQuery {
    async fn run(self, query: ForwardedQuery, clients: watch::Sender<Option<RecursorAnswer>>) {
        let Recursors { upstreams, state, tasks } = &*self.recursors;
        let (key, transport) = &self.flight_key;
        let response = run_with_grace(&tasks.stopping(), upstreams.ask(&query, *transport)).await.flatten();

        let now = Instant::now();
        let cached = response.map(|answer| RecursorAnswer { answer: Arc::new(answer), since: now });
        state.lock().cache.record(key.clone(), cached.clone(), now);
        // A client's next query must not join this one.
        drop(self);
        clients.send_replace(cached);
    }
}

impl Drop for InFlightQuery {
    fn drop(&mut self) {
        self.recursors.state.lock().in_flight.remove(&self.flight_key);
    }
}

impl RecursorAnswer {
    /// The response message for a client with a message size limit of `limit` bytes.
    pub(super) fn reply(&self, query: &ForwardedQuery, limit: u16) -> Vec<u8> {
        let age = u32::try_from(self.since.elapsed().as_secs()).unwrap_or(u32::MAX);
        self.answer.reply(query, age, limit)
    }
}
