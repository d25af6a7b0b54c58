//! Finds out why a recursor fails.
//!
//! Only a recursor that has failed is probed, with a random name. If a query for that name arrives here, there is a loop. If the recursor
//! answers neither the probe nor another query, it does not work.

use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use futures_util::future::join_all;
use hickory_proto::rr::{Name, RecordType};

use super::{ForwardedQuery, Recursors, upstreams::Upstream};
use crate::Transport;

/// The result of a failed probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecursorFault {
    /// The recursor sends queries back to this agent.
    Loop,
    /// It is silent, or responds with errors.
    NoAnswer,
}

/// A probe in flight.
#[derive(Debug)]
pub(super) struct Probe {
    name: Name,
    has_returned: AtomicBool,
}

impl Probe {
    /// Whether the query is this probe, which then counts as returned.
    pub fn catches(&self, query: &ForwardedQuery) -> bool {
        let is_probe = query.is_in(&self.name);
        self.has_returned.fetch_or(is_probe, Relaxed);
        is_probe
    }
}

impl Recursors {
    /// Probes the recursors that have failed a query or their last probe. Takes at most `recursor_timeout`.
    pub(crate) async fn probe_suspects(&self) {
        let is_suspect = |upstream: &&Upstream| {
            let mut record = upstream.record.lock();
            std::mem::take(&mut record.is_suspect) || record.fault.is_some()
        };
        let probes: Vec<_> = self.upstreams.all().filter(is_suspect).map(|upstream| self.probe(upstream)).collect();
        join_all(probes).await;
        self.state.lock().probes.clear();
    }

    pub(crate) fn faults(&self) -> Vec<(SocketAddr, RecursorFault)> {
        self.upstreams
            .all()
            .filter_map(|upstream| Some((upstream.recursor.address, upstream.record.lock().fault?)))
            .collect()
    }

    async fn probe(&self, upstream: &Upstream) {
        let label = format!("lictor-loop-{:016x}", rand::random::<u64>());
        let Ok(name) = upstream.recursor.domain.prepend_label(label.as_bytes()) else { return };
        let query = ForwardedQuery::ours(&name, RecordType::TXT);
        let probe = Arc::new(Probe { name, has_returned: AtomicBool::new(false) });
        self.state.lock().probes.push(probe.clone());

        let response = upstream.ask(&query, Transport::Udp, self.upstreams.timeout).await;

        let mut record = upstream.record.lock();
        // A recursor in a closed network may fail for every name that it does not know.
        let works = record.has_answered || response.is_ok_and(|response| response.is_conclusive());
        record.fault = if probe.has_returned.load(Relaxed) {
            Some(RecursorFault::Loop)
        } else {
            (!works).then_some(RecursorFault::NoAnswer)
        };
    }
}
