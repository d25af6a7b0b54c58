//! TLS between real processes: a cluster that verifies all connections, the connections
//! that it refuses and counts, and certificates that are renewed under load.

pub mod authority;
mod call;
mod enrollment;
mod invitations;
mod revocation;

use std::{
    cell::RefCell,
    collections::BTreeMap,
    fs,
    process::Output,
    sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    thread,
    time::Duration,
};

use lictor_tests::{agent::Agent, binary, child, cluster::Cluster, installed, ports, stop::Stop, tier, wait};
use rustix::process::Signal;
use serde_json::{Value, json};

use self::{
    authority::{Authority, Pair},
    call::{Caller, Connection},
};

/// Longest time to wait for a condition on a busy machine.
const LIMIT: Duration = Duration::from_secs(30);
const SERVER: &str = "server.dc1.consul";
const VOTE: &str = "/lictor.raft.v1.Raft/Vote";
const WATCHING: &str = "/lictor.internal.v1.Registry/Watching";
const BARRIER: &str = "/lictor.internal.v1.Registry/Barrier";

/// gRPC's PERMISSION_DENIED.
const DENIED: &str = "7";

/// The settings of a node with full TLS. Its certificate is in the agent's directory.
fn settings(authority: &Authority, agent: &Agent, https: u16, grpc_tls: i32) -> Value {
    let own = |name: &str| agent.directory().join(name);
    json!({
        "ports": {"https": https, "grpc_tls": grpc_tls},
        "tls": {
            "defaults": {
                "ca_file": authority.ca(), "cert_file": own("own.pem"), "key_file": own("own-key.pem"),
                "verify_incoming": true, "verify_outgoing": true,
            },
            "internal_rpc": {"verify_server_hostname": true},
            "grpc": {"verify_incoming": false},
        },
    })
}

/// A cluster that verifies all connections, with its ports for HTTPS and gRPC over TLS.
struct Secured {
    cluster: Cluster,
    https: BTreeMap<String, u16>,
    grpc: u16,
}

fn secured(authority: &Authority, servers: &Pair, sidecars: &Pair) -> Secured {
    let https = RefCell::new(BTreeMap::new());
    let grpc = ports::free();
    let cluster = Cluster::start_with(3, 2, |agent| {
        let agent = agent.with_config_directory();
        let is_server = agent.name.starts_with("server");
        (if is_server { servers } else { sidecars }).put_into(agent.directory());
        let port = ports::free();
        let grpc_tls = if agent.name == "sidecar-1" { grpc.into() } else { -1 };
        agent.write_file("tls.json", &settings(authority, &agent, port, grpc_tls).to_string());
        https.borrow_mut().insert(agent.name.clone(), port);
        agent
    });
    Secured { cluster, https: https.into_inner(), grpc }
}

/// The number of connections and calls that an agent has refused for a reason.
fn refused(agent: &Agent, reason: &str) -> u64 {
    let metrics = agent.http().get("/v1/agent/metrics?format=prometheus").unwrap().text();
    let line = format!("lictor_tls_refused_total{{reason=\"{reason}\"}} ");
    let count = metrics.lines().find_map(|found| found.strip_prefix(&line));
    count.unwrap_or_else(|| panic!("no {line} in {metrics}")).parse().unwrap()
}

/// Runs `act`, which must be refused, and waits until the refusal is counted.
fn counted<T>(agent: &Agent, reason: &str, act: impl FnOnce() -> T) -> T {
    let before = refused(agent, reason);
    let done = act();
    wait::until(&format!("{} counts one more as {reason}", agent.name), LIMIT, || {
        wait::ensure(refused(agent, reason) > before, || format!("{before} as before"))
    });
    done
}

fn put(agent: &Agent, key: &str) -> Result<(), String> {
    let answer = agent.http().send("PUT", &format!("/v1/kv/{key}"), &[], b"value")?;
    wait::ensure(answer.text() == "true", || answer.text())
}

