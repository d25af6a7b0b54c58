//! The configuration for Kubernetes, and the responses of its API server as in the API reference.

use lictor_registry::{
    model::{Bind, BindingRule, Grants, ServiceIdentity},
    state::State,
};

use super::*;

fn config_of(host: &str) -> Value {
    json!({"Host": host, "ServiceAccountJWT": Issuer::of("ES256").sign(&claims())})
}

fn review(status: &Value) -> Vec<u8> {
    json!({"kind": "TokenReview", "apiVersion": "authentication.k8s.io/v1", "status": status}).to_string().into_bytes()
}

fn account() -> ServiceAccount {
    ServiceAccount { namespace: "shop".into(), name: "web".into(), uid: "7-8".into() }
}

#[test]
fn the_host_may_be_a_name_or_a_url() {
    for (host, expected) in [
        ("10.0.0.1", "https://10.0.0.1/"),
        ("api.test:6443", "https://api.test:6443/"),
        ("https://api.test:6443", "https://api.test:6443/"),
        ("https://api.test/clusters/a/", "https://api.test/clusters/a/"),
    ] {
        let method = Kubernetes::parse(&config_of(host).to_string()).unwrap();
        assert_eq!(method.api().url.to_string(), expected);
        assert!(!format!("{method:?}").contains(method.own_token().expose()));
    }
    for (key, value, expected) in [
        ("Host", "", "Host is missing"),
        ("Host", "ftp://x", "Host: parse"),
        ("CACert", "x", "CACert: no CERTIFICATE"),
        ("ServiceAccountJWT", "", "ServiceAccountJWT is missing or not a JWT"),
        ("ServiceAccountJWT", "x", "ServiceAccountJWT is missing or not a JWT"),
        ("ServiceAccountJWT", "e30.e30.eA\n", "ServiceAccountJWT is missing or not a JWT"),
        ("Hosts", "x", "did you mean \"host\""),
    ] {
        let mut config = config_of("x");
        config[key] = value.into();
        let found = Method::parse(KUBERNETES, &config.to_string()).unwrap_err().to_string();
        assert!(found.contains(expected), "{key}: {found}");
    }
}

#[test]
fn a_review_names_the_service_account() {
    let user = |name: &str| json!({"username": name, "uid": "7-8", "groups": ["system:serviceaccounts"]});
    let good = user("system:serviceaccount:shop:web");
    for (status, expected) in [
        (json!({"authenticated": true, "user": good}), ""),
        (json!({"authenticated": false, "user": good}), "not authenticated"),
        (json!({"user": good}), "not authenticated"),
        (json!({"authenticated": true, "error": "token has expired", "user": good}), "token has expired"),
        (json!({"authenticated": true, "user": user("admin")}), "not a service account"),
        (json!({"authenticated": true, "user": user("system:serviceaccount:shop")}), "not a service account"),
        (json!({"authenticated": true, "user": user("system:serviceaccount:shop:a/b")}), "not a service account"),
        (json!({"authenticated": true, "user": user("system:serviceaccount:..:a")}), "not a service account"),
        (json!({"authenticated": true, "user": user("system:serviceaccount:a:b:c")}), "not a service account"),
    ] {
        match ServiceAccount::reviewed(&review(&status)) {
            Ok(found) => assert!(expected.is_empty() && found == account(), "{status}"),
            Err(found) => assert!(!expected.is_empty() && found.to_string().contains(expected), "{status}: {found}"),
        }
    }
    assert!(ServiceAccount::reviewed(b"<html>").is_err());
    assert!(matches!(Kubernetes::review("x"), Err(LoginError::Form(_))));
    // The API server may know more algorithms.
    assert!(Kubernetes::review(&Issuer::of("ES256").sign_with(&json!({"alg": "ES512"}), &claims())).is_ok());
    assert_eq!(account().path(), "api/v1/namespaces/shop/serviceaccounts/web");
    let annotated = json!({"metadata": {"annotations": {"consul.hashicorp.com/service-name": "shop-web"}}});
    assert_eq!(account().renamed(annotated.to_string().as_bytes()).name, "shop-web");
    assert_eq!(account().renamed(br#"{"metadata": {}}"#), account());
}

#[test]
fn binding_rules_use_the_fields_of_the_account() {
    let method = Method::parse(KUBERNETES, &config_of("x").to_string()).unwrap();
    let rule = |selector: &str, name: &str| BindingRule {
        bind: Bind::Service,
        bind_name: name.into(),
        selector: selector.into(),
        ..BindingRule::default()
    };
    let identity = Identity::ServiceAccount(account());
    for (selector, name, expected) in [
        ("", "${serviceaccount.name}-${serviceaccount.namespace}", Ok("web-shop")),
        ("serviceaccount.namespace==shop and serviceaccount.name!=db", "web", Ok("web")),
        ("serviceaccount.uid matches \"^7\"", "web", Ok("web")),
        ("serviceaccount.namespace==default", "web", Err("no binding rule")),
    ] {
        let rule = rule(selector, name);
        assert_eq!(check_rule(&rule, &method), Ok(()), "{selector}");
        let found = grants(&identity, [&rule].into_iter(), &State::default(), "dc1");
        let service = |name: &str| ServiceIdentity { service: name.into(), datacenters: Vec::new() };
        match expected {
            Ok(name) => assert_eq!(found, Ok(Grants { services: vec![service(name)], ..Grants::default() })),
            Err(expected) => assert!(found.unwrap_err().to_string().contains(expected), "{selector}"),
        }
    }
    for (selector, name, expected) in [
        ("value.name==x", "web", "Selector"),
        ("serviceaccount.other==x", "web", "Selector"),
        ("", "${value.name}", "use serviceaccount.namespace"),
    ] {
        let found = check_rule(&rule(selector, name), &method).unwrap_err().to_string();
        assert!(found.contains(expected), "{selector} {name}: {found}");
    }
}
