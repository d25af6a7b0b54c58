//! A watch stream: a heartbeat, the whole state if the watcher cannot resume, then changes.
//!
//! The stream has two parts. The connection's task reads changes directly from the fan-out ring
//! ([`WatchStream`]), so each change wakes only the task that sends it. Heartbeats and whole states take
//! time or have to wait. A second task ([`HeartbeatTask`]) writes them to a short queue, which the connection reads
//! first. The connection requests a whole state from that task and sends no changes until it has been sent.
//!
//! A watcher that does not read blocks only its own stream. Changes wait in the ring in the meantime. If they have
//! been evicted when it reads again, it receives the whole state. A stream that accepts nothing for [`STALL_LIMIT`]
//! ends. Heartbeats are sent every [`HEARTBEAT`], also between other messages, so a silent stream is a dead one.
//!
//! A watcher gets the index of changes without rows with the next relevant change or heartbeat.
//!
//! A stream never sends older data than the watcher has, unless that belongs to another lineage (`resumption`).

use std::{
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use futures_util::{Stream, StreamExt};
use lictor_acl::{Credential, Denial};
use lictor_base::ticks::aligned;
use lictor_proto::internal::{
    Changes, InitBegin, InitDone, Records, Resumption, WatchEvent, WatchRequest, watch_event::Event,
};
use lictor_registry::model::{Index, Key};
use lictor_telemetry::metrics::WATCH_STREAMS;
use tokio::{
    sync::mpsc,
    time::{Instant, timeout, timeout_at},
};
use tokio_stream::wrappers;
use tonic::Status;
use tracing::{Instrument, debug, debug_span, warn};

use super::{Inner, resumption::StreamStart, watchers::WatcherEntry};
use crate::fanout::ChangesAfter;

/// The time between two heartbeats.
pub const HEARTBEAT: Duration = Duration::from_secs(1);
/// Heartbeats are sent at multiples of this time, so that those of many streams wake the server together.
const HEARTBEAT_TICK: Duration = Duration::from_millis(250);
/// A watcher that accepts nothing for this long loses its stream.
pub const STALL_LIMIT: Duration = Duration::from_secs(20);

/// The length of the queue for heartbeats and whole states.
const QUEUED_MESSAGES: usize = 2;
/// A whole state that takes longer goes on, but no longer keeps other streams waiting.
const INIT_TURN: Duration = Duration::from_mins(2);

/// The time of the heartbeat after the current one.
pub(super) fn next_heartbeat(interval: Duration) -> Instant {
    aligned(Instant::now() + interval, HEARTBEAT_TICK)
}

/// The stream that the connection reads.
pub struct WatchStream {
    inner: Arc<Inner>,
    node: Key,
    /// Messages from the second task. The stream ends when that task ends.
    messages: mpsc::Receiver<Event>,
    /// Requests a whole state with at least this index from the second task.
    init_requests: mpsc::Sender<Index>,
    /// Notifications of new changes.
    newest_index: wrappers::WatchStream<Index>,
    /// The index that the watcher must get without delay.
    due_index: Index,
    /// The index up to which the watcher has everything. `None` while a whole state is being sent.
    cursor: Option<Index>,
    /// Whether the watcher has got a whole state, and has not caught up since.
    is_after_whole_state: bool,
    /// Whether the first heartbeat, which reports how the stream begins, has been sent.
    has_begun: bool,
}

impl Stream for WatchStream {
    type Item = Result<WatchEvent, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let event = match self.messages.poll_recv(context) {
            Poll::Ready(event) => event,
            Poll::Pending => match self.poll_changes(context) {
                Poll::Ready(event) => Some(event),
                Poll::Pending => return Poll::Pending,
            },
        };
        self.has_begun = true;
        match &event {
            Some(Event::InitDone(done)) => {
                self.cursor = Some(Index(done.index));
                self.is_after_whole_state = true;
            }
            Some(Event::Heartbeat(heartbeat)) => self.due_index = self.due_index.max(Index(heartbeat.index)),
            _ => {}
        }
        Poll::Ready(event.map(|event| Ok(WatchEvent { event: Some(event) })))
    }
}

impl WatchStream {
    fn poll_changes(&mut self, context: &mut Context<'_>) -> Poll<Event> {
        if !self.has_begun {
            return Poll::Pending;
        }
        loop {
            let Some(cursor) = self.cursor else { return Poll::Pending };
            // Read the notifications before the ring, so that a later change wakes this task again.
            while let Poll::Ready(Some(index)) = self.newest_index.poll_next_unpin(context) {
                self.due_index = self.due_index.max(index);
            }
            if cursor >= self.due_index {
                self.is_after_whole_state = false;
                return Poll::Pending;
            }

            match self.inner.fanout.after(cursor, &self.node) {
                ChangesAfter::Changes { encoded, last } => {
                    self.cursor = Some(last);
                    return Poll::Ready(Event::Changes(Changes { changes: encoded, sparse_after: Some(cursor.0) }));
                }
                ChangesAfter::TooOld { mut floor } => {
                    if self.is_after_whole_state {
                        warn!(node = %self.node, "host needs another copy of the catalog; if this repeats, its link is too slow");
                        // A state that other streams share may be nearly as old as the ring's floor.
                        floor = floor.max(self.due_index);
                    }
                    self.cursor = None;
                    // The channel has room, because the previous request was answered. If the
                    // second task has ended, `messages` ends as well.
                    let _ = self.init_requests.try_send(floor);
                }
                ChangesAfter::Nothing => return Poll::Pending,
            }
        }
    }
}

