//! Tokens, policies and roles over real connections, with ACLs enabled: the same statuses and messages as Consul.

use lictor_agent::definition::ServiceDefinition;
use lictor_base::consul_version::ConsulVersion;
use lictor_registry::{
    command::{AccessCommand, Command},
    model::Key,
    state::{AccessRow, Topic},
};
use serde_json::json;

use super::{
    login::{MANAGEMENT, put, send, server, server_in, status_and_text},
    *,
};

/// A global token with an expiration time, and its secret.
const TOKEN: &str = "aaaaaaaa-0000-4000-8000-000000000001";
const SECRET: &str = "aaaaaaaa-0000-4000-8000-000000000002";
/// A token that is valid only in its own datacenter.
const LOCAL: &str = "aaaaaaaa-0000-4000-8000-000000000003";
/// An ID that does not exist.
const NONE: &str = "aaaaaaaa-0000-4000-8000-00000000000f";

/// Requests in order: method, path, body, expected status, and a part of the response.
type Requests<'a> = &'a [(Method, &'a str, Value, u16, &'a str)];

async fn expect(server: &TestServer, requests: Requests<'_>) {
    for (method, path, body, status, text) in requests {
        let found = status_and_text(&send(server, method.clone(), path, body).await);
        let fits = found.0 == *status && if text.is_empty() { found.1.is_empty() } else { found.1.contains(text) };
        assert!(fits, "{method} {path} {body}: {found:?}, expected {status} {text}");
    }
}

async fn with_tokens() -> TestServer {
    let server = server().await;
    let token = json!({"AccessorID": TOKEN, "SecretID": SECRET, "Description": "one", "ExpirationTTL": "1h"});
    put(&server, "/v1/acl/token", &token).await;
    put(&server, "/v1/acl/token", &json!({"AccessorID": LOCAL, "Description": "two", "Local": true})).await;
    server
}

#[tokio::test]
async fn changes_to_fixed_token_fields_are_rejected() {
    let server = with_tokens().await;
    let token = format!("/v1/acl/token/{TOKEN}");
    let local = format!("/v1/acl/token/{LOCAL}");
    let before = send(&server, Method::GET, &token, &Value::Null).await.json();
    let fixed = [
        (&token, json!({"SecretID": NONE}), "Changing a tokens SecretID is not permitted"),
        (&token, json!({"SecretID": "<hidden>"}), "Changing a tokens SecretID is not permitted"),
        (&token, json!({"Local": true}), "cannot toggle local mode of aaaaaaaa-"),
        (&local, json!({"Description": "not local"}), "cannot toggle local mode of aaaaaaaa-"),
        (&token, json!({"AuthMethod": "ci"}), "Cannot change AuthMethod of aaaaaaaa-"),
        (&token, json!({"ExpirationTTL": "2h"}), "Cannot change expiration time of aaaaaaaa-"),
        (&token, json!({"ExpirationTime": "2100-01-01T00:00:00Z"}), "Cannot change expiration time of aaaaaaaa-"),
        (&local, json!({"Local": true, "ExpirationTTL": "1h"}), "Cannot change expiration time of aaaaaaaa-"),
        (&token, json!({"Rules": "key \"\" {}"}), "Rules cannot be specified for this token"),
        (&token, json!({"Type": "client"}), "Type cannot be specified for this token"),
    ];
    for (path, body, text) in &fixed {
        expect(&server, &[(Method::PUT, path.as_str(), body.clone(), 500, *text)]).await;
    }
    assert_eq!(send(&server, Method::GET, &token, &Value::Null).await.json(), before);
    // A client may send back a token as it was read, including Go's zero time.
    for path in [&token, &local, &"/v1/acl/token/00000000-0000-0000-0000-000000000002".into()] {
        let mut row = send(&server, Method::GET, path, &Value::Null).await.json();
        row["Description"] = "changed".into();
        assert_eq!(put(&server, path, &row).await["Description"], "changed", "{path}");
    }
    let unset = json!({"SecretID": SECRET, "ExpirationTime": "0001-01-01T00:00:00Z", "ExpirationTTL": "0s"});
    assert_eq!(put(&server, &token, &unset).await["ExpirationTime"], before["ExpirationTime"]);
}

