//! `block_endpoints` and `allow_write_http_from` hold on every route to the same data.

use super::*;

async fn server_blocking(paths: &[&str]) -> TestServer {
    let blocked = paths.iter().map(ToString::to_string).collect();
    let server = TestServer::with(|settings| settings.http.access.blocked = blocked).await;
    server.raise_level();
    server.record_history();
    server.register("db", 5432);
    server.register("web", 80);
    server
}

async fn is_blocked(server: &TestServer, method: Method, path: &str, body: &str) -> bool {
    let reply = server.send(method, path, body).await;
    reply.status == StatusCode::FORBIDDEN && reply.body.starts_with(b"Endpoint is blocked")
}

#[tokio::test]
async fn other_routes_to_blocked_data_are_refused() {
    let server = server_blocking(&["/v1/kv/secret/", "/v1/health/service/db", "/v1/acl/token"]).await;
    for (request, expected) in [
        ("GET kv/secret/a", true),
        ("GET kv/Secret/a", false),
        ("GET kv/?recurse", true),
        ("GET kv/sec?keys", true),
        ("GET kv/?keys&separator=/", false),
        ("GET kv/shared/?recurse", false),
        ("DELETE kv/s?recurse", true),
        ("DELETE kv/s?recurse&keys&separator=/", true),
        ("GET kv/?recurse&dc=dc2", true),
        ("GET snapshot", true),
        ("PUT snapshot", true),
        ("GET lictor/history/keys/secret/a", true),
        ("GET lictor/history/keys/%73ecret%2Fa", true),
        ("GET lictor/history/keys/shared/a", false),
        ("DELETE lictor/history/keys/?recurse", true),
        ("GET lictor/history/values/s?recurse&at=3", true),
        ("GET lictor/history/diff/secret/a?from=3", true),
        ("POST lictor/history/restore/secret/a?to=3", true),
        ("GET health/service/DB", true),
        ("GET health/service/%44b", true),
        ("GET health/service/web", false),
        ("GET catalog/service/db", false),
        ("GET lictor/history/health/DB", true),
        ("GET lictor/history/health/web", false),
        ("GET lictor/history/events", true),
        ("GET lictor/history/events?service=Db", true),
        ("GET lictor/history/events?node=on-db", true),
        ("GET lictor/history/events?service=web", false),
        ("GET lictor/history/events?kind=policy,token", true),
        ("GET lictor/history/events?kind=policy", false),
        ("PUT lictor/drains/DB", true),
        ("GET lictor/drains/web", false),
        ("PUT lictor/invitations", true),
        ("GET internal/ui/services", true),
        ("GET internal/ui/node/on-db", true),
        ("GET internal/ui/overview", false),
    ] {
        let (method, path) = request.split_once(' ').unwrap();
        assert_eq!(
            is_blocked(&server, method.parse().unwrap(), &format!("/v1/{path}"), "").await,
            expected,
            "{request}"
        );
    }
}

#[tokio::test]
async fn a_transaction_with_one_blocked_operation_changes_nothing() {
    let server = server_blocking(&["/v1/kv/secret/", "/v1/catalog/deregister", "/v1/catalog/node/on-db"]).await;
    for (operation, expected) in [
        (r#"{"KV": {"Verb": "get", "Key": "secret/a"}}"#, true),
        (r#"{"KV": {"Verb": "set", "Key": "secret/a"}}"#, true),
        (r#"{"KV": {"Verb": "get-tree", "Key": "s"}}"#, true),
        (r#"{"KV": {"Verb": "delete-tree", "Key": ""}}"#, true),
        (r#"{"Node": {"Verb": "delete", "Node": {"Node": "on-web"}}}"#, true),
        (r#"{"Node": {"Verb": "get", "Node": {"Node": "ON-DB"}}}"#, true),
        (r#"{"Node": {"Verb": "get", "Node": {"Node": "on-web"}}}"#, false),
    ] {
        let body = format!(r#"[{{"KV": {{"Verb": "set", "Key": "a"}}}}, {operation}]"#);
        assert_eq!(is_blocked(&server, Method::PUT, "/v1/txn", &body).await, expected, "{operation}");
        assert_eq!(server.get("/v1/kv/a").await.status == StatusCode::NOT_FOUND, expected, "{operation}");
    }
}

#[tokio::test]
async fn each_additional_route_is_guarded_unless_it_has_data_of_its_own() {
    // The handler of `why` checks the service, once it has interpreted the name.
    let own = [
        "/v1/internal/ui/agent",
        "/v1/internal/ui/gateway-services-nodes/",
        "/v1/lictor/backups",
        "/v1/lictor/dns/flush",
        "/v1/lictor/doctor",
        "/v1/lictor/process",
        "/v1/lictor/ready",
        "/v1/lictor/upgrade",
        "/v1/lictor/usage/report",
        "/v1/lictor/why/",
    ];
    let server = server_blocking(&["/v1/acl", "/v1/catalog", "/v1/health", "/v1/kv"]).await;
    for (method, path) in route::table() {
        let is_additional = path.starts_with("/v1/lictor/") || path.starts_with("/v1/internal/ui/");
        if is_additional && !own.iter().any(|own| path.starts_with(own)) {
            assert!(is_blocked(&server, method.clone(), &path.replace('*', "a"), "").await, "{method} {path}");
        }
    }
}

#[tokio::test]
async fn no_route_takes_a_write_from_another_network() {
    let server =
        TestServer::with(|settings| settings.http.access.write_from = vec!["10.0.0.0/8".parse().unwrap()]).await;
    for (method, path) in route::table().filter(|(method, _)| method != Method::GET) {
        let headers = [("x-forwarded-for", "10.0.0.1")];
        let reply = server.send_with(method.clone(), &path.replace('*', "a"), "", &headers).await;
        assert_eq!((reply.status.as_u16(), &reply.body[..]), (403, &b"Access is restricted"[..]), "{method} {path}");
    }
}
