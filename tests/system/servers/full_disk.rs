//! A server with a full disk acknowledges no write that it cannot store and exits with an error. After space is freed
//! it has everything that it acknowledged. The other servers continue without it.
//!
//! The data directory is a small in-memory file system in a mount namespace. This needs root, or a kernel that allows
//! unprivileged user namespaces; elsewhere the test is skipped.

use std::{
    fs,
    io::Read,
    path::Path,
    time::{Duration, Instant},
};

use lictor_tests::{agent::Agent, child, cluster::Cluster, doctor, namespaces::enter_test, wait};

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

#[test]
fn a_server_whose_disk_is_full_ends_loudly_and_loses_nothing() {
    if !enter_test() {
        return;
    }
    let mut agent = Agent::server("server-1", 1);
    mount(&agent.data_directory());
    let ballast = agent.data_directory().join("raft").join("ballast");
    agent.start();
    agent.wait_for_http();
    fs::write(&ballast, vec![0; DISK_BYTES / 2]).unwrap();

    let mut refusals = 0;
    let acknowledged = fill(&agent, "full", |is_acknowledged| {
        refusals += usize::from(!is_acknowledged);
        refusals > 0
    });
    eprintln!("{} values were acknowledged before the disk was full", acknowledged.len());
    assert!(!acknowledged.is_empty());
    ends_loudly(&mut agent);

    fs::remove_file(&ballast).unwrap();
    agent.start();
    agent.wait_for_http();
    has_all(&agent, &acknowledged);
    assert!(!fill(&agent, "again", |_| true).is_empty(), "there is space again");
}

#[test]
fn two_servers_go_on_when_the_disk_of_the_third_is_full() {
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
    // Writes through another server. Writes acknowledged after the first server has exited are on the disks of the
    // other two.
    let [first, second, _] = &mut cluster.servers[..] else { panic!("three servers") };
    let mut after = 0;
    let acknowledged = fill(second, "full", |is_acknowledged| {
        after += usize::from(is_acknowledged && first.ends_within(Duration::ZERO));
        after >= 10
    });
    ends_loudly(first);
    has_all(second, &acknowledged);

    fs::remove_file(&ballast).unwrap();
    let size = format!("remount,size={}", 4 * DISK_BYTES);
    let larger = child::command("mount").args(["-o", &size]).arg(first.data_directory()).status().unwrap();
    assert!(larger.success());
    cluster.servers[0].start();
    cluster.settle();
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
