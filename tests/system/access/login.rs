//! Login with a JWT at a sidecar of a real cluster: the token's permissions at each agent, its expiry, and an issuer that
//! replaces its keys and fails.

use std::time::Duration;

use aws_lc_rs::signature::Ed25519KeyPair;
use lictor_tests::{agent::Agent, cluster::Cluster, http::Answer, mocks::web::Web, wait};
use serde_json::{Value, json};

use super::jwt::{jwt, jwt_with, key, key_set, pem};

/// The secret of the management token.
const MANAGEMENT: &str = "11111111-2222-3333-4444-555555555555";
/// Longest time until every agent has a write.
const SPREADING_LIMIT: Duration = Duration::from_secs(10);
/// Longest time until a server requests an issuer's keys again, which it does at most every five seconds.
const REQUEST_LIMIT: Duration = Duration::from_secs(30);

fn with_access_control(agent: Agent) -> Agent {
    let agent = agent.with_config_directory();
    let tokens = json!({"initial_management": MANAGEMENT, "agent": MANAGEMENT, "default": MANAGEMENT});
    let acl = json!({"enabled": true, "default_policy": "deny", "tokens": tokens});
    agent.write_file("acl.json", &json!({"acl": acl}).to_string());
    agent
}

fn send(agent: &Agent, secret: &str, method: &str, path: &str, body: &Value) -> Answer {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    agent.http().send(method, path, &[("X-Consul-Token", secret)], body.as_bytes()).unwrap()
}

fn put(agent: &Agent, path: &str, body: &Value) {
    let answer = send(agent, MANAGEMENT, "PUT", path, body);
    assert_eq!(answer.status, 200, "{path}: {}", answer.text());
}

fn log_in(agent: &Agent, token: &str) -> Answer {
    let body = json!({"AuthMethod": "ci", "BearerToken": token, "Meta": {"job": "7"}}).to_string();
    agent.http().send("POST", "/v1/acl/login", &[], body.as_bytes()).unwrap()
}

