//! The wrong snapshot is refused. What operators learn when they force it or save one for Consul, and their way back.

use std::{fs, io::Read, os::unix::fs::PermissionsExt, path::Path, time::Duration};

use lictor_tests::{agent::Agent, cluster::Cluster, wait};
use serde_json::json;

const MANAGEMENT: &str = "6e1d1e4f-0000-4000-8000-000000000001";
const LIMIT: Duration = Duration::from_secs(30);

fn ready(agent: Agent) -> Agent {
    let agent = agent.started();
    wait::until("it accepts writes", LIMIT, || agent.http().put("/v1/kv/owner", &json!(agent.name)));
    agent
}

fn with_access_control(agent: Agent) -> Agent {
    let tokens = format!(r#"tokens {{ initial_management = "{MANAGEMENT}" agent = "{MANAGEMENT}" }}"#);
    agent.argument(format!(r#"-hcl=acl {{ enabled = true default_policy = "deny" {tokens} }}"#)).with_token(MANAGEMENT)
}

/// Runs `lictor snapshot`, which must succeed with one line of output. Returns its standard error.
fn snapshot(agent: &Agent, arguments: &[&str]) -> String {
    let output = agent.command(&[&["snapshot"], arguments, &[&format!("-token={MANAGEMENT}")]].concat());
    let out = String::from_utf8_lossy(&output.stdout);
    let err = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && out.lines().count() == 1, "{out}{err}");
    err.into_owned()
}

/// Runs `lictor snapshot restore`, which must be refused for this cause.
fn assert_refused(agent: &Agent, arguments: &[&str], cause: &str) {
    let output = agent.command(&[&["snapshot", "restore"], arguments, &[&format!("-token={MANAGEMENT}")]].concat());
    let err = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{err}");
    assert_has(&err, &["409", cause, "force it if that is intended", "(-force)"]);
}

/// Saves a snapshot in the agent's directory. Returns its path and the standard error.
fn save(agent: &Agent, format: &str) -> (String, String) {
    let path = agent.directory().join(format!("{format}.snap")).display().to_string();
    let err = snapshot(agent, &["save", &format!("-format={format}"), &path]);
    (path, err)
}

fn owner(agent: &Agent) -> String {
    agent.http().json("/v1/kv/owner?raw").unwrap().as_str().unwrap().to_owned()
}

fn kept(server: &Agent, number: u32) -> String {
    server.data_directory().join(format!("before-restore/{number}.snap")).display().to_string()
}

fn assert_has(text: &str, parts: &[&str]) {
    parts.iter().for_each(|part| assert!(text.contains(part), "{part:?} is missing in: {text}"));
}

fn assert_logged(agent: &Agent, parts: &[&str]) {
    wait::until(&format!("a log line has {parts:?}"), LIMIT, || {
        let log = agent.log();
        wait::ensure(log.lines().any(|line| parts.iter().all(|part| line.contains(part))), || log.clone())
    });
}

#[test]
fn a_snapshot_of_another_datacenter_needs_force_and_can_be_undone() {
    let cluster = Cluster::start(1, 1);
    let server = &cluster.servers[0];
    let sidecar = &cluster.sidecars[0];
    let wan = format!("-retry-join-wan=127.0.0.1:{}", server.ports.serf_wan);
    let other = ready(Agent::server("other", 1).argument("-datacenter=dc2").argument(wan));
    wait::until("there is a way across", LIMIT, || other.http().put("/v1/kv/owner?dc=dc1", &json!("ours")));
    for (number, format, agent) in [(1, "lictor", sidecar), (3, "consul", &other)] {
        let file = save(&other, format).0;
        let previous = kept(server, number);
        assert_refused(agent, &["-datacenter=dc1", &file], r#""dc2", but this is "dc1""#);
        assert!(owner(sidecar) == "ours" && !Path::new(&previous).exists());

        let err = snapshot(agent, &["restore", "-force", "-datacenter=dc1", &file]);
        let location = format!("{previous} on the server {}", server.name);
        assert_has(&err, &["Warning: ", r#""dc2", but this is "dc1""#, &format!("restore {location}")]);
        assert_has(&err, &[&format!("\nThe previous state is saved in {location}\n")]);
        assert_logged(server, &["[WARN]", "may be the wrong one", "dc2", "dc1", &previous]);
        assert_logged(server, &["saved the state before a restore", &server.name, &previous]);
        assert_eq!(owner(sidecar), "other");

        assert_eq!(fs::metadata(&previous).unwrap().permissions().mode() & 0o777, 0o600);
        let err = snapshot(sidecar, &["restore", &previous]);
        assert!(!err.contains("Warning"), "{err}");
        assert_eq!(owner(sidecar), "ours");
    }
    let archive = fs::read(save(&other, "lictor").0).unwrap();
    let answer = sidecar.http().with_time_out(LIMIT).send("PUT", "/v1/snapshot?force", &[], &archive).unwrap();
    assert_eq!((answer.status, answer.text().as_str()), (200, ""));
    assert_has(answer.header("x-lictor-warning").unwrap(), &["dc1", "dc2"]);
    assert_eq!(answer.header("x-lictor-previous-server"), Some(server.name.as_str()));
    assert_eq!(answer.header("x-lictor-previous-path"), Some(kept(server, 5).as_str()));
    let existing: Vec<_> = (1..=5).filter(|number| Path::new(&kept(server, *number)).exists()).collect();
    assert_eq!(existing, [3, 4, 5]);
}

#[test]
fn a_snapshot_of_another_cluster_that_removes_all_tokens_needs_force() {
    let open = ready(Agent::dev("open"));
    let server = ready(with_access_control(Agent::server("server", 1)));
    let err = snapshot(&server, &["restore", &save(&server, "lictor").0]);
    assert!(!err.contains("Warning"), "{err}");
    for (format, cause) in [("lictor", "of the cluster"), ("consul", "none of the present servers")] {
        for cause in [cause, "none of the present tokens"] {
            assert_refused(&server, &[&save(&open, format).0], cause);
        }
    }
    assert_eq!(owner(&server), "server");

    let err = snapshot(&server, &["restore", "-force", &save(&open, "lictor").0]);
    assert_has(&err, &["Warning: the restore removes all tokens", "present 1", "acl bootstrap", &kept(&server, 2)]);
    assert_logged(&server, &["[WARN]", "removes all tokens"]);
}

#[test]
fn a_restore_is_refused_if_the_current_state_cannot_be_kept() {
    let server = ready(Agent::server("server", 1));
    let (file, _) = save(&server, "lictor");
    server.http().put("/v1/kv/owner", &json!("later")).unwrap();
    let directory = server.data_directory().join("before-restore");
    fs::write(&directory, "not a directory").unwrap();
    let output = server.command(&["snapshot", "restore", &file]);
    let err = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{err}");
    assert_has(&err, &["cannot save the current state", directory.to_str().unwrap(), "nothing was changed"]);
    assert_eq!(owner(&server), "later");
    fs::remove_file(directory).unwrap();
    snapshot(&server, &["restore", &file]);
    assert_eq!(owner(&server), "server");
}

#[test]
fn a_server_without_a_data_directory_says_that_it_keeps_nothing() {
    let server = ready(Agent::dev("memory"));
    let err = snapshot(&server, &["restore", &save(&server, "lictor").0]);
    assert_eq!(err, "Warning: no snapshot of the previous state was kept: the server memory has no data directory\n");
}

#[test]
fn a_snapshot_for_consul_names_what_it_omits() {
    let cluster = Cluster::start_with(1, 1, with_access_control);
    let sidecar = &cluster.sidecars[0];
    assert_eq!(save(sidecar, "consul").1, "");
    let check = json!({"Name": "ping", "Definition": {"FailuresBeforeCritical": 3}});
    sidecar
        .http()
        .put("/v1/catalog/register", &json!({"Node": "ext", "Address": "192.0.2.1", "Check": check}))
        .unwrap();
    snapshot(sidecar, &["restore", &save(sidecar, "lictor").0]);
    let accessor = sidecar.http().json("/v1/acl/token/self").unwrap()["AccessorID"].as_str().unwrap().to_owned();
    let (file, err) = save(sidecar, "consul");
    assert_has(&err, &[&format!("omits 1 token ({accessor})"), "FailuresBeforeCritical of 1 check (ext/ping)"]);
    // The anonymous token, whose secret is no secret, keeps its permissions.
    let mut plain = Vec::new();
    flate2::read::GzDecoder::new(fs::File::open(file).unwrap()).read_to_end(&mut plain).unwrap();
    assert!(String::from_utf8_lossy(&plain).contains("00000000-0000-0000-0000-000000000002"));
    assert_eq!(save(sidecar, "lictor").1, "");
}

/// Consul would reserve the name of a healthy node for the ID, and refuse the host's own agent.
#[test]
fn a_snapshot_for_consul_has_no_ids_of_agents() {
    const EXTERNAL: &str = "6e1d1e4f-0000-4000-8000-0000000000ee";
    let cluster = Cluster::start(1, 1);
    let sidecar = &cluster.sidecars[0];
    sidecar
        .http()
        .put("/v1/catalog/register", &json!({"ID": EXTERNAL, "Node": "ext", "Address": "192.0.2.1"}))
        .unwrap();
    let reader = ready(Agent::dev("reader"));
    snapshot(&reader, &["restore", "-force", &save(sidecar, "consul").0]);
    for (node, id) in [(sidecar.name.as_str(), ""), ("ext", EXTERNAL)] {
        assert_eq!(reader.http().json(&format!("/v1/catalog/node/{node}")).unwrap()["Node"]["ID"], id, "{node}");
    }
}