/// Starts a watch stream and its second task.
pub(super) fn start(
    inner: Arc<Inner>,
    request: WatchRequest,
    beginning: StreamStart,
    token: Credential,
    registration: WatcherEntry,
) -> WatchStream {
    let (sender, messages) = mpsc::channel(QUEUED_MESSAGES);
    let (init_requests, init_receiver) = mpsc::channel(1);
    let stopping = inner.tasks.stopping();
    let span = debug_span!("watch", node = request.node, resume = request.resume_index);

    let cursor = Some(Index(request.resume_index)).filter(|index| *index > Index(0) && beginning.trusts_indexes());
    if cursor.is_none() {
        // The empty channel has room for one request.
        let _ = init_requests.try_send(beginning.floor);
    }

    let key = Key::new(&request.node);
    let heartbeats = HeartbeatTask {
        inner: inner.clone(),
        node: request.node,
        token,
        resumption: beginning.resumption,
        sender,
        init_requests: init_receiver,
        heartbeat_at: Instant::now(),
        is_first: true,
    };
    let task = async move {
        let _counted = WATCH_STREAMS.hold();
        if let Some(Err(ended)) = stopping.run_until_cancelled(heartbeats.run()).await {
            debug!(%ended, "watch stream ended");
        }
        drop(registration);
    };
    inner.tasks.spawn_short(task.instrument(span));

    let newest_index = wrappers::WatchStream::new(inner.fanout.newest_relevant());
    WatchStream {
        inner,
        node: key,
        messages,
        init_requests,
        newest_index,
        due_index: Index(0),
        cursor,
        is_after_whole_state: false,
        has_begun: false,
    }
}

/// Why a watch stream ended.
#[derive(Debug, thiserror::Error)]
pub(super) enum StreamEnd {
    #[error("the watcher disconnected")]
    Disconnected,
    #[error("the watcher did not read for too long")]
    Stalled,
    #[error("cannot encode the state")]
    EncodingFailed,
    #[error("the watcher's token is no longer valid: {0}")]
    Revoked(#[from] Denial),
    #[error("the watcher sent an invalid request: {0}")]
    Invalid(#[from] Status),
}

/// Sends a message to the connection, which must accept it within [`STALL_LIMIT`].
pub(super) async fn send<E>(sender: &mpsc::Sender<E>, event: E) -> Result<(), StreamEnd> {
    let sent = timeout(STALL_LIMIT, sender.send(event)).await;
    sent.map_err(|_| StreamEnd::Stalled)?.map_err(|_| StreamEnd::Disconnected)
}

/// The second task of a watch stream, which sends heartbeats and whole states.
struct HeartbeatTask {
    inner: Arc<Inner>,
    /// The watcher's node, and its token.
    node: String,
    token: Credential,
    resumption: Resumption,
    sender: mpsc::Sender<Event>,
    /// Requests for a whole state with at least this index.
    init_requests: mpsc::Receiver<Index>,
    /// The time of the next heartbeat.
    heartbeat_at: Instant,
    /// Whether that is the first one.
    is_first: bool,
}

impl HeartbeatTask {
    async fn run(mut self) -> Result<!, StreamEnd> {
        loop {
            self.send_heartbeat_if_due().await?;
            match timeout_at(self.heartbeat_at, self.init_requests.recv()).await {
                Err(_) => {}
                Ok(Some(floor)) => self.init(floor).await?,
                Ok(None) => return Err(StreamEnd::Disconnected),
            }
        }
    }

    /// Sends the whole state with at least index `floor`.
    async fn init(&mut self, floor: Index) -> Result<(), StreamEnd> {
        let inner = self.inner.clone();
        let permit = loop {
            // Waiting for other streams can take long. Continue to send heartbeats.
            match timeout_at(self.heartbeat_at, inner.init_permits.acquire()).await {
                Ok(permit) => break permit,
                Err(_) => self.send_heartbeat_if_due().await?,
            }
        };
        while timeout_at(self.heartbeat_at, inner.reader.reach(floor)).await.is_err() {
            self.send_heartbeat_if_due().await?;
        }

        let mut sending = pin!(self.send_state(floor));
        if let Ok(sent) = timeout(INIT_TURN, &mut sending).await {
            return sent;
        }
        drop(permit);
        sending.await
    }

    async fn send_state(&mut self, floor: Index) -> Result<(), StreamEnd> {
        // A state older than the view is sufficient if the ring still contains the changes after it.
        let least = self.inner.fanout.floor().max(floor);
        let whole = self.inner.encoded_state.get(&self.inner.reader, least).await.ok_or(StreamEnd::EncodingFailed)?;
        // A restored state may lack the host's tokens. Its former copy still answers its lookups.
        self.inner.executor.authority.authorize_node(&self.token, &self.node).await?;

        debug!(index = whole.index.0, messages = whole.pieces.len(), "sending the whole state");
        self.send(Event::InitBegin(InitBegin {})).await?;
        for piece in whole.pieces.iter().chain(&whole.private_pieces(&Key::new(&self.node))) {
            self.send(Event::Records(Records { records: piece.clone() })).await?;
            self.send_heartbeat_if_due().await?;
        }
        self.send(Event::InitDone(InitDone { index: whole.index.0 })).await?;
        Ok(())
    }

    async fn send_heartbeat_if_due(&mut self) -> Result<(), StreamEnd> {
        if Instant::now() < self.heartbeat_at {
            return Ok(());
        }
        self.inner.executor.authority.authorize_node(&self.token, &self.node).await?;
        let heartbeat = self.inner.heartbeat(self.resumption, std::mem::take(&mut self.is_first));
        self.send(Event::Heartbeat(heartbeat)).await?;
        self.heartbeat_at = next_heartbeat(HEARTBEAT);
        Ok(())
    }

    async fn send(&self, event: Event) -> Result<(), StreamEnd> {
        send(&self.sender, event).await
    }
}