fn secret_of(answer: &Answer) -> String {
    assert_eq!(answer.status, 200, "{}", answer.text());
    let token: Value = serde_json::from_slice(&answer.body).unwrap();
    assert_eq!(token["Description"], r#"token created via login: {"job":"7"}"#);
    token["SecretID"].as_str().unwrap().to_owned()
}

fn register(agent: &Agent, secret: &str, service: &str) -> u16 {
    send(agent, secret, "PUT", "/v1/agent/service/register", &json!({"Name": service})).status
}

fn own_token(agent: &Agent, secret: &str) -> u16 {
    send(agent, secret, "GET", "/v1/acl/token/self", &Value::Null).status
}

#[test]
fn a_jwt_gives_a_token_that_ends_with_a_logout_or_its_method() {
    let cluster = Cluster::start_with(1, 1, with_access_control);
    let server = &cluster.servers[0];
    let sidecar = &cluster.sidecars[0];
    let issuer = key();
    let config = json!({
        "JWTValidationPubKeys": [pem(&issuer)], "JWTSupportedAlgs": ["EdDSA"],
        "BoundIssuer": "https://ci.test", "ClaimMappings": {"sub": "name"},
    });
    let method = json!({"Name": "ci", "Type": "jwt", "MaxTokenTTL": "1h", "Config": config});
    put(sidecar, "/v1/acl/auth-method", &method);
    let rule = json!({
        "AuthMethod": "ci", "BindType": "service", "BindName": "web-${value.name}", "Selector": "value.name != mallory",
    });
    put(sidecar, "/v1/acl/binding-rule", &rule);

    // The token works as soon as the client has received it.
    let secret = secret_of(&log_in(sidecar, &jwt(&issuer, "Alice")));
    assert_eq!(register(sidecar, &secret, "web-alice"), 200);
    assert_eq!(register(sidecar, &secret, "web-bob"), 403);
    assert_eq!(send(sidecar, &secret, "PUT", "/v1/kv/a", &json!(1)).status, 403);
    wait::until("the service is in the catalog", SPREADING_LIMIT, || {
        let passing = server.passing("web-alice")?;
        wait::ensure(passing == ["web-alice"], || format!("{passing:?}"))
    });

    // Invalid logins are refused. The log gives the reason, but not the JWT.
    for token in [jwt(&key(), "alice"), jwt(&issuer, "mallory"), "x.y.z".to_owned()] {
        let answer = log_in(sidecar, &token);
        assert_eq!((answer.status, answer.text().as_str()), (403, "Permission denied"), "{token}");
        assert!(!server.log().contains(&token) && !sidecar.log().contains(&token));
    }
    assert!(server.log().contains("login denied: the signature does not match any key of the method"));

    let logout = |secret: &str| send(sidecar, secret, "POST", "/v1/acl/logout", &Value::Null).status;
    assert_eq!(logout(MANAGEMENT), 403);
    assert_eq!(logout(&secret), 200);
    assert_eq!((own_token(server, &secret), own_token(sidecar, &secret)), (403, 403));
    assert_eq!((register(sidecar, &secret, "web-alice"), logout(&secret)), (403, 403));

    // Login also works at a server. Deleting the auth method deletes its tokens everywhere.
    let secret = secret_of(&log_in(server, &jwt(&issuer, "alice")));
    for agent in cluster.agents() {
        wait::until("the token is known", SPREADING_LIMIT, || {
            let status = register(agent, &secret, "web-alice");
            wait::ensure(status == 200, || format!("{}: {status}", agent.name))
        });
    }
    assert_eq!(send(sidecar, MANAGEMENT, "DELETE", "/v1/acl/auth-method/ci", &Value::Null).status, 200);
    for agent in cluster.agents() {
        wait::until("the token is gone", SPREADING_LIMIT, || {
            let status = register(agent, &secret, "web-alice");
            wait::ensure(status == 403, || format!("{}: {status}", agent.name))
        });
    }
    assert_eq!(log_in(sidecar, &jwt(&issuer, "alice")).status, 403);
}

#[test]
fn another_datacenter_ends_the_tokens_of_a_method_that_was_created_again() {
    let primary = Cluster::init(1, 0);
    let mut second = primary.add_datacenter("dc2", 1, 0);
    let admin = primary.servers[0].http();
    let method = |issuer: &Ed25519KeyPair| {
        let config = json!({"JWTValidationPubKeys": [pem(issuer)], "JWTSupportedAlgs": ["EdDSA"]});
        json!({"Name": "ci", "Type": "jwt", "Config": config})
    };
    let create = |issuer| {
        admin.put("/v1/acl/auth-method", &method(issuer)).unwrap();
        let rule = json!({"AuthMethod": "ci", "BindType": "service", "BindName": "web"});
        admin.put("/v1/acl/binding-rule", &rule).unwrap();
    };
    let new_token = |server: &Agent, issuer| {
        wait::until("the method is replicated", REQUEST_LIMIT, || {
            let body = json!({"AuthMethod": "ci", "BearerToken": jwt(issuer, "alice"), "Meta": {"job": "7"}});
            let answer = server.http().showing(None).require("POST", "/v1/acl/login", body.to_string().as_bytes());
            answer.map(|answer| secret_of(&answer))
        })
    };
    let status = |server: &Agent, secret: &str| {
        server
            .http()
            .showing(None)
            .send("GET", "/v1/acl/token/self", &[("X-Consul-Token", secret)], b"")
            .unwrap()
            .status
    };
    let [first, updated, replaced] = [key(), key(), key()];

    create(&first);
    let secret = new_token(&second.servers[0], &first);

    // Neither a restore nor an update makes it another method.
    let snapshot = admin.get("/v1/snapshot").unwrap().body;
    admin.require("PUT", "/v1/snapshot", &snapshot).unwrap();
    admin.put("/v1/acl/auth-method/ci", &method(&updated)).unwrap();
    new_token(&second.servers[0], &updated);
    assert_eq!(status(&second.servers[0], &secret), 200);

    second.servers[0].kill();
    admin.require("DELETE", "/v1/acl/auth-method/ci", b"").unwrap();
    create(&replaced);
    second.servers[0].start();
    new_token(&second.servers[0], &replaced);
    assert_eq!(status(&second.servers[0], &secret), 403);
}

#[test]
fn an_issuer_may_replace_its_keys_and_fail() {
    let cluster = Cluster::start_with(1, 1, with_access_control);
    let server = &cluster.servers[0];
    let sidecar = &cluster.sidecars[0];
    let first = key();
    let second = key();
    let issuer = Web::start(&key_set(&[("first", &first)]));
    let config = json!({
        "JWKSURL": format!("http://127.0.0.1:{}/health", issuer.port), "ClaimMappings": {"sub": "name"},
    });
    put(sidecar, "/v1/acl/auth-method", &json!({"Name": "ci", "Type": "jwt", "Config": config}));
    let rule = json!({"AuthMethod": "ci", "BindType": "service", "BindName": "web-${value.name}"});
    put(sidecar, "/v1/acl/binding-rule", &rule);
    let log_in_with = |key: &Ed25519KeyPair, id: &str| {
        let header = json!({"alg": "EdDSA", "kid": id});
        log_in(sidecar, &jwt_with(key, &header, "alice"))
    };
    secret_of(&log_in_with(&first, "first"));

    // A new key is found without a change of the auth method.
    assert_eq!(log_in_with(&second, "second").status, 403);
    issuer.set_body(&key_set(&[("first", &first), ("second", &second)]));
    let secret = wait::until("the new key is accepted", REQUEST_LIMIT, || {
        let answer = log_in_with(&second, "second");
        if answer.status == 200 { Ok(secret_of(&answer)) } else { Err(answer.status) }
    });
    assert_eq!(register(sidecar, &secret, "web-alice"), 200);

    // During an outage, known keys remain valid, and lookups are not affected.
    issuer.set_health(500);
    let unknown = key();
    wait::until("the outage is noticed", REQUEST_LIMIT, || {
        let status = log_in_with(&unknown, "unknown").status;
        wait::ensure(status == 503, || status.to_string())
    });
    secret_of(&log_in_with(&first, "first"));
    secret_of(&log_in_with(&second, "second"));
    assert_eq!(sidecar.passing("web-alice").unwrap(), ["web-alice"]);
    drop(issuer);
    secret_of(&log_in_with(&second, "second"));
    assert_eq!(server.log().matches("login issuer not available").count(), 1);
    let metrics = send(server, MANAGEMENT, "GET", "/v1/agent/metrics?format=prometheus", &Value::Null).text();
    assert!(metrics.contains("lictor_issuer_requests_total{outcome=\"failed\"} "), "{metrics}");
}
