//! Keys that an issuer publishes, and its discovery document.

use super::*;

#[test]
fn published_keys_verify_a_jwt() {
    let issuer = Issuer::of("ES256");
    let other = Issuer::of("ES256");
    let mut config = config(&issuer, "ES256");
    config.as_object_mut().unwrap().remove("JWTValidationPubKeys");
    config["JWKSURL"] = "https://issuer.test/keys".into();
    let method = method(&config);
    // Keys that cannot be used here do not affect the others.
    let unusable = [json!({"kty": "oct", "k": "eA"}), json!({"kty": "RSA", "n": "AQAB", "e": "AQAB"}), json!(7)];
    let set = |keys: Vec<Value>| KeySet::published(json!({"keys": keys}).to_string().as_bytes());
    let published = set([&unusable[..], &[issuer.jwk("new")]].concat()).unwrap();
    let token = issuer.sign_with(&json!({"alg": "ES256", "kid": "new"}), &claims());
    assert_eq!(reason(method.identify(&token, &published, now())), "accepted");
    // The caller then fetches the keys again.
    for (keys, expected) in
        [(KeySet::default(), LoginError::NoKey), (set(vec![other.jwk("new")]).unwrap(), LoginError::Signature)]
    {
        let found = method.identify(&token, &keys, now()).unwrap_err();
        assert!(found == expected && found.depends_on_keys(), "{found}");
    }
    assert!(!method.identify("x", NO_KEYS, now()).unwrap_err().depends_on_keys());
    for (body, expected) in [("<html>", "not a JSON Web Key Set"), ("[]", "expected an object with a list \"keys\"")] {
        let found = KeySet::published(body.as_bytes()).unwrap_err().to_string();
        assert!(found.contains(expected), "{body}: {found}");
    }
    for keys in [Vec::new(), unusable.to_vec()] {
        assert_eq!(set(keys).unwrap(), KeySet::default());
    }
    assert_eq!(set(vec![issuer.jwk("a"); 257]).unwrap().keys().len(), 256);
}

#[test]
fn discovered_issuer_is_required_in_the_document_and_in_the_jwt() {
    let issuer = Issuer::of("ES256");
    let keys = KeySet::published(json!({"keys": [issuer.jwk("a")]}).to_string().as_bytes()).unwrap();
    for (url, document_url) in [
        ("https://issuer.test", "https://issuer.test/.well-known/openid-configuration"),
        ("https://issuer.test/", "https://issuer.test/.well-known/openid-configuration"),
        ("https://issuer.test/realms/a", "https://issuer.test/realms/a/.well-known/openid-configuration"),
    ] {
        let method = method(&json!({"OIDCDiscoveryURL": url, "BoundIssuer": "ignored"}));
        assert_eq!(method.source().endpoint().unwrap().url.to_string(), document_url);
        let document = json!({"issuer": url, "jwks_uri": "https://keys.test/set"}).to_string();
        assert_eq!(discovered_keys(document.as_bytes(), url).unwrap().to_string(), "https://keys.test/set");
        // As in Consul, any audience is accepted if none is configured.
        let token = |issuer_claim: &str| issuer.sign(&claims_but(&json!({"iss": issuer_claim})));
        assert_eq!(reason(method.identify(&token(url), &keys, now())), "accepted");
        let found = reason(method.identify(&token("https://other.test"), &keys, now()));
        assert!(found.contains("\"iss\" does not match"), "{found}");
    }
    for (document, expected) in [
        (json!({"issuer": "https://other.test", "jwks_uri": "https://x.test"}), "is \"https://other.test\", not"),
        (json!({"jwks_uri": "https://x.test"}), "is \"\", not"),
        (json!({"issuer": "https://a.test"}), "jwks_uri: "),
        (json!([]), "is \"\", not"),
    ] {
        let found = discovered_keys(document.to_string().as_bytes(), "https://a.test").unwrap_err().to_string();
        assert!(found.contains(expected), "{document}: {found}");
    }
}
