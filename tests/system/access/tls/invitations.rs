//! `lictor init` and invitations: who may join, and what a host needs afterwards.

use std::{fs, os::unix::fs::PermissionsExt, path::Path, process::Output};

use lictor_tests::{
    agent::{Agent, texts},
    binary, child,
    command::succeeded,
    ports, wait,
};
use serde_json::Value;

use super::{LIMIT, enrollment::wait_until_passing};

fn init(directory: &Path) -> Output {
    let mut command = child::command(binary::path("lictor"));
    command.args(["init", "-servers=127.0.0.1", "-datacenter=Home", "-out"]).arg(directory).output().unwrap()
}

/// A server of `init`, whose folder was moved.
struct Server {
    agent: Agent,
    token: &'static str,
}

impl Server {
    fn start() -> Self {
        let agent = Agent::server("server-1", 1);
        let written = agent.directory().join("it's new");
        let moved = agent.directory().join("moved");
        assert!(init(&written).status.success());
        let environment = fs::read_to_string(written.join("admin.env")).unwrap();
        let again = init(&written);
        assert!(!again.status.success() && String::from_utf8_lossy(&again.stderr).contains("already exists"));
        assert_eq!(fs::read_to_string(written.join("admin.env")).unwrap(), environment);
        for entry in fs::read_dir(&written).unwrap().chain(fs::read_dir(written.join("127.0.0.1")).unwrap()) {
            let entry = entry.unwrap();
            assert_eq!(entry.metadata().unwrap().permissions().mode() & 0o077, 0, "{entry:?}");
        }
        let script = r#". "$0" && test -f "$CONSUL_CACERT" && printf %s "$CONSUL_HTTP_TOKEN""#;
        let read = child::command("sh").args(["-c", script]).arg(written.join("admin.env")).output().unwrap();
        let token: &'static str = String::from_utf8(read.stdout).unwrap().leak();
        fs::rename(written.join("127.0.0.1"), &moved).unwrap();
        // The test's server must not look for members at the usual port.
        let file = moved.join("server.hcl");
        fs::write(&file, fs::read_to_string(&file).unwrap().replace("\"127.0.0.1:8301\"", "")).unwrap();
        Self { agent: with_files_of(agent, &moved, token).started(), token }
    }

    fn run(&self, command: &str) -> Result<String, String> {
        let token = format!("-token={}", self.token);
        let output = self.agent.command(&command.split(' ').chain([token.as_str()]).collect::<Vec<_>>());
        let text = |bytes| String::from_utf8(bytes).unwrap();
        if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
    }

    /// The ID and the text of a new invitation.
    fn invite(&self, flags: &str) -> (String, String) {
        let json = wait::until("an invitation", LIMIT, || self.run(format!("invite -format=json {flags}").trim()));
        let created: Value = serde_json::from_str(&json).unwrap();
        (created["ID"].as_str().unwrap().into(), created["Invitation"].as_str().unwrap().into())
    }
}

fn with_files_of(server: Agent, folder: &Path, token: &'static str) -> Agent {
    let server = server.argument(format!("-config-dir={}", folder.display())).argument("-grpc-tls-port=-1");
    server.argument(format!("-https-port={}", ports::free())).with_token(token)
}

