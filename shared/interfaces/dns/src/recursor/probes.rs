//! Finds recursors that send this agent's queries back to it.
//!
//! A query in a loop waits for itself until it times out. So only a recursor that has failed is probed, with a random name. If a query
//! for that name arrives here, there is a loop.

use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use futures_util::future::join_all;
use hickory_proto::rr::{Name, RecordType};
use lictor_config::dns::Recursor;
use tokio::time::Instant;

use super::{ForwardedQuery, Recursors};

/// The time between two rounds of probes.
const INTERVAL: Duration = Duration::from_secs(5);

/// A probe in flight.
#[derive(Debug)]
pub(super) struct Probe {
    name: Name,
    has_returned: AtomicBool,
}

impl Probe {
    /// Whether the query is this probe, which then counts as returned.
    pub fn catches(&self, asked: &ForwardedQuery) -> bool {
        let is_probe = asked.is_in(&self.name);
        self.has_returned.fetch_or(is_probe, Relaxed);
        is_probe
    }
}

/// Probes the recursors of a DNS interface.
pub struct LoopFinder {
    recursors: Option<Arc<Recursors>>,
    due: Instant,
    looping: Vec<Recursor>,
}

impl LoopFinder {
    pub(crate) fn new(recursors: Option<Arc<Recursors>>) -> Self {
        Self { recursors, due: Instant::now(), looping: Vec::new() }
    }

    /// The addresses of the recursors that form a loop. Takes at most `recursor_timeout`, and must not be cancelled before the end of the node.
    pub async fn find(&mut self) -> Vec<SocketAddr> {
        if let Some(recursors) = self.recursors.as_ref().filter(|_| Instant::now() >= self.due) {
            let suspects = recursors.upstreams.take_suspects(&self.looping);
            let results = join_all(suspects.iter().map(|recursor| recursors.returns_probe(recursor))).await;
            recursors.memory.lock().probes.clear();
            self.looping =
                suspects.into_iter().zip(results).filter_map(|(recursor, loops)| loops.then_some(recursor)).collect();
            self.due = Instant::now() + INTERVAL;
        }
        self.looping.iter().map(|recursor| recursor.address).collect()
    }
}

impl Recursors {
    async fn returns_probe(&self, recursor: &Recursor) -> bool {
        let label = format!("lictor-loop-{:016x}", rand::random::<u64>());
        let Ok(name) = recursor.domain.prepend_label(label.as_bytes()) else { return false };
        let query = ForwardedQuery::ours(&name, RecordType::TXT);
        let probe = Arc::new(Probe { name, has_returned: AtomicBool::new(false) });
        self.memory.lock().probes.push(probe.clone());
        self.upstreams.send_to(recursor, &query).await;
        probe.has_returned.load(Relaxed)
    }
}
