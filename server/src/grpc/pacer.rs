//! Lets costly work of sidecars begin only as fast as the server completes its other work. Tasks have no priorities, so a burst of
//! handshakes or new streams would otherwise delay the open connections until they time out.

use std::time::Duration;

use lictor_net::limits::{Claimant, Turns};
use tokio::time::{Instant, sleep};

/// This many callers pause at the same time.
const CONCURRENT_TURNS: usize = 2;
/// The pause on an idle server. It ends only after the tasks that are already queued.
const PAUSE: Duration = Duration::from_millis(1);
/// If it takes longer than this, the server is overloaded.
const LATE: Duration = Duration::from_millis(100);

pub(super) struct Pacer(Turns);

impl Pacer {
    pub fn new() -> Self {
        Self(Turns::new(CONCURRENT_TURNS, CONCURRENT_TURNS))
    }

    /// Waits until the claimant's work may begin.
    pub async fn wait(&self, claimant: Claimant) {
        let _turn = self.0.wait(claimant).await;
        let start = Instant::now();
        sleep(PAUSE).await;
        if start.elapsed() > LATE {
            sleep(LATE).await;
        }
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
}
