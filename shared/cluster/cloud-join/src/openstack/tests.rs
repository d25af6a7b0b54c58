//! A mock server with the responses of OpenStack's Identity and Compute APIs and of its metadata service.

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use serde_json::{Value, json};

use crate::mock::{Mock, Received, Scripted, ok, source};

const ENTRY: &str = "provider=os tag_key=role tag_value=server user_name=u password=5ecre7-word";

fn server(fixed: &str, role: &str) -> Value {
    let address = |addr: &str, kind: &str| json!({"addr": addr, "version": 4, "OS-EXT-IPS:type": kind});
    let addresses = json!({"private": [address(fixed, "fixed"), address("192.0.2.1", "floating")]});
    json!({"id": "x", "status": "ACTIVE", "metadata": {"role": role}, "addresses": addresses})
}

/// The response to a request for a token, with the Compute API at the same host.
fn token(request: &Received, token: &str) -> Scripted {
    let endpoint = |interface: &str, region: Option<&str>, path: &str| {
        let url = format!("http://{}{path}", request.header("host"));
        json!({"interface": interface, "region": region, "region_id": region, "url": url})
    };
    let compute = [
        endpoint("internal", Some("RegionOne"), "/internal"),
        endpoint("public", None, "/none"),
        endpoint("public", Some("RegionTwo"), "/two"),
        endpoint("public", Some("RegionOne"), "/compute/v2.1"),
    ];
    let catalog = json!([{"type": "identity", "endpoints": []}, {"type": "compute", "endpoints": compute}]);
    let body = json!({"token": {"methods": ["password"], "catalog": catalog}});
    (201, vec![("x-subject-token", token.into())], body.to_string())
}

#[tokio::test]
async fn servers_of_all_pages() {
    let requests = AtomicU32::new(0);
    let mock = Mock::start(move |request| match request.line.as_str() {
        "GET /openstack/latest/meta_data.json" => ok(json!({"uuid": "x", "project_id": "own"})),
        "POST /identity/v3/auth/tokens" => token(request, "t1"),
        _ if request.header("x-auth-token") != "t1" => (401, Vec::new(), String::new()),
        "GET /compute/v2.1/servers/detail?status=ACTIVE" => {
            // The URL that the API itself sees behind a proxy.
            let href = format!("http://{}/v2.1/servers/detail?status=ACTIVE&marker=x", request.header("host"));
            let servers = [server("10.0.0.1", "server"), server("10.0.0.2", "web")];
            ok(json!({"servers": servers, "servers_links": [{"rel": "next", "href": href}]}))
        }
        "GET /compute/v2.1/servers/detail?status=ACTIVE&marker=x" if requests.fetch_add(1, Relaxed) == 0 => {
            let fault = json!({"overLimit": {"code": 429, "message": "Too many requests.", "retryAfter": "0"}});
            (429, vec![("retry-after", "0".into())], fault.to_string())
        }
        _ => ok(json!({"servers": [server("10.0.0.3", "server")]})),
    });
    let mock = mock.await;
    let found = mock.addresses(&format!("{ENTRY} auth_url={}/identity", mock.url()), &[]).await;
    assert_eq!(found.unwrap(), ["10.0.0.1", "10.0.0.3"]);
    assert_eq!(mock.lines().pop().unwrap(), "GET /compute/v2.1/servers/detail?status=ACTIVE&marker=x");
    let sent: Value = serde_json::from_str(&mock.received()[1].body).unwrap();
    let user = json!({"name": "u", "password": "5ecre7-word", "domain": {"id": "default"}});
    let identity = json!({"methods": ["password"], "password": {"user": user}});
    assert_eq!(sent, json!({"auth": {"identity": identity, "scope": {"project": {"id": "own"}}}}));
}

#[tokio::test]
async fn refusals_are_reported() {
    let message = "Policy doesn't allow os_compute_api:servers:detail to be performed.";
    let mock = Mock::start(move |request| match request.line.as_str() {
        "POST /v3/auth/tokens" => token(request, "t"),
        _ => (403, Vec::new(), json!({"forbidden": {"code": 403, "message": message}}).to_string()),
    });
    let mock = mock.await;
    let error = mock.addresses(&format!("{ENTRY} project_id=p auth_url={}", mock.url()), &[]).await.unwrap_err();
    assert!(error.to_string().ends_with(&format!("403: {message}")), "{error}");
}

#[tokio::test]
async fn tokens_are_replaced_when_they_expire() {
    let tokens = AtomicU32::new(0);
    let refused = |message: &str| (401, Vec::new(), json!({"error": {"code": 401, "message": message}}).to_string());
    let mock = Mock::start(move |request| match request.line.as_str() {
        "POST /v3/auth/tokens" => token(request, &format!("t{}", tokens.fetch_add(1, Relaxed))),
        _ if request.header("x-auth-token") == "t0" => refused("The request you have made requires authentication."),
        _ => ok(json!({"servers": [server("10.0.0.1", "server")]})),
    });
    let mock = mock.await;
    let url = mock.url();
    let variables = [("OS_AUTH_URL", url.as_str()), ("OS_PROJECT_NAME", "p"), ("OS_DOMAIN_NAME", "d")];
    let source = source(ENTRY, &variables);
    let error = source.addresses(&mock.client()).await.unwrap_err().to_string();
    assert!(error.ends_with("401: The request you have made requires authentication."), "{error}");
    assert_eq!(source.addresses(&mock.client()).await.unwrap(), ["10.0.0.1"]);
}
