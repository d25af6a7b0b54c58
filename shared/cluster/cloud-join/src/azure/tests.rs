//! A mock server with the responses of the Azure Resource Manager, the identity platform and the metadata service.

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use serde_json::{Value, json};

use crate::mock::{Mock, Received, Scripted, ok, source};

const APPLICATION: &str = "tenant_id=t client_id=c secret_access_key='5ecre7+key=='";
const EXPIRED: &str = "The access token expiry UTC time '10/23/2019 3:54:29 PM' is earlier than current UTC time \
    '10/23/2019 3:54:44 PM'.";

fn interface(ip: &str, tag: &str) -> Value {
    let configuration = json!({"name": "ipconfig1", "properties": {"privateIPAddress": ip, "primary": true}});
    json!({"name": "nic", "tags": {"role": tag}, "properties": {"ipConfigurations": [configuration]}})
}

fn token(token: &str) -> Scripted {
    ok(json!({"token_type": "Bearer", "expires_in": 3599, "access_token": token}))
}

fn refusal(status: u16, code: &str, message: &str) -> Scripted {
    (status, Vec::new(), json!({"error": {"code": code, "message": message}}).to_string())
}

#[tokio::test]
async fn interfaces_with_a_tag_of_all_pages() {
    let requests = AtomicU32::new(0);
    let answer = move |request: &Received| match request.line.as_str() {
        "POST /t/oauth2/v2.0/token" => token("token"),
        _ if request.header("authorization") != "Bearer token" => refusal(401, "AuthenticationFailed", "no token"),
        line if line.ends_with("&$skiptoken=2") => match requests.fetch_add(1, Relaxed) {
            0 => (429, vec![("retry-after", "0".into())], String::new()),
            _ => ok(json!({"value": [interface("10.0.0.3", "server")]})),
        },
        _ => {
            let next = format!("http://{}/subscriptions/s/x?api-version=1&$skiptoken=2", request.header("host"));
            let interfaces = [interface("10.0.0.1", "server"), interface("10.0.0.2", "web"), json!({"name": "x"})];
            ok(json!({"value": interfaces, "nextLink": next}))
        }
    };
    let mock = Mock::start(answer).await;
    let entry = format!("provider=azure subscription_id=s tag_name=role tag_value=server {APPLICATION}");
    assert_eq!(mock.addresses(&entry, &[]).await.unwrap(), ["10.0.0.1", "10.0.0.3"]);
    let received = mock.received();
    assert_eq!(
        received[0].body,
        "grant_type=client_credentials&client_id=c&client_secret=5ecre7%2Bkey%3D%3D&\
        scope=https:%2F%2Fmanagement.azure.com%2F.default"
    );
    let first = "GET /subscriptions/s/providers/Microsoft.Network/networkInterfaces?api-version=2023-09-01";
    assert_eq!(received[1].line, first);
}

#[tokio::test]
async fn scale_set_with_a_managed_identity_whose_token_expires() {
    let tokens = AtomicU32::new(0);
    let mock = Mock::start(move |request| match request.line.split('?').next().unwrap() {
        "GET /metadata/identity/oauth2/token" if request.header("metadata") == "true" => {
            token(&format!("token-{}", tokens.fetch_add(1, Relaxed)))
        }
        _ if request.header("authorization") == "Bearer token-0" => refusal(401, "ExpiredAuthenticationToken", EXPIRED),
        _ => ok(json!({"value": [interface("10.0.0.1", "")]})),
    });
    let variables = [("ARM_SUBSCRIPTION_ID", "s")];
    let mock = mock.await;
    let source = source("provider=azure resource_group=g vm_scale_set=v", &variables);
    let error = source.addresses(&mock.client()).await.unwrap_err().to_string();
    assert!(error.ends_with(&format!("401: {EXPIRED}")), "{error}");
    assert_eq!(source.addresses(&mock.client()).await.unwrap(), ["10.0.0.1"]);
    let path = "resourceGroups/g/providers/Microsoft.Compute/virtualMachineScaleSets/v/networkInterfaces";
    assert_eq!(mock.lines()[1], format!("GET /subscriptions/s/{path}?api-version=2018-10-01"));
}

#[tokio::test]
async fn errors_are_the_same_each_time_and_contain_no_credentials() {
    let count = AtomicU32::new(0);
    let mock = Mock::start(move |_| {
        let description = format!(
            "AADSTS7000215: Invalid client secret 5ecre7+key== provided. Trace ID: {} Correlation ID: x",
            count.fetch_add(1, Relaxed)
        );
        (401, Vec::new(), json!({"error": "invalid_client", "error_description": description}).to_string())
    });
    let mock = mock.await;
    let entry = format!("provider=azure subscription_id=s tag_name=a tag_value=b {APPLICATION}");
    let error = mock.addresses(&entry, &[]).await.unwrap_err();
    assert!(error.to_string().ends_with("401: AADSTS7000215: Invalid client secret *** provided."), "{error}");
    assert_eq!(mock.addresses(&entry, &[]).await.unwrap_err(), error);
}

#[tokio::test]
async fn tokens_are_not_sent_to_other_hosts() {
    let mock = Mock::start(|request| match request.header("authorization") {
        "" => token("t"),
        _ => {
            // Another name of the same server.
            let next = format!("http://{}/next", request.header("host").replace("127.0.0.1", "localhost"));
            ok(json!({"value": [], "nextLink": next}))
        }
    });
    let mock = mock.await;
    let entry = format!("provider=azure subscription_id=s tag_name=a tag_value=b {APPLICATION}");
    let error = mock.addresses(&entry, &[]).await.unwrap_err().to_string();
    assert_eq!((error.as_str(), mock.lines().len()), ("the next page is on another host", 2));
}
