//! `lictor mirror` when this cluster goes back to an earlier state, and what `mirror status` knows then.

use std::{fs, path::Path, time::Duration};

use lictor_tests::{agent::Agent, child, http::Client, lock::Lock, mirror::Mirrored, wait};
use rustix::process::Signal;
use serde_json::{Value, json};

use super::mirror::{LIMIT, delete_key, key, put, register, wait_for_key, wait_until_held, write_key};

pub(super) const TOKEN: &str = "5ec2e700-0000-4000-8000-000000000001";
const TOKEN_FLAG: &str = "-token=5ec2e700-0000-4000-8000-000000000001";
/// The part of the mirror's message that all causes have in common.
const ANNOUNCEMENT: &str = "nothing is deleted or rolled back in Consul; what Consul has is copied back";
/// For each kind of object with an ID: the paths of its list and of one object, and the field with the ID.
const OBJECTS: [(&str, &str, &str); 4] = [
    ("/v1/acl/policies", "/v1/acl/policy", "ID"),
    ("/v1/acl/roles", "/v1/acl/role", "ID"),
    ("/v1/acl/tokens", "/v1/acl/token", "AccessorID"),
    ("/v1/query", "/v1/query", "ID"),
];

pub(super) fn guarded(server: Agent) -> Agent {
    server
        .argument(format!(r#"-hcl=acl {{ enabled = true tokens {{ initial_management = "{TOKEN}" }} }}"#))
        .with_token(TOKEN)
}

fn send(client: &Client, method: &str, path: &str, body: &[u8]) -> Vec<u8> {
    let answer = client.send(method, path, &[], body).unwrap();
    assert_eq!(answer.status, 200, "{method} {path}: {}", answer.text());
    answer.body
}

/// Saves a snapshot in this format.
pub(super) fn save(server: &Agent, format: &str) -> Vec<u8> {
    let file = server.directory().join("saved.snap");
    let output =
        server.command(&["snapshot", "save", TOKEN_FLAG, &format!("-format={format}"), file.to_str().unwrap()]);
    assert!(output.status.success(), "{output:?}");
    fs::read(file).unwrap()
}

pub(super) fn restore(server: &Agent, snapshot: &[u8]) {
    send(&server.http(), "PUT", "/v1/snapshot?force", snapshot);
}

fn rows(client: &Client, path: &str) -> Result<Vec<Value>, String> {
    Ok(client.json(path)?.as_array().cloned().unwrap_or_default())
}

/// The text `NAME-VERSION` by which [`write_all`] marks an object.
fn mark(row: &Value) -> &str {
    row["Description"].as_str().or(row["Service"]["Service"].as_str()).unwrap_or_default()
}

/// Creates, changes or, without a version, deletes one item of each kind.
fn write_all(client: &Client, name: &str, version: Option<u64>) {
    match version {
        Some(version) => {
            write_key(client, name, &version.to_string());
            register(client, name, version);
        }
        None => {
            delete_key(client, name);
            put(client, "/v1/catalog/deregister", &json!({"Node": name}));
        }
    }
    for (list, path, id) in OBJECTS {
        let present = rows(client, list).unwrap().into_iter().find(|row| mark(row).starts_with(name));
        let present = present.map(|row| format!("{path}/{}", row[id].as_str().unwrap()));
        let text = format!("{name}-{}", version.unwrap_or_default());
        let (create, body) = match path {
            "/v1/query" => ("POST", json!({"Name": name, "Service": {"Service": text}})),
            "/v1/acl/token" => ("PUT", json!({"Description": text})),
            _ => ("PUT", json!({"Name": name, "Description": text})),
        };
        let method = if version.is_none() {
            "DELETE"
        } else if present.is_some() {
            "PUT"
        } else {
            create
        };
        send(client, method, present.as_deref().unwrap_or(path), body.to_string().as_bytes());
    }
}

/// Waits until a registry has this version of all items that [`write_all`] has written.
fn wait_for_all(client: &Client, name: &str, version: Option<u64>) {
    wait::until(&format!("{name} has the version {version:?}"), LIMIT, || has_all(client, name, version));
}

fn has_all(client: &Client, name: &str, version: Option<u64>) -> Result<(), String> {
    let instance = rows(client, "/v1/catalog/service/app")?.into_iter().find(|row| row["Node"] == name);
    let mut found = vec![key(client, name).and_then(|text| text.parse().ok())];
    found.push(instance.and_then(|row| row["ServicePort"].as_u64()));
    for (list, ..) in OBJECTS {
        let version_of = |row: &Value| mark(row).strip_prefix(&format!("{name}-"))?.parse().ok();
        found.push(rows(client, list)?.iter().find_map(version_of));
    }
    wait::ensure(found.iter().all(|found| *found == version), || format!("{name}: {found:?}"))
}

/// The exit code and the text of `mirror status`, with single spaces.
fn status(mirrored: &Mirrored, flags: &[&str]) -> (Option<i32>, String) {
    let output = mirrored.command(&[&["status", TOKEN_FLAG], flags].concat());
    let text = String::from_utf8_lossy(&output.stdout).split_whitespace().collect::<Vec<_>>().join(" ");
    (output.status.code(), text)
}

/// Waits until hosts can change over, and the status has this text.
fn wait_for_status(mirrored: &Mirrored, expected: &str) {
    wait::until(&format!("a status with {expected:?}"), LIMIT, || {
        let (code, text) = status(mirrored, &[]);
        wait::ensure(code == Some(0) && text.contains(expected), || text)
    });
}

/// Saves this cluster's state with `save`, changes all kinds of items in Consul, and lets `go_back` return to that state.
fn consul_keeps_everything<T>(
    stops_mirror: bool,
    save: impl FnOnce(&mut Mirrored) -> T,
    go_back: impl FnOnce(&mut Mirrored, T),
) {
    let mut mirrored = Mirrored::start_with(guarded);
    let [consul, lictor] = mirrored.clients();
    for client in [&consul, &lictor] {
        wait::until("the management token", LIMIT, || client.json("/v1/acl/token/self"));
    }
    mirrored.mirror(&["-both", TOKEN_FLAG]);
    for name in ["changed", "deleted"] {
        write_all(&consul, name, Some(1));
        wait_for_all(&lictor, name, Some(1));
    }
    let saved = save(&mut mirrored);
    let changes = [("changed", Some(2)), ("created", Some(2)), ("deleted", None)];
    for (name, version) in changes {
        write_all(&consul, name, version);
        wait_for_all(&lictor, name, version);
    }
    // Each loop has completed the pass of these changes when it copies a later one.
    write_all(&consul, "last", Some(1));
    wait_for_all(&lictor, "last", Some(1));
    if stops_mirror {
        mirrored.kill_mirror();
    }
    go_back(&mut mirrored, saved);
    wait::until("the management token", LIMIT, || lictor.json("/v1/acl/token/self"));
    write_all(&lictor, "afterwards", Some(3));
    if stops_mirror {
        mirrored.mirror(&["-both", TOKEN_FLAG]);
    }
    wait_for_all(&consul, "afterwards", Some(3));
    wait_for_all(&lictor, "changed", Some(2));
    wait_for_all(&lictor, "created", Some(2));
    wait_for_status(&mirrored, "Problems none");
    for (name, version) in changes {
        has_all(&consul, name, version).unwrap();
    }
    let messages = mirrored.messages();
    assert_eq!(messages.matches(ANNOUNCEMENT).count(), 1, "{messages}");
    // The new journal is trusted.
    write_all(&lictor, "created", None);
    wait_for_all(&consul, "created", None);
}

#[test]
fn a_restore_of_consuls_snapshot_changes_nothing_in_consul() {
    for stops_mirror in [false, true] {
        consul_keeps_everything(stops_mirror, |it| save(&it.consul, "consul"), |it, saved| restore(&it.lictor, &saved));
    }
}

#[test]
fn a_restore_of_a_backup_changes_nothing_in_consul() {
    for stops_mirror in [false, true] {
        consul_keeps_everything(stops_mirror, |it| save(&it.lictor, "lictor"), |it, saved| restore(&it.lictor, &saved));
    }
}

fn copy(from: &Path, to: &Path) {
    assert!(child::command("cp").arg("-a").args([from, to]).status().unwrap().success());
}

fn save_disk(server: &mut Agent) {
    server.kill();
    copy(&server.data_directory(), &server.directory().join("image"));
    server.start();
    server.wait_for_http();
}

/// Starts the server with the disk of [`save_disk`].
fn return_to_disk(server: &mut Agent, is_recovery: bool) {
    server.kill();
    let data = server.data_directory();
    fs::remove_dir_all(&data).unwrap();
    copy(&server.directory().join("image"), &data);
    if is_recovery {
        let identity: Value = serde_json::from_slice(&fs::read(data.join("server.json")).unwrap()).unwrap();
        let peers = json!([{"id": identity["node_id"], "address": server.address(server.ports.server)}]);
        fs::write(data.join("raft/peers.json"), peers.to_string()).unwrap();
    }
    server.start();
    server.wait_for_http();
}

/// Writes until the registry's index is higher than `limit`, and returns the index.
fn raise_index(server: &Agent, limit: u64) -> u64 {
    let client = server.http();
    let mut index = 0;
    while index <= limit {
        wait::until("a write", LIMIT, || client.put("/v1/kv/filler", &json!([limit, index])));
        index = client.json("/v1/kv/filler").unwrap()[0]["ModifyIndex"].as_u64().unwrap();
    }
    index
}

#[test]
fn an_older_disk_changes_nothing_in_consul() {
    for (stops_mirror, is_recovery) in [(false, false), (true, false), (true, true)] {
        let go_back = |it: &mut Mirrored, ()| {
            let before = raise_index(&it.lictor, 0);
            return_to_disk(&mut it.lictor, is_recovery);
            raise_index(&it.lictor, before);
        };
        consul_keeps_everything(stops_mirror, |it| save_disk(&mut it.lictor), go_back);
    }
}

#[test]
fn a_rebuilt_cluster_with_a_backup_changes_nothing_in_consul() {
    let rebuild = |it: &mut Mirrored, saved: Vec<u8>| {
        it.lictor.kill();
        fs::remove_dir_all(it.lictor.data_directory()).unwrap();
        it.lictor.start();
        wait::until("the management token", LIMIT, || it.lictor.http().json("/v1/acl/token/self"));
        restore(&it.lictor, &saved);
    };
    consul_keeps_everything(true, |it| save(&it.lictor, "lictor"), rebuild);
}

#[test]
fn a_restart_of_the_servers_keeps_the_journal() {
    let mut mirrored = Mirrored::start();
    write_key(&mirrored.consul.http(), "a", "1");
    mirrored.mirror(&["-both"]);
    mirrored.kill_mirror();
    delete_key(&mirrored.lictor.http(), "a");
    save_disk(&mut mirrored.lictor);
    mirrored.mirror(&["-both"]);
    wait_for_key(&mirrored, "a", None);
    assert!(!mirrored.messages().contains(ANNOUNCEMENT));
}

/// The sidecar's view has the lost rows until it is loaded again. Its index does not show that.
#[test]
fn an_older_disk_behind_a_sidecar_changes_nothing_in_consul() {
    let mut mirrored = Mirrored::start();
    let [consul, lictor] = mirrored.clients();
    let mut sidecar = Agent::sidecar("host-m").joining([&mirrored.lictor.ports]).started();
    mirrored.mirror(&["-both", &format!("-http-addr={}", sidecar.address(sidecar.ports.http))]);
    save_disk(&mut mirrored.lictor);
    raise_index(&mirrored.lictor, 300);
    for node in ["created", "last"] {
        register(&consul, node, 1);
        write_key(&consul, node, "1");
        wait::until("equal registries", LIMIT, || mirrored.are_equal());
    }
    sidecar.freeze();
    return_to_disk(&mut mirrored.lictor, false);
    raise_index(&mirrored.lictor, 400);
    sidecar.signal(Signal::CONT);
    wait_for_key(&mirrored, "created", Some("1"));
    wait::until("the sidecar has a new view", LIMIT, || {
        wait::ensure(sidecar.log().contains("switched to"), || sidecar.log())
    });
    wait::until("the instances are copied back", LIMIT, || {
        let found = [&consul, &lictor].map(|client| rows(client, "/v1/catalog/service/app").unwrap().len());
        wait::ensure(found == [2, 2], || format!("{found:?}"))
    });
}

#[test]
fn restored_locks_do_not_reach_consul() {
    let mut mirrored = Mirrored::start();
    let [consul, lictor] = mirrored.clients();
    let released = Lock::new(&consul, "released");
    assert!(released.acquire());
    let snapshot = save(&mirrored.consul, "consul");
    released.release();
    let moved = Lock::new(&lictor, "moved");
    assert!(moved.acquire());
    mirrored.mirror(&["-both"]);
    wait_until_held(&consul, "moved");
    wait_until_held(&lictor, "released");

    restore(&mirrored.lictor, &snapshot);
    wait_for_key(&mirrored, "moved", Some("holder"));
    wait_for_status(&mirrored, "Locks still in Consul released");
    assert!(released.acquire(), "the restored holder has made this cluster the lock's home");
}

#[test]
fn restored_hosts_are_taken_over_without_a_gap() {
    let mut mirrored = Mirrored::start();
    let [consul, lictor] = mirrored.clients();
    let mut hosts = ["stays", "leaves"].map(|name| mirrored.host(name));
    for host in &hosts {
        put(&host.http(), "/v1/agent/service/register", &json!({"Name": host.name}));
        wait::until("a member with its service", LIMIT, || {
            let found = (mirrored.consul.passing(&host.name)?, mirrored.consul.check_status(&host.name, "serfHealth")?);
            wait::ensure(found.0.len() == 1 && found.1.is_some(), || format!("{found:?}"))
        });
    }
    restore(&mirrored.lictor, &save(&mirrored.consul, "consul"));
    put(&hosts[1].http(), "/v1/agent/leave", &Value::Null);
    hosts[1].wait_for_end();
    let has_left = || wait::ensure(consul.json("/v1/catalog/node/leaves")?.is_null(), || "it is in Consul".into());
    wait::until("the host has left", LIMIT, has_left);

    mirrored.start_mirror(&["-both", "-restored"]);
    // Less than the leader waits for a restored member.
    wait::until("a copy of the host", Duration::from_secs(12), || {
        let (code, text) = status(&mirrored, &["-can-stop"]);
        assert_eq!(code, Some(1), "{text}");
        assert_eq!(mirrored.lictor.passing("stays").unwrap(), ["stays"]);
        let checks = rows(&lictor, "/v1/health/node/stays")?;
        wait::ensure(checks.len() == 1 && checks[0]["CheckID"] == "mirrored-serfHealth", || format!("{checks:?}"))
    });
    wait_for_status(&mirrored, "Hosts still in Consul stays Locks");
    has_left().unwrap();
}

#[test]
fn restored_needs_data_from_a_snapshot_of_the_source() {
    let mut mirrored = Mirrored::start();
    let [consul, lictor] = mirrored.clients();
    write_key(&consul, "theirs", "1");
    write_key(&lictor, "ours", "1");
    restore(&mirrored.lictor, &save(&mirrored.lictor, "lictor"));
    let output = mirrored.command(&["-restored", &format!("-state-dir={}", mirrored.state().display())]);
    let text = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.code() == Some(1) && text.contains("no node or key from a snapshot of"), "{text}");
    assert_eq!(key(&lictor, "ours").as_deref(), Some("1"));

    restore(&mirrored.lictor, &save(&mirrored.consul, "consul"));
    mirrored.mirror(&["-restored"]);
    delete_key(&consul, "theirs");
    wait_for_key(&mirrored, "theirs", None);
    wait::until("the restored server has left the catalog", LIMIT * 3, || {
        let node = lictor.json(&format!("/v1/catalog/node/{}", mirrored.consul.name))?;
        wait::ensure(node.is_null(), || node.to_string())
    });

    mirrored.kill_mirror();
    mirrored.mirror(&["-restored"]);
    write_key(&consul, "later", "1");
    wait_for_key(&mirrored, "later", Some("1"));
}

#[test]
fn a_restored_host_of_this_cluster_keeps_its_services_in_consul() {
    let mut mirrored = Mirrored::start();
    let [consul, lictor] = mirrored.clients();
    let mut host = Agent::sidecar("host-a").joining([&mirrored.lictor.ports]).started();
    mirrored.mirror(&["-both"]);
    let has_port = |client: &Client, port: u64| {
        let found = rows(client, "/v1/catalog/service/web")?;
        wait::ensure(found.len() == 1 && found[0]["ServicePort"] == port, || format!("{found:?}"))
    };
    let set_port = |port: u64| {
        put(&host.http(), "/v1/agent/service/register", &json!({"Name": "web", "Port": port}));
        wait::until("the instance in Consul", LIMIT, || has_port(&consul, port));
    };
    set_port(1);
    let backup = save(&mirrored.lictor, "lictor");
    set_port(2);
    // The agent must not repair the instance.
    host.kill();
    restore(&mirrored.lictor, &backup);
    wait::until("the instance is copied back", LIMIT, || {
        has_port(&consul, 2).unwrap();
        has_port(&lictor, 2)
    });
}

#[test]
fn a_host_that_is_gone_after_a_restore_does_not_stay_healthy() {
    let mut mirrored = Mirrored::start();
    let backup = save(&mirrored.lictor, "lictor");
    let mut hosts = ["left", "failed"].map(|name| Agent::sidecar(name).joining([&mirrored.lictor.ports]).started());
    mirrored.mirror(&["-both"]);
    let has = |client: &Client, path: &str, count: usize| {
        let found = rows(client, path)?;
        wait::ensure(found.len() == count, || format!("{path}: {found:?}"))
    };
    for host in &hosts {
        put(&host.http(), "/v1/agent/service/register", &json!({"Name": "web"}));
    }
    wait::until("the hosts in Consul", LIMIT, || {
        let consul = mirrored.consul.http();
        has(&consul, "/v1/health/service/web?passing", 2)?;
        // The leader may add a host's check after its services. Until then, it looks like an external node.
        hosts.iter().try_for_each(|host| has(&consul, &format!("/v1/health/node/{}", host.name), 1))
    });
    mirrored.kill_mirror();
    put(&hosts[0].http(), "/v1/agent/leave", &Value::Null);
    hosts[1].kill();
    restore(&mirrored.lictor, &backup);
    mirrored.mirror(&["-both"]);
    for client in mirrored.clients() {
        wait::until("only a critical instance", LIMIT * 3, || {
            has(&client, "/v1/health/service/web", 1)?;
            has(&client, "/v1/health/service/web?passing", 0)
        });
    }
}

#[test]
fn the_report_in_a_backup_does_not_count() {
    let mut mirrored = Mirrored::start();
    mirrored.mirror(&["-both"]);
    wait_for_status(&mirrored, "Consul can be stopped yes");
    mirrored.kill_mirror();
    restore(&mirrored.lictor, &save(&mirrored.lictor, "lictor"));
    let (code, text) = status(&mirrored, &[]);
    assert!(code == Some(1) && text.contains("Hosts still in Consul unknown"), "{text}");
    assert!(text.ends_with("Hosts can change over no Consul can be stopped no"), "{text}");
    mirrored.mirror(&["-both"]);
    wait_for_status(&mirrored, "Consul can be stopped yes");
}

#[test]
fn a_query_of_a_session_is_listed() {
    let mut mirrored = Mirrored::start();
    let consul = mirrored.consul.http();
    let session = wait::until("a session", LIMIT, || consul.put("/v1/session/create", &json!({})));
    let session: Value = serde_json::from_slice(&session.body).unwrap();
    let query = json!({"Name": "bound", "Session": session["ID"], "Service": {"Service": "app"}});
    send(&consul, "POST", "/v1/query", query.to_string().as_bytes());
    mirrored.mirror(&["-both"]);
    let output = mirrored.command(&["diff"]);
    let text = String::from_utf8(output.stdout).unwrap();
    assert!(output.status.code() == Some(1) && text.contains("bound (of a session)"), "{text}");
    wait_for_status(&mirrored, "Queries still in Consul bound Hosts can change over yes Consul can be stopped no");
    put(&consul, &format!("/v1/session/destroy/{}", session["ID"].as_str().unwrap()), &Value::Null);
    wait_for_status(&mirrored, "Consul can be stopped yes");
}