#[tokio::test]
async fn invalid_token_is_not_created() {
    let server = server().await;
    let identity = json!([{"ServiceName": "web", "Datacenters": ["dc2"]}]);
    for (body, text) in [
        (json!({"ExpirationTTL": "59s"}), "ExpirationTime cannot be less than 1m0s in the future (was 59s)"),
        (json!({"ExpirationTTL": "-1h"}), "Token Expiration TTL should be > 0"),
        (json!({"ExpirationTTL": -1}), "Token Expiration TTL should be > 0"),
        (json!({"ExpirationTime": "2020-01-01T00:00:00Z"}), "ExpirationTime cannot be before CreateTime"),
        (json!({"ExpirationTime": "2100-01-01T00:00:00Z", "ExpirationTTL": "1h"}), "cannot both be set"),
        (json!({"AuthMethod": "ci"}), "AuthMethod field is disallowed outside of Login"),
        (json!({"SecretID": "guess"}), "Invalid Token: SecretID"),
        (
            json!({"Local": true, "ServiceIdentities": identity}),
            "cannot specify a list of datacenters on a local token",
        ),
    ] {
        expect(&server, &[(Method::PUT, "/v1/acl/token", body, 500, text)]).await;
    }
    // The anonymous token and the one from the configuration.
    assert_eq!(server.context.reader.load().access_tokens().count(), 2);
    let minute = put(&server, "/v1/acl/token", &json!({"ExpirationTTL": "1m"})).await;
    assert!(minute["ExpirationTime"].is_string(), "{minute}");
}

#[tokio::test]
async fn missing_names_are_answered_like_consul() {
    let server = with_tokens().await;
    let id = |path: &str| format!("/v1/acl/{path}/{NONE}");
    let nothing = || Value::Null;
    expect(
        &server,
        &[
            (Method::GET, "/v1/acl/role/name/none", nothing(), 404, "does not exist: ACL not found"),
            (Method::GET, &id("role"), nothing(), 404, "does not exist: ACL not found"),
            (Method::GET, "/v1/acl/auth-method/none", nothing(), 404, "does not exist: ACL not found"),
            (Method::GET, &id("binding-rule"), nothing(), 404, "does not exist: ACL not found"),
            (Method::GET, "/v1/acl/policy/name/none", nothing(), 404, "ACL not found"),
            (Method::GET, &id("policy"), nothing(), 404, "ACL not found"),
            (Method::GET, &id("token"), nothing(), 403, "ACL not found"),
            (Method::PUT, &id("token"), json!({}), 500, "Cannot find token \"aaaaaaaa-"),
            (Method::PUT, &format!("{}/clone", id("token")), json!({}), 403, "ACL not found"),
            (Method::GET, "/v1/acl/token/", nothing(), 400, "Missing token ID"),
            (Method::GET, "/v1/acl/policy/", nothing(), 400, "Missing policy ID"),
            (Method::GET, "/v1/acl/policy/name/", nothing(), 400, "Missing policy Name"),
            (Method::GET, "/v1/acl/role/", nothing(), 400, "Missing role ID"),
            (Method::GET, "/v1/acl/role/name/", nothing(), 400, "Missing role Name"),
            (Method::GET, "/v1/acl/auth-method/", nothing(), 400, "Missing auth method name"),
            (Method::GET, "/v1/acl/binding-rule/", nothing(), 400, "Missing binding rule ID"),
            (Method::DELETE, "/v1/acl/token/", nothing(), 400, "Missing token ID"),
            (Method::DELETE, "/v1/acl/role/", nothing(), 400, "Missing role ID"),
            // Without an ID in the path, the request creates an object.
            (Method::PUT, "/v1/acl/token/", json!({"Description": "new"}), 200, "\"Description\":\"new\""),
            (Method::PUT, "/v1/acl/policy/", json!({"Name": "new"}), 200, "\"Name\":\"new\""),
            (Method::PUT, "/v1/acl/role/", json!({"Name": "r".repeat(256)}), 200, "\"Name\":\"rrr"),
            (Method::PUT, "/v1/agent/service/deregister/none", nothing(), 404, "Unknown service ID \"none\""),
            (
                Method::PUT,
                "/v1/agent/service/maintenance/none?enable=true",
                nothing(),
                404,
                "Unknown service ID \"none\"",
            ),
            (Method::PUT, "/v1/agent/check/deregister/none", nothing(), 404, "Unknown check ID \"none\""),
            (Method::PUT, "/v1/agent/check/pass/none", nothing(), 404, "Unknown check ID \"none\""),
        ],
    )
    .await;
}

