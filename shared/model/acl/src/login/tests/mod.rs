//! Which logins succeed, why others fail, and which permissions they give.

mod introductions;
mod kubernetes;
mod published_keys;
mod rules;

use aws_lc_rs::hmac;
use lictor_base::time::Time;
use proptest::prelude::*;
use serde_json::{Value, json};

use super::*;
use crate::issuer::Issuer;

/// For methods whose configuration contains the keys.
const NO_KEYS: &KeySet = &KeySet::new(Vec::new());
/// The current time of these tests, in seconds.
const NOW: i64 = 1_800_000_000;

fn now() -> Time {
    Time(NOW.unsigned_abs() * 1000)
}

/// An auth method that accepts this issuer's tokens and maps a few claims.
fn config(issuer: &Issuer, algorithm: &str) -> Value {
    json!({
        "JWTValidationPubKeys": [issuer.pem()],
        "JWTSupportedAlgs": [algorithm],
        "BoundIssuer": "https://issuer.test",
        "BoundAudiences": ["lictor", "other"],
        "ClaimMappings": {"sub": "name", "team": "team", "/deep/x~1y/n": "number", "admin": "admin"},
        "ListClaimMappings": {"groups": "groups", "roles": "roles"},
    })
}

fn method(config: &Value) -> Jwt {
    Jwt::parse(&config.to_string()).unwrap()
}

fn claims() -> Value {
    json!({
        "iss": "https://issuer.test", "aud": ["lictor"], "exp": NOW + 300, "nbf": NOW - 10, "iat": NOW - 10,
        "sub": "alice", "team": "Payments", "groups": ["ops", 7, true], "roles": "one",
        "deep": {"x/y": {"n": 12}}, "admin": true,
    })
}

/// The default claims with `others` replaced; null removes a claim.
fn claims_but(others: &Value) -> Value {
    let mut claims = claims();
    for (name, value) in others.as_object().unwrap() {
        match value {
            Value::Null => drop(claims.as_object_mut().unwrap().remove(name)),
            value => claims[name] = value.clone(),
        }
    }
    claims
}

fn reason(refused: Result<Identity, LoginError>) -> String {
    refused.map_or_else(|reason| reason.to_string(), |_| "accepted".into())
}

#[test]
fn claims_of_a_valid_jwt_are_mapped() {
    let issuer = Issuer::of("RS256");
    let identity = method(&config(&issuer, "RS256")).identify(&issuer.sign(&claims()), NO_KEYS, now()).unwrap();
    let values = [("admin", "true"), ("name", "alice"), ("number", "12"), ("team", "Payments")];
    let values = values.map(|(name, value)| (name.into(), Some(value.to_string())));
    let lists = [("groups", vec!["ops", "7", "true"]), ("roles", vec!["one"])];
    let lists = lists.map(|(name, list)| (name.into(), list.into_iter().map(str::to_string).collect()));
    assert_eq!(identity, Identity::Claims(Claims { values: values.into(), lists: lists.into() }));
}

