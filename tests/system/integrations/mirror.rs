//! `lictor mirror` between two registries. The first plays Consul.

use std::{
    sync::{
        Mutex,
        atomic::{AtomicBool, AtomicU32, Ordering::Relaxed},
    },
    thread,
    time::{Duration, Instant},
};

use lictor_tests::{agent::Agent, http::Client, lock::Lock, mirror::Mirrored, mocks::web::Web, stop::Stop, tier, wait};
use serde_json::{Value, json};

/// Longest time until a change is copied, on a busy machine.
pub(crate) const LIMIT: Duration = Duration::from_secs(20);
/// The clients that change each side.
const WRITERS: [&str; 5] = ["a", "b", "c", "d", "e"];
/// Time between two changes of a client: 100 changes per second on each side.
const CHANGE_EVERY: Duration = Duration::from_millis(50);
/// How long a client holds a lock.
const HOLD: Duration = Duration::from_millis(10);

pub(crate) fn put(client: &Client, path: &str, body: &Value) {
    client.put(path, body).unwrap();
}

pub(crate) fn write_key(client: &Client, key: &str, value: &str) {
    let answer = client.send("PUT", &format!("/v1/kv/{key}"), &[], value.as_bytes()).unwrap();
    assert_eq!(answer.text().trim(), "true", "{key}");
}

pub(crate) fn delete_key(client: &Client, key: &str) {
    assert_eq!(client.send("DELETE", &format!("/v1/kv/{key}"), &[], b"").unwrap().status, 200, "{key}");
}

pub(crate) fn key(client: &Client, key: &str) -> Option<String> {
    let answer = client.get(&format!("/v1/kv/{key}?raw&consistent")).unwrap();
    (answer.status == 200).then(|| answer.text())
}

/// Waits until a key has this value in both registries.
pub(crate) fn wait_for_key(mirrored: &Mirrored, name: &str, expected: Option<&str>) {
    wait::until(&format!("{name} is {expected:?}"), LIMIT, || {
        let found = mirrored.clients().map(|client| key(&client, name));
        wait::ensure(found.iter().all(|value| value.as_deref() == expected), || format!("{found:?}"))
    });
}

pub(crate) fn register(client: &Client, node: &str, port: u64) {
    let check = json!({"Name": "alive", "ServiceID": "app", "Status": "passing"});
    let service = json!({"Service": "app", "Port": port, "Tags": ["a", "b"]});
    let body = json!({"Node": node, "Address": "192.0.2.1", "Service": service, "Check": check});
    put(client, "/v1/catalog/register", &body);
}

/// Changes a registry at a constant rate until `stop` is set: creates, changes and deletes keys and instances.
fn change(client: &Client, side: &str, stop: &AtomicBool) -> u32 {
    let start = Instant::now();
    let mut number = 0;
    while !stop.load(Relaxed) {
        thread::sleep((start + CHANGE_EVERY * number).saturating_duration_since(Instant::now()));
        let recent = number.saturating_sub(40);
        match number % 4 {
            0 => write_key(client, &format!("{side}/{number}"), &format!("value {number}")),
            1 => register(client, &format!("host-{side}-{}", number % 100), u64::from(number)),
            2 => write_key(client, &format!("{side}/{}", recent - recent % 4), "changed"),
            _ if number % 8 == 3 => delete_key(client, &format!("{side}/{}", recent - recent % 4)),
            _ => {
                let node = format!("host-{side}-{}", (number + 50) % 100 / 4 * 4 + 1);
                put(client, "/v1/catalog/deregister", &json!({"Node": node}));
            }
        }
        number += 1;
    }
    number
}

#[test]
fn constant_changes_on_both_sides_while_the_mirror_is_killed() {
    change_both_sides_and_kill_the_mirror(8);
}

#[tier(release)]
#[test]
fn a_minute_of_changes_on_both_sides_while_the_mirror_is_killed() {
    change_both_sides_and_kill_the_mirror(60);
}

