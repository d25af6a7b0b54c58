//! A subscription stream: some services and nodes, for a sidecar that copies only those that its host uses.
//!
//! One task serves a stream. It wakes when a subscribed topic changes, when the subscriber sends a request, and for
//! heartbeats. For each changed topic, it sends the difference between the state that the subscriber has and the current
//! one. So a subscriber that does not read costs nothing but its last state, and later gets all changes together.
//!
//! A subscriber that returns names the indexes of its copies, and gets only the changed topics. If its copies are of
//! another lineage, it gets everything (`resumption`).

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    pin::pin,
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use lictor_acl::Credential;
use lictor_config::MAX_PREFETCHED;
use lictor_proto::{
    encode_epoch, encode_part,
    internal::{Heartbeat, SubscribeEvent, SubscribeRequest, Subscription},
};
use lictor_registry::{
    model::{Index, Key},
    state::{Part, State, Topic},
    view::ChangeTracker,
};
use lictor_telemetry::metrics::WATCH_STREAMS;
use tokio::{
    sync::mpsc,
    time::{Instant, sleep_until, timeout_at},
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};
use tracing::{Instrument, debug, debug_span};

use super::{
    Inner,
    resumption::StreamStart,
    watch::{HEARTBEAT, StreamEnd, next_heartbeat, send},
    watchers::WatcherEntry,
};

/// Time limit for the first message of a subscriber.
pub(super) const FIRST_REQUEST_LIMIT: Duration = Duration::from_secs(5);
/// Limit on the services and nodes of one stream.
const MAX_TOPICS: usize = 65_536;
/// A message is complete when it has at least this many bytes.
const MESSAGE_BYTES: usize = 16 << 10;
/// After this time without an index, the next wake-up sends one, even if nothing has changed.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
/// The time between two heartbeats while a leader is known. It is longer than in a watch stream, because heartbeats are most
/// of this stream's cost. It keeps `X-Consul-Lastcontact` below 2 s.
const QUIET_HEARTBEAT: Duration = Duration::from_millis(1500);
/// A heartbeat is sent up to this much earlier if it can join a change.
const HEARTBEAT_ADVANCE: Duration = Duration::from_millis(1300);
/// How often to check whether this server has the state from which a stream starts.
const START_PAUSE: Duration = Duration::from_millis(50);
/// The length of the queue between the task and the connection.
const QUEUED_MESSAGES: usize = 2;

/// The stream that the connection reads.
pub type SubscribeStream = ReceiverStream<Result<SubscribeEvent, Status>>;

/// Starts a stream. `first` is the subscriber's first message.
pub(super) fn start(
    inner: Arc<Inner>,
    mut first: SubscribeRequest,
    beginning: StreamStart,
    requests: Streaming<SubscribeRequest>,
    token: Credential,
    registration: WatcherEntry,
) -> Result<SubscribeStream, Status> {
    let (sender, events) = mpsc::channel(QUEUED_MESSAGES);
    let stopping = inner.tasks.stopping();
    let tasks = inner.tasks.clone();
    let begin = first.begin.clone().unwrap_or_default();
    let span = debug_span!("subscriptions", node = begin.node, resume = begin.resume_index);
    if !beginning.trusts_indexes() {
        first.common_index = 0;
        first.subscribe.iter_mut().for_each(|subscription| subscription.index = 0);
    }

    let mut subscriber = Subscriber {
        token,
        requests,
        executed_requests: 0,
        sender: sender.clone(),
        tracker: ChangeTracker::new(&inner.reader),
        added: BTreeMap::new(),
        common_index: Index(first.common_index),
        prefixes: first.service_prefixes.iter().take(MAX_PREFETCHED).cloned().collect(),
        beginning,
        sent: None,
        sent_index: Index(0),
        wanted_index: Index(0),
        heartbeat_at: Instant::now(),
        progress_at: Instant::now(),
        node: begin.node,
        inner,
    };
    State::common_topics().for_each(|topic| subscriber.tracker.add(topic));
    subscriber.execute(&first)?;

    let task = async move {
        let _counted = WATCH_STREAMS.hold();
        if let Some(Err(ended)) = stopping.run_until_cancelled(subscriber.run()).await {
            debug!(%ended, "subscriptions ended");
            if let StreamEnd::Invalid(status) = ended {
                // The subscriber may have disconnected.
                let _ = sender.send(Err(status)).await;
            }
        }
        drop(registration);
    };
    tasks.spawn_short(task.instrument(span));
    Ok(ReceiverStream::new(events))
}