#[tier(programs)]
#[test]
fn cluster_with_tls_rejects_foreign_certificates() {
    let authority = Authority::new();
    let stranger = Authority::new();
    let servers = authority.issue(&["-server"]);
    let sidecars = authority.issue(&["-client"]);
    let secured = secured(&authority, &servers, &sidecars);
    let cluster = &secured.cluster;
    for sidecar in &cluster.sidecars {
        put(sidecar, &sidecar.name).unwrap();
        let read = cluster.servers[0].http().get(&format!("/v1/kv/{}?raw", sidecar.name)).unwrap();
        assert_eq!(read.text(), "value");
    }
    let caller = Caller::new();
    let server = &cluster.servers[0];
    let port = server.ports.server;
    let connect = |own: Option<&Pair>| caller.connect(port, &authority.ca(), own, SERVER);
    // With TLS 1.3 the client sees a refusal only when it reads.
    let is_refused = |own: Option<&Pair>| match connect(own) {
        Ok(connection) => caller.call(&connection, BARRIER).is_err(),
        Err(_) => true,
    };

    assert!(counted(server, "plain", || !caller.takes_plain(port)));
    assert!(counted(server, "no_certificate", || is_refused(None)));
    let strange = stranger.issue(&["-server"]);
    assert!(counted(server, "untrusted", || is_refused(Some(&strange))));
    let expired = authority.issue_until(SERVER, 2020);
    assert!(counted(server, "expired", || is_refused(Some(&expired))));

    // The methods that a sidecar's certificate permits, and those that it does not.
    let called = |connection: &Connection, method| caller.call(connection, method).unwrap();
    let sidecar = connect(Some(&sidecars)).unwrap();
    assert_ne!(called(&sidecar, BARRIER).0, DENIED);
    for method in [VOTE, WATCHING, "/lictor.raft.v1.Raft/Append", "/lictor.raft.v1.Raft/Snapshot"] {
        let (status, printed) = counted(server, "role", || called(&sidecar, method));
        assert_eq!(status, DENIED, "{method}: {printed}");
        assert!(printed.contains("client%20of%20dc1") || printed.contains("client of dc1"), "{printed}");
    }
    let fellow = connect(Some(&servers)).unwrap();
    assert_ne!(called(&fellow, VOTE).0, DENIED);
    for (flags, method, is_denied) in [
        (&["-server", "-dc=dc2"][..], VOTE, true),
        (&["-server", "-dc=dc2"], "/lictor.internal.v1.Registry/Write", true),
        (&["-server", "-dc=dc2"], "/lictor.internal.v1.Registry/Servers", false),
        (&["-client", "-dc=dc2"], "/lictor.internal.v1.Registry/Servers", true),
        (&["-cli"], BARRIER, true),
    ] {
        let connection = connect(Some(&authority.issue(flags))).unwrap();
        assert_eq!(called(&connection, method).0 == DENIED, is_denied, "{flags:?} {method}");
    }
    let log = server.log();
    assert!(log.contains("TLS: connection rejected") && log.contains("reason=role"), "{log}");

    clients_by_tls(&secured, &authority, &sidecars, &caller);
    a_false_server(&secured, &authority, &sidecars);
}

