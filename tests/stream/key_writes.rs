//! Writes of keys, which no sidecar receives or waits for, and the streams that carry consecutive calls.

use std::pin::pin;

use async_trait::async_trait;
use lictor_backend::{Fetch, FetchHandler, Fetched, SaveOptions, forward::AskError};
use lictor_base::cluster::ClusterId;
use lictor_proto::{
    client::{Client, SparseView},
    decode_change,
    internal::{WatchRequest, watch_event::Event},
};
use lictor_registry::{
    command::{KeyCommand, KeyEntry},
    level::{ClusterLevel, LevelRise},
};
use tokio::time::timeout;

use super::*;

/// The index of the last row in a new [`leader`].
const REGISTERED: Index = Index(3);

async fn leader(log: &Arc<Log>) -> Server {
    let server = Server::start(log, RING).await;
    log.lead(Some(&server));
    server.write(Command::Identify(ClusterId::random()));
    server.write(Command::RaiseLevel(LevelRise::without_archive(ClusterLevel::SUPPORTED).into()));
    assert_eq!(server.write(register("n1", "web", Status::Passing)), REGISTERED);
    server
}

fn put(key: &str) -> Command {
    Command::Key(KeyCommand::Set(KeyEntry { key: key.into(), ..KeyEntry::default() }))
}

fn sparse_client() -> Client {
    Client::new().with_sparse_view(SparseView::default())
}

/// Answers whether the key `a` exists.
struct KeyReader(Reader);

#[async_trait]
impl FetchHandler for KeyReader {
    async fn fetch(&self, _: Fetch) -> Option<Fetched> {
        let exists = self.0.read_keys(|state| state.key("a").is_some());
        Some(Fetched { status: if exists { 200 } else { 404 }, ..Fetched::default() })
    }
}

#[tokio::test]
async fn a_sidecar_neither_waits_for_them_nor_gets_each() {
    let server = leader(&Log::new(&[1])).await;
    let address = server.address.to_string();
    let client = sparse_client();
    let request = WatchRequest {
        node: "n".into(),
        datacenter: "dc1".into(),
        protocol_version: 1,
        resume_index: REGISTERED.0,
        position: Some(server.store.reader.load().position().into()),
        ..WatchRequest::default()
    };
    let mut stream = client.watch(&address, request).await.unwrap();

    for _ in 0..50 {
        assert_eq!(client.write(&address, &put("a"), &Credential::none()).await.unwrap().index, REGISTERED);
        assert_eq!(client.barrier(&address).await, Ok(REGISTERED));
    }
    let last = REGISTERED.0 + 50;
    assert_eq!(Client::new().barrier(&address).await, Ok(Index(last)), "a server's view has the keys");

    let mut heartbeats = 0;
    let mut indexes = Vec::new();
    while indexes.last() != Some(&last) {
        match stream.message().await.unwrap().unwrap().event.unwrap() {
            Event::Heartbeat(_) if heartbeats < 60 => heartbeats += 1,
            Event::Changes(batch) => {
                indexes.extend(batch.changes.iter().map(|change| decode_change(change).unwrap().position.index.0));
            }
            other => panic!("{other:?} after {indexes:?}"),
        }
    }
    assert!(indexes.len() <= heartbeats, "{indexes:?}");
}

#[tokio::test]
async fn a_view_has_the_rows_between_them() {
    let server = leader(&Log::new(&[1])).await;
    let host = Host::start(&[&server]);
    host.reach(REGISTERED).await;
    for count in 2..20 {
        server.write(put("a"));
        server.write(register(&format!("n{count}"), "web", Status::Passing));
        server.write(put("b"));
        host.reader.reach(host.backend.barrier().await.unwrap()).await;
        assert_eq!(host.reader.load().instance_count(), count);
    }
    host.reach(server.write(put("c"))).await;
    host.stop().await;
}

#[tokio::test]
async fn a_stale_read_at_a_lagging_server_shows_the_own_write() {
    let log = Log::new(&[1, 2]);
    let leader = leader(&log).await;
    let follower = Server::start(&log, RING).await;
    follower.store.apply_to(REGISTERED);
    follower.store.interface.open(KeyReader(follower.store.reader.clone()));
    let address = follower.address.to_string();
    let stale = Fetch { any_server: true, path_and_query: "/v1/kv/a?stale".into(), ..Fetch::default() };
    let lookup = Fetch { path_and_query: "/v1/catalog/services?stale".into(), ..stale.clone() };

    let writer = sparse_client();
    writer.write(&leader.address.to_string(), &put("a"), &Credential::none()).await.unwrap();
    let mut read = pin!(writer.fetch(&address, &stale));
    let anonymous = Credential::none();
    let mut archive =
        pin!(writer.save_archive(&address, SaveOptions { any_server: true, for_consul: false }, &anonymous));
    assert!(timeout(Duration::from_millis(200), &mut read).await.is_err());
    assert!(timeout(Duration::from_millis(200), &mut archive).await.is_err());

    // If one of these waited until its limit, the read would have given up too.
    assert_eq!(writer.fetch(&address, &lookup).await.unwrap().status, 404, "lookups do not wait");
    assert_eq!(sparse_client().fetch(&address, &stale).await.unwrap().status, 404, "other nodes do not wait");
    log.lead(None);
    assert_eq!(writer.fetch(&address, &stale).await.unwrap().status, 404, "nothing waits without a leader");

    follower.store.apply_to(Index(u64::MAX));
    assert_eq!(archive.await.unwrap().index, Index(REGISTERED.0 + 1));
    assert_eq!(read.await.unwrap().status, 200);
}

#[tokio::test]
async fn the_reply_to_an_abandoned_barrier_answers_no_later_one() {
    let log = Log::new(&[1]);
    let server = leader(&log).await;
    let address = server.address.to_string();
    let client = Client::new();
    for _ in 0..5 {
        assert_eq!(client.barrier(&address).await, Ok(REGISTERED));
    }

    assert_eq!(futures_util::FutureExt::now_or_never(client.barrier(&address)), None);
    for _ in 0..5 {
        let index = server.write(put("a"));
        assert_eq!(client.barrier(&address).await, Ok(index));
    }
}

#[tokio::test]
async fn a_write_after_the_end_of_a_series_is_known_to_be_unsent() {
    let server = leader(&Log::new(&[1])).await;
    let address = server.address.to_string();
    let client = Client::new();
    let write = async || client.write(&address, &put("a"), &Credential::none()).await;
    for _ in 0..5 {
        write().await.unwrap();
    }

    let store = server.stop().await;
    let refused = write().await;
    assert!(matches!(refused, Err(AskError::Unsent(_))), "{refused:?}");
    let _restarted = Server::restart(store).await;
    assert_eq!(write().await.unwrap().index, Index(REGISTERED.0 + 6));
}
