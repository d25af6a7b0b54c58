//! Snapshots of the whole catalog: restored through sidecars into the same and into another cluster during blocking
//! queries, and invalid snapshots that are refused.

use std::{
    fs,
    path::PathBuf,
    thread,
    time::{Duration, Instant},
};

use lictor_tests::{agent::Agent, child, cluster::Cluster, http::Answer, wait};
use serde_json::{Value, json};

/// Time limit for saving or restoring a small snapshot.
const TRANSFER_LIMIT: Duration = Duration::from_secs(60);
/// Longest time until every agent shows the restored state.
const SPREAD_LIMIT: Duration = Duration::from_secs(20);

fn put(agent: &Agent, path: &str, body: &str) -> Value {
    let answer = agent.http().send("PUT", path, &[], body.as_bytes()).unwrap();
    assert_eq!(answer.status, 200, "PUT {path}: {}", answer.text());
    serde_json::from_slice(&answer.body).unwrap_or(Value::Null)
}

fn register(agent: &Agent, node: &str, service: &str) {
    let body = json!({"Node": node, "Address": "10.9.9.9", "Service": {"Service": service, "Port": 80}});
    put(agent, "/v1/catalog/register", &body.to_string());
}

fn save(agent: &Agent) -> Answer {
    let answer = agent.http().with_time_out(TRANSFER_LIMIT).get("/v1/snapshot").unwrap();
    assert_eq!(answer.status, 200, "{}", answer.text());
    assert_eq!(answer.header("content-type"), Some("application/x-gzip"));
    assert_eq!(answer.header("x-consul-knownleader"), Some("true"));
    assert!(answer.header("x-consul-index").unwrap().parse::<u64>().unwrap() > 1);
    answer
}

fn restore(agent: &Agent, archive: &[u8]) -> Answer {
    agent.http().with_time_out(TRANSFER_LIMIT).send("PUT", "/v1/snapshot", &[], archive).unwrap()
}

fn index(agent: &Agent, path: &str) -> u64 {
    let answer = agent.http().get(path).unwrap();
    answer.header("x-consul-index").unwrap().parse().unwrap()
}

fn keys(agent: &Agent) -> Result<Value, String> {
    agent.http().json("/v1/kv/?recurse")
}

/// Checks that every agent has exactly the keys `before` and no later service, with indexes above `seen`.
fn everywhere(cluster: &Cluster, before: &Value, paths: &[&str], seen: Vec<Vec<u64>>) {
    for (agent, seen) in cluster.agents().zip(seen) {
        wait::until(&format!("{} shows the restored registry", agent.name), SPREAD_LIMIT, || {
            wait::ensure(keys(agent)? == *before, || "it has other keys".to_owned())?;
            let later = agent.http().json("/v1/health/service/later")?;
            wait::ensure(later == json!([]), || format!("a later service: {later}"))?;
            wait::ensure(agent.passing("db")?.len() == 1, || "the service is not there".to_owned())
        });
        for (path, seen) in paths.iter().zip(seen) {
            let now = index(agent, path);
            assert!(now > seen, "{}: {path} went from {seen} to {now}", agent.name);
        }
        assert_eq!(agent.http().get("/v1/kv/made-later").unwrap().status, 404);
    }
}

