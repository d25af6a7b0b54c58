//! The age of a sidecar's view, and its choice between servers that lag.

use std::{
    cell::RefCell,
    collections::BTreeSet,
    time::{Duration, Instant},
};

use async_trait::async_trait;
use lictor_backend::{Fetch, FetchHandler, Fetched, forward::BETTER_SERVER_AGE};
use lictor_config::{CatalogCopy, CopyMode};
use lictor_registry::{
    model::{Index, Status},
    view::Age,
};
use tokio::time::{sleep, timeout};

use super::{
    Host, RING, register,
    registry::{Log, Server},
    until,
};

/// Three servers with one entry, of which the first leads, and a host that follows the last.
async fn host_of_a_follower() -> ([Server; 3], Host) {
    let log = Log::new(&[1, 2, 3]);
    let servers = [Server::start(&log, RING).await, Server::start(&log, RING).await, Server::start(&log, RING).await];
    log.lead(Some(&servers[0]));
    let index = log.append(register("n1", "web", Status::Passing));
    servers.iter().for_each(|server| _ = server.store.apply_to(index));

    let host = Host::start(&[&servers[2]]);
    host.reach(index).await;
    host.servers.send_replace(servers.iter().map(|server| server.address).collect());
    (servers, host)
}

fn stop_applying(server: &Server) {
    *server.store.stuck_since.lock().unwrap() = Some(Instant::now());
}

#[tokio::test]
async fn a_server_that_lags_is_left_for_a_current_one() {
    let ([leader, sound, lagging], host) = host_of_a_follower().await;
    stop_applying(&lagging);
    let index = leader.write(register("n1", "web", Status::Critical));
    sound.store.apply_to(index);

    host.reach(index).await;
    until("the view is current", || host.backend.contact().age < Age::Known(Duration::from_secs(2))).await;
    until("the former stream has ended", || lagging.watchers.is_empty()).await;
    host.stop().await;
}

/// Answers every request with this status.
struct Marker(u16);

#[async_trait]
impl FetchHandler for Marker {
    async fn fetch(&self, _: Fetch) -> Option<Fetched> {
        Some(Fetched { status: self.0, ..Fetched::default() })
    }
}

/// The markers of the servers that answer some stale reads.
async fn answering_servers(host: &Host) -> BTreeSet<u16> {
    let stale = Fetch {
        any_server: true,
        path_and_query: "/v1/kv/a?stale".into(),
        limit: Duration::from_secs(20),
        ..Fetch::default()
    };
    let mut markers = BTreeSet::new();
    for _ in 0..12 {
        markers.insert(host.backend.fetch(stale.clone()).await.unwrap().status);
    }
    markers
}

#[tokio::test]
async fn the_followed_server_gets_all_stale_reads_only_while_it_knows_a_leader() {
    let (servers, host) = host_of_a_follower().await;
    for (marker, server) in (200..).zip(&servers) {
        server.store.interface.open(Marker(marker));
    }
    for has_leader in [true, false] {
        servers[0].store.log.lead(has_leader.then_some(&servers[0]));
        let is_expected = async {
            while (answering_servers(&host).await == BTreeSet::from([202])) != has_leader {
                sleep(Duration::from_millis(20)).await;
            }
        };
        assert!(timeout(Duration::from_secs(20), is_expected).await.is_ok(), "{has_leader}");
    }
    host.stop().await;
}

#[tokio::test]
async fn a_host_stays_if_most_servers_lag() {
    let ([leader, second, followed], host) = host_of_a_follower().await;
    stop_applying(&second);
    stop_applying(&followed);
    leader.write(register("n1", "web", Status::Critical));

    until("the view has aged", || host.backend.contact().age > Age::Known(2 * BETTER_SERVER_AGE)).await;
    assert!(host.backend.contact().lags());
    assert_eq!(host.reader.load().index(), Index(1));
    assert!(!followed.watchers.is_empty());
    host.stop().await;
}

#[tokio::test]
async fn a_partial_view_is_fresh_without_the_index_of_other_writes() {
    let log = Log::new(&[1]);
    let server = Server::start(&log, RING).await;
    log.lead(Some(&server));
    let index = server.write(register("n1", "web", Status::Passing));
    let host = Host::with_copies(&[&server], CatalogCopy { mode: CopyMode::Used, prefetch: Vec::new() });
    host.reach(index).await;

    let writes = RefCell::new(Vec::new());
    // The view gets the server's index every 5 s, so the server writes until a heartbeat has come without it.
    until("the view is younger than a write that it has skipped", || {
        let status = if writes.borrow().len().is_multiple_of(2) { Status::Critical } else { Status::Passing };
        let index = server.write(register("n1", "web", status));
        writes.borrow_mut().push((index, Instant::now()));

        let age = host.backend.contact().age.reported();
        let reached = host.reader.load().index();
        let is_skipped =
            |(index, at): &(Index, Instant)| *index > reached && at.elapsed() > age + Duration::from_secs(1);
        writes.borrow().iter().any(is_skipped)
    })
    .await;
    host.stop().await;
}