/// HTTPS with curl and with `lictor`, and gRPC over TLS.
fn clients_by_tls(secured: &Secured, authority: &Authority, own: &Pair, caller: &Caller) {
    let url = format!("https://127.0.0.1:{}", secured.https["sidecar-1"]);
    if let Some(curl) = installed::find("curl", "curl") {
        let curl = |own: Option<&Pair>| {
            let mut command = child::command(&curl);
            command.args(["--silent", "--show-error", "--max-time", "10", "--cacert"]).arg(authority.ca());
            if let Some(Pair { certificate, key }) = own {
                command.arg("--cert").arg(certificate).arg("--key").arg(key);
            }
            command.arg(format!("{url}/v1/kv/sidecar-1?raw")).output().unwrap()
        };
        assert_eq!(text(&curl(Some(own)).stdout), "value");
        let without = counted(&secured.cluster.sidecars[0], "no_certificate", || curl(None));
        assert!(!without.status.success(), "{without:?}");
    }
    let members = |variables: &[(&str, &str)], flags: &[String]| {
        let mut command = child::command(binary::path("lictor"));
        command.arg("members").args(flags).envs(variables.iter().copied()).output().unwrap()
    };
    let path = |path: &std::path::Path| path.display().to_string();
    let flags = [
        format!("-http-addr={url}"),
        format!("-ca-file={}", path(&authority.ca())),
        format!("-client-cert={}", path(&own.certificate)),
        format!("-client-key={}", path(&own.key)),
    ];
    let listed = members(&[], &flags);
    assert!(listed.status.success() && text(&listed.stdout).contains("server-3"), "{listed:?}");
    let variables = [
        ("CONSUL_HTTP_ADDR", format!("127.0.0.1:{}", secured.https["sidecar-1"])),
        ("CONSUL_HTTP_SSL", "true".into()),
        ("CONSUL_CACERT", path(&authority.ca())),
        ("CONSUL_CLIENT_CERT", path(&own.certificate)),
        ("CONSUL_CLIENT_KEY", path(&own.key)),
        ("CONSUL_TLS_SERVER_NAME", "client.dc1.consul".into()),
    ];
    let variables: Vec<(&str, &str)> = variables.iter().map(|(name, value)| (*name, value.as_str())).collect();
    let listed = members(&variables, &[]);
    assert!(listed.status.success(), "{listed:?}");
    // The system's CAs have not issued this certificate. Its own CA has, but not for this name.
    let refused = members(&[], &flags[..1]);
    assert!(!refused.status.success() && text(&refused.stderr).contains("UnknownIssuer"), "{refused:?}");
    let refused = members(&[], &[flags.to_vec(), vec!["-tls-server-name=other.example".into()]].concat());
    assert!(!refused.status.success() && text(&refused.stderr).contains("other.example"), "{refused:?}");

    let grpc = caller.connect(secured.grpc, &authority.ca(), None, "localhost").unwrap();
    assert_eq!(caller.call(&grpc, "/grpc.health.v1.Health/Check").unwrap().0, "0");
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// A server with a sidecar's certificate: the other servers find it
/// through gossip and connect to it, but do not accept it as a server.
fn a_false_server(secured: &Secured, authority: &Authority, sidecars: &Pair) {
    let cluster = &secured.cluster;
    let all: Vec<_> = cluster.servers.iter().map(|server| server.ports).collect();
    let mut false_server = Agent::server("server-4", 3).joining(&all).with_config_directory();
    sidecars.put_into(false_server.directory());
    let settings = settings(authority, &false_server, ports::free(), -1);
    false_server.write_file("tls.json", &settings.to_string());
    let leader = &cluster.servers[cluster.leader()];
    counted(leader, "role", || false_server.start());
    let servers = leader.http().json("/v1/operator/raft/configuration").unwrap();
    let voters = servers["Servers"].as_array().unwrap().iter().filter(|server| server["Voter"] == true).count();
    assert_eq!(voters, 3, "{servers}");
    put(&cluster.sidecars[0], "still").unwrap();
    // The leader's first refused connection is counted before it has decided about the server.
    let reason = "the certificate is valid for client.dc1.consul, localhost, not for server.dc1.consul";
    let is_named = |line: &str| line.contains("server=server-4") && line.contains(reason);
    wait::until("the leader says why", LIMIT, || wait::ensure(leader.log().lines().any(is_named), || leader.log()));
}

#[test]
fn certificates_are_renewed_under_load() {
    let authority = Authority::new();
    let servers = authority.issue(&["-server"]);
    let sidecars = authority.issue(&["-client"]);
    let mut secured = secured(&authority, &servers, &sidecars);
    let caller = Caller::new();
    let ports: Vec<u16> = secured.cluster.servers.iter().map(|server| server.ports.server).collect();
    let connect = |port, own: &Pair| caller.connect(port, &authority.ca(), Some(own), SERVER).unwrap();
    let before = connect(ports[0], &servers);
    let done = AtomicBool::new(false);
    let writes = AtomicUsize::new(0);
    let clients = [secured.cluster.sidecars[0].http(), secured.cluster.servers[1].http()];
    thread::scope(|scope| {
        let _stop = Stop(&done);
        for client in clients {
            let done = &done;
            let writes = &writes;
            scope.spawn(move || {
                while !done.load(Relaxed) {
                    let answer = client.send("PUT", "/v1/kv/traffic", &[], b"x").unwrap();
                    assert_eq!(answer.text(), "true", "a write while certificates are renewed");
                    writes.fetch_add(1, Relaxed);
                }
            });
        }
        let renewed = authority.issue(&["-server"]);
        let log_lines = |agent: &Agent| agent.log().matches("configuration reloaded").count();
        for server in &mut secured.cluster.servers {
            renewed.put_into(server.directory());
            let lines = log_lines(server);
            server.signal(Signal::HUP);
            wait::until("the reload", LIMIT, || wait::ensure(log_lines(server) > lines, || "not yet".into()));
        }
        let new_sidecars = authority.issue(&["-client"]);
        for sidecar in &secured.cluster.sidecars {
            new_sidecars.put_into(sidecar.directory());
            assert_eq!(sidecar.http().send("PUT", "/v1/agent/reload", &[], b"").unwrap().status, 200);
        }
        for port in &ports {
            let after = connect(*port, &renewed);
            assert_ne!(after.certificate, before.certificate, "the old certificate is shown");
            assert_ne!(caller.call(&after, BARRIER).unwrap().0, DENIED);
        }
        assert_ne!(caller.call(&before, BARRIER).unwrap().0, DENIED, "an existing connection continues");

        // An invalid file is refused as a whole, and the previous certificate stays in use.
        let server = &secured.cluster.servers[0];
        let shown = connect(ports[0], &renewed).certificate;
        fs::write(server.directory().join("own.pem"), "no certificate").unwrap();
        let answer = server.http().send("PUT", "/v1/agent/reload", &[], b"").unwrap();
        let printed = answer.text();
        assert!(
            answer.status == 500 && printed.contains("tls.defaults.cert_file") && printed.contains("own.pem"),
            "{printed}"
        );
        assert_eq!(connect(ports[0], &renewed).certificate, shown);
        let writes_then = writes.load(Relaxed);
        wait::until("writes continue", LIMIT, || wait::ensure(writes.load(Relaxed) > writes_then + 20, || "no".into()));
    });
    // Restarting the follower makes the leader open new Raft connections.
    let leader = secured.cluster.leader();
    let follower = (leader + 1) % 3;
    renew(&authority, &secured.cluster.servers[0]);
    secured.cluster.servers[follower].kill();
    secured.cluster.servers[follower].start();
    secured.cluster.settle();
}

fn renew(authority: &Authority, agent: &Agent) {
    authority.issue(&["-server"]).put_into(agent.directory());
}

#[test]
fn datacenters_ask_each_other_and_each_its_own_servers_alone() {
    let authority = Authority::new();
    let start = |name: &str, datacenter: &str, own: &Pair, join: Option<u16>| {
        let agent = Agent::dev(name).argument(format!("-datacenter={datacenter}")).with_config_directory();
        own.put_into(agent.directory());
        agent.write_file("tls.json", &settings(&authority, &agent, ports::free(), -1).to_string());
        match join {
            Some(port) => agent.argument(format!("-retry-join-wan=127.0.0.1:{port}")).started(),
            None => agent.started(),
        }
    };
    let issue = |datacenter: &str| authority.issue(&["-server", &format!("-dc={datacenter}")]);
    let first = issue("dc1");
    let second = issue("dc2");
    let near = start("a", "dc1", &first, None);
    let join = Some(near.ports.serf_wan);
    let remote = start("b", "dc2", &second, join);
    // Claims to be in dc3, with a certificate for dc2.
    let liar = start("c", "dc3", &second, join);
    let read = |agent: &Agent, key: &str| {
        let answer = agent.http().get(&format!("/v1/kv/{key}"))?;
        wait::ensure(answer.status == 200, || format!("{} {}", answer.status, answer.text()))
    };
    put(&remote, "there").unwrap();
    wait::until("an answer from dc2", LIMIT, || read(&near, "there?dc=dc2"));
    put(&near, "there-too?dc=dc2").unwrap();
    read(&remote, "there-too").unwrap();
    wait::until("dc3 is known", LIMIT, || {
        let known = near.http().json("/v1/catalog/datacenters")?;
        wait::ensure(known.as_array().is_some_and(|known| known.len() == 3), || known.to_string())
    });
    let refused = counted(&near, "role", || read(&near, "there?dc=dc3"));
    assert!(refused.is_err(), "a server of dc2 has answered for dc3");
    drop(liar);
}

#[test]
fn settings_that_cannot_be_used_end_an_agent_with_one_line() {
    let authority = Authority::new();
    let first = authority.issue(&["-server"]);
    let second = authority.issue(&["-server"]);
    let certificate = &first.certificate;
    let key = &first.key;
    for (tls, expected) in [
        (json!({"verify_incoming": true}), vec!["verify_incoming: ", "ca_file"]),
        (
            json!({"cert_file": certificate, "key_file": second.key}),
            vec!["key_file: ", "does not match the certificate"],
        ),
        (json!({"cert_file": "/nowhere.pem", "key_file": key}), vec!["cert_file: /nowhere.pem: cannot be read"]),
        (json!({"auto_encrypt": {"tls": true}}), vec!["auto_encrypt.tls: only sidecars"]),
    ] {
        let is_read_late = tls.get("cert_file").is_some();
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("tls.json");
        let mut settings = tls.clone();
        if is_read_late {
            settings["verify_outgoing"] = true.into();
            settings["ca_file"] = json!(authority.ca());
        }
        fs::write(&file, settings.to_string()).unwrap();
        let agent = Agent::dev("node-a").argument(format!("-config-file={}", file.display()));
        let output: Output = run(agent);
        let printed = text(&output.stderr);
        let last = printed.lines().rfind(|line| !line.contains(" [INFO] ")).unwrap_or_default();
        assert_eq!(output.status.code(), Some(1), "{tls}: {printed}");
        assert!(expected.iter().all(|part| last.contains(part)), "{tls}: {printed}");
    }
}

fn run(mut agent: Agent) -> Output {
    agent.start();
    wait::until("its end", LIMIT, || wait::ensure(agent.ends_within(Duration::from_millis(10)), || "it runs".into()));
    let log = agent.log();
    Output { status: agent.wait_for_end(), stdout: Vec::new(), stderr: log.into_bytes() }
}

#[test]
fn a_certificate_that_expires_soon_is_told_and_shown() {
    let authority = Authority::new();
    let agent = Agent::dev("node-a").with_config_directory();
    authority.issue(&["-server", "-days=10"]).put_into(agent.directory());
    agent.write_file("tls.json", &settings(&authority, &agent, ports::free(), -1).to_string());
    let agent = agent.started();
    let warned = |days: &str| {
        let log = agent.log();
        wait::ensure(log.contains("this node's certificate expires soon") && log.contains(days), || log.clone())
    };
    wait::until("the warning", LIMIT, || warned("days=9").or_else(|_| warned("days=10")));
    lictor_tests::doctor::wait_for(&agent, &[("warning certificate node-a", ".pem (")]);
    let metrics = agent.http().get("/v1/agent/metrics?format=prometheus").unwrap().text();
    let shown: Vec<f64> = metrics
        .lines()
        .filter(|line| line.starts_with("lictor_tls_certificate_expires_seconds{"))
        .filter(|line| line.contains("kind=\"own\""))
        .map(|line| line.rsplit(' ').next().unwrap().parse().unwrap())
        .collect();
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap().as_secs_f64();
    assert_eq!(shown.len(), 2, "between nodes, and HTTPS: {metrics}");
    assert!(shown.iter().all(|expires| (9.9..10.1).contains(&((expires - now) / 86_400.0))), "{shown:?}");
}
