//! A mock server with the responses of the Compute Engine API, Google's token service and the metadata service.

use std::fs;

use aws_lc_rs::{
    rsa::KeyPair,
    signature::{KeyPair as _, RSA_PKCS1_2048_8192_SHA256, UnparsedPublicKey},
};
use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use rustls::pki_types::{PrivatePkcs8KeyDer, pem::PemObject};
use serde_json::{Value, json};

use crate::mock::{Mock, ok, source};

/// Created for this test.
const KEY: &str = include_str!("test-key.pem");

fn instance(ip: &str, tags: &[&str]) -> Value {
    json!({
        "kind": "compute#instance",
        "status": "RUNNING",
        "labels": {"role": "server"},
        "tags": {"items": tags, "fingerprint": "x="},
        "networkInterfaces": [{"networkIP": ip, "name": "nic0"}, {"networkIP": "10.9.0.1"}],
    })
}

fn list(items: &Value, next: &str) -> Value {
    json!({"kind": "compute#instanceAggregatedList", "items": items, "nextPageToken": next})
}

#[tokio::test]
async fn instances_of_all_pages_and_matching_zones() {
    let empty = json!({"warning": {"code": "NO_RESULTS_ON_PAGE", "message": "There are no results"}});
    let first = json!({
        "zones/us-east1-b": {"instances": [instance("10.0.0.1", &["lictor"]), instance("10.0.0.2", &["not-lictor"])]},
        "zones/us-west1-a": {"instances": [instance("10.0.0.3", &["lictor"])]},
        "zones/us-east1-c": empty,
    });
    let second = json!({"zones/us-east1-d": {"instances": [instance("10.0.0.4", &["web", "lictor"]), {}]}});
    let mock = Mock::start(move |request| match request.line.as_str() {
        "GET /computeMetadata/v1/project/project-id" if request.header("metadata-flavor") == "Google" => {
            ok("my-project")
        }
        "GET /computeMetadata/v1/instance/service-accounts/default/token" => {
            ok(json!({"access_token": "5ecre7", "expires_in": 3599, "token_type": "Bearer"}))
        }
        _ if request.header("authorization") != "Bearer 5ecre7" => (401, Vec::new(), String::new()),
        line if line.ends_with("&pageToken=a%2Fb") => ok(list(&second, "")),
        _ => ok(list(&first, "a/b")),
    });
    let mock = mock.await;
    let found = mock.addresses("provider=gce tag_value=lictor zone_pattern=us-east1-[a-z]", &[]).await;
    assert_eq!(found.unwrap(), ["10.0.0.1", "10.0.0.4"]);
    let target =
        "GET /compute/v1/projects/my-project/aggregated/instances?returnPartialSuccess=true&maxResults=500&filter=";
    assert_eq!(mock.lines()[2], target);

    let entry = "provider=gce tag_value=lictor label_key=role label_value=server project_name=p";
    assert_eq!(mock.addresses(entry, &[]).await.unwrap(), ["10.0.0.1", "10.0.0.3", "10.0.0.4"]);
    assert!(mock.lines().pop().unwrap().contains("filter=%28labels.role%3D%22server%22%29"));
}

#[tokio::test]
async fn throttled_requests_are_repeated_and_refusals_reported() {
    let error = |code: u16, message: &str, reason: &str| {
        let errors = [json!({"message": message, "domain": "usageLimits", "reason": reason})];
        (code, Vec::new(), json!({"error": {"code": code, "message": message, "errors": errors}}).to_string())
    };
    let token = ok(json!({"access_token": "5ecre7"}));
    let throttled = error(403, "Rate Limit Exceeded", "rateLimitExceeded");
    let found = ok(list(&json!({"zones/a": {"instances": [instance("10.0.0.1", &["a"])]}}), ""));
    let mock = Mock::in_order(vec![token.clone(), throttled, found]).await;
    let entry = "provider=gce project_name=p tag_value=a";
    assert_eq!(mock.addresses(entry, &[]).await.unwrap(), ["10.0.0.1"]);

    let refused = error(403, "Required 'compute.instances.list' permission for 'projects/p'", "forbidden");
    let mock = Mock::in_order(vec![token, refused]).await;
    let error = mock.addresses(entry, &[]).await.unwrap_err().to_string();
    assert!(error.ends_with("403: Required 'compute.instances.list' permission for 'projects/p'"), "{error}");
}

#[tokio::test]
async fn tokens_for_credentials_files() {
    let mock = Mock::start(|request| match request.line.as_str() {
        "POST /token" | "POST /" => ok(json!({"access_token": "5ecre7", "expires_in": 3600})),
        _ if request.header("authorization") == "Bearer 5ecre7" => ok(list(&json!({}), "")),
        _ => (401, Vec::new(), String::new()),
    });
    let mock = mock.await;
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("credentials.json");
    let write = |content: Value| fs::write(&path, content.to_string()).unwrap();
    let entry = format!("provider=gce project_name=p tag_value=a credentials_file={}", path.display());

    let url = format!("{}/token", mock.url());
    write(json!({
        "type": "service_account", "project_id": "p", "private_key_id": "k1", "private_key": KEY,
        "client_email": "lictor@p.iam.gserviceaccount.com", "token_uri": url,
    }));
    mock.addresses(&entry, &[]).await.unwrap();
    let body = mock.received()[0].body.clone();
    let grant = "grant_type=urn:ietf:params:oauth:grant-type:jwt-bearer&assertion=";
    let assertion = body.strip_prefix(grant).unwrap();
    let (text, signature) = assertion.rsplit_once('.').unwrap();
    let decode = |part: &str| BASE64_URL_SAFE_NO_PAD.decode(part).unwrap();
    let claims: Value = serde_json::from_slice(&decode(text.split_once('.').unwrap().1)).unwrap();
    assert_eq!((&claims["aud"], &claims["iss"]), (&json!(url), &json!("lictor@p.iam.gserviceaccount.com")));
    let key = PrivatePkcs8KeyDer::from_pem_slice(KEY.as_bytes()).unwrap();
    let key = KeyPair::from_pkcs8(key.secret_pkcs8_der()).unwrap();
    let public = UnparsedPublicKey::new(&RSA_PKCS1_2048_8192_SHA256, key.public_key().as_ref());
    public.verify(text.as_bytes(), &decode(signature)).unwrap();

    write(json!({"type": "authorized_user", "client_id": "i", "client_secret": "s", "refresh_token": "1//t"}));
    mock.addresses(&entry, &[]).await.unwrap();
    let request = &mock.received()[2];
    assert_eq!(request.body, "grant_type=refresh_token&client_id=i&client_secret=s&refresh_token=1%2F%2Ft");

    write(json!({"type": "external_account"}));
    let error = source(&entry, &[]).addresses(&mock.client()).await.unwrap_err().to_string();
    assert!(error.contains("credentials.json: unusable credentials: unknown variant `external_account`"), "{error}");
}
