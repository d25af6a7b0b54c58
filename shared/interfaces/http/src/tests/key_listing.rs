//! Reads of many keys with a prefix.

use lictor_acl::Credential;
use lictor_consul_json::kv::KeyRow;
use lictor_registry::command::{KeyCommand, KeyEntry};
use serde_json::json;

use super::{
    kv::{server, sidecar},
    *,
};
use crate::{answer::encode, handlers::kv::listing::MAX_WHOLE_BYTES, scans::pause};

fn set(server: &TestServer, key: &str, value_bytes: usize) {
    let entry = KeyEntry { key: key.into(), value: vec![7; value_bytes].into(), flags: 0 };
    server.backend.apply(&Command::Key(KeyCommand::Set(entry)));
}

/// A server whose keys below `large/` are too long for one response in memory.
async fn large_server() -> TestServer {
    let server = server().await;
    (0..16).for_each(|number| set(&server, &format!("large/{number:02}"), MAX_WHOLE_BYTES / 16));
    set(&server, "small/1", 1);
    server
}

#[tokio::test]
async fn a_folder_is_listed_once() {
    let server = server().await;
    ["a", "a/", "a/b", "a/c/d", "a/c/e", "a0", "b--c--d", "b--e", "é/f"].iter().for_each(|key| set(&server, key, 1));
    for (query, expected) in [
        ("?keys&separator=/", json!(["a", "a/", "a0", "b--c--d", "b--e", "é/"])),
        ("a/?keys&separator=/", json!(["a/", "a/b", "a/c/"])),
        ("b?keys&separator=--", json!(["b--"])),
        ("b--?keys&separator=--", json!(["b--c--", "b--e"])),
        ("a/c?keys", json!(["a/c/d", "a/c/e"])),
    ] {
        assert_eq!(server.get(&format!("/v1/kv/{query}")).await.json(), expected, "{query}");
    }
}

#[tokio::test]
async fn names_continue_across_pieces() {
    let server = server().await;
    let folders: Vec<_> = (0..2500).map(|number| format!("{number:04}/")).collect();
    let keys: Vec<_> = folders.iter().flat_map(|folder| [format!("{folder}a"), format!("{folder}b")]).collect();
    keys.iter().for_each(|key| set(&server, key, 0));
    assert_eq!(server.get("/v1/kv/?keys&separator=/").await.body, encode(&folders, false));
    assert_eq!(server.get("/v1/kv/?keys&pretty").await.body, encode(&keys, true));
}

#[tokio::test]
async fn a_streamed_listing_has_the_bytes_of_a_whole_one() {
    let server = large_server().await;
    let keys: Vec<_> = server.context.reader.read_keys(|state| state.keys_below("large/").collect());
    let rows: Vec<_> = keys.iter().map(|row| KeyRow::new(row)).collect();
    for node in [&server, &sidecar(&server).await] {
        for (query, pretty) in [("recurse", false), ("recurse&pretty", true)] {
            let reply = node.get(&format!("/v1/kv/large/?{query}")).await;
            assert!(reply.body == encode(&rows, pretty), "{query}");
            assert_eq!(reply.index(), keys[15].modify_index.0);
        }
    }
}

#[tokio::test]
async fn a_client_that_does_not_read_keeps_no_state() {
    let server = large_server().await;
    let row = server.context.reader.read_keys(|state| state.key("large/15")).unwrap();
    let interface = HttpInterface::new(server.context.clone(), server.tasks.stopping());
    let answer = interface.read("/v1/kv/?recurse", Credential::none()).await;
    server.backend.apply(&Command::Key(KeyCommand::DeleteTree("large/".into())));
    let dropped = async {
        while Arc::strong_count(&row) > 1 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(30), dropped).await.expect("the state is dropped");

    let body = answer.into_response(false).into_body().collect().await.unwrap().to_bytes();
    assert_eq!(serde_json::from_slice::<Vec<serde_json::Value>>(&body).unwrap().len(), 17);
}

#[tokio::test]
async fn only_large_trees_wait_for_their_turn() {
    let server = large_server().await;
    let paused = pause().await;
    let large = server.get("/v1/kv/large/?keys&separator=/");
    tokio::pin!(large);
    let others = async {
        for path in ["/v1/kv/small/?recurse", "/v1/kv/small/?keys&index=1", "/v1/kv/large/00"] {
            assert_eq!(server.get(path).await.status, StatusCode::OK, "{path}");
        }
    };
    tokio::select! {
        _ = &mut large => panic!("it did not wait"),
        () = others => drop(paused),
    }
    assert_eq!(large.await.json().as_array().unwrap().len(), 16);
}
