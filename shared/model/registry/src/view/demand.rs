//! What readers wait for and a partial state does not have. A sidecar requests it from a server.

use std::{collections::BTreeSet, mem, time::Duration};

use parking_lot::Mutex;
use tokio::{
    sync::Notify,
    time::{Instant, timeout_at},
};

use crate::{model::Index, state::Topic};

/// Limit on the topics that wait for a request. While no server can be reached, clients may ask for any number of
/// names.
const MAX_TOPICS: usize = 4096;

/// A host that starts an application asks for several services in quick succession. Their copies are requested together
/// after this time, so that they do not delay the first answers.
const BATCH_DELAY: Duration = Duration::from_millis(100);

/// Topics and an index that readers wait for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Demand {
    /// Services and nodes to copy.
    pub topics: BTreeSet<Topic>,
    /// The highest index that the state must reach.
    pub index: Index,
}

impl Demand {
    fn add_topic(&mut self, topic: &Topic) {
        if self.topics.len() < MAX_TOPICS {
            self.topics.insert(topic.clone());
        }
    }
}

/// The demand since the last request.
#[derive(Debug, Default)]
pub(super) struct PendingDemand {
    pending: Mutex<Pending>,
    changed: Notify,
}

#[derive(Debug, Default)]
struct Pending {
    demand: Demand,
    /// When to request it. `None` if there is no demand.
    due: Option<Instant>,
}

impl PendingDemand {
    /// Adds a topic that a reader waits for.
    pub fn add_topic(&self, topic: &Topic) {
        self.change(Duration::ZERO, |demand| demand.add_topic(topic));
    }

    /// Adds a topic that no reader waits for yet.
    pub fn add_topic_for_later(&self, topic: &Topic) {
        self.change(BATCH_DELAY, |demand| demand.add_topic(topic));
    }

    pub fn add_index(&self, index: Index) {
        self.change(Duration::ZERO, |demand| demand.index = demand.index.max(index));
    }

    fn change(&self, delay: Duration, change: impl FnOnce(&mut Demand)) {
        let due = Instant::now() + delay;
        let mut pending = self.pending.lock();
        change(&mut pending.demand);
        let is_earlier = pending.due.is_none_or(|former| due < former);
        if is_earlier {
            pending.due = Some(due);
            drop(pending);
            self.changed.notify_one();
        }
    }

    /// Returns the demand as soon as it is due. Cancel-safe, for one caller at a time.
    pub async fn take(&self) -> Demand {
        loop {
            let due = {
                let mut pending = self.pending.lock();
                if pending.due.is_some_and(|due| due <= Instant::now()) {
                    return mem::take(&mut *pending).demand;
                }
                pending.due
            };
            let changed = self.changed.notified();
            match due {
                None => changed.await,
                // Either way, the next round decides.
                Some(due) => _ = timeout_at(due, changed).await,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::Key;

    fn service(name: &str) -> Topic {
        Topic::Service(Key::new(name))
    }

    #[tokio::test(start_paused = true)]
    async fn topics_for_later_are_requested_together() {
        let pending = PendingDemand::default();
        let start = Instant::now();
        pending.add_topic_for_later(&service("a"));
        tokio::time::advance(BATCH_DELAY / 2).await;
        pending.add_topic_for_later(&service("b"));
        assert_eq!(pending.take().await.topics, [service("a"), service("b")].into());
        assert!((BATCH_DELAY..2 * BATCH_DELAY).contains(&start.elapsed()), "{:?}", start.elapsed());
    }

    #[tokio::test(start_paused = true)]
    async fn a_reader_that_waits_does_not_wait_for_others() {
        let pending = PendingDemand::default();
        let start = Instant::now();
        pending.add_topic_for_later(&service("a"));
        let waits = async {
            tokio::task::yield_now().await;
            pending.add_topic(&service("b"));
        };
        let (demand, ()) = tokio::join!(pending.take(), waits);
        assert_eq!(demand.topics, [service("a"), service("b")].into());
        assert_eq!(start.elapsed(), Duration::ZERO);
        pending.add_index(Index(7));
        assert_eq!(pending.take().await, Demand { topics: BTreeSet::new(), index: Index(7) });
    }
}
