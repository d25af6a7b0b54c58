//! Decides when a sidecar leaves a server whose stream is still open, because the router's probes have found better ones.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use lictor_backend::forward::{BETTER_SERVER_AGE, ProbeResult, Router};
use lictor_proto::client::Progress;
use tokio::time::sleep;

use crate::contact::ServerContact;

/// A server is not silent if its data has arrived this shortly before the end of a probe.
const DURING_PROBE: Duration = Duration::from_millis(500);

/// Why other servers are better than the followed one.
#[derive(Debug, thiserror::Error)]
pub(super) enum Flaw {
    #[error("the server is silent or knows no leader, but others do")]
    Leaderless,
    #[error("the server lags behind the leader, but others do not")]
    Lagging,
    #[error("the server's changes arrive late, and others respond promptly")]
    SlowLink,
}

/// Compares the followed server with the others.
pub(super) struct Comparison {
    /// Its RPC address.
    pub server: String,
    /// When its data has last arrived.
    pub progress: Arc<Progress>,
    pub router: Arc<Router>,
    pub contact: Arc<ServerContact>,
    /// The time without a leader after which the servers are probed.
    pub silence: Duration,
    pub shortest_stay: Duration,
}

impl Comparison {
    /// Returns the server's flaw, and the servers that work.
    pub async fn until_others_are_better(self) -> (Flaw, Vec<SocketAddr>) {
        let verdict = async {
            sleep(self.shortest_stay).await;
            loop {
                let probe = self.router.next_probe().await;
                if let Some(flaw) = self.flaw(&probe) {
                    return (flaw, probe.working.iter().filter_map(|other| other.parse().ok()).collect());
                }
            }
        };
        tokio::select! {
            verdict = verdict => verdict,
            never = self.recheck_when_old() => match never {},
        }
    }

    fn flaw(&self, probe: &ProbeResult) -> Option<Flaw> {
        // A probe has its own connection, but on a narrow link the stream's data delays its answer all the same.
        let is_receiving = self.progress.last().is_some_and(|last| last.elapsed() <= DURING_PROBE);
        if probe.lagging.contains(&self.server) {
            Some(Flaw::Lagging)
        } else if probe.has_better_than(&self.server) && !is_receiving {
            Some(Flaw::Leaderless)
        } else if probe.has_room_beside(&self.server) && self.contact.setback() >= BETTER_SERVER_AGE {
            Some(Flaw::SlowLink)
        } else {
            None
        }
    }

    /// Makes the router probe the servers whenever no leader has been heard, or the view has fallen behind: the followed server may have
    /// failed, lag, or be cut off from the majority, or the cluster may have been recovered without it.
    async fn recheck_when_old(&self) -> ! {
        sleep(self.silence / 4).await;
        loop {
            let until_silent = self.silence.saturating_sub(self.contact.contact().silence);
            let remaining = until_silent.min(BETTER_SERVER_AGE.saturating_sub(self.contact.setback()));
            if remaining.is_zero() {
                self.router.recheck();
            }
            sleep(if remaining.is_zero() { self.silence } else { remaining }).await;
        }
    }
}