fn change_both_sides_and_kill_the_mirror(seconds: u64) {
    let mut mirrored = Mirrored::start();
    mirrored.mirror(&["-both"]);
    let stop = AtomicBool::new(false);
    let clients = mirrored.clients();
    let written: u32 = thread::scope(|scope| {
        let running = Stop(&stop);
        let writers = ["consul", "lictor"].iter().zip(&clients).flat_map(|side| WRITERS.map(|writer| (side, writer)));
        let writers: Vec<_> = writers
            .map(|((side, client), writer)| {
                let stop = &stop;
                scope.spawn(move || change(client, &format!("{side}-{writer}"), stop))
            })
            .collect();
        for _ in 0..2 {
            thread::sleep(Duration::from_secs(seconds) / 3);
            mirrored.kill_mirror();
            mirrored.mirror(&["-both"]);
        }
        thread::sleep(Duration::from_secs(seconds) / 3);
        drop(running);
        writers.into_iter().map(|writer| writer.join().unwrap()).sum()
    });
    let ((), lag) = wait::timed("equal registries", LIMIT, || mirrored.are_equal());
    eprintln!("{written} changes in {seconds} s; both sides were equal {lag:?} after the last one");
    let output = mirrored.command(&["diff"]);
    assert!(output.status.success() && output.stdout.is_empty(), "{output:?}");
}

#[test]
fn changes_while_the_mirror_is_down_and_conflicts() {
    let mut mirrored = Mirrored::start();
    let [consul, lictor] = mirrored.clients();
    for name in ["consul-deletes", "lictor-deletes", "both-change", "change-and-deletion", "deletion-and-change"] {
        write_key(&consul, name, "old");
    }
    register(&consul, "consul-deletes", 1);
    register(&consul, "lictor-deletes", 1);
    let query = json!({"Name": "q", "Service": {"Service": "app"}});
    let query = consul.send("POST", "/v1/query", &[], query.to_string().as_bytes()).unwrap();
    let query: Value = serde_json::from_slice(&query.body).unwrap();
    mirrored.mirror(&["-both"]);
    wait::until("equal registries", LIMIT, || mirrored.are_equal());

    mirrored.kill_mirror();
    delete_key(&consul, "consul-deletes");
    delete_key(&lictor, "lictor-deletes");
    put(&consul, "/v1/catalog/deregister", &json!({"Node": "consul-deletes"}));
    put(&lictor, "/v1/catalog/deregister", &json!({"Node": "lictor-deletes"}));
    let deleted = consul.send("DELETE", &format!("/v1/query/{}", query["ID"].as_str().unwrap()), &[], b"");
    assert_eq!(deleted.unwrap().status, 200);
    write_key(&consul, "both-change", "of Consul");
    write_key(&lictor, "both-change", "of Lictor");
    write_key(&consul, "change-and-deletion", "new");
    delete_key(&lictor, "change-and-deletion");
    delete_key(&consul, "deletion-and-change");
    write_key(&lictor, "deletion-and-change", "new");
    write_key(&lictor, "created", "here");
    mirrored.mirror(&["-both"]);

    for (name, expected) in [
        ("consul-deletes", None),
        ("lictor-deletes", None),
        ("both-change", Some("of Consul")),
        ("change-and-deletion", Some("new")),
        ("deletion-and-change", Some("new")),
        ("created", Some("here")),
    ] {
        wait_for_key(&mirrored, name, expected);
    }
    wait::until("no external node and no query", LIMIT, || {
        let found = mirrored
            .clients()
            .map(|client| (client.json("/v1/health/service/app").unwrap(), client.json("/v1/query").unwrap()));
        wait::ensure(found.iter().all(|(app, queries)| *app == json!([]) && *queries == json!([])), || {
            format!("{found:?}")
        })
    });
}

