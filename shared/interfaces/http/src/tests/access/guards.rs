//! What a foreign web page, or a caller without a permission, cannot do or learn.

use lictor_registry::state::Protection;
use serde_json::json;

use super::{
    login::{MANAGEMENT, put, send, server, server_in, status_and_text},
    *,
};

const FILTERED: &str = "x-consul-results-filtered-by-acls";

/// Creates a token with these rules. Returns its accessor ID and its secret.
pub(super) async fn token(server: &TestServer, rules: &str) -> (String, String) {
    let name = Uuid::new_v4().to_string();
    put(server, "/v1/acl/policy", &json!({"Name": name, "Rules": rules})).await;
    let token = put(server, "/v1/acl/token", &json!({"Policies": [{"Name": name}]})).await;
    let text = |field: &str| token[field].as_str().unwrap().to_owned();
    (text("AccessorID"), text("SecretID"))
}

pub(super) async fn get_with(server: &TestServer, path: &str, secret: &str) -> Reply {
    server.send_with(Method::GET, path, "", &[("x-consul-token", secret)]).await
}

#[tokio::test]
async fn cross_site_writes_need_an_allowed_origin() {
    let foreign = ("origin", "http://page.test");
    let own = ("origin", "http://TEST");
    let site = |relation| ("sec-fetch-site", relation);
    let rows: [(_, &[(&str, &str)], _); 15] = [
        ("", &[], 200),
        ("", &[own], 200),
        ("", &[site("none")], 200),
        ("", &[foreign], 403),
        ("", &[("origin", "null")], 403),
        ("", &[("origin", "http://test:8080")], 403),
        ("", &[site("cross-site")], 403),
        ("", &[foreign, site("same-site"), ("x-lictor-page", "1")], 403),
        // A reverse proxy has replaced the host.
        ("", &[foreign, site("same-origin")], 200),
        ("", &[foreign, ("x-forwarded-host", "page.test, proxy.test")], 200),
        ("", &[foreign, ("x-lictor-page", "1")], 200),
        ("*", &[foreign, site("cross-site")], 200),
        ("http://page.test", &[foreign, site("cross-site")], 200),
        ("http://other.test", &[foreign, site("cross-site")], 403),
        ("http://other.test", &[foreign], 403),
    ];
    for (allowed, headers, status) in rows {
        let header = (http::header::ACCESS_CONTROL_ALLOW_ORIGIN, allowed.parse().unwrap());
        let configured = Vec::from_iter((!allowed.is_empty()).then_some(header));
        let server = TestServer::with(|settings| {
            settings.http.access.response_headers = configured;
            settings.http.access.hosts = vec!["test".into()];
        })
        .await;
        let written = server.send_with(Method::PUT, "/v1/kv/a", "1", headers).await;
        let read = server.send_with(Method::GET, "/v1/kv/a", "", headers).await;
        let expected = (status, if status == 200 { 200 } else { 404 });
        assert_eq!((written.status.as_u16(), read.status.as_u16()), expected, "{allowed} {headers:?}");
    }
}

#[tokio::test]
async fn conflicting_flags_are_reported_without_the_token() {
    let reply = TestServer::start().await.send(Method::DELETE, "/v1/kv/a?recurse&cas=1&token=t", "").await;
    assert_eq!(status_and_text(&reply), (400, "Conflicting flags: cas=1&recurse=".into()));
}

#[tokio::test]
async fn a_forwarded_address_does_not_raise_the_limit_on_streams() {
    let server = TestServer::with(|settings| settings.http.limits.watches_per_client = Some(1)).await;
    let _first = Stream::open(&server, "/v1/internal/ui/changes").await;
    let second = server.send_with(Method::GET, "/v1/internal/ui/changes", "", &[("x-forwarded-for", "127.0.0.9")]);
    assert_eq!(second.await.status, StatusCode::TOO_MANY_REQUESTS);
}

