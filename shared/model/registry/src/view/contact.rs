//! How current a view, or a copy of remote data, is.

use std::time::Duration;

/// The time since a leader has confirmed some data. An unknown age is greater than every known one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Age {
    Known(Duration),
    Unknown,
}

impl Age {
    /// Stands for an unknown age where a format has only numbers: 100 years. Clients in Go overflow at 292.
    const UNKNOWN_AS_NUMBER: Duration = Duration::from_secs(100 * 365 * 24 * 3600);

    /// The age for a header, a message or a metric.
    pub fn reported(self) -> Duration {
        match self {
            Self::Known(age) => age,
            Self::Unknown => Self::UNKNOWN_AS_NUMBER,
        }
    }

    pub fn reported_ms(self) -> u64 {
        u64::try_from(self.reported().as_millis()).unwrap_or(u64::MAX)
    }

    /// The inverse of [`Age::reported`].
    pub fn from_reported(age: Duration) -> Self {
        if age < Self::UNKNOWN_AS_NUMBER { Self::Known(age) } else { Self::Unknown }
    }

    #[must_use]
    pub fn after(self, elapsed: Duration) -> Self {
        Self::from_reported(self.reported().saturating_add(elapsed))
    }
}

/// How current this node's knowledge of the servers is, for `X-Consul-Knownleader` and `X-Consul-Lastcontact`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Contact {
    /// Whether this node knows a leader.
    pub known_leader: bool,
    /// How long this node has waited for a message of a leader, which shows whether an election may still be in progress.
    pub silence: Duration,
    /// The age of the data. It exceeds `silence` if the data comes from a server that has started without a leader.
    pub age: Age,
}

impl Contact {
    /// A leader has confirmed the data with its last message, `silence` ago.
    pub fn new(known_leader: bool, silence: Duration) -> Self {
        Self { known_leader, silence, age: Age::from_reported(silence) }
    }

    /// Whether there is no leader and the data is at least `limit` old (`discovery_max_stale`).
    pub fn is_too_old(&self, limit: Duration) -> bool {
        !self.known_leader && self.age >= Age::Known(limit)
    }
}
