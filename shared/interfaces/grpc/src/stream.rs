//! A watch: a heartbeat, the whole set unless the watcher already has it, then deltas.
//!
//! A task writes messages to a short queue, from which the connection reads. While the watcher does not read, the task
//! waits, and all changes in the meantime become one delta. So at most [`QUEUED_MESSAGES`] messages and the last sent
//! set are kept per watch. A watcher that accepts nothing for [`STALL_LIMIT`] receives an error and its stream ends.

use std::{
    convert::Infallible,
    pin::Pin,
    sync::{Arc, OnceLock},
    task::{Context, Poll},
    time::Duration,
};

use futures_util::Stream;
use lictor_acl::{Authority, Credential, Rights};
use lictor_backend::Backend;
use lictor_base::tasks::Tasks;
use lictor_proto::v1;
use lictor_registry::{model::Index, state::State, view::Reader};
use lictor_telemetry::metrics::APPLICATION_STREAMS;
use tokio::{
    sync::mpsc,
    time::{Instant, sleep_until, timeout, timeout_at},
};
use tonic::Status;
use tracing::{Instrument, debug, debug_span};

use crate::{
    chunks::Parts,
    feed::{Feed, FeedSnapshot},
    selection::{Event, Selection},
    sent_set::SentSet,
    service::StreamPermits,
    subject::{Content, Subject},
};

/// The time between two heartbeats.
pub const HEARTBEAT: Duration = Duration::from_secs(5);
/// A watcher that accepts nothing for this long loses its stream.
pub const STALL_LIMIT: Duration = Duration::from_secs(20);
/// The length of the queue.
pub const QUEUED_MESSAGES: usize = 2;

/// The stream that the connection reads.
#[derive(Debug)]
pub struct Events<T> {
    messages: mpsc::Receiver<T>,
    ended: Arc<OnceLock<Status>>,
    is_over: bool,
}

impl<T> Events<T> {
    /// A stream of these messages, and of the status that is set before the last sender is dropped.
    pub(crate) fn new(messages: mpsc::Receiver<T>, ended: Arc<OnceLock<Status>>) -> Self {
        Self { messages, ended, is_over: false }
    }

    /// The number of queued messages.
    #[cfg(test)]
    pub fn queued(&self) -> usize {
        self.messages.len()
    }
}

impl<T> Stream for Events<T> {
    type Item = Result<T, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.is_over {
            return Poll::Ready(None);
        }
        match self.messages.poll_recv(context) {
            Poll::Ready(None) => {
                self.is_over = true;
                Poll::Ready(self.ended.get().cloned().map(Err))
            }
            other => other.map(|message| message.map(Ok)),
        }
    }
}

/// The parameters of a new watch.
pub struct Opening<Q: Selection> {
    /// What the watch selects.
    pub question: Q,
    /// The watched subject.
    pub feed: Arc<Feed<Q::Subject>>,
    /// The watcher's last position.
    pub resume: Option<v1::Position>,
    /// The node's view.
    pub reader: Reader,
    /// Provides the age of the view.
    pub backend: Arc<dyn Backend>,
    /// The watcher's permissions.
    pub permit: Permit,
    /// The permits of the watch.
    pub stream_permits: StreamPermits,
}

/// The permissions of a watch. The watch ends when they change; the watcher can then start a new one.
pub struct Permit {
    /// Checks tokens and permissions.
    pub authority: Arc<Authority>,
    /// The watcher's token.
    pub shown: Credential,
    /// The permissions at the start of the watch.
    pub rights: Arc<Rights>,
}

impl Permit {
    /// Whether the token still has these permissions.
    pub(crate) fn still_holds(&self) -> bool {
        self.authority.still_has(&self.shown, &self.rights)
    }
}

/// Starts the task of a watch. It ends when the watcher disconnects or `tasks` stop.
pub fn start<Q: Selection>(opening: Opening<Q>, tasks: &Tasks) -> Events<Q::Response> {
    let (sender, messages) = mpsc::channel(QUEUED_MESSAGES);
    let ended = Arc::new(OnceLock::new());
    let Opening { question, feed, resume, reader, backend, permit, stream_permits } = opening;
    let topic = feed.subject.topic();
    let watch = Watch {
        question,
        feed,
        resume,
        reader,
        backend,
        permit,
        sender,
        reported: None,
        index: Index(0),
        beat: Instant::now(),
    };
    let stopping = tasks.stopping();
    let reason = ended.clone();
    // The connection reads the status after the last sender has been dropped.
    let last_sender = watch.sender.clone();
    let life = async move {
        let _counted = APPLICATION_STREAMS.hold();
        let end = stopping.run_until_cancelled(watch.run()).await;
        if let Some(status) = Ended::status(end.and_then(Result::err)) {
            debug!(%status, "ended");
            // No other code sets it.
            let _ = reason.set(status);
        }
        drop((last_sender, stream_permits));
    };
    tasks.spawn_short(life.instrument(debug_span!("application watch", ?topic)));
    Events::new(messages, ended)
}

/// Why a stream ended.
pub(crate) enum Ended {
    /// The client has disconnected.
    Gone,
    /// The client reads nothing.
    Stalled,
    /// The permissions of the client's token have changed.
    Revoked,
    /// A request cannot be fulfilled.
    Refused(Status),
}

