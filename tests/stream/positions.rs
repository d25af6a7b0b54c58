//! Forwarded requests at a server that lacks what its caller has seen.

use std::pin::pin;

use async_trait::async_trait;
use lictor_acl::SeenPosition;
use lictor_backend::{Fetch, FetchHandler, Fetched, forward::AskError};
use lictor_base::cluster::OwnCluster;
use lictor_proto::{client::Client, origin::Origin};
use tokio::time::timeout;

use super::*;

struct Answers;

#[async_trait]
impl FetchHandler for Answers {
    async fn fetch(&self, _: Fetch) -> Option<Fetched> {
        Some(Fetched { status: 200, ..Fetched::default() })
    }
}

/// A leader, a follower that lacks its last entry, and a client whose view has that entry.
async fn lagging_follower() -> (Server, Server, Client) {
    let log = Log::new(&[1, 2]);
    let leader = Server::start(&log, RING).await;
    let follower = Server::start(&log, RING).await;
    log.lead(Some(&leader));
    follower.store.apply_to(leader.write(register("n1", "web", Status::Passing)));
    follower.store.interface.open(Answers);
    leader.write(register("n1", "web", Status::Critical));

    let origin = Origin { cluster: OwnCluster::default(), view: Some(leader.store.reader.clone()) };
    (leader, follower, Client::new().with_origin(origin))
}

fn read(path: &str) -> Fetch {
    Fetch { any_server: true, path_and_query: path.into(), ..Fetch::default() }
}

#[tokio::test]
async fn a_follower_answers_when_it_has_caught_up() {
    let (_leader, follower, client) = lagging_follower().await;
    let address = follower.address.to_string();
    let stale = read("/v1/kv/a?stale");
    let mut fetched = pin!(client.fetch(&address, &stale));
    assert!(timeout(Duration::from_millis(200), &mut fetched).await.is_err());

    follower.store.apply_to(Index(2));
    assert_eq!(fetched.await.unwrap().status, 200);
}

#[tokio::test]
async fn a_server_without_a_leader_refuses_what_needs_its_state() {
    let (leader, follower, client) = lagging_follower().await;
    leader.store.log.lead(None);
    *follower.store.stuck_since.lock().unwrap() = std::time::Instant::now().checked_sub(Duration::from_secs(10));

    let stale = read("/v1/kv/a?stale");
    for (fetch, expected) in [
        (stale.clone(), Err(AskError::Behind)),
        (Fetch { datacenter: "DC1".into(), ..stale.clone() }, Err(AskError::Behind)),
        (Fetch { datacenter: "dc2".into(), ..stale }, Ok(200)),
        (read("/v1/catalog/datacenters"), Ok(200)),
    ] {
        let fetched = client.fetch(&follower.address.to_string(), &fetch).await;
        assert_eq!(fetched.map(|fetched| fetched.status), expected, "{fetch:?}");
    }
}

#[tokio::test]
async fn a_position_that_the_leader_lacks_too_is_no_obstacle() {
    let (_leader, follower, client) = lagging_follower().await;
    follower.store.apply_to(Index(2));
    let fetch = Fetch { seen: SeenPosition::CONFIRMED, ..read("/v1/kv/a?stale") };
    assert_eq!(client.fetch(&follower.address.to_string(), &fetch).await.unwrap().status, 200);
}
