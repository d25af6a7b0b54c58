//! Resolves names outside our domains with the configured recursors.
//!
//! Responses are passed on unchanged and cached for their TTL (`response`, `cache`). Concurrent identical queries share
//! one query (`question`) to the responsible recursors (`upstreams`), over UDP (`datagrams`), TCP or TLS (`connections`).
//! All resources are limited, and queries for our own names never wait here. `loops` finds recursors that ask this agent in turn.

mod cache;
mod connections;
mod datagrams;
mod loops;
mod question;
mod response;
#[cfg(test)]
mod tests;
mod upstreams;

use std::{collections::HashMap, sync::Arc};

use lictor_base::tasks::{Tasks, run_with_grace};
use lictor_config::dns::Settings;
use lictor_net::limits::{Capacity, Claimant, Lease};
use lictor_telemetry::metrics::ExceededLimit;
use parking_lot::Mutex;
use tokio::{sync::watch, time::Instant};

pub use self::loops::LoopFinder;
pub(super) use self::question::ForwardedQuery;
use self::{
    cache::{Cache, RecursorAnswer},
    loops::Probe,
    question::Key,
    upstreams::Upstreams,
};
use super::Transport;

/// Limit on the distinct queries in flight of one client, each with a socket. All together get half as many more.
const IN_FLIGHT_MAX: usize = 256;
/// The same for its waiting queries.
const WAITING_MAX: usize = 4096;

/// The recursors of a node, with the response cache.
pub(super) struct Recursors {
    upstreams: Upstreams,
    memory: Mutex<Memory>,
    waiting: Capacity,
    sockets: Capacity,
    tasks: Tasks,
}

#[derive(Debug, Default)]
struct Memory {
    cache: Cache,
    in_flight: HashMap<InFlightKey, watch::Receiver<Option<RecursorResult>>>,
    probes: Vec<Arc<Probe>>,
}

/// The result of a query; `None`: no recursor answered.
type RecursorResult = Option<RecursorAnswer>;
/// TCP queries are separate, because a truncated UDP response does not help them.
type InFlightKey = (Key, Transport);

impl Recursors {
    /// Returns `None` if no recursors are configured.
    pub(super) fn new(settings: &Settings, tasks: &Tasks) -> Option<Arc<Self>> {
        if settings.recursors.is_empty() {
            return None;
        }
        let capacity = |per_client| Capacity::new(ExceededLimit::DnsQueries, per_client + per_client / 2, per_client);
        Some(Arc::new(Self {
            upstreams: Upstreams::new(settings),
            memory: Mutex::default(),
            waiting: capacity(WAITING_MAX),
            sockets: capacity(IN_FLIGHT_MAX),
            tasks: tasks.clone(),
        }))
    }

    /// Whether any recursor is responsible for the name.
    pub(super) fn covers(&self, asked: &ForwardedQuery) -> bool {
        self.upstreams.covers(asked)
    }

    /// Acquires a permit to wait for a response; `None` if too many clients are waiting.
    pub(super) fn query_permit(&self, claimant: Claimant) -> Option<Lease> {
        self.waiting.take(claimant, 1).ok()
    }

    /// Returns the cached response, if any.
    pub(super) fn known(&self, asked: &ForwardedQuery) -> Option<RecursorAnswer> {
        self.memory.lock().cache.get(&asked.key(), Instant::now())
    }

    /// Returns the cached response, or else asks the recursors. Returns `None` if none of them answers in time,
    /// or if too many queries are in flight.
    pub(super) async fn resolve(
        self: &Arc<Self>,
        asked: &ForwardedQuery,
        transport: Transport,
        claimant: Claimant,
    ) -> Option<RecursorAnswer> {
        let mut result = match self.join_or_start(asked, transport, claimant)? {
            CachedOrInFlight::Known(kept) => return Some(kept),
            CachedOrInFlight::InFlight(result) => result,
        };
        // An error means that the node is stopping.
        result.wait_for(Option::is_some).await.ok()?.clone().flatten()
    }

    fn join_or_start(
        self: &Arc<Self>,
        asked: &ForwardedQuery,
        transport: Transport,
        claimant: Claimant,
    ) -> Option<CachedOrInFlight> {
        let mut memory = self.memory.lock();
        if memory.probes.iter().any(|probe| probe.catches(asked)) {
            return None;
        }
        let key = asked.key();
        if let Some(kept) = memory.cache.get(&key, Instant::now()) {
            return Some(CachedOrInFlight::Known(kept));
        }
        let flight = (key, transport);
        if let Some(result) = memory.in_flight.get(&flight) {
            return Some(CachedOrInFlight::InFlight(result.clone()));
        }
        let socket = self.sockets.take(claimant, 1).ok()?;
        let (sender, result) = watch::channel(None);
        memory.in_flight.insert(flight.clone(), result.clone());
        drop(memory);
        let (asked, stopping) = (asked.clone(), self.tasks.stopping());
        let query = InFlightQuery { recursors: self.clone(), flight };
        self.tasks.spawn_short(async move {
            let _socket = socket;
            let asking = query.recursors.upstreams.ask(&asked, transport);
            if let Some(answer) = run_with_grace(&stopping, asking).await {
                let kept = answer.map(|answer| RecursorAnswer { answer: Arc::new(answer), since: Instant::now() });
                query.keep(kept.as_ref());
                sender.send_replace(Some(kept));
            }
        });
        Some(CachedOrInFlight::InFlight(result))
    }
}

enum CachedOrInFlight {
    Known(RecursorAnswer),
    InFlight(watch::Receiver<Option<RecursorResult>>),
}

/// A query in flight. Dropping it removes the query.
struct InFlightQuery {
    recursors: Arc<Recursors>,
    flight: InFlightKey,
}

impl InFlightQuery {
    fn keep(&self, kept: Option<&RecursorAnswer>) {
        if let Some(kept) = kept {
            self.recursors.memory.lock().cache.put(self.flight.0.clone(), kept.clone());
        }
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
