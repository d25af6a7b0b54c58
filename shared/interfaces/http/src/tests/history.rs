//! The history over real connections: paging, errors, and what a restore leaves alone.

use serde_json::json;

use super::*;

const HISTORY: &str = "/v1/lictor/history";

async fn server() -> TestServer {
    let server = kv::server().await;
    server.record_history();
    server
}

/// Returns the index after the write.
async fn put(server: &TestServer, path: &str, value: &str) -> u64 {
    assert_eq!(server.send(Method::PUT, &format!("/v1/kv/{path}"), value).await.json(), true, "{path}");
    server.backend.reader().load().index().0
}

/// These fields of the entries on all pages, and the keys and reasons of the gaps.
async fn read_all(server: &TestServer, method: Method, path: &str, cursor: &str, fields: [&str; 2]) -> (Value, Value) {
    let mut entries = Vec::new();
    let mut gaps = Vec::new();
    let mut next = String::new();
    loop {
        let reply = server.send(method.clone(), &format!("{HISTORY}/{path}&limit=2&{cursor}={next}"), "").await;
        assert_eq!(reply.status, StatusCode::OK, "{path}: {:?}", reply.body);
        let page = reply.json();
        entries
            .extend(page["Entries"].as_array().unwrap().iter().map(|entry| json!(fields.map(|field| &entry[field]))));
        gaps.extend(page["Gaps"].as_array().unwrap().iter().map(|gap| json!([gap["Key"], gap["Reason"]])));
        next = page["Next"].as_str().unwrap().to_owned();
        if next.is_empty() {
            return (entries.into(), gaps.into());
        }
    }
}

#[tokio::test]
async fn a_restore_undoes_all_changes_except_those_of_locks_and_purged_keys() {
    let server = server().await;
    let session = server.send(Method::PUT, "/v1/session/create", "").await.json()["ID"].as_str().unwrap().to_owned();
    let mut before = 0;
    for key in ["changed", "deleted", "flags", "locked", "purged", "same", "vault/a"] {
        before = put(&server, key, "1").await;
    }
    for path in ["changed", "created", &format!("locked?acquire={session}"), "same", "vault/a"] {
        put(&server, path, "2").await;
    }
    put(&server, "flags?flags=7", "1").await;
    put(&server, "same", "1").await;
    for path in ["/v1/kv/deleted", &format!("{HISTORY}/keys/purged")] {
        assert_eq!(server.send(Method::DELETE, path, "").await.json(), true);
    }
    let writes = json!([["changed", "update"], ["created", "delete"], ["deleted", "create"], ["flags", "update"]]);
    let gaps = json!([["vault/", "excluded"], ["purged", "purged"], ["locked", "locked"]]);
    for (dry_run, writes) in [(true, &writes), (false, &writes), (false, &json!([]))] {
        let path = format!("restore/?recurse&to={before}&dry-run={dry_run}");
        assert_eq!(
            read_all(&server, Method::POST, &path, "after", ["Key", "Operation"]).await,
            (writes.clone(), gaps.clone())
        );
    }
    let rows = server.get("/v1/kv/?recurse").await.json();
    let rows: Value =
        rows.as_array().unwrap().iter().map(|row| json!([row["Key"], row["Value"], row["Flags"]])).collect();
    let row = |key: &str, value: &str| json!([key, value, 0]);
    let [one, two] = ["MQ==", "Mg=="];
    let expected =
        [("changed", one), ("deleted", one), ("flags", one), ("locked", two), ("same", one), ("vault/a", two)];
    assert_eq!(rows, json!(expected.map(|(key, value)| row(key, value))));
    let (changes, _) = read_all(&server, Method::GET, "keys/deleted?x", "before", ["Operation", "FormerState"]).await;
    assert_eq!(changes, json!([["create", "absent"], ["delete", "present"], ["create", "absent"]]));
    let author = &server.get(&format!("{HISTORY}/keys/deleted")).await.json()["Entries"][0]["Author"];
    assert_eq!([&author["Cause"], &author["Node"], &author["Address"]], ["kv-restore", "node-a", "127.0.0.1"]);
}

#[tokio::test]
async fn a_restore_skips_an_excluded_prefix_only_if_it_has_changed() {
    // A tree of 70 keys leaves no tombstones.
    for (keys, other, deleted, is_skipped) in [
        (2, "b", "", false),
        (70, "b", "", false),
        (70, "vault/a", "a/", false),
        (2, "vault/a", "", true),
        (70, "vault/a", "", true),
        (2, "vault/a", "vault/", true),
    ] {
        let server = server().await;
        server.raise_level();
        for number in 0..keys {
            put(&server, &format!("a/{number}"), "1").await;
        }
        let before = put(&server, other, "1").await;
        assert_eq!(server.send(Method::DELETE, &format!("/v1/kv/{deleted}?recurse"), "").await.json(), true);

        let page = server.send(Method::POST, &format!("{HISTORY}/restore/?recurse&to={before}"), "").await.json();
        assert_eq!(page["Gaps"].as_array().unwrap().len(), usize::from(is_skipped), "{keys} {other} {deleted}");
    }
}

#[tokio::test]
async fn a_question_without_an_answer_says_why() {
    let server = kv::server().await;
    let reply = server.get(&format!("{HISTORY}/events")).await;
    assert!(reply.status == 409 && reply.body.starts_with(b"No history is kept"), "{reply:?}");
    let first = put(&server, "a", "1").await;
    server.record_history();
    for (path, status, text) in [
        ("values/a?at=1", 409, &*format!("The history of keys begins at index {first}")),
        ("values/a?at=99", 409, "Index 99 is not reached yet"),
        ("values/vault/a?at=0s", 409, "The value of \"vault/a\" at that point is unknown: history.exclude_prefixes"),
        ("values/a", 400, "Missing ?at"),
        ("values/?at=3", 400, "Missing key name"),
        ("values/a?at=yesterday", 400, "Invalid point \"yesterday\" for at"),
        (&format!("diff/a?from={}&to={first}", first + 1), 400, "from (index "),
        ("keys/a?limit=0", 400, "Invalid limit \"0\""),
        ("keys/a?before=x", 400, "Invalid value \"x\" for before"),
        ("events?kind=health,keys", 400, "Unknown kind \"keys\": use node, service"),
        ("health/web?since=7", 400, "since is the index 7"),
    ] {
        let reply = server.get(&format!("{HISTORY}/{path}")).await;
        assert!(reply.status == status && reply.body.starts_with(text.as_bytes()), "{path}: {reply:?}");
    }
}

#[tokio::test]
async fn a_blocking_query_at_a_sidecar_returns_with_the_next_event() {
    let server = server().await;
    let sidecar = kv::sidecar(&server).await;
    let index = sidecar.get(&format!("{HISTORY}/events")).await.json()["Index"].as_u64().unwrap();
    let path = format!("{HISTORY}/events?service=WEB&since={index}&index={index}");
    let register = async {
        while !server.backend.reader().is_waited_for(&lictor_registry::state::Topic::Timeline) {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        server.register("web", 80);
    };
    let (reply, ()) =
        tokio::time::timeout(PATIENCE, async { tokio::join!(sidecar.get(&path), register) }).await.unwrap();
    assert_eq!(reply.json()["Entries"][0]["Summary"], "web on on-web registered");
}
