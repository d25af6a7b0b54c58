//! A watch: a heartbeat, the whole set unless the watcher already has it, then deltas.
//!
//! A task writes messages to a short queue, from which the connection reads. While the watcher does not read, the task
//! waits, and all changes in the meantime become one delta.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use lictor_acl::{AuthenticatedCaller, Authority, Credential, Rights};
use lictor_base::tasks::Tasks;
use lictor_proto::v1;
use lictor_reads::Reads;
use lictor_registry::{model::Index, state::State, view::TopicWatch};
use lictor_telemetry::metrics::APPLICATION_STREAMS;
use prost::Message;
use tokio::time::{Instant, sleep_until, timeout_at};
use tonic::Status;
use tracing::{Instrument, Span, debug, debug_span};

use crate::{
    feed::Feed,
    outbox::Outbox,
    queue::{Events, Sender, queue},
    selection::{MODE, RowOf, Selection},
    sent_set::SentSet,
    service::StreamPermits,
    subject::{Content, Subject},
};

/// The time between two heartbeats.
pub const HEARTBEAT: Duration = Duration::from_secs(5);
/// The connection resets a stream whose client accepts nothing for this long.
pub const STALL_LIMIT: Duration = Duration::from_secs(20);

/// The parameters of a new watch.
pub struct WatchParameters<S: Selection> {
    pub selection: S,
    /// The watched subject.
    pub feed: Arc<Feed<S::Subject>>,
    /// The watcher's last position.
    pub resume: Option<v1::Position>,
    pub reads: Arc<Reads>,
    /// The watcher's permissions.
    pub authorization: Authorization,
    pub stream_permits: StreamPermits,
}

/// The permissions of a watch. The watch ends when they change; the watcher can then start a new one.
#[derive(Clone)]
pub struct Authorization {
    /// Checks tokens and permissions.
    pub authority: Arc<Authority>,
    pub token: Credential,
    /// The permissions at the start of the watch.
    pub rights: Arc<Rights>,
    /// What [`Authority::is_authenticated`] says about the token.
    pub(crate) is_authenticated: bool,
}

impl Authorization {
    pub(crate) fn new(authority: &Arc<Authority>, token: Credential, caller: &AuthenticatedCaller) -> Self {
        let is_authenticated = authority.is_authenticated(&token, caller);
        Self { authority: authority.clone(), token, rights: caller.rights.clone(), is_authenticated }
    }

    /// Whether the token still has these permissions.
    pub(crate) fn is_current(&self) -> bool {
        self.authority.still_has(&self.token, &self.rights)
    }

    /// Subscribes to everything that can change [`Self::is_current`].
    pub(crate) fn changes(&self) -> TopicWatch {
        self.authority.changes_of(&self.token)
    }
}

/// Starts the task of a watch. It ends when the watcher disconnects or `tasks` stop.
pub fn start<S: Selection>(parameters: WatchParameters<S>, tasks: &Tasks) -> Events<S::Response> {
    let WatchParameters { selection, feed, resume, reads, authorization, stream_permits } = parameters;
    let topic = feed.subject.topic();
    spawn_stream(tasks, debug_span!("application watch", ?topic), stream_permits, move |sender| {
        Watch { selection, feed, reads, authorization, outbox: Outbox::new(sender, resume) }.run()
    })
}

/// Runs `produce` in a task. Returns its messages, followed by the status with which it has ended.
pub(crate) fn spawn_stream<T, F>(
    tasks: &Tasks,
    span: Span,
    stream_permits: StreamPermits,
    produce: impl FnOnce(Sender<T>) -> F + Send + 'static,
) -> Events<T>
where
    T: Message + Clone + 'static,
    F: Future<Output = Result<!, CloseReason>> + Send,
{
    let final_status = Arc::new(OnceLock::new());
    let (sender, events) = queue(stream_permits.meter.clone(), final_status.clone());

    let stopping = tasks.stopping();
    let task = async move {
        let _counted = APPLICATION_STREAMS.hold();
        let result = stopping.run_until_cancelled(produce(sender.clone())).await;
        if let Some(status) = result.and_then(Result::err).unwrap_or(CloseReason::Shutdown).status() {
            debug!(%status, "ended");
            // No other code sets it.
            let _ = final_status.set(status);
        }
        // The connection reads the status after the last sender has been dropped.
        drop(sender);
        drop(stream_permits);
    };
    tasks.spawn_short(task.instrument(span));
    events
}

