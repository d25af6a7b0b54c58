//! The user events that are addressed to this node.
//!
//! An event's filters are matched against the node's name, its services and their tags when the event arrives. An event
//! that does not match is discarded: a service that is registered later does not bring it back.

use std::{collections::VecDeque, sync::Arc};

use lictor_base::tasks::Tasks;
use lictor_gossip::{EventError, Pool, UserEvent};
use parking_lot::{Mutex, MutexGuard};
use regex::{Regex, RegexBuilder};
use tokio::sync::{broadcast::error::RecvError, watch};
use uuid::Uuid;

use crate::Agent;

/// Number of recent events kept; older ones are dropped.
pub const MAX_EVENTS: usize = 256;
/// Size limit of a compiled filter, in bytes.
const MAX_FILTER_BYTES: usize = 1 << 20;

/// Why an event cannot be sent.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FireError {
    /// A tag filter requires a service filter.
    #[error("Cannot provide tag filter without service filter")]
    TagWithoutService,
    /// A filter is not a valid regular expression.
    #[error("Invalid {which} filter: {reason}")]
    Filter {
        /// `node`, `service` or `tag`.
        which: &'static str,
        /// The error in the expression.
        reason: String,
    },
    /// The gossip pool rejected the event.
    #[error(transparent)]
    Event(#[from] EventError),
}

/// The user events of one node. Clones share the same events.
#[derive(Clone)]
pub struct Events {
    inner: Arc<Inner>,
}

struct Inner {
    pool: Pool,
    agent: Agent,
    recent: Mutex<VecDeque<Arc<UserEvent>>>,
    /// Number of events accepted so far.
    accepted: watch::Sender<u64>,
}

impl Events {
    /// Starts to collect the events that are addressed to the node of `agent`.
    pub fn start(pool: &Pool, agent: &Agent, tasks: &Tasks) -> Self {
        let inner = Inner {
            pool: pool.clone(),
            agent: agent.clone(),
            recent: Mutex::default(),
            accepted: watch::Sender::new(0),
        };
        let events = Self { inner: Arc::new(inner) };

        let collector = events.clone();
        let stopping = tasks.stopping();
        let mut incoming = pool.events();
        tasks.spawn("user events", async move {
            loop {
                let received = tokio::select! {
                    () = stopping.cancelled() => return Ok(()),
                    received = incoming.recv() => received,
                };
                match received {
                    Ok(event) => collector.accept(event),
                    Err(RecvError::Lagged(lost)) => {
                        tracing::warn!(lost, "user events lost: too many at the same time")
                    }
                    Err(RecvError::Closed) => return Err("the LAN pool has stopped"),
                }
            }
        });
        events
    }

    /// Sends an event to every node that its filters match. Sets its ID and time.
    pub fn fire(&self, event: UserEvent) -> Result<Arc<UserEvent>, FireError> {
        if event.service_filter.is_empty() && !event.tag_filter.is_empty() {
            return Err(FireError::TagWithoutService);
        }
        for (which, filter) in
            [("node", &event.node_filter), ("service", &event.service_filter), ("tag", &event.tag_filter)]
        {
            compile(filter).map_err(|error| FireError::Filter { which, reason: error.to_string() })?;
        }

        let fired = self.inner.pool.fire(UserEvent { id: Uuid::new_v4(), ..event })?;
        // The pool delivers it to this node, too, but a client may list the events before that.
        self.accept(fired.clone());
        Ok(fired)
    }

    /// The latest events for this node in order of arrival, at most [`MAX_EVENTS`].
    pub fn recent(&self) -> Vec<Arc<UserEvent>> {
        self.lock().iter().cloned().collect()
    }

    /// Returns a counter that grows with each accepted event.
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.inner.accepted.subscribe()
    }

    fn accept(&self, event: Arc<UserEvent>) {
        if !self.matches_this_node(&event) {
            return;
        }
        let mut recent = self.lock();
        if recent.iter().rev().any(|known| known.id == event.id) {
            return;
        }

        tracing::debug!(name = event.name, id = %event.id, "user event");
        if recent.len() == MAX_EVENTS {
            recent.pop_front();
        }
        recent.push_back(event);
        drop(recent);
        self.inner.accepted.send_modify(|accepted| *accepted += 1);
    }

    /// An invalid regular expression matches no node.
    fn matches_this_node(&self, event: &UserEvent) -> bool {
        let filters = [&event.node_filter, &event.service_filter, &event.tag_filter].map(|text| compile(text));
        let [Ok(node), Ok(service), Ok(tag)] = filters else { return false };
        node.is_match(&self.inner.agent.node().name)
            && (event.service_filter.is_empty()
                || self.inner.agent.services().iter().any(|own| {
                    let tagged = || own.tags.iter().any(|own| tag.is_match(own));
                    service.is_match(&own.name) && (event.tag_filter.is_empty() || tagged())
                }))
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<Arc<UserEvent>>> {
        self.inner.recent.lock()
    }
}

fn compile(filter: &str) -> Result<Regex, regex::Error> {
    RegexBuilder::new(filter).size_limit(MAX_FILTER_BYTES).build()
}
