//! How current a view, or a copy of remote data, is.

use std::time::Duration;

use super::Age;

/// How current this node's knowledge of the servers is, for `X-Consul-Knownleader` and `X-Consul-Lastcontact`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Contact {
    /// Whether this node knows a leader, which says nothing about its data.
    pub known_leader: bool,
    /// Whether a server answers, with or without a leader.
    pub has_server: bool,
    /// How long this node has waited for a message of a leader, which shows whether an election may still be in progress.
    pub silence: Duration,
    pub age: Age,
    /// Whether this server has started with entries in its log that may be committed, and no leader has decided that yet.
    pub has_undecided_writes: bool,
}

impl Contact {
    /// Data of this age *lags*. Heartbeats alone keep a view below 2 s, or below 3 s with the highest `raft_multiplier`.
    pub const LAG_LIMIT: Duration = Duration::from_secs(5);

    /// A leader has confirmed the data with its last message, `silence` ago.
    pub fn new(known_leader: bool, silence: Duration) -> Self {
        let age = Age::from_reported(silence);
        Self { known_leader, has_server: known_leader, silence, age, has_undecided_writes: false }
    }

    /// Whether there is a leader, but its changes do not arrive in time.
    pub fn lags(&self) -> bool {
        self.known_leader && self.age.assumed() >= Self::LAG_LIMIT
    }

    /// Whether the data follows a leader.
    pub fn is_current(&self) -> bool {
        self.known_leader && !self.lags()
    }

    /// Whether the data is not current, and at least `limit` old (`discovery_max_stale`).
    pub fn is_too_old(&self, limit: Duration) -> bool {
        !self.is_current() && self.age.assumed() >= limit
    }
}