/// Why a stream ended.
pub(crate) enum CloseReason {
    /// The node stops.
    Shutdown,
    Disconnected,
    /// The permissions of the client's token have changed.
    Revoked,
    /// A request cannot be fulfilled.
    Refused(Status),
}

impl CloseReason {
    /// The status for the client, if it is still there.
    fn status(self) -> Option<Status> {
        Some(match self {
            Self::Shutdown => {
                Status::unavailable("the agent is stopping (use another agent, or retry when it is back)")
            }
            Self::Disconnected => return None,
            Self::Revoked => Status::permission_denied(
                "the permissions of this token have changed (start the watch again with a valid token)",
            ),
            Self::Refused(status) => status,
        })
    }
}

/// A watch of the view.
struct Watch<S: Selection> {
    selection: S,
    feed: Arc<Feed<S::Subject>>,
    reads: Arc<Reads>,
    authorization: Authorization,
    outbox: Outbox<S>,
}

impl<S: Selection> Watch<S> {
    async fn run(mut self) -> Result<!, CloseReason> {
        let topic = self.feed.subject.topic();
        let reader = self.reads.reader.clone();
        let waiting = reader.wait_for(&topic);
        // The list of all services needs the whole catalog, even if this node usually copies only a part.
        let is_always_empty = !topic.can_be_copied() && !self.authorization.rights.sees_any_service();
        let _whole = (!topic.can_be_copied() && !is_always_empty).then(|| reader.require_whole());
        let access = self.authorization.changes();
        loop {
            // Register before reading the state, so that no change is missed in between.
            let next = waiting.next();
            let revoked = access.next();
            if !self.authorization.is_current() {
                return Err(CloseReason::Revoked);
            }

            let loaded_at = Instant::now();
            let state = reader.load_full();
            if loaded_at >= self.outbox.next_heartbeat && self.outbox.sent.is_none() {
                self.heartbeat(loaded_at).await?;
            }
            let is_covered = state.covers(&topic);
            let has_view = self.reads.check_view(&state, MODE).is_ok();
            if has_view && is_always_empty {
                self.send_changes(&state, Arc::default()).await?;
            } else if has_view && is_covered {
                self.send_changes(&state, self.feed.at(&state)).await?;
            }
            if Instant::now() >= self.outbox.next_heartbeat {
                self.heartbeat(loaded_at).await?;
            }

            tokio::select! {
                () = self.outbox.sender.closed() => return Err(CloseReason::Disconnected),
                _ = timeout_at(self.outbox.next_heartbeat, next) => {}
                () = revoked => {}
                // The change that fills the view need not touch the watched topic.
                () = reader.reach(Index(1)), if state.index() == Index(0) => {}
                _ = reader.copy(&topic), if !is_covered && topic.can_be_copied() => {}
            }
            if !S::PACE.is_zero() {
                tokio::select! {
                    () = self.outbox.sender.closed() => return Err(CloseReason::Disconnected),
                    () = sleep_until(loaded_at + S::PACE) => {}
                }
            }
        }
    }

    /// Sends the difference between the content of `state` and the last sent set. Sends nothing while the set is not known.
    async fn send_changes(&mut self, state: &State, content: Arc<Content<RowOf<S>>>) -> Result<(), CloseReason> {
        let before = self.outbox.sent.as_ref();
        if before.is_some_and(|before| before.is_of(&content)) {
            self.outbox.advance(state.index());
            return Ok(());
        }

        let snapshot = self.reads.snapshot(state, &self.authorization.rights, MODE);
        let datacenter = &self.reads.settings.datacenter;
        let Some(sent) = SentSet::new(&self.selection, &snapshot, content, datacenter, before) else { return Ok(()) };
        self.outbox.send_set(sent, state.index()).await
    }

    async fn heartbeat(&mut self, now: Instant) -> Result<(), CloseReason> {
        self.outbox.heartbeat(now, self.reads.backend.contact()).await
    }
}
