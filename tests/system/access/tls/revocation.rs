//! Taking trust back: from a host with an issued certificate, and from the disk of a former server.

use std::{
    fs,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread,
};

use aws_lc_rs::signature::Ed25519KeyPair;
use lictor_acl::Credential;
use lictor_proto::client::Client as RpcClient;
use lictor_registry::command::Command;
use lictor_tests::{agent::Agent, stop::Stop, wait};
use rustix::process::Signal;
use serde_json::{Value, json};

use super::{
    LIMIT,
    authority::Authority,
    enrollment::{server, sidecar, wait_until_passing},
};
use crate::access::jwt::{jwt, key, pem};

const ROOT: &str = "root";

fn access_control() -> Value {
    json!({"enabled": true, "default_policy": "deny", "tokens": {"initial_management": ROOT}})
}

fn accepts_introductions(issuer: &Ed25519KeyPair) -> Value {
    json!({"authorization": {"enabled": true, "static": {"jwt_validation_pub_keys": [pem(issuer)]}}})
}

/// Starts a sidecar whose introduction works only this once.
fn introduced(server: &Agent, authority: &Authority, issuer: &Ed25519KeyPair) -> Agent {
    let (host, _) = sidecar("sidecar-1", server, &json!({}));
    let file = host.directory().join("introduction");
    fs::write(&file, jwt(issuer, "sidecar-1")).unwrap();
    let addresses = [server.address(server.ports.server).to_string()];
    let request = json!({"enabled": true, "intro_token_file": file, "server_addresses": addresses});
    host.write_file("settings.json", &json!({"ca_file": authority.ca(), "auto_config": request}).to_string());
    let host = host.with_token(ROOT).started();
    fs::remove_file(file).unwrap();
    wait_until_passing(&host, "sidecar-1");
    host
}

fn issued(host: &Agent, field: &str) -> Value {
    let stored = fs::read(host.data_directory().join("enrollment.json")).unwrap();
    serde_json::from_slice::<Value>(&stored).unwrap()[field].take()
}

fn wait_for_another(host: &Agent, field: &str, before: &Value) {
    let is_new = || wait::ensure(issued(host, field) != *before, || host.log());
    wait::until(&format!("another {field}"), LIMIT, is_new);
}

fn agent_tokens(server: &Agent) -> Vec<Value> {
    let tokens = server.http().json("/v1/acl/tokens").unwrap();
    tokens.as_array().unwrap().iter().filter(|token| token["NodeIdentities"].is_array()).cloned().collect()
}

#[test]
fn a_host_without_its_token_gets_neither_certificates_nor_changes() {
    let authority = Authority::new();
    let issuer = key();
    let settings = json!({"acl": access_control(), "auto_config": accepts_introductions(&issuer)});
    let server = server(&authority, &settings);
    introduced(&server, &authority, &issuer).terminate();
    let mut host = introduced(&server, &authority, &issuer);
    let [token] = &agent_tokens(&server)[..] else { panic!("each introduction creates a token") };
    let first = issued(&host, "certificate");
    host.signal(Signal::HUP);
    wait_for_another(&host, "certificate", &first);

    let path = format!("/v1/acl/token/{}", token["AccessorID"].as_str().unwrap());
    assert_eq!(server.http().send("DELETE", &path, &[], b"").unwrap().status, 200);
    host.wait_for_log("server rejects this node", LIMIT);
    let later = json!({"Node": "n", "Address": "192.0.2.1", "Service": {"Service": "later"}});
    server.http().put("/v1/catalog/register", &later).unwrap();
    let last = issued(&host, "certificate");
    host.signal(Signal::HUP);
    host.wait_for_log("certificate not renewed", LIMIT);
    assert_eq!(issued(&host, "certificate"), last);
    assert_eq!(host.http().json("/v1/catalog/service/later?stale").unwrap(), json!([]));

    fs::write(host.directory().join("introduction"), jwt(&issuer, "sidecar-1")).unwrap();
    host.signal(Signal::HUP);
    wait::until("it is back with a new token", LIMIT, || {
        let found = host.http().json("/v1/catalog/service/later?stale")?;
        wait::ensure(found != json!([]), || host.log())
    });
}

