//! Lets costly work of sidecars begin only as fast as the server completes its other work. Tasks have no priorities, so a burst of
//! handshakes or new streams would otherwise delay Raft and the open connections until they time out.

use std::time::Duration;

use lictor_net::limits::{Claimant, Turns};
use tokio::time::{Instant, sleep};

/// This many callers pause at the same time.
const AT_ONCE: usize = 2;
/// The pause on an idle server. It ends only after the tasks that are already queued.
const PAUSE: Duration = Duration::from_millis(1);
/// If it takes longer than this, the server is overloaded.
const LATE: Duration = Duration::from_millis(100);

pub(super) struct Pacer(Turns);

impl Pacer {
    pub fn new() -> Self {
        Self(Turns::new(AT_ONCE, AT_ONCE))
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