impl Ended {
    /// The status for the client, if it is still there. `None` as the reason: the node stops.
    pub fn status(reason: Option<Self>) -> Option<Status> {
        Some(match reason {
            None => Status::unavailable("the agent is stopping (use another agent, or retry when it is back)"),
            Some(Self::Gone) => return None,
            Some(Self::Revoked) => Status::permission_denied(
                "the permissions of this token have changed (start the watch again with a valid token)",
            ),
            Some(Self::Stalled) => Status::resource_exhausted(format!(
                "the client read nothing for {STALL_LIMIT:?} (resume the watch from the last position)"
            )),
            Some(Self::Refused(status)) => status,
        })
    }
}

struct Watch<Q: Selection> {
    question: Q,
    feed: Arc<Feed<Q::Subject>>,
    resume: Option<v1::Position>,
    reader: Reader,
    backend: Arc<dyn Backend>,
    permit: Permit,
    sender: mpsc::Sender<Q::Response>,
    /// The last sent set. `None` until the watcher has one.
    reported: Option<SentSet<RowOf<Q>>>,
    /// The index up to which the watcher has everything.
    index: Index,
    /// The time of the next heartbeat.
    beat: Instant,
}

type RowOf<Q> = <<Q as Selection>::Subject as Subject>::Row;

impl<Q: Selection> Watch<Q> {
    async fn run(mut self) -> Result<Infallible, Ended> {
        let topic = self.feed.subject.topic();
        let waiting = self.reader.wait_for(&topic);
        // The list of all services needs the whole catalog, even if this node usually copies only a part.
        let is_always_empty = !topic.can_be_copied() && !self.permit.rights.sees_any_service();
        let _whole = (!topic.can_be_copied() && !is_always_empty).then(|| self.reader.require_whole());
        let access = self.permit.authority.changes();
        loop {
            // Register before reading the state, so that no change is missed in between.
            let next = waiting.next();
            let revoked = access.next();
            if !self.permit.still_holds() {
                return Err(Ended::Revoked);
            }
            let looked = Instant::now();
            let state = self.reader.load_full();
            if looked >= self.beat && self.reported.is_none() {
                self.heartbeat(looked).await?;
            }
            let is_covered = state.covers(&topic);
            // An empty view has not been filled yet. It must not be sent as "there are no instances".
            if state.index() > Index(0) && is_covered && !is_always_empty {
                self.tell(&state).await?;
            } else if state.index() > Index(0) && is_always_empty && self.reported.is_none() {
                self.index = state.index();
                self.begin(Arc::default()).await?;
            }
            if Instant::now() >= self.beat {
                self.heartbeat(looked).await?;
            }
            tokio::select! {
                () = self.sender.closed() => return Err(Ended::Gone),
                _ = timeout_at(self.beat, next) => {}
                () = revoked => {}
                // The change that fills the view need not touch the watched topic.
                () = self.reader.reach(Index(1)), if state.index() == Index(0) => {}
                _ = self.reader.copy(&topic), if !is_covered && topic.can_be_copied() => {}
            }
            if !Q::PACE.is_zero() {
                tokio::select! {
                    () = self.sender.closed() => return Err(Ended::Gone),
                    () = sleep_until(looked + Q::PACE) => {}
                }
            }
        }
    }

    /// Sends the difference between `state` and the last sent set.
    async fn tell(&mut self, state: &Arc<State>) -> Result<(), Ended> {
        let FeedSnapshot { index, content } = self.feed.at(state);
        self.index = self.index.max(index);
        let Some(before) = &self.reported else { return self.begin(content).await };
        if before.is_of(&content) {
            return Ok(());
        }
        let reported = SentSet::new(&self.question, content, Some(before));
        let difference = reported.since(before);
        let is_news = reported.end != before.end || !difference.upserted.is_empty() || !difference.removed.is_empty();
        let end = reported.end.clone();
        let digest = reported.digest;
        self.reported = Some(reported);
        if is_news {
            for part in Parts::new(&difference.upserted, &difference.removed, end) {
                self.send(if part.is_last() { digest } else { 0 }, Event::Delta(part)).await?;
            }
        }
        Ok(())
    }

    /// Sends the whole set, unless the watcher has it from an earlier stream.
    async fn begin(&mut self, content: Arc<Content<RowOf<Q>>>) -> Result<(), Ended> {
        let reported = SentSet::new(&self.question, content, None);
        let digest = reported.digest;
        let end = reported.end.clone();
        let has_it = self.resume.take().is_some_and(|at| at.digest == digest && at.index <= self.index.0);
        let rows: Vec<_> = if has_it { Vec::new() } else { reported.selected().cloned().collect() };
        self.reported = Some(reported);
        if has_it {
            return self.send(digest, Event::Resumed).await;
        }
        for part in Parts::new(&rows, &[], end) {
            self.send(if part.is_last() { digest } else { 0 }, Event::Whole(part)).await?;
        }
        Ok(())
    }

    async fn heartbeat(&mut self, now: Instant) -> Result<(), Ended> {
        self.beat = now + HEARTBEAT;
        let digest = self.reported.as_ref().map_or(0, |reported| reported.digest);
        self.send(digest, Event::Heartbeat(self.backend.contact().into())).await
    }

    async fn send(&self, digest: u64, event: Event<RowOf<Q>>) -> Result<(), Ended> {
        let response = Q::response(v1::Position { index: self.index.0, digest }, event);
        let sent = timeout(STALL_LIMIT, self.sender.send(response)).await;
        sent.map_err(|_| Ended::Stalled)?.map_err(|_| Ended::Gone)
    }
}
