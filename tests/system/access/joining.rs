//! Under access control that denies, a server without TLS needs a proof to join, and to stay.

use std::{
    fs,
    io::{Read, Write},
    net::TcpStream,
    path::Path,
    time::Duration,
};

use lictor_tests::{
    agent::{Agent, texts},
    cluster::Cluster,
    doctor, former, wait,
};
use serde_json::{Value, json};

const ROOT: &str = "00000000-aaaa-bbbb-cccc-000000000001";
const GOSSIP_KEY: &str = "cg8StVXbQJ0gPvMd9o7yrg==";
const VALUE: &str = "hunter2";
const REFUSED: &str = "servers refuse each other without a proof";
const WITHIN: Duration = Duration::from_secs(60);
/// Long enough for several attempts of the leader.
const ATTEMPTS: Duration = Duration::from_secs(3);

fn denying(tokens: &str) -> String {
    format!(r#"acl {{ enabled = true default_policy = "deny" tokens {{ {tokens} }} }}"#)
}

fn with_root() -> String {
    denying(&format!(r#"initial_management = "{ROOT}""#))
}

fn configured(agent: Agent, settings: &str) -> Agent {
    let agent = agent.with_config_directory().with_token(ROOT);
    agent.write_file("test.hcl", settings);
    agent
}

/// A cluster with a key that only a token may read.
fn cluster(servers: usize, settings: &str) -> Cluster {
    let cluster = Cluster::start_with(servers, 0, |agent| configured(agent, settings));
    write_key(&cluster.servers[0], VALUE);
    cluster
}

fn write_key(server: &Agent, value: &str) {
    wait::until("a write", WITHIN, || server.http().require("PUT", "/v1/kv/password", value.as_bytes()));
}

/// Starts a server that joins `member`.
fn joining(name: &str, member: &Agent, settings: &str) -> Agent {
    let mut server = configured(Agent::server(name, 0), settings).joining([&member.ports]);
    server.start();
    server
}

fn restart(server: &mut Agent, settings: &str) {
    server.kill();
    server.write_file("test.hcl", settings);
    server.start();
}

fn wait_for_voters(server: &Agent, count: usize) {
    wait::until(&format!("{} knows {count} voters", server.name), WITHIN, || {
        let voters = texts(&server.http().json("/v1/status/peers")?, "");
        wait::ensure(voters.len() == count, || format!("{voters:?}"))
    });
}

/// Waits until the server has the value, and gives it only for a token.
fn wait_for_guarded(server: &Agent, value: &str) {
    let path = "/v1/kv/password?raw&stale";
    wait::until(&format!("{} has the key", server.name), WITHIN, || {
        let found = server.http().get(path)?.text();
        wait::ensure(found == value, || found)
    });
    assert_eq!(server.http().showing(None).get(path).unwrap().status, 403, "{}", server.log());
}

fn contains(path: &Path, text: &str) -> bool {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().any(|entry| contains(&entry.path(), text)),
        Err(_) => fs::read(path).is_ok_and(|bytes| bytes.windows(text.len()).any(|part| part == text.as_bytes())),
    }
}

/// Checks that both sides report the refusal, and that the stranger gets nothing.
fn assert_refused(stranger: &Agent, leader: &Agent) {
    stranger.wait_for_log(REFUSED, WITHIN);
    assert!(stranger.log().contains("a token with acl:write in acl.tokens.agent"), "{}", stranger.log());
    doctor::wait_for(leader, &[("warning server", &format!("without a proof ({})", stranger.name))]);
    wait::hold("the stranger has no data", ATTEMPTS, || {
        let has_data = [VALUE, ROOT].iter().any(|text| contains(&stranger.data_directory(), text));
        wait::ensure(!has_data, || stranger.log())
    });
}

/// Creates a token with these rules, and returns it.
fn token(server: &Agent, name: &str, rules: &str) -> Value {
    server.http().put("/v1/acl/policy", &json!({"Name": name, "Rules": rules})).unwrap();
    let answer = server.http().put("/v1/acl/token", &json!({"Policies": [{"Name": name}]})).unwrap();
    serde_json::from_str(&answer.text()).unwrap()
}

fn as_agent_token(token: &Value) -> String {
    format!("acl {{ tokens {{ agent = {} }} }}", token["SecretID"])
}

#[test]
fn only_a_token_with_acl_write_admits_a_server() {
    let cluster = cluster(1, &with_root());
    let leader = &cluster.servers[0];
    let weak = token(leader, "weak", r#"acl = "read" operator = "write" node_prefix "" { policy = "write" }"#);
    let deleted = token(leader, "deleted", r#"acl = "write""#);
    let path = format!("/v1/acl/token/{}", deleted["AccessorID"].as_str().unwrap());
    leader.http().require("DELETE", &path, b"").unwrap();

    let settings = [
        ("bare", String::new()),
        ("weak", as_agent_token(&weak)),
        ("deleted", as_agent_token(&deleted)),
        ("other-root", denying(r#"initial_management = "00000000-aaaa-bbbb-cccc-000000000002""#)),
    ];
    let mut strangers = settings.map(|(name, settings)| joining(name, leader, &settings));
    strangers.iter().for_each(|stranger| assert_refused(stranger, leader));
    let members = leader.http().json("/v1/operator/raft/configuration").unwrap();
    assert_eq!(texts(&members["Servers"], "/Node"), ["server-1"]);

    // Its file does not enable access control.
    let server = &mut strangers[0];
    restart(server, &as_agent_token(&token(leader, "strong", r#"acl = "write""#)));
    wait_for_voters(leader, 2);
    wait_for_guarded(server, VALUE);
    doctor::wait_for_none(leader, "without a proof (bare)");
}

/// Whether the server welcomes a direct connection of Raft that has no handshake.
fn takes_direct_connection(server: &Agent) -> bool {
    let mut stream = TcpStream::connect(server.address(server.ports.server)).unwrap();
    stream.set_read_timeout(Some(WITHIN)).unwrap();
    stream.write_all(b"\0raft/1\n").unwrap();
    stream.read_exact(&mut [0; 8]).is_ok()
}

/// The gRPC status of an empty call without a handshake.
#[tokio::main(flavor = "current_thread")]
async fn status_of(server: &Agent, method: &str) -> String {
    let stream = tokio::net::TcpStream::connect(server.address(server.ports.server)).await.unwrap();
    let (mut sender, connection) = h2::client::handshake(stream).await.unwrap();
    tokio::spawn(connection);
    let request = http::Request::post(format!("http://server/lictor.raft.v1.Raft/{method}"));
    let request = request.header("content-type", "application/grpc").body(()).unwrap();
    let response = sender.send_request(request, true).unwrap().0.await.unwrap();
    response.headers()["grpc-status"].to_str().unwrap().to_owned()
}

#[test]
fn raft_takes_no_request_without_a_proof() {
    const UNAUTHENTICATED: &str = "16";
    for (settings, is_refused) in [(with_root(), true), (String::new(), false)] {
        let cluster = cluster(1, &settings);
        let server = &cluster.servers[0];
        assert_eq!(takes_direct_connection(server), !is_refused);
        for method in ["Append", "Vote", "PreVote", "Transfer", "Describe", "Snapshot"] {
            assert_eq!(status_of(server, method) == UNAUTHENTICATED, is_refused, "{method}");
        }
    }
}

#[test]
fn a_server_of_another_datacenter_gets_no_rights_by_joining() {
    let cluster = cluster(1, &with_root());
    let server = &cluster.servers[0];
    let join = format!("-retry-join-wan={}", server.address(server.ports.serf_wan));
    let stranger = Agent::server("stranger", 1).argument("-datacenter=dc2").argument(join).started();
    for path in ["/v1/kv/password?dc=dc1", "/v1/acl/tokens?dc=dc1", "/v1/snapshot?dc=dc1"] {
        wait::until(&format!("{path} is denied"), WITHIN, || {
            let answer = stranger.http().get(path)?;
            wait::ensure(answer.status == 403, || format!("{} {}", answer.status, answer.text()))
        });
    }
}

#[test]
fn a_sidecar_without_a_token_gets_nothing_and_ignores_a_refused_server() {
    let cluster = cluster(1, &with_root());
    let leader = &cluster.servers[0];
    let stranger = joining("stranger", leader, "");
    stranger.wait_for_log(REFUSED, WITHIN);

    let sidecar = Agent::sidecar("sidecar").joining([&leader.ports]).started_unsettled();
    wait::hold("the leader refuses the read", ATTEMPTS, || {
        let answer = sidecar.http().get("/v1/kv/password?stale")?;
        wait::ensure(answer.status == 403, || format!("{} {}", answer.status, answer.text()))
    });
    assert!(![VALUE, ROOT].iter().any(|text| contains(&sidecar.data_directory(), text)));
}

#[test]
fn the_gossip_key_is_a_proof_only_if_it_is_enforced() {
    let key = format!(r#"encrypt = "{GOSSIP_KEY}""#);
    let mut cluster = cluster(1, &format!("{} {key} encrypt_verify_incoming = false", with_root()));
    let server = joining("new", &cluster.servers[0], &key);
    assert_refused(&server, &cluster.servers[0]);

    restart(&mut cluster.servers[0], &format!("{} {key}", with_root()));
    wait_for_guarded(&server, VALUE);
}

#[test]
fn a_lax_server_applies_the_settings_of_the_others_until_they_change() {
    let mut cluster = cluster(1, &with_root());
    let lax = format!(r#"acl {{ tokens {{ agent = "{ROOT}" }} }}"#);
    let mut server = joining("lax", &cluster.servers[0], &lax);
    wait_for_voters(&cluster.servers[0], 2);
    wait_for_guarded(&server, VALUE);
    server.wait_for_log("the stricter ones apply", WITHIN);

    cluster.servers[0].kill();
    assert!(server.terminate().success());
    server.start();
    wait_for_guarded(&server, VALUE);

    restart(&mut cluster.servers[0], "");
    wait::until("no server denies", WITHIN, || server.http().showing(None).require("GET", "/v1/kv/password", b""));
}

#[test]
fn a_stranger_is_no_founder_and_does_not_replace_a_voter() {
    let mut servers = ["a", "b", "c"].map(|name| configured(Agent::server(name, 3), &with_root()));
    let first = servers[0].address(servers[0].ports.serf_lan);
    servers = servers.map(|server| server.joining_at([first]));
    let mut early = Agent::server("early", 3).joining_at([first]);
    servers[..2].iter_mut().for_each(Agent::start);
    early.start();
    early.wait_for_log(REFUSED, WITHIN);
    servers[2].start();
    wait_for_voters(&servers[0], 3);
    write_key(&servers[0], VALUE);
    assert!(!contains(&early.data_directory(), ROOT));
    drop(early);

    // It has the name, the IDs and the address of the voter.
    let [a, _, c] = &mut servers;
    c.kill();
    fs::remove_dir_all(c.data_directory().join("raft")).unwrap();
    restart(c, "");
    assert_refused(c, a);

    c.kill();
    fs::remove_dir_all(c.data_directory()).unwrap();
    restart(c, &with_root());
    wait_for_guarded(c, VALUE);
}

#[test]
fn servers_without_tokens_form_a_cluster_that_closes_at_its_bootstrap() {
    let settings = format!("{} autopilot {{ cleanup_dead_servers = false }}", denying(""));
    let first = configured(Agent::server("first", 2), &settings);
    let second = configured(Agent::server("second", 2), &settings).joining([&first.ports]);
    let mut servers = [first, second];
    servers.iter_mut().for_each(Agent::start);
    let [first, second] = &mut servers;
    let anonymous = first.http().showing(None);
    wait::until("the cluster has its anonymous token", WITHIN, || anonymous.require("GET", "/v1/acl/token/self", b""));
    let mut third = joining("third", first, &settings);
    wait::until("three voters", WITHIN, || {
        let voters = texts(&anonymous.json("/v1/status/peers")?, "");
        wait::ensure(voters.len() == 3, || format!("{voters:?}"))
    });

    anonymous.put("/v1/acl/bootstrap", &json!({"BootstrapSecret": ROOT})).unwrap();
    write_key(first, VALUE);
    assert_refused(&joining("stranger", first, &settings), first);

    // A member that misses new secrets and a restore has nothing else to show, also after all others have restarted.
    wait_for_guarded(&third, VALUE);
    third.kill();
    for _ in 0..2 {
        wait::until("a new secret", WITHIN, || first.http().require("POST", "/v1/operator/rotate-secret", b""));
    }
    let snapshot = first.http().require("GET", "/v1/snapshot", b"").unwrap().body;
    first.http().require("PUT", "/v1/snapshot", &snapshot).unwrap();
    write_key(first, "changed");
    for server in [&mut *first, second] {
        assert!(server.terminate().success());
        server.start();
    }
    third.start();
    wait_for_guarded(&third, "changed");
}

#[test]
fn servers_of_a_secondary_datacenter_share_their_replication_token() {
    let primary = cluster(1, &with_root());
    let wan = primary.servers[0].address(primary.servers[0].ports.serf_wan);
    let secondary = format!(r#"datacenter = "dc2" primary_datacenter = "dc1" retry_join_wan = ["{wan}"]"#);
    let settings = format!("{secondary} {}", denying(&format!(r#"replication = "{ROOT}""#)));
    let mut first = configured(Agent::server("first", 2), &settings);
    let mut second = configured(Agent::server("second", 2), &settings).joining([&first.ports]);
    first.start();
    second.start();
    write_key(&first, VALUE);

    wait_for_guarded(&joining("third", &first, &settings), VALUE);
    let stranger = joining("stranger", &first, &secondary);
    stranger.wait_for_log(REFUSED, WITHIN);
    assert!(!contains(&stranger.data_directory(), VALUE));
}

#[test]
fn a_removed_server_does_not_return_with_a_former_secret_and_a_deleted_token() {
    const SUCCESSOR: &str = "00000000-aaaa-bbbb-cccc-000000000003";
    let mut cluster = cluster(3, &with_root());
    wait_for_guarded(&cluster.servers[2], VALUE);
    let mut lost = cluster.servers.remove(2);
    lost.kill();

    let root = cluster.servers[0].http();
    let path = format!("/v1/operator/raft/peer?address={}", lost.address(lost.ports.server));
    wait::until("it is removed", WITHIN, || root.require("DELETE", &path, b""));
    let own = root.json("/v1/acl/token/self").unwrap();
    root.put("/v1/acl/token", &json!({"SecretID": SUCCESSOR, "Policies": own["Policies"]})).unwrap();

    // The files of all servers keep the deleted token.
    let admin = root.showing(Some(SUCCESSOR));
    admin.require("DELETE", &format!("/v1/acl/token/{}", own["AccessorID"].as_str().unwrap()), b"").unwrap();
    admin.require("POST", "/v1/operator/rotate-secret", b"").unwrap();

    lost.start();
    lost.wait_for_log(REFUSED, WITHIN);
    wait::hold("it gets no change", ATTEMPTS, || {
        wait::ensure(!contains(&lost.data_directory(), SUCCESSOR), || lost.log())
    });
}

#[test]
fn a_cluster_without_tls_and_gossip_key_is_upgraded_and_rolled_back() {
    let Some(former) = former::find() else { return };
    let held = format!("{} upgrade {{ hold = true }}", with_root());
    let mut cluster = Cluster::start_with(3, 0, |agent| configured(agent, &held).of_program(&former));
    former::finish_upgrade(&cluster.servers[0]);

    let steps = [(0, true), (1, true), (2, true), (2, false), (1, false), (1, true), (2, true)];
    for (step, (number, is_upgrade)) in steps.into_iter().enumerate() {
        let server = &mut cluster.servers[number];
        assert!(server.terminate().success());
        if is_upgrade {
            server.upgrade();
        } else {
            server.roll_back(&former);
        }
        server.start();
        cluster.settle();
        write_key(&cluster.servers[number], &step.to_string());
        cluster.servers.iter().for_each(|server| wait_for_guarded(server, &step.to_string()));
    }

    write_key(&cluster.servers[0], VALUE);
    let leader = &cluster.servers[cluster.leader()];
    let mut stranger = Agent::server("stranger", 0).of_program(&former).joining([&leader.ports]);
    stranger.start();
    leader.wait_for_log("if it is a server of an earlier release, upgrade it", WITHIN);
    assert!(!contains(&stranger.data_directory(), VALUE));
}

// COMPAT(0.5.0): its leader gives no proof. Delete this test.
#[test]
fn a_new_server_follows_a_leader_of_the_previous_release_only_with_a_hold() {
    let Some(former) = former::find() else { return };
    let leader = Agent::server("leader", 1).of_program(&former).started();
    write_key(&leader, VALUE);

    let mut server = joining("new", &leader, &with_root());
    server.wait_for_log("let a new server follow it with upgrade.hold", WITHIN);
    assert!(!contains(&server.data_directory(), VALUE));

    restart(&mut server, &format!("{} upgrade {{ hold = true }}", with_root()));
    wait_for_voters(&leader, 2);
}

#[test]
fn a_member_that_has_missed_a_secret_of_the_previous_release_returns_upgraded() {
    let Some(former) = former::find() else { return };
    let mut cluster = Cluster::start_with(3, 0, |agent| configured(agent, &with_root()).of_program(&former));
    write_key(&cluster.servers[0], VALUE);
    wait_for_guarded(&cluster.servers[2], VALUE);
    cluster.servers[2].kill();
    let client = cluster.servers[0].http();
    wait::until("a new secret", WITHIN, || client.require("POST", "/v1/operator/rotate-secret", b""));
    write_key(&cluster.servers[0], "changed");

    // No file has a token from now on.
    for server in &mut cluster.servers {
        if server.is_running() {
            server.kill();
        }
        server.upgrade();
        server.write_file("test.hcl", &denying(""));
    }
    cluster.servers.iter_mut().for_each(Agent::start);
    wait_for_guarded(&cluster.servers[2], "changed");
}
