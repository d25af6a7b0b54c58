//! Responses that are too large for the cache.

use std::io::Read;

use flate2::read::GzDecoder;
use lictor_acl::Credential;
use lictor_net::limits::Claimant;

use super::*;
use crate::{cache::response_cache::ANSWER_BYTES, scans::pause};

const ALL_CHECKS: &str = "/v1/health/state/any?stale";

/// A server whose list of all checks is large.
async fn server() -> TestServer {
    let server = TestServer::start().await;
    server.register("web", 80);
    let node = Node { name: "noisy".into(), ..Node::default() };
    let notes = "x".repeat(ANSWER_BYTES);
    let check = Check { node: node.name.clone(), id: "noisy".into(), notes: notes.into(), ..Check::default() };
    let registration = Registration { node, checks: vec![check], ..Registration::default() };
    server.backend.apply(&Command::Register(Box::new(registration)));
    server
}

/// Reaches the limit, until the result is dropped.
fn reach_limit(server: &TestServer) -> impl Sized + use<> {
    let fill = |number: usize| {
        let mut lease = server.context.memory.large.empty_lease(Claimant::AGENT.part(number));
        lease.resize(lease.room()).unwrap();
        lease
    };
    (0..64).map(fill).collect::<Vec<_>>()
}

#[tokio::test]
async fn limit_refuses_only_large_responses() {
    let server = server().await;
    let being_sent = reach_limit(&server);
    let transaction = r#"[{"Check": {"Verb": "get", "Check": {"Node": "noisy", "CheckID": "noisy"}}}]"#;
    for refused in [server.get(ALL_CHECKS).await, server.send(Method::PUT, "/v1/txn", transaction).await] {
        assert_eq!((refused.status, refused.header("retry-after")), (StatusCode::SERVICE_UNAVAILABLE, Some("5")));
    }
    assert_eq!(server.get("/v1/health/service/web").await.json()[0]["Service"]["Port"], 80);
    drop(being_sent);
    assert_eq!(server.get(ALL_CHECKS).await.json()[0]["CheckID"], "noisy");
}

#[tokio::test]
async fn a_response_is_shared_while_it_is_being_sent() {
    let server = server().await;
    let interface = HttpInterface::new(server.context.clone(), server.tasks.stopping());
    let ask = || interface.read(ALL_CHECKS, Credential::none());
    let first = ask().await.into_fetched().unwrap().body;
    let _others = reach_limit(&server);
    let second = ask().await.into_fetched().unwrap().body;
    assert_eq!((second.as_ptr(), second.len()), (first.as_ptr(), first.len()));
    drop((first, second));
    assert_eq!(ask().await.status(), StatusCode::SERVICE_UNAVAILABLE);
}

#[tokio::test]
async fn compression_takes_turns_with_scans() {
    let server = server().await;
    let paused = pause().await;
    let compressed = server.send_with(Method::GET, ALL_CHECKS, "", &[("accept-encoding", "gzip")]);
    tokio::pin!(compressed);
    let plain = tokio::select! {
        biased;
        _ = &mut compressed => panic!("the compression did not wait"),
        plain = async { (server.get(ALL_CHECKS).await, server.get(ALL_CHECKS).await).1 } => plain,
    };
    drop(paused);
    let compressed = compressed.await;
    let mut body = Vec::new();
    assert_eq!(compressed.header("content-encoding"), Some("gzip"));
    GzDecoder::new(&compressed.body[..]).read_to_end(&mut body).unwrap();
    assert!(body == plain.body);
}
