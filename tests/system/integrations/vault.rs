//! Two Vault servers with Consul's storage change over from Consul to Lictor, as described in
//! `docs/src/guides/moving-from-consul.md`. Never are both active, and the new active one has all secrets.
//! Its secrets engine revokes leases.

use std::{
    fs,
    path::Path,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread,
    time::{Duration, Instant},
};

use lictor_tests::{
    agent::Agent, child, http::Client, installed, mirror::Mirrored, ports, process::Process, stop::Stop, tier, wait,
};
use rustix::process::Signal;
use serde_json::{Value, json};

const ADVICE: &str = "conda-forge: micromamba create -p DIRECTORY -c conda-forge vault";
/// Longest time until a server is ready or has stopped, on a busy machine.
const LIMIT: Duration = Duration::from_secs(120);
/// The status of `/v1/sys/health` on the active server.
const ACTIVE: u16 = 200;
/// The status on the other one.
const STANDBY: u16 = 429;

/// A Vault server.
struct Vault {
    http: Client,
    process: Process,
}

impl Vault {
    fn start(program: &Path, name: &str, host: &Agent) -> Self {
        let http = ports::free();
        let cluster = ports::free();
        let configuration = json!({
            "storage": {"consul": {"address": host.address(host.ports.http).to_string()}},
            "listener": {"tcp": {
                "address": format!("127.0.0.1:{http}"),
                "cluster_address": format!("127.0.0.1:{cluster}"),
                "tls_disable": true,
            }},
            "api_addr": format!("http://127.0.0.1:{http}"),
            "cluster_addr": format!("https://127.0.0.1:{cluster}"),
            "disable_mlock": true,
        });
        let file = host.directory().join("vault.json");
        fs::write(&file, configuration.to_string()).unwrap();
        let mut command = child::command(program);
        command.arg("server").arg(format!("-config={}", file.display()));
        let vault = Self { http: Client::new(http), process: Process::start(name, host.directory(), &mut command) };
        wait::until(&format!("{name} responds"), LIMIT, || vault.http.json("/v1/sys/seal-status"));
        vault
    }

    /// Sends a request that must succeed.
    fn send(&self, method: &str, path: &str, token: &str, body: &Value) -> Value {
        let client = self.http.with_time_out(LIMIT);
        let answer = client.send(method, path, &[("X-Vault-Token", token)], body.to_string().as_bytes()).unwrap();
        assert!([200, 204].contains(&answer.status), "{method} {path}: {} {}", answer.status, answer.text());
        serde_json::from_slice(&answer.body).unwrap_or_default()
    }

    fn wait_for_health(&self, expected: u16) {
        wait::until(&format!("a health of {expected}"), LIMIT, || {
            let answer = self.http.get("/v1/sys/health")?;
            wait::ensure(answer.status == expected, || format!("{} {}", answer.status, answer.text()))
        });
    }
}

/// Checks until `stop` is set that at most one server is active.
fn watch(servers: [Client; 2], stop: &AtomicBool) {
    let is_active = |server: &Client| server.get("/v1/sys/health").is_ok_and(|answer| answer.status == ACTIVE);
    let [first, second] = &servers;
    while !stop.load(Relaxed) {
        assert!(!(is_active(first) && is_active(second) && is_active(first)), "two servers are active");
        thread::sleep(Duration::from_millis(20));
    }
}

#[tier(programs)]
#[test]
fn vault_never_has_two_active_servers() {
    let Some(program) = installed::find_or("vault", ADVICE) else { return };
    let mut mirrored = Mirrored::start();
    let mut hosts = [mirrored.host("host-1"), mirrored.host("host-2")];
    let mut first = Vault::start(&program, "vault-1", &hosts[0]);
    let keys = first.send("PUT", "/v1/sys/init", "", &json!({"secret_shares": 1, "secret_threshold": 1}));
    let key = json!({"key": keys["keys"][0]});
    let token = keys["root_token"].as_str().unwrap();
    first.send("PUT", "/v1/sys/unseal", "", &key);
    first.wait_for_health(ACTIVE);
    first.send("PUT", "/v1/sys/mounts/secret", token, &json!({"type": "kv"}));
    let second = Vault::start(&program, "vault-2", &hosts[1]);
    second.send("PUT", "/v1/sys/unseal", "", &key);
    second.wait_for_health(STANDBY);
    mirrored.mirror(&["-both"]);

    let stop = AtomicBool::new(false);
    let servers = [first.http, second.http];
    thread::scope(|scope| {
        let running = Stop(&stop);
        let watched = scope.spawn(|| watch(servers, &stop));
        mirrored.change_over(&mut hosts[1]);
        second.wait_for_health(STANDBY);
        first.send("PUT", "/v1/secret/a", token, &json!({"value": "1"}));

        let moved = scope.spawn(|| mirrored.command(&["move-locks", "vault/", "-timeout=2m"]));
        let begun = Instant::now();
        first.process.signal(Signal::TERM);
        first.process.wait(LIMIT);
        second.wait_for_health(ACTIVE);
        eprintln!("the standby is active {:?} after the order to stop", begun.elapsed());
        let output = moved.join().unwrap();
        assert!(output.status.success(), "{output:?}");
        assert_eq!(second.send("GET", "/v1/secret/a", token, &Value::Null)["data"]["value"], "1");

        mirrored.change_over(&mut hosts[0]);
        let first = Vault::start(&program, "vault-1", &hosts[0]);
        first.send("PUT", "/v1/sys/unseal", "", &key);
        first.wait_for_health(STANDBY);
        second.wait_for_health(ACTIVE);
        drop(running);
        watched.join().unwrap();
    });
}

#[tier(programs)]
#[test]
fn vault_revokes_a_lease_whose_token_was_deleted_by_hand() {
    const MANAGEMENT: &str = "5ca1ab1e-0000-4000-8000-000000000001";
    let Some(program) = installed::find_or("vault", ADVICE) else { return };
    let acl = format!(r#"-hcl=acl {{ enabled = true tokens {{ initial_management = "{MANAGEMENT}" }} }}"#);
    let host = Agent::dev("server").argument(acl).with_token(MANAGEMENT).started();
    let vault = Vault::start(&program, "vault", &host);
    let keys = vault.send("PUT", "/v1/sys/init", "", &json!({"secret_shares": 1, "secret_threshold": 1}));
    let root = keys["root_token"].as_str().unwrap();
    vault.send("PUT", "/v1/sys/unseal", "", &json!({"key": keys["keys"][0]}));
    vault.wait_for_health(ACTIVE);

    let access = json!({"address": host.address(host.ports.http).to_string(), "token": MANAGEMENT});
    vault.send("PUT", "/v1/sys/mounts/consul", root, &json!({"type": "consul"}));
    vault.send("PUT", "/v1/consul/config/access", root, &access);
    vault.send("PUT", "/v1/consul/roles/web", root, &json!({"service_identities": ["web"]}));
    let lease = vault.send("GET", "/v1/consul/creds/web", root, &Value::Null);

    let accessor = lease["data"]["accessor"].as_str().unwrap();
    host.http().require("DELETE", &format!("/v1/acl/token/{accessor}"), b"").unwrap();
    vault.send("PUT", "/v1/sys/leases/revoke", root, &json!({"lease_id": lease["lease_id"], "sync": true}));
}
