//! IDs and policies in the unusual spellings that Consul accepts.

use lictor_acl::{Level, Resource, Rights};
use lictor_registry::{
    command::{AccessCommand, Named, Presence},
    model::Policy,
    state::AccessRow,
};
use serde_json::json;
use uuid::Uuid;

use super::{
    login::{put, send, server, status_and_text},
    *,
};
use crate::handlers::acl::policy_symptoms;

/// Stores a policy without validation, as a restore does.
fn store(server: &TestServer, name: &str, rules: &str) {
    let policy = Policy { id: Uuid::new_v4(), name: name.into(), rules: rules.into(), ..Policy::default() };
    let row = AccessRow::Policy(policy.into());
    server.backend.apply(&Command::Access(AccessCommand::Put {
        row,
        named: Named::default(),
        presence: Presence::Absent,
    }));
}

async fn create(server: &TestServer, name: &str, rules: &str) -> (u16, String) {
    status_and_text(&send(server, Method::PUT, "/v1/acl/policy", &json!({"Name": name, "Rules": rules})).await)
}

fn findings(server: &TestServer, rights: &Rights) -> Vec<String> {
    let symptoms = policy_symptoms(&server.context.reader.load(), rights);
    symptoms.into_iter().map(|symptom| symptom.summary).collect()
}

#[tokio::test]
async fn an_id_of_36_digits_is_unknown() {
    let server = server().await;
    for (method, path, expected) in [
        (Method::GET, "session/info", 200),
        (Method::PUT, "session/renew", 404),
        (Method::PUT, "session/destroy", 200),
        (Method::GET, "query", 404),
        (Method::GET, "acl/token", 403),
        (Method::GET, "acl/policy", 404),
        (Method::GET, "acl/role", 404),
        (Method::GET, "acl/binding-rule", 404),
    ] {
        for (id, expected) in [("1".repeat(36), expected), ("1".repeat(34), 500), ("x".repeat(36), 500)] {
            let reply = send(&server, method.clone(), &format!("/v1/{path}/{id}"), &Value::Null).await;
            assert_eq!(reply.status, expected, "{path}/{id}");
        }
    }
}

#[tokio::test]
async fn a_token_keeps_its_capitals() {
    let server = server().await;
    let ids = ["A0000000-DEAD-beef-0000-00000000000F", "DEADBEEF-0000-0000-0000-000000000000"];
    let path = format!("/v1/acl/token/{}", ids[0].to_lowercase());
    for token in [
        put(&server, "/v1/acl/token", &json!({"AccessorID": ids[0], "SecretID": ids[1]})).await,
        put(&server, &path, &json!({"Description": "changed"})).await,
        send(&server, Method::GET, &path, &Value::Null).await.json(),
    ] {
        assert_eq!([&token["AccessorID"], &token["SecretID"]], ids);
    }
}

#[tokio::test]
async fn an_unparsable_policy_denies_everything_and_is_named() {
    let server = server().await;
    store(&server, "app", r#"key_prefix "app/" { policy = "write" }"#);
    store(&server, "broken", r#"key "app/secret" "b" "c" { policy = "deny" }"#);
    let token = put(&server, "/v1/acl/token", &json!({"Policies": [{"Name": "app"}, {"Name": "broken"}]})).await;
    let rights = server.context.authority.rights_of(token["AccessorID"].as_str().unwrap().parse().unwrap()).unwrap();
    assert!(!rights.allow(Resource::Key, Level::Read, "app/secret"));

    let reason = r#"Failed to parse ACL rules: key "app/secret": missing policy"#;
    assert_eq!(
        findings(&server, &Rights::all()),
        [format!("The policy \"broken\" denies its tokens everything. {reason}")]
    );
    assert_eq!(findings(&server, &Rights::none()), ["Policies cannot be parsed"]);
}

#[tokio::test]
async fn new_rules_without_effect_are_refused_and_stored_ones_are_named() {
    let server = server().await;
    let rules = "key_prefix \"\" { policy = \"read\" }\nkey_prefx \"secret\" { policy = \"deny\" }";
    let flaw = r#"line 2: unknown rule "key_prefx" (did you mean "key_prefix"?)"#;
    assert_eq!(create(&server, "a", rules).await, (400, format!("Failed to parse ACL rules: {flaw}")));
    assert!(server.context.reader.load().access_policy_named("a").is_none());

    let copied = put(&server, "/v1/acl/policy?verbatim", &json!({"Name": "a", "Rules": rules})).await;
    let path = format!("/v1/acl/policy/{}", copied["ID"].as_str().unwrap());
    put(&server, &path, &json!({"Name": "b", "Description": "renamed", "Rules": rules})).await;
    let changed = json!({"Name": "b", "Rules": format!("{rules} acl = \"read\"")});
    assert_eq!(send(&server, Method::PUT, &path, &changed).await.status, 400);

    assert_eq!(findings(&server, &Rights::all()), [format!("The policy \"b\" has rules without effect: {flaw}")]);
    assert_eq!(findings(&server, &Rights::none()), ["Policies have rules without effect"]);
}

#[tokio::test]
async fn a_body_that_grants_has_one_value_for_a_key() {
    let server = server().await;
    for (path, body) in [
        ("acl/token", json!({"Local": true, "local": false})),
        ("acl/policy", json!({"Name": "a", "Rules": "acl = \"deny\"", "rules": "acl = \"write\""})),
        ("acl/role", json!({"Name": "a", "Policies": [], "policies": [{"Name": "global-management"}]})),
        ("acl/auth-method", json!({"Name": "a", "Config": {"BoundIssuer": "a", "bound_issuer": ""}})),
        ("acl/binding-rule", json!({"Selector": "value.a == b", "selector": ""})),
        ("agent/token/default", json!({"Token": "a", "token": "b"})),
    ] {
        let (status, text) = status_and_text(&send(&server, Method::PUT, &format!("/v1/{path}"), &body).await);
        assert!(status == 400 && text.contains("with another value (remove one) at line 1"), "{path}: {text}");
    }
    let registration = json!({"Name": "a", "TTL": "1s", "ttl": "1h"});
    assert_eq!(send(&server, Method::PUT, "/v1/agent/check/register", &registration).await.status, 200);
}
