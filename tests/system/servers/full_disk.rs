//! A server with a full disk acknowledges no write that it cannot store and exits with an error. After space is freed
//! it has everything that it acknowledged. A server does not fill its own disk, neither as the leader nor as a
//! follower. It starts on a full one, and returns the space of deleted data.
//!
//! The data directory is a small in-memory file system in a mount namespace. This needs root, or a kernel that allows
//! unprivileged user namespaces; elsewhere the test is skipped.

use std::{
    fs,
    io::{self, ErrorKind, Read},
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use lictor_tests::{agent::Agent, child, cluster::Cluster, doctor, namespaces::enter_test, wait};
use serde_json::{Value, json};

/// Size of the file system, in bytes: much more than an empty log needs.
const DISK_BYTES: usize = 24 << 20;
/// Size of each written value, in bytes.
const VALUE_BYTES: usize = 64 << 10;
/// Longest time until a server notices that its disk is full.
const LIMIT: Duration = Duration::from_secs(60);

fn mount(directory: &Path) {
    fs::create_dir_all(directory).unwrap();
    let size = format!("size={DISK_BYTES}");
    let mounted = child::command("mount").args(["-t", "tmpfs", "-o", &size, "tmpfs"]).arg(directory).status().unwrap();
    assert!(mounted.success(), "a small file system at {}: {mounted}", directory.display());
}

/// Takes all free space, as another program would.
fn take_the_rest(agent: &Agent) -> PathBuf {
    let ballast = agent.data_directory().join("ballast");
    let error = io::copy(&mut io::repeat(0).take(DISK_BYTES as u64), &mut fs::File::create(&ballast).unwrap());
    assert_eq!(error.unwrap_err().kind(), ErrorKind::StorageFull);
    ballast
}

/// Registers a node with a check whose output has this many bytes.
fn register(agent: &Agent, number: usize, bytes: usize) -> Result<(), String> {
    let check = json!({"Name": "large", "Output": "x".repeat(bytes)});
    let node = json!({"Node": format!("node-{number}"), "Address": "10.0.0.1", "Check": check});
    agent.http().require("PUT", "/v1/catalog/register", node.to_string().as_bytes()).map(drop)
}

/// Writes values until `done`, and returns the acknowledged keys.
fn fill(agent: &Agent, prefix: &str, mut done: impl FnMut(bool) -> bool) -> Vec<String> {
    let http = agent.http().with_time_out(Duration::from_secs(5));
    let mut acknowledged = Vec::new();
    let begun = Instant::now();
    for number in 0.. {
        let key = format!("{prefix}/{number}");
        let value = format!("{key}:").repeat(VALUE_BYTES / key.len());
        let answer = http.send("PUT", &format!("/v1/kv/{key}"), &[], value.as_bytes());
        let is_acknowledged = answer.is_ok_and(|answer| answer.status == 200 && answer.text().trim() == "true");
        if is_acknowledged {
            acknowledged.push(key);
        }
        if done(is_acknowledged) {
            break;
        }
        assert!(begun.elapsed() < LIMIT, "the disk is not full after {} values", acknowledged.len());
    }
    acknowledged
}

/// Checks that the agent exits with a code other than 0 and a final message that gives the reason.
fn ends_loudly(agent: &mut Agent) {
    assert!(agent.ends_within(LIMIT), "it continues with a full disk");
    let log = agent.log();
    let status = agent.wait_for_end();
    assert!(status.code().is_some_and(|code| code != 0), "{status}");
    // The message has no timestamp: it is an error of the command, not a log line.
    let last = log.lines().find(|line| line.starts_with("cannot write the Raft log: No space left on device"));
    let last = last.unwrap_or_else(|| panic!("nothing says why it ended ({status}): {log}"));
    assert!(last.contains("raft/log"), "it does not say where: {last}");
    eprintln!("{status}: {last}");
}

fn has_all(agent: &Agent, keys: &[String]) {
    for key in keys {
        let value = format!("{key}:").repeat(VALUE_BYTES / key.len());
        let answer = agent.http().get(&format!("/v1/kv/{key}?raw&consistent")).unwrap();
        assert!(answer.status == 200 && answer.body == value.as_bytes(), "{key} is lost: {}", answer.status);
    }
}

fn let_the_first_server_lead(cluster: &Cluster) {
    let id = cluster.servers[0].http().json("/v1/agent/self").unwrap()["Config"]["NodeID"].clone();
    wait::until("the first server leads", LIMIT, || {
        let path = format!("/v1/operator/raft/transfer-leader?id={}", id.as_str().unwrap());
        let transfer = cluster.servers[0].http().require("POST", &path, b"");
        wait::ensure(cluster.leader() == 0, || format!("{transfer:?}"))
    });
}

#[test]
fn a_server_whose_disk_is_full_ends_loudly_and_loses_nothing() {
    if !enter_test() {
        return;
    }
    let mut agent = Agent::server("server-1", 1);
    mount(&agent.data_directory());
    agent.start();
    agent.wait_for_http();
    let mut written = 0;
    let acknowledged = fill(&agent, "full", |is_acknowledged| {
        written += usize::from(is_acknowledged);
        written == 10
    });

    let ballast = take_the_rest(&agent);
    let registered = (0..DISK_BYTES >> 12).take_while(|number| register(&agent, *number, 4000).is_ok()).count();
    // No deletion is refused.
    let deletion = format!("/v1/kv/{}", "k".repeat(4000));
    assert!((0..DISK_BYTES >> 12).any(|_| agent.http().require("DELETE", &deletion, b"").is_err()));
    ends_loudly(&mut agent);

    fs::remove_file(&ballast).unwrap();
    agent.start();
    agent.wait_for_http();
    has_all(&agent, &acknowledged);
    for number in 0..registered {
        assert!(agent.http().json(&format!("/v1/catalog/node/node-{number}")).unwrap().is_object(), "{number} is lost");
    }
    assert!(!fill(&agent, "again", |_| true).is_empty(), "there is space again");
}

#[test]
fn a_follower_with_a_smaller_disk_falls_behind_and_starts_again() {
    if !enter_test() {
        return;
    }
    let mut cluster = Cluster::start_with(3, 0, |agent| {
        if agent.name == "server-1" {
            mount(&agent.data_directory());
        }
        agent
    });
    let ballast = cluster.servers[0].data_directory().join("raft").join("ballast");
    fs::write(&ballast, vec![0; DISK_BYTES / 2]).unwrap();
    // As the leader, it would refuse keys until it has handed over.
    let_the_first_server_lead(&cluster);
    let [first, second, third] = &mut cluster.servers[..] else { panic!("three servers") };
    let mut written = 0;
    let acknowledged = fill(second, "full", |is_acknowledged| {
        written += usize::from(is_acknowledged);
        written * VALUE_BYTES > DISK_BYTES / 2
    });
    let refusals = || [&*second, &*third].map(|server| server.log().matches("no room for the entries").count());
    wait::until("it refuses entries", LIMIT, || wait::ensure(refusals() != [0, 0], || first.log()));
    has_all(second, &acknowledged);

    for _ in 0..2 {
        assert!(!first.ends_within(Duration::from_secs(2)), "{}", first.log());
        first.kill();
        first.start();
        first.wait_for_http();
    }
    doctor::wait_for(second, &[("error disk", "no room for more data")]);

    fs::remove_file(&ballast).unwrap();
    let size = format!("remount,size={}", 4 * DISK_BYTES);
    let larger = child::command("mount").args(["-o", &size]).arg(first.data_directory()).status().unwrap();
    assert!(larger.success());
    wait::until("it has caught up", LIMIT, || {
        let last = acknowledged.last().unwrap();
        let answer = cluster.servers[0].http().get(&format!("/v1/kv/{last}?stale"))?;
        wait::ensure(answer.status == 200, || format!("{}", answer.status))
    });
    has_all(&cluster.servers[0], &acknowledged);
}

#[test]
fn old_backups_give_way_on_a_small_disk() {
    if !enter_test() {
        return;
    }
    let agent = Agent::server("server-1", 1).argument(r#"-hcl=backup { interval = "1s" retain = 48 }"#);
    mount(&agent.data_directory());
    let agent = agent.started();
    // A random value keeps its size in an archive.
    let mut noise = vec![0; 200_000];
    fs::File::open("/dev/urandom").unwrap().read_exact(&mut noise).unwrap();
    agent.http().require("PUT", "/v1/kv/noise", &noise).unwrap();
    // Leaves twice the reserve, and room for a few backups.
    let disk = rustix::fs::statvfs(agent.data_directory()).unwrap();
    let free = usize::try_from(disk.f_bavail * disk.f_frsize).unwrap();
    fs::write(agent.data_directory().join("ballast"), vec![0; free - DISK_BYTES / 5 - 7 * noise.len()]).unwrap();

    doctor::wait_for(&agent, &[("warning backup", "too small for all backups")]);
    let count = || agent.log().matches("backup written").count();
    let before = count();
    wait::until("backups continue", LIMIT, || wait::ensure(count() >= before + 2, || agent.log()));
    assert!(!agent.log().contains("backup failed"), "{}", agent.log());
}

#[test]
fn a_server_that_has_filled_its_disk_starts_and_can_be_emptied() {
    if !enter_test() {
        return;
    }
    let agent = Agent::server("server-1", 1);
    mount(&agent.data_directory());
    let mut agent = agent.started();
    let http = agent.http();
    let mut acknowledged = Vec::new();
    // The log's segments return their room a moment after the first refusal.
    let mut rounds = 0;
    wait::until("the disk stays full", LIMIT, || {
        rounds += 1;
        acknowledged.extend(fill(&agent, &format!("full/{rounds}"), |is_acknowledged| !is_acknowledged));
        let findings = doctor::findings(&agent)?;
        wait::ensure(findings.iter().any(|line| line.contains("no room for more data")), || findings.join("\n"))
    });
    assert!(acknowledged.len() * VALUE_BYTES > DISK_BYTES / 5, "{} values", acknowledged.len());
    let refusal = http.send("PUT", "/v1/kv/more", &[], b"1").unwrap().text();
    assert!(refusal.contains("the leader's disk is nearly full"), "{refusal}");
    let session: Value = serde_json::from_slice(&http.require("PUT", "/v1/session/create", b"").unwrap().body).unwrap();
    http.require("PUT", &format!("/v1/kv/lock?acquire={}", session["ID"].as_str().unwrap()), b"held").unwrap();

    // Writes that are not refused could have taken the rest.
    agent.kill();
    take_the_rest(&agent);
    agent.start();
    agent.wait_for_http();
    has_all(&agent, &acknowledged);

    // The history has no room for the deleted values.
    http.require("DELETE", "/v1/kv/full/?recurse", b"").unwrap();
    wait::until("keys can be written again", LIMIT, || http.require("PUT", "/v1/kv/more", b"1"));
    doctor::wait_for_none(&agent, "disk server-1");
    assert!(agent.data_directory().join("raft/reserve").exists());
}

/// Registers nodes until that is refused. Then the server must start twice, and take a deletion.
fn fill_with_registrations(output_bytes: usize) {
    let agent = Agent::server("server-1", 1);
    mount(&agent.data_directory());
    let mut agent = agent.started();
    fs::write(agent.data_directory().join("ballast"), vec![0; DISK_BYTES * 2 / 3]).unwrap();

    let mut numbers = 0..DISK_BYTES / output_bytes;
    for _ in 0..2 {
        let mut errors = numbers.by_ref().filter_map(|number| register(&agent, number, output_bytes).err());
        assert!(errors.any(|error| error.contains("the leader's disk is nearly full")));
        agent.kill();
        agent.start();
        agent.wait_for_http();
    }
    assert!(agent.http().json("/v1/catalog/node/node-0").unwrap().is_object());
    wait::until("a node is deregistered", LIMIT, || {
        agent.http().require("PUT", "/v1/catalog/deregister", br#"{"Node": "node-0"}"#)
    });
}

#[test]
fn large_registrations_do_not_fill_the_disk() {
    if enter_test() {
        fill_with_registrations(16_000);
    }
}

#[test]
fn small_registrations_do_not_fill_the_disk() {
    if enter_test() {
        fill_with_registrations(4000);
    }
}

#[test]
fn health_results_go_on_when_new_registrations_are_refused() {
    if !enter_test() {
        return;
    }
    let agent = Agent::server("server-1", 1);
    mount(&agent.data_directory());
    let agent = agent.started();
    let http = agent.http();
    let web = json!({"Name": "web", "Check": {"CheckID": "web", "TTL": "1h", "Status": "passing"}});
    http.put("/v1/agent/service/register", &web).unwrap();

    // Between a quarter and a half of the floor remain.
    let disk = rustix::fs::statvfs(agent.data_directory()).unwrap();
    let free = usize::try_from(disk.f_bavail * disk.f_frsize).unwrap();
    fs::write(agent.data_directory().join("ballast"), vec![0; free - DISK_BYTES / 42]).unwrap();
    let mut numbers = 0..;
    wait::until("a registration is refused", LIMIT, || {
        let result = register(&agent, numbers.next().unwrap(), 1);
        wait::ensure(result.as_ref().is_err_and(|error| error.contains("nearly full")), || format!("{result:?}"))
    });

    http.require("PUT", "/v1/agent/check/fail/web", b"").unwrap();
    wait::until("the catalog has the result", LIMIT, || {
        let checks = http.json("/v1/health/checks/web?consistent")?;
        wait::ensure(checks[0]["Status"] == "critical", || checks.to_string())
    });
}

#[test]
fn scattered_small_keys_do_not_fill_the_disk() {
    if !enter_test() {
        return;
    }
    let agent = Agent::server("server-1", 1).argument("-hcl=history { enabled = false }");
    mount(&agent.data_directory());
    let mut agent = agent.started();
    fs::write(agent.data_directory().join("ballast"), vec![0; DISK_BYTES * 3 / 4]).unwrap();

    // A commit copies a page for each of them.
    let mut numbers = 0_u32..;
    for _ in 0..2 {
        let http = agent.http();
        wait::until("keys are refused", 3 * LIMIT, || {
            let keys =
                numbers.by_ref().take(64).map(|number| format!("app/{:010}", number.wrapping_mul(2_654_435_761)));
            let writes = keys.map(|key| json!({"KV": {"Verb": "set", "Key": key, "Value": "eHh4".repeat(50)}}));
            let result = http.put("/v1/txn", &writes.collect());
            assert!(!agent.ends_within(Duration::ZERO), "{}", agent.log());
            wait::ensure(result.as_ref().is_err_and(|error| error.contains("nearly full")), || format!("{result:?}"))
        });
        agent.kill();
        agent.start();
        agent.wait_for_http();
    }

    let http = agent.http();
    wait::until("the keys are deleted", LIMIT, || http.require("DELETE", "/v1/kv/app/?recurse", b""));
    wait::until("keys can be written again", LIMIT, || http.require("PUT", "/v1/kv/more", b"1"));
}

#[test]
fn a_leader_takes_no_keys_that_most_followers_cannot_store() {
    if !enter_test() {
        return;
    }
    let cluster = Cluster::start_with(3, 0, |agent| {
        if agent.name != "server-1" {
            mount(&agent.data_directory());
        }
        agent
    });
    let_the_first_server_lead(&cluster);

    let leader = &cluster.servers[0];
    let http = leader.http();
    let mut rounds = 0;
    wait::until("keys are refused", LIMIT, || {
        rounds += 1;
        fill(leader, &format!("full/{rounds}"), |is_acknowledged| !is_acknowledged);
        let refusal = http.send("PUT", "/v1/kv/more", &[], b"1")?.text();
        wait::ensure(refusal.contains("the disks of the followers are nearly full"), || refusal)
    });

    http.require("DELETE", "/v1/kv/full/?recurse", b"").unwrap();
    wait::until("keys can be written again", LIMIT, || http.require("PUT", "/v1/kv/more", b"1"));
}

#[test]
fn another_program_that_fills_the_disk_for_a_while_costs_no_history() {
    if !enter_test() {
        return;
    }
    let agent = Agent::server("server-1", 1);
    mount(&agent.data_directory());
    let agent = agent.started();
    let http = agent.http();
    // More would start a commit.
    for number in 0..5 {
        http.require("PUT", "/v1/kv/key", &[number]).unwrap();
        http.require("PUT", &format!("/v1/kv/large/{number}"), &vec![number; 150_000]).unwrap();
    }

    // A measurement of the half-filled disk would start that commit, and the ballast would take its room.
    wait::hold("nothing is committed", Duration::from_secs(1), || agent.has_gauge("lictor_raft_snapshot_index", 0));

    // Leaves room for the log, but not for the first commit.
    let disk = rustix::fs::statvfs(agent.data_directory()).unwrap();
    let free = usize::try_from(disk.f_bavail * disk.f_frsize).unwrap();
    let ballast = agent.data_directory().join("ballast");
    fs::write(&ballast, vec![0; free - (1 << 20)]).unwrap();
    http.require("PUT", "/v1/session/create", b"").unwrap();
    doctor::wait_for(&agent, &[("error disk", "no room for more data")]);

    fs::remove_file(&ballast).unwrap();
    doctor::wait_for_none(&agent, "disk server-1");
    let history = http.json("/v1/lictor/history/keys/key").unwrap();
    assert_eq!(history["Entries"].as_array().map(Vec::len), Some(5));
}

#[test]
fn the_copy_before_a_restore_does_not_fill_the_disk() {
    if !enter_test() {
        return;
    }
    let agent = Agent::server("server-1", 1);
    mount(&agent.data_directory());
    let agent = agent.started();
    let http = agent.http();
    let snapshot = http.require("GET", "/v1/snapshot", b"").unwrap().body;
    for number in 0..6 {
        let noise: Vec<u8> = (0..400_000).map(|_| rand::random()).collect();
        http.require("PUT", &format!("/v1/kv/noise/{number}"), &noise).unwrap();
    }
    // A commit in progress would lose its room to the ballast.
    let stored = agent.data_directory().join("raft/state.redb");
    let allocated = || fs::metadata(&stored).unwrap().blocks();
    wait::until("no commit is in progress", LIMIT, || {
        let before = allocated();
        std::thread::sleep(Duration::from_secs(2));
        wait::ensure(allocated() == before, || "the database grows".into())
    });

    let disk = rustix::fs::statvfs(agent.data_directory()).unwrap();
    let free = usize::try_from(disk.f_bavail * disk.f_frsize).unwrap();
    fs::write(agent.data_directory().join("ballast"), vec![0; free - (2 << 20)]).unwrap();
    let error = http.require("PUT", "/v1/snapshot", &snapshot).map(drop).unwrap_err();
    assert!(error.contains("cannot save the current state") && error.contains("nearly full"), "{error}");
    assert_eq!(http.json("/v1/kv/noise/?keys").unwrap().as_array().map(Vec::len), Some(6));
}

#[test]
fn the_history_gives_way_on_a_small_disk() {
    if !enter_test() {
        return;
    }
    let agent = Agent::server("server-1", 1);
    mount(&agent.data_directory());
    let agent = agent.started();
    for number in 0..2 * DISK_BYTES / VALUE_BYTES {
        let value = vec![number as u8; VALUE_BYTES];
        wait::until("there is room", LIMIT, || agent.http().require("PUT", "/v1/kv/key", &value));
    }
    let history = agent.http().json("/v1/lictor/history/keys/key?limit=5").unwrap();
    assert_eq!(history["Entries"].as_array().map(Vec::len), Some(5));
}

#[test]
fn the_doctor_and_the_metrics_show_a_filling_disk() {
    if !enter_test() {
        return;
    }
    let agent = Agent::server("server-1", 1);
    mount(&agent.data_directory());
    let agent = agent.started();
    let free_bytes = || {
        let metrics = agent.http().get("/v1/agent/metrics?format=prometheus")?.text();
        let value = |name: &str| metrics.lines().find_map(|line| line.strip_prefix(name)?.trim().parse::<usize>().ok());
        wait::ensure(value("lictor_raft_disk_size_bytes") == Some(DISK_BYTES), || metrics.clone())?;
        value("lictor_raft_disk_free_bytes").ok_or_else(|| metrics.clone())
    };
    wait::until("the disk is measured", LIMIT, free_bytes);
    doctor::wait_for(&agent, &[("warning backup", "take no backups")]);
    assert!(!doctor::findings(&agent).unwrap().iter().any(|line| line.contains(" disk ")));

    let disk = rustix::fs::statvfs(agent.data_directory()).unwrap();
    let free = usize::try_from(disk.f_bavail * disk.f_frsize).unwrap();
    fs::write(agent.data_directory().join("ballast"), vec![0; free - DISK_BYTES / 6]).unwrap();
    doctor::wait_for(&agent, &[("warning disk", "nearly full")]);
    assert!(free_bytes().unwrap() < DISK_BYTES / 5);
    agent.http().require("PUT", "/v1/kv/still", b"written").unwrap();
}

/// Stores 35 MB below `tree/`, and deletes these paths. The space must return.
fn delete_and_await_space(history: &str, paths: impl IntoIterator<Item = String>) {
    let mut agent = Agent::server("server-1", 1).argument(format!("-hcl=history {{ {history} }}")).started();
    let database = agent.data_directory().join("raft/state.redb");
    let allocated = || fs::metadata(&database).unwrap().blocks() * 512;
    let kept = fill(&agent, "kept", |is_acknowledged| is_acknowledged);
    for number in 0..70 {
        agent.http().require("PUT", &format!("/v1/kv/tree/{number}"), &vec![7; 500_000]).unwrap();
    }
    wait::until("the tree is stored", LIMIT, || wait::ensure(allocated() > 24 << 20, || allocated().to_string()));

    // No write follows.
    for path in paths {
        agent.http().require("DELETE", &path, b"").unwrap();
    }
    wait::until("the space has returned", 2 * LIMIT, || {
        wait::ensure(allocated() < 4 << 20, || allocated().to_string())
    });
    has_all(&agent, &kept);

    agent.kill();
    agent.start();
    agent.wait_for_http();
    has_all(&agent, &kept);
}

#[test]
fn the_space_of_a_deleted_tree_returns_while_the_server_runs() {
    delete_and_await_space("max_bytes = 1048576", ["/v1/kv/tree/?recurse".into()]);
}

#[test]
fn the_space_of_single_keys_returns_while_the_server_runs() {
    delete_and_await_space("enabled = false", (0..70).map(|number| format!("/v1/kv/tree/{number}")));
}

#[test]
fn a_server_refuses_a_snapshot_that_does_not_fit() {
    if !enter_test() {
        return;
    }
    let mut cluster = Cluster::start_with(3, 0, |agent| {
        if agent.name == "server-1" {
            mount(&agent.data_directory());
        }
        agent.argument("-hcl=raft_trailing_logs = 0 raft_snapshot_threshold = 40")
    });
    let [first, second, _] = &mut cluster.servers[..] else { panic!("three servers") };
    first.kill();

    // That is more than the leader keeps in its log for an absent server.
    for number in 0..100 {
        let path = format!("/v1/kv/large/{number}");
        wait::until("a value is written", LIMIT, || second.http().require("PUT", &path, &vec![7; 500_000]));
    }
    first.start();
    wait::until("it has refused a snapshot", LIMIT, || {
        let is_refused = cluster.servers[1..].iter().any(|server| server.log().contains("no room for the snapshot"));
        wait::ensure(is_refused, || cluster.servers[0].log())
    });
    assert!(!cluster.servers[0].ends_within(Duration::ZERO));
}
