//! Which introductions are accepted, and for which nodes.

use super::*;

fn parse(issuer: &Issuer, assertions: &Value) -> Result<Introductions, String> {
    Introductions::parse(&json!({
        "jwt_validation_pub_keys": [issuer.pem()], "bound_issuer": "https://issuer.test", "bound_audiences": ["lictor"],
        "claim_mappings": {"sub": "host"}, "claim_assertions": assertions, "allow_reuse": true,
    }))
    .map_err(|error| error.to_string())
}

#[test]
fn an_introduction_is_for_the_node_in_its_claims() {
    let issuer = Issuer::of("ES256");
    let introductions = parse(&issuer, &json!(["value.host == \"${node}\""])).unwrap();
    let identity = introductions.jwt().identify(&issuer.sign(&claims()), NO_KEYS, now()).unwrap();
    assert_eq!(introductions.check(&identity, "alice"), Ok(()));
    let wrong = LoginError::Assertion("value.host == \"${node}\"".into());
    assert_eq!(introductions.check(&identity, "bob"), Err(wrong));
    for name in ["", "x\" or value.host == \"alice", "a.b", "ä"] {
        assert_eq!(introductions.check(&identity, name), Err(LoginError::NodeName), "{name}");
    }
}

#[test]
fn invalid_assertions_are_named() {
    let issuer = Issuer::of("ES256");
    for (assertion, expected) in [
        ("value.host == \"${name}\"", "\"name\" is unknown (only ${node} is available)"),
        ("value.team == \"x\"", "value.team"),
        ("value.host ==", "value.host =="),
    ] {
        let error = parse(&issuer, &json!([assertion])).unwrap_err();
        assert!(error.contains("claim_assertions: ") && error.contains(expected), "{assertion}: {error}");
    }
    assert!(Introductions::parse(&json!({"claim_assertions": []})).is_err(), "without keys");
}