#[tokio::test]
async fn an_agent_registers_a_proxy_only_for_a_writer_of_its_destination() {
    let server = server().await;
    let (_, secret) = token(&server, r#"service_prefix "web" { policy = "write" }"#).await;
    for (destination, status) in [("payments", 403), ("web", 200)] {
        let proxy = json!({"DestinationServiceName": destination});
        for body in [
            json!({"Name": "web-proxy", "Kind": "connect-proxy", "Port": 1, "Proxy": proxy}),
            json!({"Name": "web", "Connect": {"SidecarService": {"Proxy": proxy}}}),
        ] {
            let body = body.to_string();
            let headers = [("x-consul-token", secret.as_str())];
            let reply = server.send_with(Method::PUT, "/v1/agent/service/register", &body, &headers).await;
            assert_eq!(reply.status, status, "{body}: {reply:?}");
        }
    }
}

#[tokio::test]
async fn a_blocked_list_of_events_ends_with_its_token() {
    let server = server().await;
    let (accessor, secret) = token(&server, "").await;
    let deletion = async {
        let topic = lictor_registry::state::Topic::Token(lictor_registry::model::SecretDigest::of(&secret));
        while !server.context.reader.is_waited_for(&topic) {
            tokio::task::yield_now().await;
        }
        send(&server, Method::DELETE, &format!("/v1/acl/token/{accessor}"), &Value::Null).await
    };
    let blocked = get_with(&server, "/v1/event/list?index=1", &secret);
    let (blocked, _) = tokio::join!(blocked, deletion);
    assert_eq!(status_and_text(&blocked), (403, "ACL not found".into()));
}

#[tokio::test]
async fn a_folder_is_listed_only_if_it_has_a_visible_key() {
    let server = server().await;
    for key in ["a/hidden", "b/hidden", "b/seen", "c/d/seen", "c/d/unseen", "e/f/seen"] {
        put(&server, &format!("/v1/kv/{key}"), &json!(1)).await;
    }
    let rules = ["b/seen", "c/d/seen", "e/f/seen"].map(|key| format!("key {key:?} {{ policy = \"read\" }}\n"));
    let (_, secret) = token(&server, &rules.concat()).await;
    for (prefix, folders, filtered) in [
        ("", json!(["b/", "c/", "e/"]), Some("true")),
        ("c/", json!(["c/d/"]), Some("true")),
        ("e/", json!(["e/f/"]), None),
    ] {
        let reply = get_with(&server, &format!("/v1/kv/{prefix}?keys&separator=/"), &secret).await;
        assert_eq!((reply.json(), reply.header(FILTERED)), (folders, filtered), "{prefix}");
    }
}

#[tokio::test]
async fn members_and_events_report_that_they_are_filtered() {
    let server = server().await;
    let (_, secret) = token(&server, "").await;
    put(&server, "/v1/event/fire/deploy", &Value::Null).await;
    // Returns when the event has arrived.
    get_with(&server, "/v1/event/list?index=1", MANAGEMENT).await;
    for path in ["/v1/agent/members", "/v1/event/list"] {
        for (secret, expected) in [(secret.as_str(), Some("true")), (MANAGEMENT, None), ("", None)] {
            assert_eq!(get_with(&server, path, secret).await.header(FILTERED), expected, "{path} {secret}");
        }
    }
}

#[tokio::test]
async fn only_returned_instances_count_as_protected() {
    let protection = Protection { threshold: 0.1, window: Duration::from_secs(3600) };
    let server = server_in("dc1", |settings| settings.reads.host.protection = Some(protection)).await;
    for node in ["a", "b", "c", "d"] {
        let check = json!({"CheckID": SERF_HEALTH, "Name": "serf", "Status": "critical"});
        let row = json!({"Node": node, "Address": "192.0.2.1", "Service": {"Service": "web"}, "Check": check});
        put(&server, "/v1/catalog/register", &row).await;
    }
    let (_, secret) = token(&server, r#"node "a" { policy = "read" } service "web" { policy = "read" }"#).await;
    for (secret, expected) in [(MANAGEMENT, Some("4")), (secret.as_str(), Some("1")), ("", None)] {
        let reply = get_with(&server, "/v1/health/service/web?passing", secret).await;
        assert_eq!(reply.header("x-lictor-protected"), expected, "{secret}");
    }
}