struct Subscriber {
    inner: Arc<Inner>,
    /// The subscriber's node, and its token.
    node: String,
    token: Credential,
    requests: Streaming<SubscribeRequest>,
    executed_requests: u64,
    sender: mpsc::Sender<Result<SubscribeEvent, Status>>,
    /// The subscribed topics, and those of the common tables (which every sidecar has).
    tracker: ChangeTracker,
    /// The topics subscribed to after `sent`, with the index of the subscriber's copy, or 0 without a copy.
    added: BTreeMap<Topic, Index>,
    /// The index of the subscriber's copy of the common tables, from an earlier stream.
    common_index: Index,
    prefixes: Vec<String>,
    beginning: StreamStart,
    /// The state from which the subscriber has all subscribed topics.
    sent: Option<Arc<State>>,
    /// The last index in a message; 0 before the first one.
    sent_index: Index,
    /// The index that the subscriber has asked for.
    wanted_index: Index,
    /// The time of the next heartbeat.
    heartbeat_at: Instant,
    /// From when the next wake-up sends an index, even if nothing has changed.
    progress_at: Instant,
}

impl Subscriber {
    async fn run(mut self) -> Result<!, StreamEnd> {
        let mut has_changes = false;
        loop {
            self.send_changes(mem::take(&mut has_changes)).await?;

            let next = if self.sent_index == Index(0) { Instant::now() + START_PAUSE } else { self.heartbeat_at };
            let awaits_index = self.wanted_index > self.sent_index && self.sent_index > Index(0);
            tokio::select! {
                request = self.requests.message() => match request {
                    Ok(Some(request)) => self.execute(&request)?,
                    Ok(None) | Err(_) => return Err(StreamEnd::Disconnected),
                },
                () = self.tracker.changed() => has_changes = true,
                () = self.inner.reader.reach(self.wanted_index), if awaits_index => {}
                () = sleep_until(next) => {}
            }
        }
    }

    fn execute(&mut self, request: &SubscribeRequest) -> Result<(), Status> {
        let topic = |subscription: &Subscription| {
            subscription.topic().map_err(|error| Status::invalid_argument(error.to_string()))
        };
        for subscription in &request.unsubscribe {
            let topic = topic(subscription)?;
            self.tracker.remove(&topic);
            self.added.remove(&topic);
        }
        for subscription in &request.subscribe {
            self.subscribe(topic(subscription)?, Index(subscription.index))?;
        }
        self.wanted_index = self.wanted_index.max(Index(request.reach_index));
        self.executed_requests += 1;
        Ok(())
    }

    fn subscribe(&mut self, topic: Topic, index: Index) -> Result<(), Status> {
        if self.tracker.topics().contains(&topic) {
            return Ok(());
        }
        if self.tracker.topics().len() >= MAX_TOPICS {
            let problem = format!("more than {MAX_TOPICS} subscriptions: set catalog_copy.mode to \"all\"");
            return Err(Status::invalid_argument(problem));
        }
        self.tracker.add(topic.clone());
        self.added.insert(topic, index);
        Ok(())
    }

    /// Subscribes to new services with any of the prefixes.
    fn subscribe_by_prefix(&mut self, state: &State) -> Result<(), Status> {
        for prefix in mem::take(&mut self.prefixes) {
            for name in state.service_names_below(&prefix) {
                self.subscribe(Topic::Service(name.clone()), Index(0))?;
            }
            self.prefixes.push(prefix);
        }
        Ok(())
    }

    /// Sends the changes since the last call, and a heartbeat if it is due, or soon due and there are changes.
    async fn send_changes(&mut self, has_changes: bool) -> Result<(), StreamEnd> {
        let state = self.inner.reader.base();
        let now = Instant::now();
        let has_caught_up = state.index() > Index(0) && state.index() >= self.beginning.floor;
        let mut event = SubscribeEvent::default();

        let advance = if has_changes { HEARTBEAT_ADVANCE } else { Duration::ZERO };
        if now + advance >= self.heartbeat_at || (has_caught_up && self.sent.is_none()) {
            event.heartbeat = Some(self.heartbeat().await?);
            self.subscribe_by_prefix(&state)?;
        }

        if has_caught_up {
            // After the last subscription, so that every change is either in this state or tracked.
            let (state, changed) = self.tracker.take();
            if self.sent.as_ref().is_none_or(|sent| sent.restored() != state.restored()) {
                // A restore may have removed the host's token. Then the stream ends before it sends that state, so that
                // the host keeps answering from its copy.
                self.inner.executor.authority.authorize_node(&self.token, &self.node).await?;
            }
            let has_parts = self.add_parts(&mut event, &state, changed).await?;
            let has_reached = self.wanted_index > self.sent_index && state.index() >= self.wanted_index;
            if has_parts || has_reached || now >= self.progress_at {
                event.index = state.index().0;
                event.indexes = Some(state.indexes().into());
                event.epoch = encode_epoch(state.position().epoch);
                self.sent_index = state.index();
                self.progress_at = now + PROGRESS_INTERVAL;
            }
            // Later changes of this state do not concern the subscriber, so it is current without their index.
            if let Some(heartbeat) = event.heartbeat.as_mut().filter(|heartbeat| heartbeat.index <= state.index().0) {
                heartbeat.index = self.sent_index.0;
            }
            self.sent = Some(state);
        }

        if event.heartbeat.is_some() || event.index > 0 { self.send(event).await } else { Ok(()) }
    }