#[test]
fn claims_determine_whether_a_login_succeeds() {
    let issuer = Issuer::of("ES256");
    let method = method(&config(&issuer, "ES256"));
    let long = "x".repeat(1025);
    for (others, expected) in [
        (json!({}), "accepted"),
        (json!({"iss": "https://other.test"}), "\"iss\" does not match"),
        (json!({"iss": null}), "\"iss\" does not match"),
        (json!({"iss": ["https://issuer.test"]}), "\"iss\" does not match"),
        (json!({"aud": "lictor"}), "accepted"),
        (json!({"aud": ["x", "other"]}), "accepted"),
        (json!({"aud": ["x"]}), "\"aud\" matches none"),
        (json!({"aud": []}), "\"aud\" matches none"),
        (json!({"aud": null}), "\"aud\" matches none"),
        (json!({"aud": 7}), "\"aud\" matches none"),
        // If both are present, only the 60 seconds for clock skew are added.
        (json!({"exp": NOW - 59}), "accepted"),
        (json!({"exp": NOW - 60}), "token expired"),
        (json!({"exp": 0}), "token expired"),
        (json!({"exp": -1e300}), "token expired"),
        (json!({"exp": NOW as f64 + 0.5}), "accepted"),
        (json!({"exp": 1e300}), "accepted"),
        (json!({"exp": "tomorrow"}), "\"exp\" is not a number"),
        (json!({"exp": [NOW]}), "has the wrong type"),
        (json!({"nbf": NOW + 60}), "accepted"),
        (json!({"nbf": NOW + 61}), "not valid for another 1 s"),
        (json!({"nbf": "x"}), "\"nbf\" is not a number"),
        (json!({"iat": NOW + 61, "nbf": null}), "not valid for another 1 s"),
        (json!({"iat": NOW + 61}), "not valid for another 1 s"),
        (json!({"iat": {}}), "\"iat\" is not a number"),
        // Without `exp`: 150 seconds from the start, plus clock skew.
        (json!({"exp": null, "iat": null, "nbf": NOW - 209}), "accepted"),
        (json!({"exp": null, "iat": null, "nbf": NOW - 210}), "token expired"),
        (json!({"exp": null, "nbf": null, "iat": NOW - 210}), "token expired"),
        (json!({"exp": null, "nbf": NOW - 300, "iat": NOW - 209}), "accepted"),
        // Without the others: from 150 seconds before the expiration.
        (json!({"exp": NOW + 210, "iat": null, "nbf": null}), "accepted"),
        (json!({"exp": NOW + 211, "iat": null, "nbf": null}), "not valid for another 1 s"),
        (json!({"exp": null, "iat": null, "nbf": null}), "one of the claims"),
        (json!({"sub": null, "groups": null}), "accepted"),
        (json!({"sub": {"x": 1}}), "has the wrong type"),
        (json!({"sub": 7}), "accepted"),
        (json!({"team": {"x": 1}}), "\"team\" is not a string"),
        (json!({"sub": long}), "\"sub\" is longer than 1 KiB"),
        (json!({"groups": [["ops"]]}), "\"groups\" is not a string"),
        (json!({"groups": vec!["g"; 1000]}), "accepted"),
        (json!({"deep": 7}), "accepted"),
    ] {
        let found = reason(method.identify(&issuer.sign(&claims_but(&others)), NO_KEYS, now()));
        assert!(found.contains(expected), "{others}: {found}");
    }
}

#[test]
fn leeways_can_be_others_or_none() {
    let issuer = Issuer::of("ES256");
    for (leeways, others, expected) in [
        (json!({"ClockSkewLeeway": "10s"}), json!({"exp": NOW - 9}), "accepted"),
        (json!({"ClockSkewLeeway": "10s"}), json!({"exp": NOW - 10}), "token expired"),
        (json!({"ClockSkewLeeway": 10_000_000_000_i64}), json!({"exp": NOW - 10}), "token expired"),
        (json!({"ClockSkewLeeway": "-1s"}), json!({"exp": NOW}), "token expired"),
        (json!({"ClockSkewLeeway": -1}), json!({"nbf": NOW + 1}), "not valid for another 1 s"),
        (json!({"ClockSkewLeeway": ""}), json!({"exp": NOW - 59}), "accepted"),
        (json!({"clock_skew_leeway": "0s"}), json!({"exp": NOW - 59}), "accepted"),
        (json!({"ExpirationLeeway": "1h"}), json!({"exp": null, "nbf": NOW - 3600}), "accepted"),
        (json!({"ExpirationLeeway": "-1s"}), json!({"exp": null, "iat": null, "nbf": NOW - 60}), "token expired"),
        (json!({"NotBeforeLeeway": "1h"}), json!({"exp": NOW + 3600, "iat": null, "nbf": null}), "accepted"),
    ] {
        let mut config = config(&issuer, "ES256");
        config.as_object_mut().unwrap().extend(leeways.as_object().unwrap().clone());
        let found = reason(method(&config).identify(&issuer.sign(&claims_but(&others)), NO_KEYS, now()));
        assert!(found.contains(expected), "{leeways} {others}: {found}");
    }
}

