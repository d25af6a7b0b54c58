//! Follows a server with a subscription stream: the view then has only some services and nodes (`copy_policy`).
//!
//! What readers wait for and the view lacks becomes a request on the stream. Received parts are collected and change the
//! view together, with the index up to which they are complete.

use std::{collections::BTreeSet, net::SocketAddr, time::Duration};

use lictor_base::time::Time;
use lictor_proto::{
    decode_epoch, decode_part,
    internal::{Indexes, SubscribeEvent, SubscribeRequest, Subscription},
};
use lictor_registry::{
    lineage::Position,
    model::Index,
    state::{Part, State, Topic},
    view::Demand,
};
use tokio::{
    sync::mpsc,
    time::{Instant, sleep_until},
};
use tokio_stream::wrappers::ReceiverStream;
use tracing::info;

use crate::{
    stream::{FollowedServer, StreamEnd, StreamTask, next_message},
    subscription_state::SubscriptionState,
};

/// The time between two searches for unused copies.
pub(super) const SWEEP_INTERVAL: Duration = Duration::from_mins(1);
/// The time between two searches while the copies may have too many instances.
const CROWDED_SWEEP_INTERVAL: Duration = Duration::from_secs(5);
/// The length of the queue for requests. The next request contains everything that has accumulated.
const QUEUED_REQUESTS: usize = 2;

impl StreamTask {
    /// Follows one server until its stream ends.
    pub(super) async fn follow_subscriptions(&mut self, server: SocketAddr) -> Result<!, StreamEnd> {
        let (requests, outgoing) = mpsc::channel(QUEUED_REQUESTS);
        let mut subscriptions = SubscriptionState::new(self.first_topics());
        // Cannot fail: the queue is empty.
        let _ = requests.try_send(self.first_request(subscriptions.subscribed()));

        let address = server.to_string();
        let opening = self.client.subscribe(&address, ReceiverStream::new(outgoing));
        let mut stream = self.open_in_time(opening).await?;
        info!(%server, "following server, with copies of used services only");

        let progress = self.client.progress(&address);
        let mut heard = Instant::now();
        let mut swept_at = Instant::now();
        let mut followed = FollowedServer::new(server);
        loop {
            tokio::select! {
                event = next_message(&mut stream, &progress, heard, self.silence_limit()) => {
                    heard = Instant::now();
                    self.handle_subscribe_event(event?, &mut subscriptions, &mut followed)?;
                }
                demand = self.decoder.writer.demand() => self.add_demand(&demand, &mut subscriptions),
                Ok(permit) = requests.reserve(), if subscriptions.has_request() => {
                    permit.send(subscriptions.take_request());
                }
                () = sleep_until(swept_at + self.sweep_interval()) => {
                    swept_at = Instant::now();
                    self.sweep(&mut subscriptions);
                }
            }
        }
    }

    fn sweep(&mut self, subscriptions: &mut SubscriptionState) {
        self.forget_unused(subscriptions);

        // Readers may still wait for copies for which there was no room.
        let topics = self.decoder.writer.reader().copies_waited_for().into_iter().collect();
        self.add_demand(&Demand { topics, index: Index(0) }, subscriptions);
    }

    fn sweep_interval(&self) -> Duration {
        let is_crowded = self.decoder.writer.state().instance_count() > self.settings.copy_limits.instances;
        if is_crowded { CROWDED_SWEEP_INTERVAL } else { SWEEP_INTERVAL }
    }

    /// Everything that this node copies.
    fn first_topics(&self) -> BTreeSet<Topic> {
        let state = self.decoder.writer.state();
        let reader = self.decoder.writer.reader();
        let now = Time::now();
        self.record_uses();
        // If the view was whole until now, clients may already wait for changes.
        reader.copies_waited_for().iter().for_each(|topic| _ = self.policy.add(topic, now));
        self.policy.topics().into_iter().chain(state.copied_topics().cloned()).collect()
    }

    /// Subscribes to these topics, with the indexes of the copies that this node has.
    fn first_request(&self, topics: &BTreeSet<Topic>) -> SubscribeRequest {
        let state = self.decoder.writer.state();
        let copied: BTreeSet<&Topic> = state.copied_topics().collect();
        let has_copy = |topic| if state.is_partial() { copied.contains(topic) } else { state.index() > Index(0) };
        let may_resume = !self.decoder.needs_reload;
        let index_of = |topic| if may_resume && has_copy(topic) { state.index_of(topic) } else { Index(0) };
        let subscriptions = topics.iter().filter_map(|topic| Subscription::new(topic, index_of(topic)));

        SubscribeRequest {
            begin: Some(self.watch_request(state.index())),
            common_index: if may_resume { state.common_index().0 } else { 0 },
            service_prefixes: self.policy.prefixes().map(ToString::to_string).collect(),
            subscribe: subscriptions.collect(),
            // The former stream may have taken this demand.
            reach_index: self.decoder.writer.reader().index_waited_for().0,
            ..SubscribeRequest::default()
        }
    }

