//! A permission ends at its object, and a caller without one causes no work.

use http_body_util::BodyExt;
use serde_json::json;

use super::{
    guards::{get_with, token},
    login::{put, send, server},
    *,
};
use crate::{
    Failure,
    answer::Answer,
    scans::{LARGE_ROWS, pause},
};

#[tokio::test]
async fn a_caller_that_sees_nothing_starts_no_scan() {
    let server = server().await;
    server.record_history();
    put(&server, "/v1/kv/large/a", &json!("a".repeat(200_000))).await;
    for number in 0..=LARGE_ROWS {
        let node = Node { name: format!("n{number}").into(), ..Node::default() };
        server.backend.apply(&Command::Register(Box::new(Registration { node, ..Registration::default() })));
    }

    let _paused = pause().await;
    for (method, path, body, status) in [
        (Method::GET, "catalog/nodes", "", 200),
        (Method::GET, "kv/large/?recurse", "", 404),
        (Method::GET, "kv/?keys", "", 200),
        (Method::PUT, "txn", r#"[{"KV": {"Verb": "get-tree", "Key": "large/"}}]"#, 200),
        (Method::GET, "lictor/agentless/checks", "", 200),
        (Method::GET, "lictor/drains/", "", 200),
        (Method::GET, "lictor/history/keys/?recurse", "", 200),
        (Method::GET, "lictor/history/values/?recurse&at=1000", "", 200),
        (Method::GET, "lictor/history/diff/?recurse&from=1000", "", 200),
        (Method::GET, "lictor/history/events", "", 200),
        (Method::GET, "lictor/history/health/web", "", 200),
    ] {
        let target = format!("/v1/{path}");
        let reply =
            tokio::time::timeout(Duration::from_secs(10), server.send(method, &target, body)).await.expect(path);
        assert_eq!((reply.status.as_u16(), reply.body.len() < 500), (status, true), "{path}: {:?}", reply.body);
    }
    let [existing, missing] = [server.get("/v1/kv/l?keys").await, server.get("/v1/kv/x?keys").await];
    assert_eq!(existing.index(), missing.index(), "the index reveals no names");
}

#[tokio::test]
async fn a_gap_is_shown_as_far_as_the_caller_may_read_its_keys() {
    let server = server().await;
    server.record_history();
    put(&server, "/v1/kv/team/a/key", &json!(1)).await;
    let purged = send(&server, Method::DELETE, "/v1/lictor/history/keys/team/?recurse", &Value::Null).await;
    assert_eq!(purged.status, StatusCode::OK);

    for (rules, expected) in [
        (r#"key_prefix "te" { policy = "read" }"#, vec!["team/"]),
        (r#"key_prefix "team/a/" { policy = "read" } key "team/a/key" { policy = "write" }"#, vec!["team/a/"]),
        (r#"key "team/a/key" { policy = "read" } key_prefix "team/b/" { policy = "deny" }"#, vec!["team/a/key"]),
        (r#"key_prefix "t" { policy = "read" } key_prefix "tea" { policy = "deny" }"#, vec![]),
    ] {
        let (_, secret) = token(&server, rules).await;
        let page = get_with(&server, "/v1/lictor/history/keys/?recurse", &secret).await.json();
        let gaps: Vec<_> = page["Gaps"].as_array().unwrap().iter().map(|gap| gap["Key"].as_str().unwrap()).collect();
        assert_eq!(gaps, expected, "{rules}");
    }
}

#[tokio::test]
async fn a_check_of_a_service_cannot_speak_for_its_node_or_another_service() {
    let server = server().await;
    let (_, secret) = token(&server, r#"service "web" { policy = "write" }"#).await;
    let mut body = json!({"Node": "db-1", "Address": "127.0.0.1", "Service": {"Service": "postgres"}});
    put(&server, "/v1/catalog/register", &body).await;

    body["Service"] = json!({"Service": "web"});
    for (id, status) in [
        ("own", 200),
        ("_service_maintenance:web", 200),
        ("serfHealth", 403),
        ("SERFHEALTH", 403),
        ("_node_maintenance", 403),
        ("_service_maintenance:postgres", 403),
    ] {
        body["Check"] = json!({"CheckID": id, "Name": "check", "ServiceID": "web", "Status": "passing"});
        let reply = server
            .send_with(Method::PUT, "/v1/catalog/register", &body.to_string(), &[("x-consul-token", &secret)])
            .await;
        assert_eq!(reply.status, status, "{id}");
    }
}

#[tokio::test]
async fn a_refusal_does_not_repeat_a_long_name() {
    let body = json!({"Name": "é".repeat(300_000)}).to_string();
    let reply = server().await.send(Method::PUT, "/v1/agent/service/register", &body).await;
    assert!(reply.status.is_client_error() && reply.body.len() < 5000, "{}: {} bytes", reply.status, reply.body.len());

    let answer = Answer::from(Failure::BadRequest(format!("{}: remedy", "é".repeat(300_000))));
    let body = answer.into_response(false).into_body().collect().await.unwrap().to_bytes();
    let text = std::str::from_utf8(&body).unwrap();
    assert!(text.len() < 5000 && text.contains("é...é") && text.ends_with(": remedy"), "{} bytes", text.len());
}
