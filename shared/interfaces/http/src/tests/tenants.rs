//! What narrows a request to something that Lictor does not have is refused, with each `consul_version`.

use lictor_base::consul_version::ConsulVersion;

use super::*;

const VERSIONS: [ConsulVersion; 2] = [ConsulVersion::V1_10, ConsulVersion::V1_21];

#[tokio::test]
async fn another_namespace_in_a_parameter_or_a_header_changes_nothing() {
    for version in VERSIONS {
        let server = TestServer::with(|settings| settings.http.versions.consul = version).await;
        server.register("web", 80);
        // The statuses of a read and of a deletion.
        for (query, header, expected) in [
            ("ns=&partition=default&peer=&segment=_all", None, [200, 200]),
            ("", Some(("x-consul-namespace", "Default")), [200, 200]),
            ("ns=*", None, [200, 400]),
            ("", Some(("x-consul-partition", "*")), [200, 200]),
            ("ns=staging", None, [400, 400]),
            ("ns=default&%6es=staging", None, [400, 400]),
            ("namespace=staging", None, [400, 400]),
            ("partition=staging", None, [400, 400]),
            ("ap=staging", None, [400, 400]),
            ("peer=east", None, [400, 400]),
            ("sameness-group=all", None, [400, 400]),
            ("segment=alpha", None, [400, 400]),
            ("", Some(("x-consul-namespace", "staging")), [400, 400]),
            ("", Some(("x-consul-partition", "staging")), [400, 400]),
        ] {
            server.send(Method::PUT, "/v1/kv/a", "1").await;
            let lookup = format!("/v1/health/service/web?stale&{query}");
            // The response may be cached from now on.
            server.get(&lookup).await;
            server.get(&lookup).await;

            let read = server.send_with(Method::GET, &lookup, "", header.as_slice()).await;
            let deleted = server.send_with(Method::DELETE, &format!("/v1/kv/a?{query}"), "", header.as_slice()).await;
            assert_eq!([read.status.as_u16(), deleted.status.as_u16()], expected, "{query} {header:?}");
            assert_eq!(server.get("/v1/kv/a").await.status.is_success(), expected[1] == 400, "{query} {header:?}");
        }
    }
}

#[tokio::test]
async fn another_namespace_in_a_body_is_refused() {
    for version in VERSIONS {
        let server = access::login::server_in("dc1", |settings| settings.http.versions.consul = version).await;
        let upstream = r#"{"Name": "a", "Port": 1, "Kind": "connect-proxy", "Proxy": {"DestinationServiceName": "b",
            "Upstreams": [{"DestinationName": "c", "LocalBindPort": 2, "DestinationNamespace": "TENANT"}]}}"#;
        for (request, body) in [
            ("PUT txn", r#"[{"KV": {"Verb": "delete-tree", "Key": "app/", "Namespace": "TENANT"}}]"#),
            ("PUT catalog/register", r#"{"Node": "n", "Address": "a", "Partition": "TENANT"}"#),
            ("PUT catalog/register", r#"{"Node": "n", "Address": "a", "Service": {"Service": "s", "ns": "TENANT"}}"#),
            ("PUT catalog/register", r#"{"Node": "n", "Address": "a", "Check": {"Name": "c", "Namespace": "TENANT"}}"#),
            ("PUT catalog/deregister", r#"{"Node": "n", "ServiceID": "s", "Namespace": "TENANT"}"#),
            ("PUT agent/service/register", r#"{"Name": "a", "Namespace": "TENANT"}"#),
            ("PUT agent/service/register", r#"{"Name": "a", "Check": {"TTL": "1m", "Partition": "TENANT"}}"#),
            ("PUT agent/service/register", upstream),
            ("PUT agent/check/register", r#"{"Name": "c", "TTL": "1m", "Namespace": "TENANT"}"#),
            ("PUT session/create", r#"{"Node": "n", "Checks": [], "Namespace": "TENANT"}"#),
            ("PUT session/create", r#"{"Node": "n", "ServiceChecks": [{"ID": "c", "Namespace": "TENANT"}]}"#),
            ("POST query", r#"{"Service": {"Service": "s", "Namespace": "TENANT"}}"#),
            ("PUT acl/token", r#"{"Namespace": "TENANT"}"#),
            ("PUT acl/policy", r#"{"Name": "p", "Partition": "TENANT"}"#),
            ("PUT acl/role", r#"{"Name": "r", "Namespace": "TENANT"}"#),
            ("POST acl/login", r#"{"AuthMethod": "m", "BearerToken": "t", "Namespace": "TENANT"}"#),
            ("POST internal/acl/authorize", r#"[{"Resource": "key", "Access": "read", "Namespace": "TENANT"}]"#),
        ] {
            let (method, path) = request.split_once(' ').unwrap();
            for (tenant, is_refused) in [("staging", true), ("*", true), ("default", false)] {
                let body = serde_json::from_str(&body.replace("TENANT", tenant)).unwrap();
                let reply = access::login::send(&server, method.parse().unwrap(), &format!("/v1/{path}"), &body).await;
                let names_reason = String::from_utf8_lossy(&reply.body).contains("partitions are not supported");
                let is_bad_request = reply.status == StatusCode::BAD_REQUEST;
                assert_eq!(names_reason && is_bad_request, is_refused, "{version:?} {request} {body}: {reply:?}");
            }
        }
    }
}

#[tokio::test]
async fn rules_within_a_namespace_are_refused() {
    let server = access::login::server().await;
    for (rules, status) in [
        (r#"namespace_prefix "" { key "secret" { policy = "deny" } }"#, 400),
        (r#"{"Partition": {"a": {"operator": "read"}}}"#, 400),
        (r#"key "namespace" { policy = "read" }"#, 200),
    ] {
        let policy = serde_json::json!({"Name": "p", "Rules": rules});
        assert_eq!(
            access::login::send(&server, Method::PUT, "/v1/acl/policy", &policy).await.status,
            status,
            "{rules}"
        );
    }
}

#[tokio::test]
async fn a_list_without_filters_refuses_one() {
    let server = TestServer::start().await;
    for (path, status) in [("session/list?filter=Name==a", 400), ("session/list?filter=", 200)] {
        assert_eq!(server.get(&format!("/v1/{path}")).await.status, status, "{path}");
    }
}