#[tokio::test]
async fn acl_write_shows_secrets_in_lists() {
    let server = with_tokens().await;
    let sidecar = server_in("dc1", |settings| settings.http.identity.server_address = None).await;
    sidecar.backend.server().open(HttpInterface::new(server.context.clone(), server.tasks.stopping()));
    put(&server, "/v1/acl/policy", &json!({"Name": "reader", "Rules": "acl = \"read\""})).await;
    let reader = put(&server, "/v1/acl/token", &json!({"Policies": [{"Name": "reader"}]})).await;
    for (secret, seen) in [(MANAGEMENT, SECRET), (reader["SecretID"].as_str().unwrap(), "<hidden>")] {
        for path in ["/v1/acl/tokens".to_owned(), format!("/v1/acl/token/{TOKEN}")] {
            let answer = server.send_with(Method::GET, &path, "", &[("x-consul-token", secret)]).await.json();
            let rows = answer.as_array().cloned().unwrap_or_else(|| vec![answer]);
            let row = rows.iter().find(|row| row["AccessorID"] == TOKEN).unwrap();
            assert_eq!(row["SecretID"], seen, "{path}");
        }
    }
    let listed = send(&sidecar, Method::GET, "/v1/acl/tokens", &Value::Null).await.json();
    assert_eq!(listed, send(&server, Method::GET, "/v1/acl/tokens", &Value::Null).await.json());
}

#[tokio::test]
async fn fields_are_those_of_consul() {
    let server = server().await;
    let services = json!([
        {"ServiceName": "web", "Datacenters": ["dc2"]}, {"ServiceName": "api"},
        {"ServiceName": "web", "Datacenters": ["dc1", "dc2"]}, {"ServiceName": "api", "Datacenters": ["dc1"]},
    ]);
    let nodes = json!([{"NodeName": "n", "Datacenter": "dc1"}, {"NodeName": "n", "Datacenter": "dc1"}]);
    let role = json!({"Name": "r", "ServiceIdentities": services, "NodeIdentities": nodes});
    let role = put(&server, "/v1/acl/role", &role).await;
    let merged = json!([{"ServiceName": "api"}, {"ServiceName": "web", "Datacenters": ["dc1", "dc2"]}]);
    assert_eq!((&role["ServiceIdentities"], &role["NodeIdentities"]), (&merged, &json!([nodes[0]])));

    let key = json!({"kty": "OKP", "crv": "Ed25519", "x": "11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"});
    let method = json!({"Name": "ci", "Type": "jwt", "Config": {"JWKS": {"keys": [key]}}});
    for (locality, shown) in [(None, None), (Some("local"), Some("local")), (Some("global"), Some("global"))] {
        let mut method = method.clone();
        method["TokenLocality"] = locality.into();
        put(&server, "/v1/acl/auth-method", &method).await;
        for path in ["/v1/acl/auth-method/ci", "/v1/acl/auth-methods"] {
            let answer = send(&server, Method::GET, path, &Value::Null).await.json();
            let row = answer.get(0).unwrap_or(&answer);
            assert_eq!(row.get("TokenLocality").and_then(Value::as_str), shown, "{path}");
            assert_eq!(row.get("Description"), None, "{path}");
        }
    }
    // A change may omit fixed fields.
    put(&server, "/v1/acl/auth-method/ci", &json!({"Config": method["Config"]})).await;
    let rule = json!({"AuthMethod": "ci", "BindType": "service", "BindName": "web", "Selector": "value.later == x"});
    let rule = put(&server, "/v1/acl/binding-rule", &rule).await;
    let path = format!("/v1/acl/binding-rule/{}", rule["ID"].as_str().unwrap());
    let changed = put(&server, &path, &json!({"BindType": "service", "BindName": "api"})).await;
    assert_eq!((&changed["AuthMethod"], &changed["BindName"]), (&json!("ci"), &json!("api")));

    let report = send(&server, Method::GET, "/v1/acl/replication", &Value::Null).await.json();
    let never = json!("0001-01-01T00:00:00Z");
    assert_eq!((&report["LastSuccess"], &report["LastError"]), (&never, &never));
    assert_eq!((&report["SourceDatacenter"], &report["LastErrorMessage"]), (&json!(""), &json!("")));
}

