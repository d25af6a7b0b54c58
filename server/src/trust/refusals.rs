//! Tells the operators of both servers that one has refused the other. They retry often, so each peer is logged only now and then.

use std::{
    collections::BTreeMap,
    io,
    time::{Duration, Instant},
};

use lictor_doctor::{Notices, Symptom, SymptomKind};
use parking_lot::Mutex;

/// How long a refusal is a finding. It spans several attempts of a peer that keeps trying.
const RECENT: Duration = Duration::from_mins(1);
/// The time between two log lines about the same peer.
const LOG_INTERVAL: Duration = Duration::from_mins(10);
/// The most peers that are reported at a time, and the most characters of their names.
const MAX_PEERS: usize = 32;
const MAX_NAME: usize = 128;

/// Why two servers do not work together. The texts read the same at both.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error(
        "access control denies by default, and the servers share no proof; give the new one a server's certificate, the \
         gossip key (with encrypt_verify_incoming at all), or a token with acl:write in acl.tokens.agent; servers that form \
         a cluster need the same acl.tokens.initial_management, or in a secondary datacenter the same acl.tokens.replication"
    )]
    NoProof,
    // COMPAT(0.5.0): delete the remedy.
    #[error(
        "access control denies by default, and the peer offers no proof; if it is a server of an earlier release, upgrade it, \
         or let a new server follow it with upgrade.hold"
    )]
    NoHandshake,
    #[error("a server was called at another address than it advertises; check advertise_addr and ports.server")]
    OtherAddress,
}

impl From<Refusal> for io::Error {
    fn from(refusal: Refusal) -> Self {
        Self::new(io::ErrorKind::PermissionDenied, refusal)
    }
}

struct Entry {
    refusal: Refusal,
    latest: Instant,
    logged: Instant,
}

/// The recent refusals, by the peer's name.
pub(super) struct Refusals {
    entries: Mutex<BTreeMap<String, Entry>>,
    notices: Notices,
}

impl Refusals {
    pub fn new(notices: Notices) -> Self {
        Self { entries: Mutex::default(), notices }
    }

    pub fn report(&self, peer: &str, address: &str, refusal: Refusal) {
        let peer: String = peer.chars().take(MAX_NAME).collect();
        let now = Instant::now();
        let mut entries = self.entries.lock();
        if entries.len() >= MAX_PEERS && !entries.contains_key(&peer) {
            return;
        }

        let logged = entries.get(&peer).map(|entry| entry.logged);
        let recently_logged = logged.filter(|logged| logged.elapsed() < LOG_INTERVAL);
        if recently_logged.is_none() {
            tracing::warn!(peer, address, reason = %refusal, "servers refuse each other without a proof");
        }
        entries.insert(peer, Entry { refusal, latest: now, logged: recently_logged.unwrap_or(now) });
        self.publish(&entries);
    }

    /// Ends the finding about a peer that has been accepted.
    pub fn clear(&self, peer: &str) {
        let mut entries = self.entries.lock();
        if entries.remove(peer).is_some() {
            self.publish(&entries);
        }
    }

    /// Ends the findings about peers that have given up.
    pub fn expire(&self) {
        let mut entries = self.entries.lock();
        entries.retain(|_, entry| entry.latest.elapsed() < RECENT);
        self.publish(&entries);
    }

    fn publish(&self, entries: &BTreeMap<String, Entry>) {
        let symptom = |(peer, entry): (&String, &Entry)| {
            let remedy = format!("Stop the peer if you do not know it. Otherwise: {}", entry.refusal);
            Symptom::warning(SymptomKind::Server, "Servers refuse each other without a proof", &remedy).with(peer)
        };
        self.notices.set(SymptomKind::Server, entries.iter().map(symptom));
    }
}