#[test]
fn without_both_only_this_cluster_is_written() {
    let mut mirrored = Mirrored::start();
    let [consul, lictor] = mirrored.clients();
    write_key(&consul, "shared", "1");
    write_key(&lictor, "own", "1");
    mirrored.mirror(&[]);
    wait_for_key(&mirrored, "shared", Some("1"));
    write_key(&lictor, "shared", "2");
    wait_for_key(&mirrored, "shared", Some("1"));
    delete_key(&consul, "shared");
    wait_for_key(&mirrored, "shared", None);
    assert_eq!((key(&consul, "own"), key(&lictor, "own").as_deref()), (None, Some("1")));
    assert_eq!(consul.json("/v1/catalog/nodes").unwrap().as_array().unwrap().len(), 1);

    let output = mirrored.command(&["diff"]);
    let text = String::from_utf8(output.stdout).unwrap();
    assert_eq!((output.status.code(), text.lines().count()), (Some(1), 2), "{text}");
    assert!(text.contains("own") && text.contains("missing"), "{text}");
    assert_eq!(mirrored.command(&["status"]).status.code(), Some(0));
    assert_eq!(mirrored.command(&["status", "-can-stop"]).status.code(), Some(0));
    mirrored.kill_mirror();
    let same = format!("-from={}", mirrored.lictor.address(mirrored.lictor.ports.http));
    let output = mirrored.lictor.command(&["mirror", &same]);
    let text = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.code() == Some(1) && text.contains("the same cluster"), "{text}");
    mirrored.consul.kill();
    assert_eq!(mirrored.command(&["diff"]).status.code(), Some(2));
    wait::until("the end of the mirror is noticed", LIMIT, || {
        wait::ensure(mirrored.command(&["status"]).status.code() == Some(1), || "still 0".into())
    });
}

#[test]
fn a_wrong_source_or_flag_is_refused_unless_forced() {
    let staging = Agent::server("consul-1", 1).argument("-datacenter=staging").started();
    let mut mirrored = Mirrored::between(staging, Agent::server("lictor-1", 1).started());
    let [consul, lictor] = mirrored.clients();
    write_key(&consul, "shared", "staging");
    write_key(&lictor, "shared", "production");
    let before = lictor.json("/v1/kv/?recurse").unwrap();

    let output = mirrored.command(&["-restored", &format!("-state-dir={}", mirrored.state().display())]);
    let text = String::from_utf8(output.stderr).unwrap();
    for part in [r#"the datacenter "staging""#, "has restored no snapshot", "(-force)"] {
        assert!(output.status.code() == Some(1) && text.contains(part), "{part}: {text}");
    }
    assert_eq!(lictor.json("/v1/kv/?recurse").unwrap(), before);

    mirrored.mirror(&["-force"]);
    wait_for_key(&mirrored, "shared", Some("staging"));
}

/// Acquires and releases a lock until `stop` is set. Counts in `held` how often it was held.
fn compete(
    client: &Client,
    stop: &AtomicBool,
    holder: &Mutex<Option<&'static str>>,
    name: &'static str,
    held: &AtomicU32,
) {
    let lock = Lock::new(client, "job/.lock");
    while !stop.load(Relaxed) {
        if !lock.acquire() {
            continue;
        }
        let other = holder.lock().unwrap().replace(name);
        assert_eq!(other, None, "two clients hold the lock");
        thread::sleep(HOLD);
        assert!(lock.is_held(), "the lock was taken from {name}");
        *holder.lock().unwrap() = None;
        lock.release();
        if held.fetch_add(1, Relaxed) % 2 == 1 {
            lock.destroy();
        }
    }
}

/// Waits until a session holds the key.
pub(crate) fn wait_until_held(client: &Client, key: &str) {
    wait::until(&format!("{key} is held"), LIMIT, || {
        let row = client.json(&format!("/v1/kv/{key}"))?;
        wait::ensure(row[0]["Session"].is_string(), || row.to_string())
    });
}