#[tokio::test]
async fn endpoints_from_before_consul_1_4_say_that_they_are_gone() {
    let former = |settings: &mut Fixture| settings.http.versions.consul = ConsulVersion::V1_10;
    let server = server_in("dc1", former).await;
    let without = TestServer::with(former).await;
    for (method, path) in [
        (Method::PUT, "/v1/acl/create"),
        (Method::PUT, "/v1/acl/update"),
        (Method::PUT, "/v1/acl/destroy/x"),
        (Method::GET, "/v1/acl/info/x"),
        (Method::PUT, "/v1/acl/clone/x"),
        (Method::GET, "/v1/acl/list"),
        (Method::POST, "/v1/acl/rules/translate"),
        (Method::GET, "/v1/acl/rules/translate/x"),
    ] {
        let found = status_and_text(&server.send(method.clone(), &format!("{path}?pretty"), "").await);
        let text = format!("Endpoint {path} for the legacy ACL system was removed in Consul 1.11.");
        assert_eq!(found, (410, text));
        assert_eq!(
            status_and_text(&without.send(method, path, "").await),
            (401, "ACL support disabled".into()),
            "{path}"
        );
    }
}

#[tokio::test]
async fn a_transaction_without_the_right_says_which_operation_is_denied() {
    let server = server().await;
    for key in ["mine/a", "mine/b", "other"] {
        send(&server, Method::PUT, &format!("/v1/kv/{key}"), &json!(1)).await;
    }
    let rules = "key_prefix \"mine/\" { policy = \"write\" } key \"mine/b\" { policy = \"deny\" }";
    put(&server, "/v1/acl/policy", &json!({"Name": "mine", "Rules": rules})).await;
    let token = put(&server, "/v1/acl/token", &json!({"Policies": [{"Name": "mine"}]})).await;
    let secret = token["SecretID"].as_str().unwrap();
    let operation = |verb: &str, key: &str| json!({"KV": {"Verb": verb, "Key": key, "Value": ""}});
    for (operations, status, denied, keys) in [
        (vec![operation("set", "mine/a"), operation("set", "other")], 409, vec![1], vec![]),
        (
            vec![operation("set", "other"), operation("get", "mine/a"), operation("delete", "other")],
            409,
            vec![0, 2],
            vec![],
        ),
        (vec![operation("check-not-exists", "other")], 409, vec![0], vec![]),
        // A read returns only what the token allows.
        (vec![operation("get", "other"), operation("get", "mine/a")], 200, vec![], vec!["mine/a"]),
        (vec![operation("get-tree", "mine/")], 200, vec![], vec!["mine/a"]),
    ] {
        let body = Value::from(operations).to_string();
        let reply = server.send_with(Method::PUT, "/v1/txn", &body, &[("x-consul-token", secret)]).await;
        let found = reply.status.as_u16();
        let answer = reply.json();
        let errors: Vec<Value> =
            denied.iter().map(|place| json!({"OpIndex": place, "What": "Permission denied"})).collect();
        let errors = if errors.is_empty() { Value::Null } else { errors.into() };
        let found_keys: Vec<&str> =
            answer["Results"].as_array().into_iter().flatten().map(|row| row["KV"]["Key"].as_str().unwrap()).collect();
        assert_eq!((found, &answer["Errors"], found_keys), (status, &errors, keys), "{body}: {answer}");
    }
}

