//! Joins the hosts that the copy has and the pool lacks. Hosts that start without servers can form several pools, each of which
//! would take the others for gone.

use std::{
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use lictor_base::backoff::Backoff;
use lictor_gossip::Pool;
use rand::seq::IteratorRandom;
use tokio::{sync::watch, time::sleep};

const ADDRESSES_PER_ROUND: usize = 8;
const FIRST_PAUSE: Duration = Duration::from_millis(500);
/// The pool tries a failed member as often.
const LONGEST_PAUSE: Duration = Duration::from_secs(30);

/// Tries random addresses of `missing` while it has any.
pub(super) async fn run(pool: &Pool, missing: &watch::Sender<Vec<IpAddr>>) -> ! {
    // The catalog has no ports of gossip. A join target without a port means this one, too.
    let port = pool.own().address.port();
    let mut changes = missing.subscribe();
    let mut backoff = Backoff::new(FIRST_PAUSE, LONGEST_PAUSE);
    loop {
        let addresses = changes.borrow_and_update().clone();
        if addresses.is_empty() {
            backoff.reset();
            // Cannot fail, because the sender is borrowed.
            let _ = changes.changed().await;
            continue;
        }

        let addresses = addresses.into_iter().map(|address| SocketAddr::new(address, port));
        let some = addresses.sample(&mut rand::rng(), ADDRESSES_PER_ROUND);
        if pool.join_without_servers(some).await {
            tracing::info!(members = 1, pool = "LAN", "joined");
        }
        sleep(backoff.pause()).await;
    }
}
