//! Whether the view may answer, and how current it must be for a read.
//!
//! A stale read uses the view as it is. Other reads ask the leader for its index (a read barrier) and wait until the view
//! has reached it. Without a leader, or if the view lags, they use it as it is, while it is not older than
//! [`Settings::max_stale`](crate::Settings::max_stale). Only a consistent read fails in this case.

use std::time::Duration;

use lictor_acl::Rights;
use lictor_backend::{BackendError, forward::RETRY_PAUSE};
use lictor_base::{cluster::ClusterId, ticks::next_tick};
use lictor_registry::{
    model::Index,
    state::State,
    view::{Age, Contact},
};
use tokio::time::{Instant, sleep, timeout};

use crate::Reads;

/// How long a read waits for the leader's index and for the view to reach it. Afterwards it uses the current view.
const LEADER_LIMIT: Duration = Duration::from_secs(2);
const AGE_CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// The requested consistency.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// At least the state that the leader has applied.
    Leader,
    /// As `Leader`, confirmed by a quorum.
    Consistent,
    /// This node's current view (`?stale`, `?max_stale=`), if it is not older than that.
    Stale(Option<Duration>),
    /// This node's current view, with the headers of a cached response (`?cached`).
    Cached,
    /// This node's current view, unless it is older than `discovery_max_stale`. It is for answers that cannot state their age.
    Recent,
}

/// Why the view cannot answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ViewFault {
    /// The servers answer in its place.
    #[error("this agent has no copy of the registry: give it a token that can write its node (acl.tokens.agent)")]
    Withheld,
    #[error("this agent has not received the catalog yet")]
    Unfilled,
    #[error("the servers have formed a new cluster: restore a snapshot, or remove expected_cluster_id")]
    AwaitsRestore,
    #[error("this agent's copy of the catalog is older than discovery_max_stale")]
    TooOld,
}

impl Mode {
    /// Whether the caller accepts data that a leader has not confirmed.
    #[must_use]
    pub fn allows_stale(self) -> bool {
        matches!(self, Self::Stale(_) | Self::Cached | Self::Recent)
    }

    /// Whether data with this contact may answer without asking a server.
    #[must_use]
    pub fn accepts(self, contact: Contact) -> bool {
        match self {
            Self::Cached | Self::Recent => true,
            Self::Stale(limit) => limit.is_none_or(|limit| contact.age <= Age::Known(limit)),
            Self::Leader | Self::Consistent => false,
        }
    }

    /// The query parameter that asks another node for it.
    pub(crate) fn parameter(self) -> String {
        match self {
            Self::Leader => "leader".into(),
            Self::Consistent => "consistent".into(),
            Self::Stale(None) | Self::Recent => "stale".into(),
            Self::Stale(Some(limit)) => format!("max_stale={}ms", limit.as_millis()),
            Self::Cached => "cached".into(),
        }
    }
}

/// The consistency that a read has got.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Consistency {
    /// No leader has confirmed the data.
    Stale,
    /// As [`Mode::Leader`] asks.
    Leader,
    /// As [`Mode::Consistent`] asks.
    Consistent,
}

impl Consistency {
    /// Consul's name for it.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Stale => "stale",
            Self::Leader => "leader",
            Self::Consistent => "consistent",
        }
    }
}

/// How current the data of an answer is.
#[derive(Clone, Copy, Debug)]
pub struct Freshness {
    pub contact: Contact,
    pub consistency: Consistency,
}

/// Whether the state belongs to a new cluster that has taken the place of the `expected` one, and lacks its data.
/// What such a state lacks is unknown, so nobody may read or copy it, and it refuses no host.
pub fn awaits_restore(expected: Option<ClusterId>, state: &State) -> bool {
    let is_other = expected.is_some_and(|expected| state.cluster() != Some(expected));
    is_other && state.restored() == Index(0)
}

impl Reads {
    /// Whether a state of the view may answer without asking the servers. Reads the clock.
    ///
    /// # Errors
    /// The first [`ViewFault`] that applies.
    pub fn check_view(&self, state: &State, mode: Mode) -> Result<(), ViewFault> {
        if self.reader.is_withheld() {
            Err(ViewFault::Withheld)
        } else if state.index() == Index(0) {
            Err(ViewFault::Unfilled)
        } else if awaits_restore(self.settings.expected_cluster, state) {
            Err(ViewFault::AwaitsRestore)
        } else if mode == Mode::Recent && self.backend.contact().is_too_old(self.settings.max_stale) {
            Err(ViewFault::TooOld)
        } else {
            Ok(())
        }
    }

