//! A check that expects a body and decides about a tag, in each place where it can be defined.

use std::{
    io::{Read, Write},
    net::{SocketAddr, TcpListener},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    thread,
};

use lictor_tests::command::succeeded;

use super::*;

/// Always answers with 200, and with its role in the body.
fn database() -> (SocketAddr, Arc<AtomicBool>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let is_primary = Arc::<AtomicBool>::default();
    let role = is_primary.clone();
    thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let body = if role.load(SeqCst) { "primary" } else { "replica" };
            let response = format!("HTTP/1.1 200 OK\r\nContent-Length: 7\r\n\r\n{body}");
            drop(stream.read(&mut [0; 4096]).and_then(|_| stream.write_all(response.as_bytes())));
        }
    });
    (address, is_primary)
}

fn role_check(address: SocketAddr) -> Value {
    let url = format!("http://{address}/");
    json!({"HTTP": url, "Interval": "1s", "ExpectStatus": [200], "ExpectBody": "^primary$", "Tag": "primary"})
}

fn write_service_file(agent: &Agent, check: &Value) {
    let service = json!({"name": "db", "id": "file", "port": 1, "token": agent.token(), "check": check});
    agent.write_file("db.json", &json!({"service": service}).to_string());
    put(agent, "/v1/agent/reload", &Value::Null);
}

fn external(check: &Value) -> Value {
    json!({
        "Node": "outside", "Address": OTHER_HOST, "NodeMeta": {"external-node": "true"},
        "Service": {"Service": "db", "ID": "external", "Port": 4},
        "Check": {"Name": "role", "ServiceID": "external", "Status": "passing", "Definition": check},
    })
}

#[track_caller]
fn assert_refused(agent: &Agent, path: &str, body: &Value, expected: &str) {
    let error = agent.http().put(path, body).err().unwrap_or_default();
    assert!(error.contains(expected), "{body}: {error}");
}

#[test]
fn the_tag_follows_the_body_and_all_instances_stay_healthy() {
    let mut cluster = cluster(1, 1, &format!("{CHECKS} {REGISTRATIONS}"));
    let (address, is_primary) = database();
    let check = role_check(address);
    let register_all = |host: &Agent| {
        write_service_file(host, &check);
        for (id, address, port) in [("api", "", 2), ("shared", OTHER_HOST, 3)] {
            let service = json!({"Name": "db", "ID": id, "Address": address, "Port": port, "Check": check});
            put(host, "/v1/agent/service/register", &service);
        }
        put(host, "/v1/catalog/register", &external(&check));
    };
    let host = &cluster.sidecars[0];
    register_all(host);
    wait::until("all checks have run", LIMIT, || {
        let outputs = texts(&host.http().json("/v1/health/checks/db")?, "/Output");
        let has_failed =
            |output: &&String| output.contains("(expected a body that matches `^primary$`) Output: replica");
        wait::ensure(outputs.iter().filter(has_failed).count() == 4, || format!("{outputs:?}"))
    });
    has_in_dns(host, "primary.db", 0).unwrap();
    assert_eq!(host.passing("db").unwrap().len(), 4);

    is_primary.store(true, SeqCst);
    wait_in_dns(host, "primary.db", 4);
    let why = succeeded(&mut cluster.files().admin(&["why", "db"]));
    assert_eq!(why.matches(r#"It has the tag "primary""#).count(), 4, "{why}");

    register_all(host);
    cluster.sidecars[0].kill();
    cluster.sidecars[0].start();
    cluster.settle();
    let host = &cluster.sidecars[0];
    wait_in_dns(host, "primary.db", 4);
    let history = || succeeded(&mut cluster.files().admin(&["history", "-service=db"]));
    let count = |history: &str| ["gained", "lost"].map(|verb| history.matches(&format!("{verb} the tag")).count());
    assert_eq!(count(&history()), [4, 0], "{}", history());

    let snapshot = host.http().get("/v1/snapshot").unwrap().body;
    is_primary.store(false, SeqCst);
    wait_in_dns(host, "primary.db", 0);
    assert_eq!(count(&history()), [4, 4], "{}", history());
    host.http().require("PUT", "/v1/snapshot", &snapshot).unwrap();
    wait::until("the restored tags are corrected", LIMIT, || {
        let rows = host.http().json("/v1/catalog/service/db?consistent&tag=primary")?;
        wait::ensure(rows == json!([]), || rows.to_string())
    });
    wait_in_dns(host, "db", 4);

    let mut plain = external(&check);
    plain["NodeMeta"] = json!({});
    assert_refused(host, "/v1/catalog/register", &plain, "need a node whose checks Lictor runs");
    assert_refused(host, "/v1/catalog/register", &external(&json!({"Tag": "primary"})), "nothing would run it");
}
