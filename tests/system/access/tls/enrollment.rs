//! Certificates and settings that servers issue to sidecars: who gets them, and their renewal under load.

use std::{
    fs,
    path::Path,
    sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    thread,
};

use lictor_tests::{agent::Agent, ports, stop::Stop, wait};
use rustix::process::Signal;
use serde_json::{Value, json};

use super::{LIMIT, authority::Authority, call::Caller};
use crate::access::jwt::{jwt, key, pem};

/// A server that verifies its clients, with `settings`. If they enable access control, its first token must be `root`.
pub(super) fn server(authority: &Authority, settings: &Value) -> Agent {
    let server = Agent::server("server-1", 1).with_config_directory();
    authority.issue(&["-server"]).put_into(server.directory());
    let own = |name: &str| server.directory().join(name);
    let tls = json!({"tls": {
        "defaults": {"ca_file": authority.ca(), "cert_file": own("own.pem"), "key_file": own("own-key.pem")},
        "internal_rpc": {"verify_incoming": true, "verify_outgoing": true, "verify_server_hostname": true},
    }});
    server.write_file("tls.json", &tls.to_string());
    server.write_file("settings.json", &settings.to_string());
    server.with_token("root").started()
}

/// A sidecar without its own certificate, with gRPC over TLS on the returned port.
pub(super) fn sidecar(name: &str, server: &Agent, settings: &Value) -> (Agent, u16) {
    let make = if name.ends_with('2') { Agent::slim_sidecar } else { Agent::sidecar };
    let sidecar = make(name).with_config_directory();
    let grpc = ports::free();
    let sidecar = sidecar.with_server_port(server.ports.server);
    sidecar.write_file("ports.json", &json!({"ports": {"grpc_tls": grpc}}).to_string());
    sidecar.write_file("settings.json", &settings.to_string());
    (sidecar, grpc)
}

/// The CA that has issued the certificate of a sidecar.
fn issuer(sidecar: &Agent, file: &Path) {
    let stored = fs::read_to_string(sidecar.data_directory().join("enrollment.json")).unwrap();
    let stored: Value = serde_json::from_str(&stored).unwrap();
    let pem =
        format!("-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n", stored["authority"].as_str().unwrap());
    fs::write(file, pem).unwrap();
}

pub(super) fn wait_until_passing(agent: &Agent, node: &str) {
    wait::until(&format!("{node} is passing"), LIMIT, || {
        let status = agent.check_status(node, "serfHealth")?;
        wait::ensure(status.as_deref() == Some("passing"), || format!("{status:?}"))
    });
}

#[test]
fn servers_renew_the_certificates_of_sidecars_under_load() {
    let authority = Authority::new();
    let server = server(&authority, &json!({"auto_encrypt": {"allow_tls": true}}));
    let request = json!({"ca_file": authority.ca(), "verify_outgoing": true, "verify_server_hostname": true,
        "auto_encrypt": {"tls": true, "dns_san": ["host-a.example"]}});
    let sidecars = ["sidecar-1", "sidecar-2"].map(|name| {
        let (sidecar, grpc) = sidecar(name, &server, &request);
        (sidecar.joining([&server.ports]).started(), grpc)
    });
    sidecars.iter().for_each(|(sidecar, _)| wait_until_passing(&server, &sidecar.name));

    let caller = Caller::new();
    let ca = authority.path("issuer.pem");
    issuer(&sidecars[0].0, &ca);
    let shown = |grpc| caller.connect(grpc, &ca, None, "host-a.example").unwrap().certificate;
    let before = sidecars.each_ref().map(|(_, grpc)| shown(*grpc));
    let done = AtomicBool::new(false);
    let writes = AtomicUsize::new(0);
    thread::scope(|scope| {
        let _stop = Stop(&done);
        for (sidecar, _) in &sidecars {
            let done = &done;
            let writes = &writes;
            let client = sidecar.http();
            scope.spawn(move || {
                while !done.load(Relaxed) {
                    let answer = client.send("PUT", "/v1/kv/traffic", &[], b"x").unwrap();
                    assert_eq!(answer.text(), "true", "a write while certificates are renewed");
                    writes.fetch_add(1, Relaxed);
                }
            });
        }
        for ((sidecar, grpc), before) in sidecars.iter().zip(&before) {
            assert_eq!(sidecar.http().send("PUT", "/v1/agent/reload", &[], b"").unwrap().status, 200);
            wait::until("another certificate", LIMIT, || wait::ensure(shown(*grpc) != *before, || "the same".into()));
        }
        let written = writes.load(Relaxed);
        wait::until("writes continue", LIMIT, || wait::ensure(writes.load(Relaxed) > written + 20, || "no".into()));
    });
}

#[test]
fn a_sidecar_with_its_certificate_starts_without_servers() {
    let authority = Authority::new();
    let mut server = server(&authority, &json!({"auto_encrypt": {"allow_tls": true}}));
    // Without a CA, the sidecar trusts the first server that it reaches.
    let (sidecar, _) = sidecar("sidecar-1", &server, &json!({"auto_encrypt": {"tls": true}}));
    let mut sidecar = sidecar.joining([&server.ports]).started();
    wait_until_passing(&server, "sidecar-1");
    wait_until_passing(&sidecar, "server-1");
    server.signal(Signal::KILL);
    server.kill();
    sidecar.terminate();
    sidecar.start();
    wait::until("it answers", LIMIT, || sidecar.http().get("/v1/agent/self").map(drop));
    server.start();
    wait_until_passing(&sidecar, "server-1");
}

#[test]
fn only_an_introduced_sidecar_gets_the_keys_of_the_cluster() {
    let authority = Authority::new();
    let issuer = key();
    let settings = json!({
        "encrypt": "pUqJrVyVRj5jsiYEkM/tFQYfWyJIv4s3XkvDwy7Cu5s=",
        "acl": {"enabled": true, "default_policy": "deny", "tokens": {"initial_management": "root"}},
        "auto_config": {"authorization": {"enabled": true, "static": {
            "jwt_validation_pub_keys": [pem(&issuer)],
            "bound_issuer": "https://ci.test", "claim_mappings": {"sub": "node"},
            "claim_assertions": ["value.node == \"${node}\""],
        }}},
    });
    let server = server(&authority, &settings);
    let introduced = |name: &str| {
        json!({"ca_file": authority.ca(), "auto_config": {
            "enabled": true, "intro_token": jwt(&issuer, name),
            "server_addresses": [format!("127.0.0.1:{}", server.ports.server)],
        }})
    };
    let (known, _) = sidecar("sidecar-1", &server, &introduced("sidecar-1"));
    let known = known.started_unsettled();
    wait::until("sidecar-1 is passing", LIMIT, || {
        let nodes = server.http().showing(Some("root")).json("/v1/health/node/sidecar-1")?;
        wait::ensure(nodes[0]["Status"] == "passing", || nodes.to_string())
    });
    // The agent may register its services' checks with its own token, but may not read what the policy denies.
    let anonymous = known.http().json("/v1/catalog/nodes").unwrap();
    assert_eq!(anonymous, json!([]));

    let (mut stranger, _) = sidecar("sidecar-2", &server, &introduced("another"));
    stranger.start();
    wait::until("the refusal", LIMIT, || {
        let log = stranger.log();
        wait::ensure(log.contains("the introduction was refused"), || log)
    });
    assert!(server.log().contains("does not hold"), "{}", server.log());
    assert!(!stranger.data_directory().join("enrollment.json").exists());
}
