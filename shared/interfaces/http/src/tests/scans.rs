//! Reads that scan a large registry.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use futures_util::{FutureExt, future::join_all};
use lictor_registry::state::{State, Topic};
use serde_json::json;

use super::*;
use crate::{
    answer::Answer,
    cache::response_cache::{ANSWER_BYTES, ResponseCache},
    scans::{LARGE_ROWS, pause},
};

fn instance(number: usize, name: &str) -> Command {
    let node = Node { name: format!("n{}", number / 100).into(), ..Node::default() };
    let id = number.to_string().into();
    let address = format!("10.0.{}.{}", number / 256, number % 256).into();
    let service = Some(Service { id, name: name.into(), address, ..Service::default() });
    Command::Register(Box::new(Registration { node, service, ..Registration::default() }))
}

#[tokio::test]
async fn waiting_callers_share_a_scan_although_the_data_changes() {
    share_a_scan(0).await;
}

#[tokio::test]
async fn waiting_callers_share_a_response_that_is_too_large_for_the_cache() {
    share_a_scan(ANSWER_BYTES).await;
}

/// The response is the number of instances, followed by this many spaces.
async fn share_a_scan(padding: usize) {
    let backend = Fake::new();
    let cache = ResponseCache::default();
    let scans = AtomicUsize::new(0);
    let reader = backend.reader();
    let encode = |state: &State| {
        scans.fetch_add(1, Relaxed);
        let instances = state.instance_count();
        backend.apply(&instance(instances, "web"));
        Some(Answer::json((instances.to_string() + &" ".repeat(padding)).into()))
    };
    let ask = || Box::pin(cache.answer_scan(b"list", Default::default(), &reader, vec![Topic::Services], &encode));
    let paused = pause().await;
    let mut callers = Vec::new();
    for number in 0..10 {
        backend.apply(&instance(number, "web"));
        let mut caller = ask();
        assert!((&mut caller).now_or_never().is_none());
        callers.push(caller);
    }
    drop(paused);
    let body = |answered: Option<(Answer, _)>| answered.unwrap().0.into_fetched().unwrap().body.slice(..2);
    assert!(join_all(callers).await.into_iter().all(|answered| body(answered) == "10"));
    assert_eq!(scans.load(Relaxed), 1);
    assert_eq!(body(ask().await), "11", "a later caller sees the change");
}

#[tokio::test]
async fn only_scans_wait_for_their_turn() {
    let server = TestServer::start().await;
    (0..LARGE_ROWS).for_each(|number| _ = server.backend.apply(&instance(number, "web")));
    server.backend.apply(&instance(LARGE_ROWS, "db"));
    let paused = pause().await;
    let list = server.get("/v1/catalog/services");
    tokio::pin!(list);
    let others = async {
        let by_address = server.get("/v1/catalog/services?filter=ServiceAddress==%2210.0.1.1%22").await;
        assert_eq!(by_address.json(), json!({"web": []}));
        for path in ["/v1/health/service/db", "/v1/health/state/critical", "/v1/catalog/nodes"] {
            assert_eq!(server.get(path).await.status, StatusCode::OK, "{path}");
        }
    };
    tokio::select! {
        biased;
        _ = &mut list => panic!("the scan did not wait"),
        () = others => drop(paused),
    }
    assert_eq!(list.await.json(), json!({"db": [], "web": []}));
}
