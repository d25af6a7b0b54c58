//! The state of one subscription stream: the subscribed topics, the next request, and the parts that wait for their index.
//!
//! Requests and parts cross on the network. A part that the server sent before it learned of an eviction must not become a
//! copy, because no changes would follow. So both sides count the requests, and the parts of an evicted topic are discarded
//! until the server has executed the request that ends its subscription.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
};

use lictor_proto::internal::{SubscribeRequest, Subscription};
use lictor_registry::{
    model::Index,
    state::{Part, Topic},
};

/// The state of one stream.
#[derive(Debug, Default)]
pub(super) struct SubscriptionState {
    /// The topics that this node has subscribed to, except those that match a prefix only.
    subscribed: BTreeSet<Topic>,
    next: NextRequest,
    sent_requests: u64,
    /// Evicted topics of which the server may still send parts, with the number of the request that ends this.
    evicted: BTreeMap<Topic, u64>,
    /// The parts since the last index.
    parts: Vec<Part>,
}

/// The changes since the last request. The server unsubscribes first.
#[derive(Debug, Default, PartialEq)]
struct NextRequest {
    unsubscribe: BTreeSet<Topic>,
    subscribe: BTreeSet<Topic>,
    reach: Index,
}

impl SubscriptionState {
    /// The state after a first request with these topics.
    pub fn new(subscribed: BTreeSet<Topic>) -> Self {
        Self { subscribed, sent_requests: 1, ..Self::default() }
    }

    pub fn subscribed(&self) -> &BTreeSet<Topic> {
        &self.subscribed
    }

    pub fn subscribe(&mut self, topic: &Topic) {
        if self.subscribed.insert(topic.clone()) {
            self.next.subscribe.insert(topic.clone());
        }
    }

    /// Ends subscriptions, and discards their received parts.
    pub fn unsubscribe(&mut self, topics: &[Topic]) {
        for topic in topics {
            self.subscribed.remove(topic);
            self.next.subscribe.remove(topic);
            self.next.unsubscribe.insert(topic.clone());
            self.evicted.insert(topic.clone(), self.sent_requests + 1);
        }
        self.parts.retain(|part| part.topic().is_none_or(|topic| !self.evicted.contains_key(&topic)));
    }

    /// Asks for everything up to this index.
    pub fn reach(&mut self, index: Index) {
        self.next.reach = self.next.reach.max(index);
    }

    pub fn has_request(&self) -> bool {
        self.next != NextRequest::default()
    }

    /// The next request, which the caller must send.
    pub fn take_request(&mut self) -> SubscribeRequest {
        let NextRequest { unsubscribe, subscribe, reach } = mem::take(&mut self.next);
        let [unsubscribe, subscribe] = [unsubscribe, subscribe]
            .map(|topics| topics.iter().filter_map(|topic| Subscription::new(topic, Index(0))).collect());
        self.sent_requests += 1;
        SubscribeRequest { subscribe, unsubscribe, reach_index: reach.0, ..SubscribeRequest::default() }
    }

    /// Records how many requests the server had executed before the parts that follow.
    pub fn acknowledge(&mut self, executed_requests: u64) {
        self.evicted.retain(|_, request| *request > executed_requests);
    }

    /// Keeps a received part if its topic is still copied. `has_prefix` selects the topics that the server adds itself.
    pub fn receive(&mut self, part: Part, has_prefix: impl Fn(&Topic) -> bool) {
        let is_copied = |topic: Topic| {
            !self.evicted.contains_key(&topic) && (self.subscribed.contains(&topic) || has_prefix(&topic))
        };
        if part.topic().is_none_or(is_copied) {
            self.parts.push(part);
        }
    }

    /// The parts since the last call.
    pub fn take_parts(&mut self) -> Vec<Part> {
        mem::take(&mut self.parts)
    }
}

#[cfg(test)]
mod tests {
    use lictor_registry::{model::Key, state::State};

    use super::*;

    fn web() -> Topic {
        Topic::Service(Key::new("web"))
    }

    fn part() -> Part {
        State::default().part(&web(), None).unwrap()
    }

    #[test]
    fn eviction_cancels_an_unsent_subscription() {
        let mut stream = SubscriptionState::new(BTreeSet::new());
        stream.subscribe(&web());
        stream.unsubscribe(&[web()]);
        assert_eq!(stream.take_request().subscribe, [], "the server would ignore the next subscription");
        assert!(!stream.has_request());
    }

    #[test]
    fn eviction_discards_parts_that_wait_for_their_index() {
        let mut stream = SubscriptionState::new([web()].into());
        stream.receive(part(), |_| false);
        stream.unsubscribe(&[web()]);
        assert!(stream.take_parts().is_empty());
    }

    #[test]
    fn parts_of_an_ended_subscription_do_not_count_for_the_next() {
        for (executed_requests, parts) in [(1, 0), (3, 1)] {
            let mut stream = SubscriptionState::new([web()].into());
            stream.unsubscribe(&[web()]);
            assert_eq!(stream.take_request().unsubscribe.len(), 1);
            stream.subscribe(&web());
            assert_eq!(stream.take_request().subscribe.len(), 1);
            stream.acknowledge(executed_requests);
            stream.receive(part(), |_| false);
            assert_eq!(stream.take_parts().len(), parts, "{executed_requests}");
        }
    }
}