#[test]
fn a_lock_never_has_two_holders() {
    let mut mirrored = Mirrored::start();
    let [consul, lictor] = mirrored.clients();
    let first = Lock::new(&consul, "job/.lock");
    assert!(first.acquire());
    mirrored.mirror(&["-both"]);
    wait_until_held(&lictor, "job/.lock");
    first.release();

    let stop = AtomicBool::new(false);
    let holder = Mutex::new(None);
    let in_consul = AtomicU32::new(0);
    let in_lictor = AtomicU32::new(0);
    let wait_for_turns = |what, held: &AtomicU32| {
        let enough = held.load(Relaxed) + 5;
        wait::until(what, LIMIT, || wait::ensure(held.load(Relaxed) >= enough, || format!("{held:?} times")));
    };
    thread::scope(|scope| {
        let _running = Stop(&stop);
        scope.spawn(|| compete(&consul, &stop, &holder, "in Consul", &in_consul));
        scope.spawn(|| compete(&lictor, &stop, &holder, "in Lictor", &in_lictor));
        wait_for_turns("the lock is held in Consul", &in_consul);
        assert_eq!(in_lictor.load(Relaxed), 0, "the lock's home is Consul");
        let output = mirrored.command(&["move-locks", "job/", "-timeout=1m"]);
        assert!(output.status.success() && output.stdout == b"job/.lock\n", "{output:?}");
        mirrored.kill_mirror();
        mirrored.mirror(&["-both"]);
        wait_for_turns("the lock is held in Lictor", &in_lictor);
    });
}

/// Both commands create a session in Consul if they know of none.
#[test]
fn move_locks_and_the_mirror_recognize_each_others_sessions() {
    let mut mirrored = Mirrored::start();
    let [consul, lictor] = mirrored.clients();
    let before = Lock::new(&consul, "job/.lock");
    assert!(before.acquire());
    mirrored.mirror(&["-both"]);
    wait_until_held(&lictor, "job/.lock");
    let new = Lock::new(&lictor, "new/.lock");
    thread::scope(|scope| {
        let moved = scope.spawn(|| mirrored.command(&["move-locks", "job/", "-timeout=1m"]));
        wait::until("move-locks has a session", LIMIT, || {
            let sessions = consul.json("/v1/session/node/lictor-mirror")?;
            wait::ensure(sessions[0]["ID"].is_string(), || sessions.to_string())
        });
        // The mirror has not read Consul since, because no key has changed there.
        assert!(new.acquire());
        wait_until_held(&consul, "new/.lock");
        before.release();
        let output = moved.join().unwrap();
        assert!(output.status.success(), "{output:?}");
    });
    // The second change is copied by a pass that begins after all writes of an earlier one.
    for value in ["1", "2"] {
        write_key(&lictor, "later", value);
        wait_for_key(&mirrored, "later", Some(value));
    }
    assert!(new.is_held(), "the mirror has taken a lock from its holder");
    assert!(Lock::new(&lictor, "job/.lock").acquire(), "the mirror still holds the moved lock");
}

#[test]
fn the_mirror_waits_for_consul_but_not_for_another_server() {
    let mut mirrored = Mirrored::start();
    write_key(&mirrored.consul.http(), "a", "1");
    mirrored.consul.kill();
    mirrored.start_mirror(&["-both"]);
    wait::until("the mirror says what it waits for", LIMIT, || {
        let messages = mirrored.messages();
        wait::ensure(messages.contains("waiting: Consul: ") && messages.contains("connection refused"), || messages)
    });
    mirrored.consul.start();
    mirrored.wait_until_in_step();
    wait_for_key(&mirrored, "a", Some("1"));
    mirrored.kill_mirror();

    let web = Web::start("hello");
    let state = format!("-state-dir={}", mirrored.state().display());
    let other = format!("-from=127.0.0.1:{}", web.port);
    for (from, expected) in [(other.as_str(), "invalid response"), ("-from=consul.invalid:8500", "no such host")] {
        let output = mirrored.lictor.command(&["mirror", &state, from]);
        let text = String::from_utf8(output.stderr).unwrap();
        assert!(output.status.code() == Some(1) && text.contains(expected), "{text}");
    }
}