/// Adds a server, and waits until it votes.
fn second_server(first: &Server) -> Agent {
    let [written, folder] = ["it's new", "moved"].map(|name| first.agent.directory().join(name));
    let renew = "tls cert renew -node=server-2 -existingcert=../moved/server.pem -existingkey=../moved/server-key.pem";
    succeeded(child::command(binary::path("lictor")).args(renew.split(' ')).current_dir(&written));
    let certificate = written.join("home-server-consul-0.pem");
    let second = Agent::server("server-2", 0)
        .joining([&first.agent.ports])
        .argument(format!(r#"-hcl=tls {{ defaults {{ cert_file = "{}" }} }}"#, certificate.display()));
    let second = with_files_of(second, &folder, first.token).started();
    wait::until("both servers vote", LIMIT, || {
        let peers = second.http().json("/v1/status/peers")?;
        wait::ensure(peers.as_array().map(Vec::len) == Some(2), || peers.to_string())
    });
    second
}

fn give(host: &Agent, invitation: &str) {
    host.write_file("invitation.hcl", &format!("auto_config {{ invitation = \"{invitation}\" }}"));
}

fn invited(name: &str, invitation: &str) -> Agent {
    let make = if name.ends_with('2') { Agent::slim_sidecar } else { Agent::sidecar };
    let host = make(name).with_config_directory();
    give(&host, invitation);
    host
}

fn is_refused(name: &str, invitation: &str, reason: &str) {
    let mut host = invited(name, invitation);
    host.start();
    assert!(host.ends_within(LIMIT), "{}", host.log());
    let log = host.log();
    let status = host.wait_for_end();
    assert!(status.code() == Some(1) && log.contains(reason) && !log.contains(&invitation[8..60]), "{log}");
    assert!(!host.data_directory().join("enrollment.json").exists());
}

fn wait_for_dns(agent: &Agent, node: &str) {
    wait::until(&format!("{} finds {node}", agent.name), LIMIT, || {
        let found = agent.dns().addresses(&format!("{node}.node.consul"))?;
        wait::ensure(found.len() == 1, || format!("{found:?}"))
    });
}

#[test]
fn only_a_valid_invitation_admits_a_host() {
    let server = Server::start();
    let other = Server::start();
    let (id, open) = server.invite("");
    let (_, brief) = server.invite("-ttl=1s");
    let hosts = ["host-1", "host-2"].map(|name| invited(name, &open).started_unsettled());
    for host in &hosts {
        wait_until_passing(&server.agent, &host.name);
        wait_for_dns(host, "server-1");
        wait_for_dns(&server.agent, &host.name);
        assert_eq!(host.http().json("/v1/catalog/nodes").unwrap(), serde_json::json!([]));
        assert_eq!(host.http().send("PUT", "/v1/lictor/invitations", &[], b"").unwrap().status, 403);
        let own = host.http().showing(Some(server.token)).json("/v1/agent/self").unwrap();
        assert_eq!((&own["Config"]["Datacenter"], &own["Config"]["Version"]), (&"home".into(), &"1.21.4".into()));
    }
    wait::until("one invitation has expired", LIMIT, || {
        let listed = hosts[0].http().showing(Some(server.token)).json("/v1/lictor/invitations")?;
        wait::ensure(texts(&listed, "/ID") == [id.clone()] && listed[0]["Invitation"].is_null(), || listed.to_string())
    });
    is_refused("late", &brief, "has expired or was revoked");
    is_refused("HOST-1", &open, "a node named \"HOST-1\" exists");
    is_refused("server-1", &open, "exists");
    is_refused("cut", &open[..open.len() - 1], "incomplete");
    is_refused("uninvited", &server.invite("-node=invited").1, "it is for node_name = \"invited\"");

    // Another cluster at the invitation's address never sees the secret.
    let mut forged: lictor_acl::invitation::Invitation = other.invite("").1.parse().unwrap();
    forged.servers = vec![server.agent.address(server.agent.ports.server).to_string()];
    let mut misled = invited("misled", &forged.reveal());
    misled.start();
    wait::until("the server is not trusted", LIMIT, || {
        wait::ensure(misled.log().contains("reason=untrusted"), || misled.log())
    });
    // The servers decide about the name, not the text.
    let renamed =
        lictor_acl::invitation::Invitation { node: None, ..server.invite("-node=invited").1.parse().unwrap() };
    is_refused("uninvited", &renamed.reveal(), "the invitation is for the node \"invited\"");

    assert!(server.run(&format!("invite -revoke={id}")).unwrap().contains("revoked"));
    is_refused("host-3", &open, "has expired or was revoked");
    let accessor = server.agent.http().json("/v1/acl/token/self").unwrap()["AccessorID"].take();
    for (flags, reason) in [
        (format!("-revoke={}", accessor.as_str().unwrap()), "There is no invitation"),
        (format!("-revoke={open}"), "not an ID"),
        ("-node=".into(), "a value is required"),
        ("-node=a\u{a0}b".into(), "Invalid node name"),
        ("-ttl=soon".into(), "Invalid duration \"soon\""),
    ] {
        assert!(server.run(&format!("invite {flags}")).unwrap_err().contains(reason), "{flags}");
    }
}

#[test]
fn a_host_needs_its_invitation_only_once() {
    let mut server = Server::start();
    let (id, invitation) = server.invite("");
    let before_the_host = server.agent.http().get("/v1/snapshot").unwrap().body;
    let mut host = invited("host", &invitation).started_unsettled();
    wait_for_dns(&host, "host");
    server.run(&format!("invite -revoke={id}")).unwrap();
    let (id, unused) = server.invite("-node=host");
    server.run(&format!("invite -revoke={id}")).unwrap();
    for given in [Some(&invitation), Some(&unused), None] {
        host.terminate();
        given.map_or_else(|| host.remove_file("invitation.hcl"), |given| give(&host, given));
        host.start();
        host.wait_for_http();
        wait_until_passing(&server.agent, "host");
        wait_for_dns(&host, "host");
    }
    let renewals = || host.log().matches("certificate renewed").count();
    let before = renewals();
    assert!(host.command(&["reload", &format!("-token={}", server.token)]).status.success());
    wait::until("the certificate is renewed", LIMIT, || wait::ensure(renewals() > before, || host.log()));

    server.agent.kill();
    host.terminate();
    host.start();
    wait_for_dns(&host, "server-1");
    assert!(host.http().json("/v1/catalog/nodes?stale").is_ok_and(|nodes| nodes == serde_json::json!([])));
    server.agent.start();

    // A new invitation also works after a restore.
    host.terminate();
    wait::until("the restore", LIMIT, || server.agent.http().require("PUT", "/v1/snapshot", &before_the_host));
    give(&host, &server.invite("-node=host").1);
    host.start();
    wait_until_passing(&server.agent, "host");
    wait_for_dns(&host, "host");
    wait_for_dns(&server.agent, "host");
}

#[test]
fn a_host_finds_the_servers_that_have_replaced_those_of_its_invitation() {
    let mut first = Server::start();
    let mut host = invited("host", &first.invite("").1).started_unsettled();
    let second = second_server(&first);
    first.run("leave").unwrap();
    first.agent.wait_for_end();
    let file = host.data_directory().join("enrollment.json");
    let expected = second.address(second.ports.serf_lan).to_string();
    wait::until("the host has recorded the new server", LIMIT, || {
        let stored: Value = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
        let targets = &stored["settings"]["retry_join"];
        wait::ensure(*targets == serde_json::json!([expected]), || targets.to_string())
    });
    host.terminate();
    host.start();
    wait_until_passing(&second, "host");
}

#[test]
fn a_lost_quorum_renews_no_certificate() {
    let first = Server::start();
    let mut second = second_server(&first);
    let host = invited("host", &first.invite("").1).argument("-log-level=debug").started_unsettled();
    wait_for_dns(&host, "host");
    let start = host.log().len();

    second.kill();
    let log = wait::until("the host has decided about its certificate", LIMIT, || {
        let log = host.log().split_off(start);
        let has_decided = log.contains("keeping the certificate") || log.contains("certificate renewed");
        if has_decided { Ok(log) } else { Err(log) }
    });
    assert!(!log.contains("certificate renewed"), "{log}");
}