#[tokio::test]
async fn templated_policies_and_the_read_only_policy_count() {
    let server = server().await;
    let known = send(&server, Method::GET, "/v1/acl/policies", &Value::Null).await.json().as_array().unwrap().len();
    let templated = json!([
        {"TemplateName": "builtin/service", "TemplateVariables": {"Name": "web"}}, {"TemplateName": "builtin/dns"},
        {"TemplateName": "builtin/dns"},
    ]);
    let token = put(&server, "/v1/acl/token", &json!({"TemplatedPolicies": templated})).await;
    assert_eq!(token["TemplatedPolicies"], json!([templated[0], templated[1]]));
    let read_only = json!({"Policies": [{"Name": "builtin/global-read-only"}]});
    let reader = put(&server, "/v1/acl/token", &read_only).await;
    assert_eq!(reader["Policies"][0]["ID"], "00000000-0000-0000-0000-000000000002");
    let path = "/v1/acl/policy/name/builtin/global-read-only";
    let policy = send(&server, Method::GET, path, &Value::Null).await.json();
    assert!(policy["Rules"].as_str().unwrap().contains("acl = \"read\""), "{policy}");
    // It is listed once, before and after its first use.
    let listed = send(&server, Method::GET, "/v1/acl/policies", &Value::Null).await.json();
    assert_eq!(listed.as_array().unwrap().len(), known);
    for (token, method, path, body, status) in [
        (&token, Method::PUT, "/v1/agent/service/register", r#"{"Name": "web"}"#, 200),
        (&token, Method::PUT, "/v1/agent/service/register", r#"{"Name": "api"}"#, 403),
        (&token, Method::GET, "/v1/acl/tokens", "", 403),
        (&reader, Method::GET, "/v1/acl/tokens", "", 200),
        (&reader, Method::PUT, "/v1/kv/a", "x", 403),
    ] {
        let headers = [("x-consul-token", token["SecretID"].as_str().unwrap())];
        let found = status_and_text(&server.send_with(method, path, body, &headers).await);
        assert_eq!(found.0, status, "{path} {body}: {found:?}");
    }
    let id = "/v1/acl/policy/00000000-0000-0000-0000-000000000002";
    let unknown = json!({"TemplatedPolicies": [{"TemplateName": "x"}]});
    expect(
        &server,
        &[
            (Method::PUT, "/v1/acl/token", unknown, 500, "no such ACL templated policy with Name \"x\""),
            (Method::PUT, "/v1/acl/policy", json!({"Name": "builtin/mine"}), 500, "are reserved"),
            (Method::PUT, "/v1/acl/policy", json!({"Name": "team/mine"}), 200, "team/mine"),
            (Method::PUT, id, json!({"Name": "mine"}), 500, "Changing the Name, Rules and Datacenters"),
            (Method::DELETE, id, Value::Null, 500, "Delete operation not permitted"),
        ],
    )
    .await;
}

#[tokio::test]
async fn a_token_is_told_what_it_allows() {
    let server = server().await;
    put(&server, "/v1/acl/policy", &json!({"Name": "p", "Rules": "key_prefix \"a/\" { policy = \"read\" }"})).await;
    let token = put(&server, "/v1/acl/token", &json!({"Policies": [{"Name": "p"}]})).await;
    let headers = [("x-consul-token", token["SecretID"].as_str().unwrap())];
    let questions = [("key", "read", "a/b", true), ("key", "write", "a/b", false), ("mesh", "read", "", false)];
    let body: Vec<_> = questions
        .iter()
        .map(|(resource, access, name, _)| json!({"Resource": resource, "Access": access, "Segment": name}))
        .collect();
    let path = "/v1/internal/acl/authorize";
    let reply = server.send_with(Method::POST, path, &Value::from(body).to_string(), &headers).await.json();
    let allowed: Vec<_> = reply.as_array().unwrap().iter().map(|row| row["Allow"].as_bool().unwrap()).collect();
    assert_eq!(allowed, questions.map(|(_, _, _, allowed)| allowed), "{reply}");
    for (body, text) in [(json!({}), "not a list"), (Value::from(vec![json!({}); 65]), "more than 64 authorizations")] {
        expect(&server, &[(Method::POST, path, body, 400, text)]).await;
    }
}

#[tokio::test]
async fn a_read_that_waits_for_the_view_gets_the_permissions_of_that_view() {
    let transaction = r#"[{"KV": {"Verb": "get", "Key": "secret"}}]"#;
    for (method, path, body) in [
        (Method::GET, "/v1/kv/secret", ""),
        (Method::GET, "/v1/kv/secret?index=1", ""),
        (Method::GET, "/v1/kv/secret?recurse&consistent", ""),
        (Method::PUT, "/v1/txn", transaction),
    ] {
        for revokes_token in [true, false] {
            let server = server().await;
            let rules = r#"key_prefix "" { policy = "read" }"#;
            let policy = put(&server, "/v1/acl/policy", &json!({"Name": "reader", "Rules": rules})).await;
            let token = json!({"AccessorID": TOKEN, "SecretID": SECRET, "Policies": [{"Name": "reader"}]});
            put(&server, "/v1/acl/token", &token).await;
            put(&server, "/v1/kv/secret", &json!(1)).await;
            let shows_value = async || {
                let reply = server.send_with(method.clone(), path, body, &[("x-consul-token", SECRET)]).await;
                status_and_text(&reply).1.contains("MQ==")
            };
            assert!(shows_value().await, "{path}");

            let row = if revokes_token {
                AccessRow::TokenGone(TOKEN.parse().unwrap())
            } else {
                AccessRow::PolicyGone(policy["ID"].as_str().unwrap().parse().unwrap())
            };
            server.backend.apply_at_barrier(Command::Access(AccessCommand::Remove(vec![row])));
            assert!(!shows_value().await, "{path}, {revokes_token}");
        }
    }
}

#[tokio::test]
async fn services_from_files_are_registered_with_their_token() {
    let server = server().await;
    let definition = |body: Value| ServiceDefinition::from_json(&body).unwrap();
    let files = [definition(json!({"Name": "web"})), definition(json!({"Name": "db", "Token": "unknown"}))];
    server.agent.load_files(&files, &[]).unwrap();
    let path = "/v1/agent/token/config_file_service_registration";
    let set = send(&server, Method::PUT, path, &json!({"Token": MANAGEMENT})).await;
    assert_eq!(set.status, StatusCode::OK, "{:?}", set.body);
    server.agent.start(&server.tasks);
    let reader = server.backend.reader();
    let changes = reader.wait_for(&Topic::Node(Key::new("node-a")));
    let registered = async {
        loop {
            let next = changes.next();
            if reader.base().node_service("node-a", "web").is_some() {
                return;
            }
            next.await;
        }
    };
    tokio::time::timeout(PATIENCE, registered).await.expect("web is registered");
    assert!(reader.base().node_service("node-a", "db").is_none());
}