#[test]
fn a_restore_replaces_everything_everywhere_and_no_index_goes_back() {
    let cluster = Cluster::start(3, 2);
    let [one, other] = &cluster.sidecars[..] else { panic!("two sidecars") };
    let session =
        put(one, "/v1/session/create", r#"{"TTL": "10s", "LockDelay": "0s"}"#)["ID"].as_str().unwrap().to_owned();
    assert_eq!(put(one, &format!("/v1/kv/lock?acquire={session}"), "held"), true);
    put(one, "/v1/kv/kept?flags=42", "before");
    put(one, "/v1/kv/deleted-later", "here");
    register(one, "ext-1", "db");
    let archive = save(other);
    let before = keys(one).unwrap();

    put(one, "/v1/kv/kept", "after");
    put(one, "/v1/kv/made-later", "x");
    let gone = one.http().send("DELETE", "/v1/kv/deleted-later", &[], b"").unwrap();
    assert_eq!(gone.status, 200);
    register(one, "ext-2", "later");
    let paths = [
        "/v1/kv/kept?x",
        "/v1/kv/made-later?x",
        "/v1/health/service/db?x",
        "/v1/catalog/nodes?x",
        "/v1/session/list?x",
    ];
    let seen: Vec<Vec<u64>> = cluster.agents().map(|agent| paths.map(|path| index(agent, path)).to_vec()).collect();

    // Blocking queries for a key and for a service return with the restored state.
    thread::scope(|scope| {
        let waits = |agent: &'static str, path: &'static str| (agent, path);
        let waiting: Vec<_> = [waits("key", "/v1/kv/kept?x"), waits("service", "/v1/health/service/later?x")]
            .into_iter()
            .flat_map(|(what, path)| cluster.agents().map(move |agent| (what, path, agent)))
            .map(|(what, path, agent)| {
                let from = index(agent, path);
                let wait = move || {
                    let begun = Instant::now();
                    let http = agent.http().with_time_out(TRANSFER_LIMIT);
                    (
                        what,
                        agent.name.clone(),
                        http.get(&format!("{path}&index={from}&wait=50s")),
                        begun.elapsed(),
                        from,
                    )
                };
                scope.spawn(wait)
            })
            .collect();
        thread::sleep(Duration::from_millis(500));
        let answer = restore(other, &archive.body);
        assert_eq!(answer.status, 200, "{}", answer.text());
        // The agent that restored the snapshot returns its keys immediately.
        assert_eq!(keys(other).unwrap(), before);
        for wait in waiting {
            let (what, agent, answer, time, from) = wait.join().unwrap();
            let answer = answer.unwrap();
            assert!(time < Duration::from_secs(40), "{what} at {agent} was not woken");
            let index: u64 = answer.header("x-consul-index").unwrap().parse().unwrap();
            assert!(index > from, "{what} at {agent}: {index} after {from}");
        }
    });
    everywhere(&cluster, &before, &paths, seen);
    // Rows keep their `ModifyIndex`, so compare-and-set works with indexes read earlier.
    let modified = before.as_array().unwrap().iter().find(|row| row["Key"] == "kept").unwrap()["ModifyIndex"].clone();
    assert_eq!(put(one, &format!("/v1/kv/kept?cas={modified}"), "set"), true);
    assert_eq!(one.http().get("/v1/kv/kept?raw").unwrap().text(), "set");
    // The session's TTL restarted, and the session can be renewed.
    assert_eq!(put(one, &format!("/v1/session/renew/{session}"), "")[0]["ID"], session);
    // The members of this cluster are registered again.
    let mut cluster = cluster;
    cluster.settle();
}

#[test]
fn a_fresh_cluster_gives_the_same_answers_and_goes_on_from_the_saved_index() {
    let (archive, keys_before, services_before, saved) = {
        let old = Cluster::start(1, 0);
        let agent = &old.servers[0];
        for number in 0..300 {
            put(agent, &format!("/v1/kv/k/{number:03}?flags={number}"), &format!("value {number}"));
        }
        for number in 0..20 {
            register(agent, &format!("ext-{number}"), "db");
        }
        let archive = save(agent);
        let saved: u64 = archive.header("x-consul-index").unwrap().parse().unwrap();
        (archive.body, keys(agent).unwrap(), agent.http().json("/v1/catalog/service/db").unwrap(), saved)
    };
    let mut new = Cluster::start(3, 1);
    put(&new.sidecars[0], "/v1/kv/new", "x");
    assert!(index(&new.sidecars[0], "/v1/kv/new") < saved, "the new cluster is younger");
    assert_eq!(restore(&new.sidecars[0], &archive).status, 409);
    new.sidecars[0].http().require("DELETE", "/v1/kv/new", &[]).unwrap();
    assert_eq!(restore(&new.sidecars[0], &archive).status, 200);
    let check = |agent: &Agent| {
        assert_eq!(keys(agent).unwrap(), keys_before, "{}", agent.name);
        assert_eq!(agent.http().json("/v1/catalog/service/db").unwrap(), services_before, "{}", agent.name);
        assert!(index(agent, "/v1/kv/?recurse") > saved, "{}", agent.name);
    };
    new.agents().for_each(check);
    // The state is the same after all servers have restarted from their logs.
    new.kill_servers();
    for server in &mut new.servers {
        server.start();
    }
    new.settle();
    new.agents().for_each(check);
    let at = index(&new.sidecars[0], "/v1/kv/?recurse");
    put(&new.sidecars[0], "/v1/kv/k/000", "new");
    for agent in new.agents() {
        let row = &agent.http().json("/v1/kv/k/000").unwrap()[0];
        assert!(row["ModifyIndex"].as_u64().unwrap() > at, "{row}");
    }
}

#[test]
fn the_command_saves_inspects_and_restores_and_what_is_no_snapshot_changes_nothing() {
    let cluster = Cluster::start(1, 1);
    let agent = &cluster.sidecars[0];
    put(agent, "/v1/kv/a", "before");
    let file: PathBuf = agent.directory().join("backup.snap");
    let path = file.to_str().unwrap();
    let invoke = |arguments: &[&str]| {
        let output = agent.command(arguments);
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        (output.status.code(), text(&output.stdout), text(&output.stderr))
    };
    let (code, out, err) = invoke(&["snapshot", "save", path]);
    assert!(code == Some(0) && out.starts_with("Saved and verified snapshot to index "), "{out}{err}");
    let inspect = |arguments: &[&str]| {
        let output = child::command(lictor_tests::binary::path("lictor"));
        let mut command = output;
        let output = command.args(["snapshot", "inspect"]).args(arguments).output().unwrap();
        (
            output.status.code(),
            String::from_utf8_lossy(&output.stdout).into_owned(),
            String::from_utf8_lossy(&output.stderr).into_owned(),
        )
    };
    let (code, out, err) = inspect(&[path]);
    assert!(code == Some(0) && out.contains("KVS") && out.contains("Register"), "{out}{err}");
    let (_, out, _) = inspect(&["-format=json", path]);
    let report: Value = serde_json::from_str(&out).unwrap();
    assert!(report["Meta"]["Index"].as_u64().unwrap() > 1, "{report}");
    assert!(report["Stats"].as_array().unwrap().iter().any(|stats| stats["Name"] == "KVS" && stats["Count"] == 1));

    let (_, out, _) = inspect(&["-format=json", "-kvdetails", "-kvdepth=1", path]);
    let report: Value = serde_json::from_str(&out).unwrap();
    assert!(report["StatsKV"][0]["Name"] == "a" && report["StatsKV"][0]["Sum"] == report["TotalSizeKV"], "{report}");
    let (_, out, _) = inspect(&["-kvdetails", "-kvfilter=b", path]);
    assert!(!out.contains("Key Name"), "{out}");

    put(agent, "/v1/kv/a", "after");
    let whole = fs::read(&file).unwrap();
    let mut altered = whole.clone();
    altered[whole.len() / 2] ^= 1;
    for (bytes, reason) in [
        (whole[..whole.len() - 30].to_vec(), "damaged"),
        (altered, "damaged"),
        (b"hello".to_vec(), "is not a snapshot file"),
        (Vec::new(), "is not a snapshot file"),
    ] {
        let answer = restore(agent, &bytes);
        assert!(answer.status == 500 && answer.text().contains(reason), "{} {}", answer.status, answer.text());
        let bad = agent.directory().join("bad.snap");
        fs::write(&bad, &bytes).unwrap();
        let (code, _, err) = invoke(&["snapshot", "restore", bad.to_str().unwrap()]);
        assert!(code == Some(1) && err.contains("Error restoring snapshot") && err.contains(reason), "{err}");
        let (code, _, err) = inspect(&[bad.to_str().unwrap()]);
        assert!(code == Some(1) && err.contains(reason), "{err}");
        assert_eq!(agent.http().get("/v1/kv/a?raw").unwrap().text(), "after");
    }
    let (code, out, err) = invoke(&["snapshot", "restore", path]);
    assert_eq!((code, out.as_str()), (Some(0), "Restored snapshot\n"));
    assert!(err.starts_with("The previous state is saved in ") && err.lines().count() == 1, "{err}");
    assert_eq!(agent.http().get("/v1/kv/a?raw").unwrap().text(), "before");
    // A failed write leaves no file behind.
    let (code, _, err) = invoke(&["snapshot", "save", "/nonexistent/backup.snap"]);
    assert!(code == Some(1) && err.contains("/nonexistent"), "{err}");
    let left: Vec<_> = fs::read_dir(agent.directory()).unwrap().map(|entry| entry.unwrap().file_name()).collect();
    assert!(left.iter().all(|name| !name.to_string_lossy().contains("unfinished")), "{left:?}");
}

/// The agents of Consul and Lictor on a host have the same name, but different node IDs.
#[test]
fn a_lock_in_an_archive_of_consul_is_held_on_a_host_that_has_another_id_here() {
    let node = |agent: &Agent| agent.http().json(&format!("/v1/catalog/node/{}", agent.name)).unwrap()["Node"].clone();
    let (archive, session, former) = {
        let consul = Cluster::start(1, 1);
        let agent = &consul.sidecars[0];
        let session = put(agent, "/v1/session/create", r#"{"TTL": "24h"}"#)["ID"].as_str().unwrap().to_owned();
        assert_eq!(put(agent, &format!("/v1/kv/lock?acquire={session}&flags=42"), "held"), true);
        let answer = agent.http().with_time_out(TRANSFER_LIMIT).get("/v1/snapshot?format=consul").unwrap();
        assert_eq!(answer.status, 200, "{}", answer.text());
        (answer.body, session, node(agent))
    };
    let mut cluster = Cluster::start(1, 1);
    let present = node(&cluster.sidecars[0]);
    assert!(present["Node"] == former["Node"] && present["ID"] != former["ID"], "{present} {former}");
    let answer = restore(&cluster.sidecars[0], &archive);
    assert_eq!(answer.status, 200, "{}", answer.text());
    cluster.settle();
    // The leader has compared the catalog with its members, and the agent with its own.
    let server = &cluster.servers[0];
    wait::until("the server is there again", SPREAD_LIMIT, || {
        let found = server.http().json(&format!("/v1/catalog/node/{}", server.name))?;
        wait::ensure(found["Services"]["consul"].is_object(), || found.to_string())
    });
    let agent = &cluster.sidecars[0];
    assert_eq!(node(agent)["ID"], present["ID"]);
    let lock = agent.http().json("/v1/kv/lock").unwrap()[0].clone();
    assert_eq!((&lock["Session"], &lock["Flags"]), (&json!(session), &json!(42)));
    assert_eq!(put(agent, &format!("/v1/session/renew/{session}"), "")[0]["ID"], session);
}