#[test]
fn a_host_changes_over_and_back() {
    let mut mirrored = Mirrored::start();
    mirrored.mirror(&["-both"]);
    let service = r#"{"service": {"name": "web", "port": 80, "check": {"ttl": "10m", "status": "passing"}}}"#;
    let agent = |server: &Agent| {
        let agent = Agent::sidecar("host-a").with_config_directory().joining([&server.ports]);
        agent.write_file("web.json", service);
        agent
    };
    let is_found = || {
        let found = [&mirrored.consul, &mirrored.lictor].map(|agent| agent.passing("web"));
        wait::ensure(found.iter().all(|found| found.as_ref().is_ok_and(|ids| ids == &["web"])), || format!("{found:?}"))
    };
    let mut current = agent(&mirrored.consul).started();
    wait::until("the instance is found on both sides", LIMIT, is_found);
    for (home, is_killed) in [(&mirrored.lictor, false), (&mirrored.consul, true)] {
        if is_killed {
            current.kill();
        } else {
            current.terminate();
        }
        current = agent(home).started();
        // The copy would be found even before the agent has registered itself.
        wait::until(&format!("the agent is registered in {}", home.name), LIMIT, || {
            let status = home.check_status("host-a", "serfHealth")?;
            wait::ensure(status.as_deref() == Some("passing"), || format!("{status:?}"))
        });
        wait::until(&format!("the instance is found on both sides, its agent in {}", home.name), LIMIT, is_found);
    }
    // The registry without the agent forgets it, and has a copy from then on.
    wait::until("a copy of the host's node", LIMIT, || {
        let members = mirrored.lictor.http().json("/v1/agent/members")?;
        wait::ensure(members.as_array().is_some_and(|members| members.len() == 1), || members.to_string())?;
        let status = mirrored.lictor.check_status("host-a", "mirrored-serfHealth")?;
        wait::ensure(status.as_deref() == Some("passing"), || format!("{status:?}"))
    });
    // The mirror copies a node before its services.
    wait::until("the copied instance", LIMIT, is_found);
}

#[test]
fn odd_names_are_copied_and_removed_without_touching_others() {
    let mut mirrored = Mirrored::start();
    let [consul, lictor] = mirrored.clients();
    let transact = |operation: Value| put(&consul, "/v1/txn", &json!([{"KV": operation}]));
    for key in ["/large", "a/../../event/fire/large"] {
        transact(json!({"Verb": "set", "Key": key, "Value": "AAAA".repeat(100_000)}));
    }
    put(&consul, "/v1/session/create", &json!({}));
    let session = consul.json("/v1/session/list").unwrap()[0]["ID"].clone();
    transact(json!({"Verb": "lock", "Key": "job//lock", "Session": session}));
    for node in ["a/../b", "b"] {
        register(&consul, node, 80);
    }
    mirrored.mirror(&["-both"]);
    wait::until("everything is copied", LIMIT, || mirrored.are_equal());
    assert_eq!(key(&lictor, "large"), None);

    put(&consul, "/v1/catalog/deregister", &json!({"Node": "a/../b"}));
    wait::until("only that node is removed", LIMIT, || {
        let instances = lictor.json("/v1/catalog/service/app")?;
        wait::ensure(instances[0]["Node"] == "b" && instances[1].is_null(), || instances.to_string())
    });

    assert!(lictor.json("/v1/kv/job?recurse").unwrap()[0]["Session"].is_string());
    transact(json!({"Verb": "unlock", "Key": "job//lock", "Session": session}));
    let moved = mirrored.command(&["move-locks", "job/", "-timeout=1m"]);
    assert!(moved.status.success(), "{moved:?}");
    assert_eq!(lictor.json("/v1/kv/job?recurse").unwrap()[0]["Session"], Value::Null);
}
