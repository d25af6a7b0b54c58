//! A fair queue for work with limited concurrency.
//!
//! Each claimant has its own queue in front of the common queue. So a request waits for a few requests of each other claimant,
//! however many these have sent. Duties skip the common queue. The waiting requests are limited by the capacity that they hold.

use std::{collections::HashMap, sync::Arc};

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit};

use super::Claimant;

/// The queue. See the module documentation.
#[derive(Debug)]
pub struct Turns {
    common: Semaphore,
    per_client: usize,
    queues: Mutex<HashMap<Claimant, OwnQueue>>,
}

#[derive(Debug)]
struct OwnQueue {
    permits: Arc<Semaphore>,
    /// The requests that wait or run.
    requests: usize,
}

/// The right to run, until it is dropped.
#[derive(Debug)]
#[must_use = "the turn ends when it is dropped"]
pub struct Turn<'a> {
    turns: &'a Turns,
    claimant: Claimant,
    common: Option<SemaphorePermit<'a>>,
    own: Option<OwnedSemaphorePermit>,
}

impl Turns {
    /// Creates a queue with `total` concurrent turns, of which one claimant gets at most `per_client`.
    pub fn new(total: usize, per_client: usize) -> Self {
        Self { common: Semaphore::new(total), per_client, queues: Mutex::default() }
    }

    /// The most requests that one claimant has waiting or running.
    pub fn longest_queue(&self) -> usize {
        self.queues.lock().values().map(|queue| queue.requests).max().unwrap_or(0)
    }

    /// Waits for a turn. Dropping the future leaves the queue.
    pub async fn wait(&self, claimant: Claimant) -> Turn<'_> {
        let permits = {
            let mut queues = self.queues.lock();
            let new = || OwnQueue { permits: Arc::new(Semaphore::new(self.per_client)), requests: 0 };
            let queue = queues.entry(claimant).or_insert_with(new);
            queue.requests += 1;
            queue.permits.clone()
        };

        // The semaphores are never closed.
        let mut turn = Turn { turns: self, claimant, common: None, own: None };
        turn.own = permits.acquire_owned().await.ok();
        if claimant.duty.is_none() {
            turn.common = self.common.acquire().await.ok();
        }
        turn
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        let mut queues = self.turns.queues.lock();
        let Some(queue) = queues.get_mut(&self.claimant) else { return };
        queue.requests -= 1;
        if queue.requests == 0 {
            queues.remove(&self.claimant);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::{
        task::JoinSet,
        time::{Instant, sleep},
    };

    use super::*;
    use crate::limits::Duty;

    #[tokio::test(start_paused = true)]
    async fn a_long_queue_of_one_client_delays_another_by_one_turn() {
        let turns = Arc::new(Turns::new(1, 1));
        let mut greedy = JoinSet::new();
        for turns in std::iter::repeat_n(turns.clone(), 100) {
            greedy.spawn(async move {
                let _turn = turns.wait(Claimant::client(None)).await;
                sleep(Duration::from_secs(10)).await;
            });
        }
        sleep(Duration::from_secs(1)).await;

        for (claimant, seconds) in [(Claimant::AGENT.on(Duty::Health), 0), (Claimant::AGENT, 9)] {
            let began = Instant::now();
            drop(turns.wait(claimant).await);
            assert_eq!(began.elapsed().as_secs(), seconds);
        }
        greedy.shutdown().await;
        assert!(turns.queues.lock().is_empty());
    }
}