#[test]
fn a_host_that_has_missed_a_new_ca_returns_with_its_token() {
    let authority = Authority::new();
    let issuer = key();
    let settings = json!({"acl": access_control(), "auto_config": accepts_introductions(&issuer)});
    let mut server = server(&authority, &settings);
    let mut host = introduced(&server, &authority, &issuer);
    host.kill();
    assert_eq!(server.http().send("POST", "/v1/operator/rotate-secret", &[], b"").unwrap().status, 200);
    server.kill();
    let _server = server.started();
    let mut host = host.started();
    host.signal(Signal::HUP);
    wait::until("it writes", LIMIT, || host.http().put("/v1/kv/a", &json!(1)));
}

#[test]
fn sidecars_move_to_a_new_ca_without_a_failed_write() {
    let authority = Authority::new();
    let issuer = key();
    // Without access control and without its introduction, the sidecar has nothing to show but its certificate.
    let mut server = server(&authority, &json!({"auto_config": accepts_introductions(&issuer)}));
    let host = introduced(&server, &authority, &issuer);
    let before = issued(&host, "authority");
    let done = AtomicBool::new(false);
    let write = |client: &lictor_tests::http::Client| client.put("/v1/kv/traffic", &json!(1));
    thread::scope(|scope| {
        let _stop = Stop(&done);
        let done = &done;
        let client = host.http();
        scope.spawn(move || {
            while !done.load(Relaxed) {
                write(&client).unwrap();
            }
        });
        let output = host.command(&["operator", "rotate-secret"]);
        assert!(output.status.success(), "{output:?}");
        wait_for_another(&host, "authority", &before);
    });
    // A restart ends the trust in the former CA, and its connections.
    server.kill();
    let _server = server.started();
    wait::until("the sidecar writes again", LIMIT, || write(&host.http()));
}

/// The servers' secret in the files of a server: two UUIDs without a separator.
fn secret_on_disk(server: &Agent) -> String {
    let is_secret = |text: &[u8]| text.chunks(36).all(|half| uuid::Uuid::try_parse_ascii(half).is_ok());
    let mut remaining = vec![server.data_directory()];
    while let Some(path) = remaining.pop() {
        if path.is_dir() {
            remaining.extend(fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path()));
        } else if let Some(found) = fs::read(path).unwrap().windows(72).find(|text| text[8] == b'-' && is_secret(text))
        {
            return String::from_utf8(found.to_vec()).unwrap();
        }
    }
    panic!("no secret on the disk");
}

#[test]
fn a_former_secret_of_the_servers_writes_nothing() {
    let server = Agent::server("server-1", 1).with_config_directory().with_token(ROOT);
    server.write_file("acl.json", &json!({"acl": access_control()}).to_string());
    let mut server = server.started();
    wait::until("the management token works", LIMIT, || server.http().json("/v1/acl/token/self"));
    let secret = Credential::new(&secret_on_disk(&server));
    let address = server.address(server.ports.server).to_string();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let command = Command::UpdateCoordinates(Vec::new());
    let write = || runtime.block_on(async { RpcClient::new().write(&address, &command, &secret).await });
    write().unwrap();
    let rotate =
        |token| server.http().showing(token).send("POST", "/v1/operator/rotate-secret", &[], b"").unwrap().status;
    assert_eq!([rotate(None), rotate(Some(ROOT))], [403, 200]);
    assert_eq!(write().unwrap_err().to_string(), "ACL not found");
    server.kill();
    server.start();
    wait::until("the server leads again", LIMIT, || server.http().put("/v1/kv/a", &json!(1)));
    assert_eq!(write().unwrap_err().to_string(), "ACL not found");
}

#[test]
fn servers_without_a_secret_say_so() {
    let server = Agent::server("server-1", 1).started();
    wait_until_passing(&server, "server-1");
    let output = server.command(&["operator", "rotate-secret"]);
    assert!(
        !output.status.success() && String::from_utf8_lossy(&output.stderr).contains("have no secret"),
        "{output:?}"
    );
}