#[test]
fn without_a_list_of_algorithms_the_key_decides() {
    for algorithm in ["RS256", "PS512", "ES256", "ES384", "EdDSA"] {
        let issuer = Issuer::of(algorithm);
        for algorithms in [Value::Null, json!([])] {
            let mut config = config(&issuer, algorithm);
            config["JWTSupportedAlgs"] = algorithms;
            let method = method(&config);
            assert_eq!(reason(method.identify(&issuer.sign(&claims()), NO_KEYS, now())), "accepted", "{algorithm}");
            let forged = issuer.sign_with(&json!({"alg": "none"}), &claims());
            assert_ne!(reason(method.identify(&forged, NO_KEYS, now())), "accepted", "{algorithm}");
        }
    }
}

#[test]
fn every_algorithm_is_verified_by_its_key_in_every_form() {
    let algorithms = ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "EdDSA"];
    for algorithm in algorithms {
        let issuer = Issuer::of(algorithm);
        let token = issuer.sign(&claims());
        let of_pem = config(&issuer, algorithm);
        let mut of_set = of_pem.clone();
        of_set.as_object_mut().unwrap().remove("JWTValidationPubKeys");
        // Other keys in the set are ignored, including unsupported types.
        let strange = json!({"kty": "oct", "k": "c2VjcmV0"});
        let sealing = json!({"kty": "RSA", "use": "enc", "kid": 1, "n": "AQAB"});
        of_set["JWKS"] = json!({"keys": [strange, sealing, null, issuer.jwk("a"), Issuer::of("ES256").jwk("b")]});
        for config in [&of_pem, &of_set] {
            assert_eq!(reason(method(config).identify(&token, NO_KEYS, now())), "accepted", "{algorithm}: {config}");
            // The signature is valid for the original text only.
            let (message, signature) = token.rsplit_once('.').unwrap();
            let changed = issuer.sign(&claims_but(&json!({"sub": "mallory"})));
            let (other, _) = changed.rsplit_once('.').unwrap();
            assert_ne!(message, other);
            let found = reason(method(config).identify(&format!("{other}.{signature}"), NO_KEYS, now()));
            assert_eq!(found, LoginError::Signature.to_string(), "{algorithm}");
        }
        for other in algorithms.into_iter().filter(|other| *other != algorithm) {
            let mut config = of_pem.clone();
            config["JWTSupportedAlgs"] = json!([other]);
            let found = reason(method(&config).identify(&token, NO_KEYS, now()));
            assert!(found.contains("is not allowed by the method"), "{algorithm} for {other}: {found}");
        }
    }
}

#[test]
fn a_certificate_stands_for_its_key() {
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let parameters = rcgen::CertificateParams::new(vec!["issuer.test".into()]).unwrap();
    let certificate = parameters.self_signed(&key).unwrap().pem();
    let issuer = Issuer::with_key(&key.serialize_der());
    let mut config = config(&issuer, "ES256");
    config["JWTValidationPubKeys"] = json!([Issuer::of("RS256").pem(), certificate]);
    assert_eq!(reason(method(&config).identify(&issuer.sign(&claims()), NO_KEYS, now())), "accepted");
}

#[test]
fn a_key_may_have_the_label_of_a_certificate() {
    let issuer = Issuer::of("ES256");
    let mut config = config(&issuer, "ES256");
    config["JWTValidationPubKeys"] = json!([issuer.pem().replace("PUBLIC KEY", "CERTIFICATE")]);
    assert_eq!(reason(method(&config).identify(&issuer.sign(&claims()), NO_KEYS, now())), "accepted");
}