    /// Returns when the view lags, or has had no leader for as long. This ends every wait on behalf of another datacenter:
    /// that has no stream from this server, so only a response can tell it to ask another one.
    pub async fn until_outdated(&self) {
        loop {
            next_tick(AGE_CHECK_INTERVAL).await;
            if self.backend.contact().is_too_old(Contact::LAG_LIMIT) {
                return;
            }
        }
    }

    /// Whether the view [awaits a restore](awaits_restore).
    pub fn awaits_restore(&self) -> bool {
        awaits_restore(self.settings.expected_cluster, &self.reader.load())
    }

    /// Whether a name that a caller does not find may exist all the same. Without a leader, that has three causes:
    ///
    /// - The caller may read nothing. The agent has then lost its tokens or its enrollment, or applies `down_policy`.
    /// - The end of a server's log may have the registration.
    /// - Running hosts have services that they have not named in gossip.
    pub fn may_miss_names(&self, rights: Option<&Rights>) -> bool {
        let contact = self.backend.contact();
        let sees_nothing = rights.is_some_and(|rights| !rights.sees_any_node() && !rights.sees_any_service());
        !contact.known_leader
            && (sees_nothing || contact.has_undecided_writes || self.reader.load().may_lack_any_name())
    }

    /// Ensures the requested consistency or fails. Waits for an election, but not for servers that have long been without a leader.
    ///
    /// # Errors
    /// No leader has confirmed the view, and `mode` needs that.
    pub async fn require(&self, mode: Mode) -> Result<Freshness, BackendError> {
        let started = Instant::now();
        let limit = self.settings.leader_wait;
        loop {
            let error = match self.ensure(mode).await {
                Ok(freshness) if freshness.consistency != Consistency::Stale || mode.allows_stale() => {
                    return Ok(freshness);
                }
                Ok(_) => BackendError::NoLeader,
                Err(error) => error,
            };
            let may_be_election = error == BackendError::NoLeader && self.backend.contact().silence < limit;
            if !may_be_election || started.elapsed() >= limit {
                return Err(error);
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Ensures the requested consistency, if the servers can be asked.
    ///
    /// # Errors
    /// The servers cannot be asked, and the view is empty or too old, or `mode` is [`Mode::Consistent`].
    pub async fn ensure(&self, mode: Mode) -> Result<Freshness, BackendError> {
        if let Some(freshness) = self.without_servers(mode) {
            return freshness;
        }

        let consistency = if mode == Mode::Consistent { Consistency::Consistent } else { Consistency::Leader };
        let error = match timeout(LEADER_LIMIT, self.catch_up()).await {
            Ok(Ok(())) => {
                return Ok(Freshness { contact: Contact::new(true, Duration::ZERO), consistency });
            }
            Ok(Err(error)) => error,
            Err(_) => BackendError::NoLeader,
        };

        let contact = Contact { known_leader: false, ..self.backend.contact() };
        if mode == Mode::Consistent || contact.is_too_old(self.settings.max_stale) {
            return Err(error);
        }
        self.read_stale(contact)
    }

    /// Uses the current view if the mode allows that; `None` if the servers must be asked. An empty view is no answer: a
    /// node knows a leader shortly before it has the first state.
    pub fn without_servers(&self, mode: Mode) -> Option<Result<Freshness, BackendError>> {
        if !mode.allows_stale() {
            return None;
        }
        let contact = self.backend.contact();
        let is_filling = contact.known_leader && self.reader.load().index() == Index(0);
        (mode.accepts(contact) && !is_filling).then(|| self.read_stale(contact))
    }

    /// Returns when the view has every write acknowledged before the call.
    ///
    /// # Errors
    /// There is no leader to ask.
    pub async fn catch_up(&self) -> Result<(), BackendError> {
        let index = self.backend.barrier().await?;
        self.reader.reach(index).await;
        Ok(())
    }

    /// Fails if the node has never received a state.
    fn read_stale(&self, contact: Contact) -> Result<Freshness, BackendError> {
        if self.reader.load().index() == Index(0) {
            return Err(BackendError::NoLeader);
        }
        Ok(Freshness { contact, consistency: Consistency::Stale })
    }
}
