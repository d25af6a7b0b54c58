//! Lets costly work of sidecars begin only as fast as the server completes its other work. Tasks have no priorities, so a burst of
//! handshakes or new streams would otherwise delay the open connections until they time out.

use std::{pin::pin, time::Duration};

use lictor_net::limits::{Claimant, Turns};
use tokio::time::{Instant, sleep, timeout};

/// This many callers pause at the same time.
const CONCURRENT_TURNS: usize = 2;
/// The pause on an idle server. It ends only after the tasks that are already queued.
const PAUSE: Duration = Duration::from_millis(1);
/// If it takes longer than this, the server is overloaded.
const LATE: Duration = Duration::from_millis(100);
/// How often a caller in the queue checks whether its work is abandoned.
const ABANDONMENT_CHECK: Duration = Duration::from_secs(1);

pub(super) struct Pacer(Turns);

impl Pacer {
    pub fn new() -> Self {
        Self(Turns::new(CONCURRENT_TURNS, CONCURRENT_TURNS))
    }

    /// Waits until the claimant's work may begin.
    pub async fn wait(&self, claimant: Claimant) {
        let _turn = self.0.wait(claimant).await;
        pause().await;
    }

    /// Waits like [`Self::wait`], and returns whether the work is still needed. Abandoned work leaves the queue, and
    /// causes no pause for the callers behind it.
    pub async fn wait_unless(&self, claimant: Claimant, is_abandoned: impl Fn() -> bool) -> bool {
        let mut queued = pin!(self.0.wait(claimant));
        loop {
            let turn = timeout(ABANDONMENT_CHECK, &mut queued).await;
            if is_abandoned() {
                return false;
            }
            if let Ok(_turn) = turn {
                pause().await;
                return !is_abandoned();
            }
        }
    }
}

async fn pause() {
    let start = Instant::now();
    sleep(PAUSE).await;
    if start.elapsed() > LATE {
        sleep(LATE).await;
    }
}

#[cfg(test)]
mod tests {
    use futures_util::future::{join, join_all};
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_burst_waits_longer_on_a_server_that_is_late() {
        for (stall, expected) in [(Duration::ZERO, 5 * PAUSE), (2 * LATE, 3 * LATE + 4 * PAUSE)] {
            let pacer = Pacer::new();
            let start = Instant::now();
            let burst = (0..5 * CONCURRENT_TURNS).map(|_| pacer.wait(Claimant::client(None)));
            join(join_all(burst), advance(stall)).await;
            assert_eq!(start.elapsed(), expected, "{stall:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn abandoned_work_causes_no_pause() {
        let pacer = Pacer::new();
        let start = Instant::now();
        let needed: Vec<bool> = (0..10 * CONCURRENT_TURNS).map(|number| number % 5 == 0).collect();
        let burst = needed.iter().map(|is_needed| pacer.wait_unless(Claimant::client(None), move || !is_needed));
        assert_eq!(join_all(burst).await, needed);
        assert_eq!(start.elapsed(), 2 * PAUSE);
    }

    #[tokio::test(start_paused = true)]
    async fn abandoned_work_leaves_the_queue_before_its_turn() {
        let pacer = Pacer::new();
        let _all_turns = join_all((0..CONCURRENT_TURNS).map(|_| pacer.0.wait(Claimant::client(None)))).await;

        let abandoned_at = Instant::now() + 2 * ABANDONMENT_CHECK;
        let waiting = pacer.wait_unless(Claimant::client(None), || Instant::now() >= abandoned_at);
        assert_eq!(timeout(3 * ABANDONMENT_CHECK, waiting).await, Ok(false));
        assert_eq!(pacer.0.longest_queue(), CONCURRENT_TURNS);
    }
}