#[test]
fn keys_are_for_what_they_say() {
    let issuer = Issuer::of("ES256");
    let other = Issuer::of("ES256");
    let mut config = config(&issuer, "ES256");
    config.as_object_mut().unwrap().remove("JWTValidationPubKeys");
    config["JWTSupportedAlgs"] = json!(["ES256", "RS256", "PS256"]);
    let rsa = Issuer::of("RS256");
    let mut for_pss = rsa.jwk("rsa");
    for_pss["alg"] = "PS256".into();
    config["JWKS"] = json!({"keys": [issuer.jwk("mine"), for_pss]});
    let method = method(&config);
    for (issuer, header, expected) in [
        (&issuer, json!({"alg": "ES256", "kid": "mine"}), "accepted"),
        (&issuer, json!({"alg": "ES256"}), "accepted"),
        (&issuer, json!({"alg": "ES256", "kid": "gone"}), "no key of the method matches"),
        (&issuer, json!({"alg": "ES256", "kid": 7}), "invalid type: integer"),
        (&issuer, json!({"alg": "ES256", "crit": ["exp"]}), "\"crit\""),
        (&issuer, json!({"alg": "RS256"}), "no key of the method matches"),
        (&issuer, json!({"alg": "es256"}), "not supported: \"JSON error: unknown variant `es256`\""),
        (&issuer, json!({"alg": ["ES256"]}), "header of the JWT is invalid"),
        (&issuer, json!({}), "missing field `alg`"),
        (&issuer, json!([]), "header of the JWT is invalid"),
        (&other, json!({"alg": "ES256", "kid": "mine"}), "signature does not match"),
        // A key in the JWT's own header is ignored.
        (&other, json!({"alg": "ES256", "jwk": other.jwk("mine")}), "signature does not match"),
        (&rsa, json!({"alg": "RS256", "kid": "rsa"}), "no key of the method matches"),
    ] {
        let found = reason(method.identify(&issuer.sign_with(&header, &claims()), NO_KEYS, now()));
        assert!(found.contains(expected), "{header}: {found}");
    }
}

#[test]
fn unsigned_and_hmac_tokens_are_rejected() {
    use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};

    let issuer = Issuer::of("RS256");
    let method = method(&config(&issuer, "RS256"));
    let part = |value: &Value| URL_SAFE_NO_PAD.encode(value.to_string());
    for (name, secret) in [("none", None), ("None", None), ("RS256", None), ("HS256", Some(issuer.pem()))] {
        let message = format!("{}.{}", part(&json!({"alg": name})), part(&claims()));
        let signature = secret.map(|secret| {
            let key = hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes());
            URL_SAFE_NO_PAD.encode(hmac::sign(&key, message.as_bytes()))
        });
        let found =
            method.identify(&format!("{message}.{}", signature.unwrap_or_default()), NO_KEYS, now()).unwrap_err();
        let expected = match name {
            "RS256" => LoginError::Signature,
            "HS256" => LoginError::Algorithm(jsonwebtoken::Algorithm::HS256),
            _ => LoginError::Header(format!("JSON error: unknown variant `{name}`")),
        };
        assert_eq!(found, expected);
    }
}

#[test]
fn a_modulus_may_have_leading_zeros() {
    use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};

    let issuer = Issuer::of("RS256");
    let of_key = |jwk: &Value| method(&json!({"JWKS": {"keys": [jwk]}, "BoundAudiences": ["lictor"]}));
    let mut jwk = issuer.jwk("a");
    let modulus = URL_SAFE_NO_PAD.decode(jwk["n"].as_str().unwrap()).unwrap();
    jwk["n"] = URL_SAFE_NO_PAD.encode([&[0], &modulus[..]].concat()).into();
    assert_eq!(reason(of_key(&jwk).identify(&issuer.sign(&claims()), NO_KEYS, now())), "accepted");
    assert_eq!(of_key(&jwk), of_key(&issuer.jwk("a")));
    assert_ne!(of_key(&Issuer::of("ES256").jwk("a")), of_key(&Issuer::of("ES256").jwk("a")));
}

#[test]
fn without_an_audience_a_method_takes_only_what_is_for_no_one_in_particular() {
    let issuer = Issuer::of("EdDSA");
    let mut config = config(&issuer, "EdDSA");
    config.as_object_mut().unwrap().remove("BoundAudiences");
    config.as_object_mut().unwrap().remove("BoundIssuer");
    let method = method(&config);
    for (others, expected) in [
        (json!({"aud": null, "iss": null}), "accepted"),
        (json!({"aud": []}), "accepted"),
        (json!({"aud": "anybody"}), "\"aud\" matches none"),
    ] {
        let found = reason(method.identify(&issuer.sign(&claims_but(&others)), NO_KEYS, now()));
        assert!(found.contains(expected), "{others}: {found}");
    }
}

