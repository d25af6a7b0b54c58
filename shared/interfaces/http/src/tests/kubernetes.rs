//! `doctor`, `why` and the metric agree on whether a sync from Kubernetes is silent.

use lictor_backend::Fetch;
use lictor_doctor::kubernetes::{CLUSTER_META, lock_key};
use lictor_telemetry::metrics::SILENT_SYNCS;
use serde_json::json;

use super::*;
use crate::handlers::reports::silent_agents;

const NODE: &str = "k8s-sync-prod";
const SILENT: &str = "is silent, so its instances may be outdated";

async fn put(server: &TestServer, path: &str, body: Value) -> Value {
    let reply = server.send(Method::PUT, path, &body.to_string()).await;
    assert_eq!(reply.status, StatusCode::OK, "{path}: {reply:?}");
    reply.json()
}

async fn text(server: &TestServer, path: &str) -> String {
    let reply = server.get(path).await;
    assert_eq!(reply.status, StatusCode::OK, "{path}: {reply:?}");
    String::from_utf8(reply.body.to_vec()).unwrap()
}

async fn create_session(server: &TestServer, node: &str) -> String {
    let session = put(server, "/v1/session/create", json!({"Node": node, "LockDelay": "0s", "Checks": []})).await;
    session["ID"].as_str().unwrap().to_owned()
}

/// Acquires or releases the lock of a cluster.
async fn lock(server: &TestServer, cluster: &str, verb: &str, session: &str) {
    let path = format!("/v1/kv/{}?{verb}={session}", lock_key(cluster));
    assert_eq!(put(server, &path, json!({})).await, json!(true), "{path}");
}

async fn metric(server: &TestServer) -> Option<String> {
    let metrics = text(server, "/v1/agent/metrics?format=prometheus").await;
    metrics.lines().find(|line| line.starts_with(SILENT_SYNCS)).map(String::from)
}

async fn assert_silent(server: &TestServer, expected: bool, situation: &str) {
    let diagnosis = text(server, "/v1/lictor/doctor").await;
    assert_eq!(diagnosis.contains(SILENT), expected, "{situation}: {diagnosis}");
    assert_eq!(diagnosis.contains("--from=cronjob/lictor-setup"), expected, "{situation}: {diagnosis}");

    // The call that `why` sends to the leader.
    let call = Fetch {
        method: "POST".into(),
        path_and_query: silent_agents::PATH.into(),
        body: r#"{"Service":"web"}"#.into(),
        ..Fetch::default()
    };
    let answer: Value = serde_json::from_slice(&server.context.backend.fetch(call).await.unwrap().body).unwrap();
    assert_eq!(answer["Nodes"], if expected { json!([NODE]) } else { json!([]) }, "{situation}");

    assert_eq!(metric(server).await, Some(format!("{SILENT_SYNCS} {}", u8::from(expected))), "{situation}");
}

#[tokio::test]
async fn a_sync_is_silent_unless_a_session_of_its_node_holds_its_lock() {
    let server = TestServer::start().await;
    server.backend.server().open(HttpInterface::new(server.context.clone(), server.tasks.stopping()));
    server.register_itself();
    assert_silent(&server, false, "no sync").await;

    let registration = json!({
        "Node": NODE,
        "Address": "127.0.0.1",
        "NodeMeta": {CLUSTER_META: "prod"},
        "Service": {"Service": "web", "Port": 80},
    });
    put(&server, "/v1/catalog/register", registration).await;
    assert_silent(&server, true, "no session").await;

    let session = create_session(&server, NODE).await;
    assert_silent(&server, true, "a session without a lock").await;
    lock(&server, "test", "acquire", &session).await;
    assert_silent(&server, true, "the lock of another cluster").await;
    lock(&server, "prod", "acquire", &session).await;
    assert_silent(&server, false, "its lock").await;
    lock(&server, "prod", "release", &session).await;
    assert_silent(&server, true, "a released lock").await;

    let elsewhere = create_session(&server, "node-a").await;
    lock(&server, "prod", "acquire", &elsewhere).await;
    assert_silent(&server, true, "a holder on another node").await;
}

#[tokio::test]
async fn a_sidecar_has_no_metric_of_silent_syncs() {
    let sidecar = TestServer::with(|settings| settings.http.identity.server_address = None).await;
    assert_eq!(metric(&sidecar).await, None);
}