    /// The heartbeat that is due. Fails if the subscriber's token is no longer valid.
    async fn heartbeat(&mut self) -> Result<Heartbeat, StreamEnd> {
        self.inner.executor.authority.authorize_node(&self.token, &self.node).await?;
        let heartbeat = self.inner.heartbeat(self.beginning.resumption, self.sent.is_none());
        self.heartbeat_at = next_heartbeat(if heartbeat.known_leader { QUIET_HEARTBEAT } else { HEARTBEAT });
        Ok(heartbeat)
    }

    /// Adds the changed and newly subscribed topics to a message. Returns whether there were any.
    async fn add_parts(
        &mut self,
        event: &mut SubscribeEvent,
        state: &State,
        mut changed: BTreeSet<Topic>,
    ) -> Result<bool, StreamEnd> {
        let common = self.common_part(state).map_or_default(|part| encode_part(&part));
        let mut has_parts = !common.is_empty();
        self.add_part(event, &common).await?;

        let inner = self.inner.clone();
        let sent = self.sent.clone();
        let mut added = mem::take(&mut self.added);
        let node = Key::new(&self.node);
        changed.retain(|topic| topic.can_be_copied() && !added.contains_key(topic));
        added.retain(|topic, index| *index != state.index_of(topic));

        let changed = changed.into_iter().map(|topic| (topic, sent.as_deref()));
        for (topic, since) in changed.chain(added.into_keys().map(|topic| (topic, None))) {
            let part = match sent {
                None => self.with_heartbeats(event, inner.encoded_parts.get_first(state, topic, &node)).await?,
                Some(_) => self.with_heartbeats(event, inner.encoded_parts.get(state, topic, &node, since)).await?,
            };
            has_parts |= !part.is_empty();
            self.add_part(event, &part).await?;
        }
        Ok(has_parts)
    }

    /// Adds the pieces of a part to a message. Sends the message first if it is full.
    async fn add_part(&mut self, event: &mut SubscribeEvent, part: &[Bytes]) -> Result<(), StreamEnd> {
        for piece in part {
            if event.parts.iter().map(Bytes::len).sum::<usize>() >= MESSAGE_BYTES {
                self.send(mem::take(event)).await?;
            }
            event.parts.push(piece.clone());
        }
        Ok(())
    }

    /// Waits for `work`. Sends the unfinished message whenever a heartbeat is due.
    async fn with_heartbeats<T>(
        &mut self,
        event: &mut SubscribeEvent,
        work: impl Future<Output = T>,
    ) -> Result<T, StreamEnd> {
        let mut work = pin!(work);
        loop {
            if let Ok(result) = timeout_at(self.heartbeat_at, &mut work).await {
                return Ok(result);
            }
            event.heartbeat = Some(self.heartbeat().await?);
            // Never wait for the subscriber here: `work` may hold a permit that other streams need.
            if let Ok(permit) = self.sender.try_reserve() {
                permit.send(Ok(self.with_request_count(mem::take(event))));
            }
        }
    }

    /// The changes of the common tables.
    fn common_part(&self, state: &State) -> Option<Part> {
        let has_all = self.sent.is_none() && self.common_index == state.common_index();
        state.common_part(if has_all { Some(state) } else { self.sent.as_deref() }).map(Part::Common)
    }

    async fn send(&mut self, event: SubscribeEvent) -> Result<(), StreamEnd> {
        send(&self.sender, Ok(self.with_request_count(event))).await
    }

    fn with_request_count(&self, event: SubscribeEvent) -> SubscribeEvent {
        SubscribeEvent { executed_requests: self.executed_requests, ..event }
    }
}
