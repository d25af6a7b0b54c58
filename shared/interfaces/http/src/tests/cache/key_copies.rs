//! Copies of keys on a node that stores none.

use super::{kv::server, *};

const PATH: &str = "/v1/kv/a?raw&stale";

/// A sidecar that has received a state, and so may answer stale reads.
async fn sidecar(server: &TestServer) -> TestServer {
    let sidecar = kv::sidecar(server).await;
    sidecar.register_itself();
    sidecar
}

/// Whether a read is forwarded to a server.
async fn is_forwarded(sidecar: &TestServer, path: &str) -> bool {
    let forwarded = || sidecar.backend.fetches().iter().filter(|fetch| fetch.path_and_query == path).count();
    let before = forwarded();
    sidecar.get(path).await;
    forwarded() > before
}

/// Reads until the copy answers.
async fn wait_for_copy(sidecar: &TestServer, path: &str) {
    let wait = async {
        while is_forwarded(sidecar, path).await {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(PATIENCE, wait).await.expect("a copy answers");
}

#[tokio::test]
async fn a_copy_follows_the_key() {
    let server = server().await;
    let sidecar = sidecar(&server).await;
    for (path, key) in [(PATH, "a"), ("/v1/kv/b?raw&cached", "b"), ("/v1/kv/c/?keys&stale", "c/d")] {
        wait_for_copy(&sidecar, path).await;
        assert_eq!(sidecar.get(path).await.status, StatusCode::NOT_FOUND);
        server.send(Method::PUT, &format!("/v1/kv/{key}"), "1").await;
        let expected = server.get(path).await;
        let wait = async {
            while sidecar.get(path).await.body != expected.body {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        tokio::time::timeout(PATIENCE, wait).await.expect("the copy has the change");
        assert_eq!(sidecar.get(path).await.index(), expected.index());
    }
    sidecar.backend.lose_leader(Duration::from_secs(7));
    let reply = sidecar.get(PATH).await;
    assert_eq!(reply.body, "1");
    assert_eq!(
        (reply.header("x-consul-knownleader"), reply.header("x-consul-lastcontact")),
        (Some("false"), Some("7000"))
    );
}

#[tokio::test]
async fn other_reads_ask_a_server() {
    let server = server().await;
    let sidecar = sidecar(&server).await;
    wait_for_copy(&sidecar, PATH).await;
    for path in ["/v1/kv/a?raw", "/v1/kv/a?raw&consistent", "/v1/kv/a?stale", "/v1/kv/b?raw&stale"] {
        assert!(is_forwarded(&sidecar, path).await, "{path}");
    }
    sidecar.backend.lose_leader(Duration::from_secs(7));
    assert!(!is_forwarded(&sidecar, "/v1/kv/a?raw&max_stale=8s").await);
    assert!(is_forwarded(&sidecar, "/v1/kv/a?raw&max_stale=5s").await, "the copy may be too old");
}

#[tokio::test]
async fn nothing_older_than_an_own_write_is_returned() {
    let server = server().await;
    let sidecar = sidecar(&server).await;
    for round in 0..50 {
        wait_for_copy(&sidecar, PATH).await;
        let value = round.to_string();
        // The log of the test's sidecar is not that of the server.
        server.send(Method::PUT, "/v1/kv/a", &value).await;
        sidecar.send(Method::PUT, "/v1/kv/a", &value).await;
        assert_eq!(sidecar.get(PATH).await.body, value);
    }
}

#[tokio::test]
async fn large_values_are_not_copied() {
    let server = server().await;
    server.send(Method::PUT, "/v1/kv/a", &"x".repeat(129 << 10)).await;
    let sidecar = sidecar(&server).await;
    for _ in 0..10 {
        assert!(is_forwarded(&sidecar, PATH).await);
    }
}

#[tokio::test]
async fn a_write_of_other_keys_cancels_no_query() {
    let server = server().await;
    let sidecar = sidecar(&server).await;
    wait_for_copy(&sidecar, PATH).await;
    let first_queries = || {
        let is_first = |path: &str| path.starts_with("/v1/kv/a?") && !path.contains("stale");
        sidecar.backend.fetches().iter().filter(|fetch| is_first(&fetch.path_and_query)).count()
    };
    assert_eq!(first_queries(), 1);

    let destroy = format!("/v1/session/destroy/{}", uuid::Uuid::from_u128(1));
    for (path, body, needs_confirmation) in [
        ("/v1/txn", r#"[{"KV": {"Verb": "set", "Key": "b"}}, {"KV": {"Verb": "delete-tree", "Key": "c"}}]"#, false),
        ("/v1/session/create", r#"{"NodeChecks": []}"#, false),
        (&destroy, "", true),
        ("/v1/catalog/deregister", r#"{"Node": "other"}"#, true),
    ] {
        assert_eq!(sidecar.send(Method::PUT, path, body).await.status, StatusCode::OK, "{path}");
        let forwarded = [is_forwarded(&sidecar, PATH).await, is_forwarded(&sidecar, PATH).await];
        assert_eq!((forwarded, first_queries()), ([needs_confirmation, false], 1), "{path}");
    }

    sidecar.send(Method::PUT, "/v1/txn", r#"[{"KV": {"Verb": "delete-tree", "Key": ""}}]"#).await;
    wait_for_copy(&sidecar, PATH).await;
    assert_eq!(first_queries(), 2);
}