#[test]
fn methods_that_could_not_work_are_refused() {
    let issuer = Issuer::of("RS256");
    let pem = issuer.pem();
    let jwk = issuer.jwk("a");
    let mut even = jwk.clone();
    even["e"] = "Ag".into();
    let keys: Vec<String> = (0..33).map(|_| pem.clone()).collect();
    for (config, expected) in [
        (json!({"JWTValidationPubKeys": [pem]}), ""),
        (json!({"jwt_validation_pub_keys": [pem], "OIDCDiscoveryURL": ""}), ""),
        (json!({"JWKS": {"keys": [jwk]}}), ""),
        (json!([]), "expected an object"),
        (json!({}), "no key to verify signatures"),
        (json!({"JWKS": {"keys": [{"kty": "oct", "k": "eA"}]}}), "no key to verify signatures"),
        (json!({"JWKS": [jwk]}), "an object with a list"),
        (json!({"JWKS": {"keys": [even]}}), "keys[0]: invalid RSA key"),
        (json!({"JWKS": {"keys": [{"kty": "RSA", "n": "AQAB", "e": "AQAB"}]}}), "2048 to 8192 bits"),
        (json!({"JWKS": {"keys": [{"kty": "RSA", "n": "AQ==", "e": "AQAB"}]}}), "not base64url"),
        (json!({"JWKS": {"keys": [{"kty": "EC", "crv": "P-256", "x": "AQ", "y": "AQ"}]}}), "not an uncompressed point"),
        (json!({"JWKS": {"keys": [{"kty": "OKP", "crv": "Ed25519", "x": "AQ"}]}}), "32 bytes"),
        (json!({"JWTValidationPubKeys": keys}), "more than 32 keys"),
        (json!({"JWTValidationPubKeys": ["x"]}), "JWTValidationPubKeys[0]: not a PUBLIC KEY"),
        (json!({"JWTValidationPubKeys": [include_str!("small_rsa.pub.pem")]}), "2048 to 8192 bits"),
        (json!({"JWTValidationPubKeys": pem}), "expected a list"),
        (json!({"OIDCDiscoveryURL": "https://x.test"}), ""),
        (json!({"JWKSURL": "http://localhost:4646/.well-known/jwks.json"}), ""),
        (json!({"JWKSURL": "x.test/keys"}), "JWKSURL: parse \"x.test/keys\": missing protocol scheme"),
        (json!({"OIDCDiscoveryURL": "ftp://x.test"}), "OIDCDiscoveryURL: parse"),
        (json!({"JWKSURL": "https://x.test", "JWTValidationPubKeys": [pem]}), "more than one source of keys"),
        (json!({"JWKSURL": "https://x.test", "OIDCDiscoveryURL": "https://x.test"}), "more than one source of keys"),
        (json!({"JWKSURL": "https://x.test", "JWKSCACert": "x"}), "JWKSCACert: no CERTIFICATE in PEM"),
        (json!({"JWKSURL": "https://x.test", "JWKSCACert": pem}), "JWKSCACert: no CERTIFICATE in PEM"),
        (json!({"JWTValidationPubKeys": [pem], "JWKSCACert": "x"}), "JWKSCACert has no effect without JWKSURL"),
        (
            json!({"JWTValidationPubKeys": [pem], "JWTSupportedAlgs": ["HS256"]}),
            "unknown algorithm \"HS256\" (supported: RS256",
        ),
        (json!({"JWTValidationPubKeys": [pem], "JWTSupportedAlgs": ["none"]}), "unknown algorithm \"none\""),
        (json!({"JWTValidationPubKeys": [pem], "BoundAudience": ["x"]}), "did you mean \"boundaudiences\"?"),
        (json!({"JWTValidationPubKeys": [pem], "ClaimMappings": {"a": "b c"}}), "invalid name \"b c\""),
        (json!({"JWTValidationPubKeys": [pem], "ClaimMappings": {"a": "x", "b": "x"}}), "two claims are mapped"),
        (json!({"JWTValidationPubKeys": [pem], "ClaimMappings": {"a": 7}}), "a: expected a string"),
        (json!({"JWTValidationPubKeys": [pem], "ClockSkewLeeway": "10"}), "missing unit"),
        (json!({"JWTValidationPubKeys": [pem], "ClockSkewLeeway": true}), "invalid duration"),
    ] {
        let found = Jwt::parse(&config.to_string()).err().map_or_default(|error| error.to_string());
        assert!(found.contains(expected) && expected.is_empty() == found.is_empty(), "{config}: {found}");
    }
}