    /// Records what this host uses of a whole view. It keeps these copies when the registry becomes large.
    pub(super) fn record_uses(&self) {
        let state = self.decoder.writer.state();
        if self.policy.needs_uses() && !state.is_partial() {
            // Nothing is dropped from a whole view.
            let _ = self.policy.forget_unused(&state, Time::now(), |_| false);
        }
    }

    /// Requests what readers wait for. Drops other copies if there is no room.
    fn add_demand(&mut self, demand: &Demand, subscriptions: &mut SubscriptionState) {
        let now = Time::now();
        let mut can_make_room = true;
        for topic in &demand.topics {
            let mut has_room = self.policy.add(topic, now);
            if !has_room && can_make_room {
                self.forget_unused(subscriptions);
                has_room = self.policy.add(topic, now);
                can_make_room = has_room;
            }
            if has_room {
                subscriptions.subscribe(topic);
            }
        }

        if demand.index > self.decoder.index() {
            subscriptions.reach(demand.index);
        }
    }

    /// Lets the view answer about this host's own services while no server can be reached.
    pub(super) fn stand_alone(&mut self) {
        let mut state = State::clone(&self.decoder.writer.state());
        if state.is_partial() {
            let touched = state.stand_alone();
            self.decoder.writer.publish(state, &touched);
        }
    }

    /// Drops unused copies from the view, and ends their subscriptions.
    fn forget_unused(&mut self, subscriptions: &mut SubscriptionState) {
        let base = self.decoder.writer.state();
        let reader = self.decoder.writer.reader();
        let forgotten = self.policy.forget_unused(&base, Time::now(), |topic| reader.is_waited_for(topic));
        subscriptions.unsubscribe(&forgotten);

        // A view that is not partial yet keeps everything until the first parts arrive.
        if base.is_partial() && !forgotten.is_empty() {
            let mut state = State::clone(&base);
            forgotten.iter().for_each(|topic| state.forget_copy(topic));
            // Wakes readers that have begun to wait in the meantime, so that they request the copy again.
            self.decoder.writer.publish(state, &forgotten.into_iter().collect());
        }
    }

    fn handle_subscribe_event(
        &mut self,
        event: SubscribeEvent,
        subscriptions: &mut SubscriptionState,
        server: &mut FollowedServer,
    ) -> Result<(), StreamEnd> {
        if let Some(heartbeat) = event.heartbeat {
            self.handle_heartbeat(heartbeat, server)?;
        }

        subscriptions.acknowledge(event.executed_requests);
        for part in &event.parts {
            subscriptions.receive(decode_part(part)?, |topic| self.policy.has_prefix(topic));
        }

        // An index marks the collected parts as complete.
        if event.index > 0 {
            let position = Position { epoch: decode_epoch(event.epoch), index: Index(event.index) };
            let parts = subscriptions.take_parts();
            self.apply_parts(&parts, subscriptions, position, event.indexes.unwrap_or_default());
            self.add_demand(&self.further_demand(&parts), subscriptions);
            self.record_origin(server);
        }
        Ok(())
    }

    /// The services without which these parts answer no question.
    fn further_demand(&self, parts: &[Part]) -> Demand {
        let state = self.decoder.writer.state();
        let mut demand = Demand::default();
        for topic in parts.iter().filter_map(Part::topic) {
            demand.topics.extend(state.further_topics(&topic));
        }
        demand
    }

    fn apply_parts(&mut self, parts: &[Part], subscriptions: &SubscriptionState, position: Position, indexes: Indexes) {
        if self.decoder.replacement.is_some() {
            let mut state = State::default().restricted_to([]);
            state.absorb_parts(parts, position, indexes.into());
            return self.decoder.replace(state);
        }

        let base = self.decoder.writer.state();
        if base.is_partial() {
            let mut state = State::clone(&base);
            let mut touched = state.rejoin();
            touched.extend(state.absorb_parts(parts, position, indexes.into()));
            self.decoder.publish(state, Some(&touched));
        } else {
            // Until now, the view had everything, or nothing. An empty view is no copy of the requested topics.
            let known = subscriptions.subscribed().iter().filter(|_| base.index() > Index(0)).cloned();
            let mut state = base.restricted_to(known);
            state.absorb_parts(parts, position, indexes.into());
            self.decoder.publish(state, None);
        }
    }
}
