//! Resolves names outside our domains with the configured recursors.
//!
//! Responses are passed on unchanged and cached for their TTL (`response`, `cache`, `recent`). Concurrent identical queries share one query
//! (`question`) to the responsible recursors (`upstreams`), over UDP (`datagrams`), or over TCP, TLS or HTTPS (`connection`). Silent names
//! get only a part of the resources (`shares`), and queries for our own names never wait here. `probes` finds out why a recursor fails.

mod cache;
mod connection;
mod datagrams;
mod probes;
mod question;
mod recent;
mod response;
mod shares;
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
/// The same for the agent's own lookups, which count against the timeouts of checks.
const STALE_AFTER_FOR_AGENT: Duration = Duration::from_millis(400);
/// The same while the recursors are silent.
const STALE_AFTER_IN_OUTAGE: Duration = Duration::from_millis(100);

/// The recursors of a node, with the response cache.
pub(super) struct Recursors {
    upstreams: Upstreams,
    memory: Mutex<Memory>,
    tasks: Tasks,
}

#[derive(Debug)]
struct Memory {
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
        let memory = Memory { cache, in_flight: HashMap::new(), probes: Vec::new() };
        Arc::new(Self { upstreams: Upstreams::new(settings), memory: Mutex::new(memory), tasks: tasks.clone() })
    }

    /// Whether recursors that were made with one of these settings also fit the other.
    pub(super) fn are_same(one: &Settings, other: &Settings) -> bool {
        one.recursors == other.recursors
            && one.recursor_timeout == other.recursor_timeout
            && one.recursor_strategy == other.recursor_strategy
            && one.recursor_max_stale == other.recursor_max_stale
    }

    /// The number of labels in the domain of the responsible recursors; `None` if there are none.
    pub(super) fn domain_labels(&self, asked: &ForwardedQuery) -> Option<u8> {
        self.upstreams.route(asked).map(|route| route.domain.num_labels())
    }

    /// Acquires a permit to wait for a response; `None` if too many clients are waiting.
    pub(super) fn query_permit(&self, asked: &ForwardedQuery, claimant: Claimant) -> Option<Lease> {
        self.upstreams.route(asked)?.shares.wait(claimant)
    }

    /// Returns the cached response, unless the recursors have to be asked.
    pub(super) fn known(&self, asked: &ForwardedQuery) -> Option<RecursorAnswer> {
        let now = Instant::now();
        let kept = self.memory.lock().cache.get(&asked.key(), now)?;
        let source = if kept.is_expired(now) { CacheUse::Stale } else { CacheUse::Hit };
        source.count();
        Some(kept)
    }

    pub(super) fn flush(&self) {
        self.memory.lock().cache.clear();
    }

    /// Asks the recursors. If they fail or are slow, returns an expired response. Returns `None` if there is none either.
    pub(super) async fn resolve(self: &Arc<Self>, asked: &ForwardedQuery, client: Client) -> Option<RecursorAnswer> {
        let key = asked.key();
        let stale = self.memory.lock().cache.fallback(&key, Instant::now());
        let pending = self.join_or_start(asked, (key, client.transport), client.claimant());
        let response = async { pending?.wait_for(Option::is_some).await.ok()?.clone() };

        let (source, answer) = match stale {
            None => (CacheUse::Miss, response.await),
            Some(stale) => match timeout(self.stale_after(asked, client), response).await {
                Ok(Some(fresh)) if fresh.answer.is_conclusive() => (CacheUse::Miss, Some(fresh)),
                _ => (CacheUse::Stale, Some(stale)),
            },
        };
        source.count();
        answer
    }

    fn stale_after(&self, asked: &ForwardedQuery, client: Client) -> Duration {
        if self.upstreams.route(asked).is_some_and(Route::is_silent) {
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
        asked: &ForwardedQuery,
        flight: InFlightKey,
        claimant: Claimant,
    ) -> Option<PendingAnswer> {
        let mut memory = self.memory.lock();
        if memory.probes.iter().any(|probe| probe.catches(asked)) {
            return None;
        }
        // A response may have arrived since the caller has looked.
        if let Some(kept) = memory.cache.get(&flight.0, Instant::now()) {
            return Some(watch::channel(Some(kept)).1);
        }
        if let Some(pending) = memory.in_flight.get(&flight) {
            return Some(pending.clone());
        }
        let leases = self.upstreams.route(asked)?.shares.send(asked, claimant)?;
        let (sender, pending) = watch::channel(None);
        memory.in_flight.insert(flight.clone(), pending.clone());
        drop(memory);

        let query = InFlightQuery { recursors: self.clone(), flight, _leases: leases };
        self.tasks.spawn_short(query.run(asked.clone(), sender));
        Some(pending)
    }
}

/// A query in flight. Dropping it removes the query.
struct InFlightQuery {
    recursors: Arc<Recursors>,
    flight: InFlightKey,
    _leases: [Lease; 2],
}

impl InFlightQuery {
    async fn run(self, asked: ForwardedQuery, clients: watch::Sender<Option<RecursorAnswer>>) {
        let Recursors { upstreams, memory, tasks } = &*self.recursors;
        let (key, transport) = &self.flight;
        let response = run_with_grace(&tasks.stopping(), upstreams.ask(&asked, *transport)).await.flatten();

        let now = Instant::now();
        let kept = response.map(|answer| RecursorAnswer { answer: Arc::new(answer), since: now });
        memory.lock().cache.record(key.clone(), kept.clone(), now);
        // A client's next query must not join this one.
        drop(self);
        clients.send_replace(kept);
    }
}

impl Drop for InFlightQuery {
    fn drop(&mut self) {
        self.recursors.memory.lock().in_flight.remove(&self.flight);
    }
}

impl RecursorAnswer {
    /// The response message for a client with a message size limit of `limit` bytes.
    pub(super) fn reply(&self, asked: &ForwardedQuery, limit: u16) -> Vec<u8> {
        let age = u32::try_from(self.since.elapsed().as_secs()).unwrap_or(u32::MAX);
        self.answer.reply(asked, age, limit)
    }
}