#[test]
fn malformed_jwt_is_rejected() {
    let issuer = Issuer::of("ES256");
    let method = method(&config(&issuer, "ES256"));
    let good = issuer.sign(&claims());
    let (header, rest) = good.split_once('.').unwrap();
    let deep = "[".repeat(10_000);
    let long = issuer.sign(&claims_but(&json!({"padding": "x".repeat(16 * 1024)})));
    for token in [
        "",
        ".",
        "..",
        "...",
        "a.b",
        "a.b.c",
        "\u{0}.\u{0}.\u{0}",
        "é.é.é",
        header,
        &format!("{header}..{rest}"),
        &format!("{good}."),
        &format!("{good}="),
        &format!(".{rest}"),
        &format!("{header}.{rest}.{rest}"),
        &deep,
        &good.replace('.', " . "),
        &format!(" {good}"),
        &format!("{good}\n"),
    ] {
        let found = method.identify(token, NO_KEYS, now());
        assert!(
            matches!(found, Err(LoginError::Form(_) | LoginError::Header(_) | LoginError::Signature)),
            "{token:?}: {found:?}"
        );
    }
    assert_eq!(method.identify(&long, NO_KEYS, now()), Err(LoginError::Form("longer than 16 KiB")));
    // The signed content may not be a set of claims.
    for claims in [json!([]), json!("x"), json!(7)] {
        assert!(matches!(method.identify(&issuer.sign(&claims), NO_KEYS, now()), Err(LoginError::Form(_))));
    }
}

proptest! {
    #[test]
    fn no_text_panics_or_is_let_in(token in ".{0,200}", header in "[A-Za-z0-9_-]{0,60}", rest in "[A-Za-z0-9_.-]{0,200}") {
        let method = method(&config(&Issuer::of("RS256"), "RS256"));
        for token in [token, format!("{header}.{rest}")] {
            prop_assert!(method.identify(&token, NO_KEYS, now()).is_err());
        }
    }

    #[test]
    fn no_signed_claims_panic(name in "exp|nbf|iat|aud|iss|sub|groups|deep", number in any::<f64>(), text in ".{0,20}") {
        let issuer = Issuer::of("EdDSA");
        let method = method(&config(&issuer, "EdDSA"));
        for value in [json!(number), json!(text), json!([number, text]), json!({"x/y": {"n": text}}), json!(i64::MIN), json!(u64::MAX)] {
            let _ = method.identify(&issuer.sign(&claims_but(&json!({&name: value}))), NO_KEYS, now());
        }
    }

    #[test]
    fn changed_byte_is_detected(at in any::<prop::sample::Index>(), letter in "[A-Za-z0-9_.-]") {
        let issuer = Issuer::of("EdDSA");
        let method = method(&config(&issuer, "EdDSA"));
        let good = issuer.sign(&claims());
        let at = at.index(good.len());
        let changed = format!("{}{letter}{}", &good[..at], &good[at + 1..]);
        prop_assert_eq!(method.identify(&changed, NO_KEYS, now()).is_ok(), changed == good);
    }

    #[test]
    fn no_bytes_panic_as_a_key(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        let _ = super::key::Key::of_der(&bytes);
    }
}
