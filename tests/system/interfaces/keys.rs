//! Keys and locks through sidecars, which store no keys: blocking queries, and
//! the fate of a lock when servers or its holder fail, also under contention.

use std::{
    io::{self, Write},
    net::TcpStream,
    sync::atomic::{AtomicBool, AtomicUsize, Ordering},
    thread,
    time::{Duration, Instant},
};

use lictor_tests::{agent::Agent, cluster::Cluster, stop::Stop, wait};
use serde_json::{Value, json};

/// The minimum session TTL.
const TTL: Duration = Duration::from_secs(10);
/// Longest time until a new leader is elected and requests succeed again.
const FAIL_OVER_LIMIT: Duration = Duration::from_secs(15);
/// Longest time from the kill of a host until its locks are free.
const DETECTION_LIMIT: Duration = Duration::from_secs(15);

/// Pause after releasing a lock, so that the other contender gets it.
const TURN: Duration = Duration::from_millis(200);

fn put(agent: &Agent, path: &str, body: &str) -> Result<Value, String> {
    let answer = agent.http().send("PUT", path, &[], body.as_bytes())?;
    wait::ensure(answer.status == 200, || format!("PUT {path}: {} {}", answer.status, answer.text()))?;
    serde_json::from_slice(&answer.body).map_err(|error| format!("PUT {path}: {error}"))
}

fn create_session(agent: &Agent, body: &Value) -> String {
    let created = put(agent, "/v1/session/create", &body.to_string()).expect("a session");
    created["ID"].as_str().expect("its ID").to_owned()
}

fn holder(agent: &Agent, key: &str) -> Result<Value, String> {
    Ok(agent.http().json(&format!("/v1/kv/{key}"))?[0]["Session"].clone())
}

#[test]
fn a_key_written_at_one_sidecar_wakes_a_reader_at_another() {
    let cluster = Cluster::start(3, 2);
    let [writer, reader] = &cluster.sidecars[..] else { panic!("two sidecars") };
    for (path, key) in [("/v1/kv/jobs/?recurse", "jobs/a/b"), ("/v1/kv/flag?x", "flag")] {
        let absent = reader.http().get(path).unwrap();
        assert_eq!(absent.status, 404);
        let index = absent.header("x-consul-index").unwrap().to_owned();
        let waiting = thread::scope(|scope| {
            let waiting = scope.spawn(|| {
                let http = reader.http().with_time_out(Duration::from_secs(30));
                let begun = Instant::now();
                (http.get(&format!("{path}&index={index}&wait=60s")), begun.elapsed())
            });
            // Writes to other keys do not wake the blocking query.
            for number in 0..20 {
                assert_eq!(put(writer, "/v1/kv/other", &number.to_string()).unwrap(), true);
            }
            assert!(!waiting.is_finished(), "{path} woke for another key");
            assert_eq!(put(writer, &format!("/v1/kv/{key}"), "done").unwrap(), true);
            waiting.join().unwrap()
        });
        let answer = waiting.0.unwrap();
        assert_eq!(answer.status, 200, "{path}: {}", answer.text());
        assert!(answer.text().contains("ZG9uZQ=="), "{}", answer.text());
    }
    // Every agent returns a write immediately after its acknowledgement.
    for number in 0..20 {
        let text = number.to_string();
        put(writer, "/v1/kv/counter", &text).unwrap();
        for agent in cluster.agents() {
            assert_eq!(agent.http().get("/v1/kv/counter?raw").unwrap().text(), text);
        }
    }
}

#[test]
fn cancelled_reads_end_at_the_server_and_disturb_no_other() {
    const READS: u64 = 100;
    let cluster = Cluster::start(1, 1);
    let (server, sidecar) = (&cluster.servers[0], &cluster.sidecars[0]);
    put(sidecar, "/v1/kv/flag", "old").unwrap();
    let index = sidecar.http().get("/v1/kv/flag").unwrap().header("x-consul-index").unwrap().to_owned();
    let begin_read = || {
        let mut stream = TcpStream::connect(sidecar.address(sidecar.ports.http)).unwrap();
        write!(stream, "GET /v1/kv/flag?raw&index={index} HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n").unwrap();
        stream
    };
    let wait_for_reads = |expected| {
        wait::until("the server has the open reads", DETECTION_LIMIT, || {
            server.has_gauge("lictor_http_blocked_readers", expected)
        });
    };

    let lasting = begin_read();
    // More than the 1,024 errors after which an HTTP/2 connection is closed.
    for _ in 0..12 {
        let reads: Vec<_> = (0..READS).map(|_| begin_read()).collect();
        wait_for_reads(READS + 1);
        drop(reads);
        wait_for_reads(1);
    }
    put(sidecar, "/v1/kv/flag", "new").unwrap();
    let response = io::read_to_string(lasting).unwrap();
    assert!(response.starts_with("HTTP/1.1 200") && response.ends_with("new"), "{response}");
}

#[test]
fn keys_of_more_than_a_message_are_read_at_a_sidecar() {
    let cluster = Cluster::start(1, 1);
    let sidecar = &cluster.sidecars[0];
    let value = "0123456789abcdef".repeat(30_000);
    for number in 10..50 {
        assert_eq!(put(sidecar, &format!("/v1/kv/long/{number}"), &format!("{number}{value}")).unwrap(), true);
    }
    let read = |agent: &Agent| agent.http().with_time_out(Duration::from_secs(60)).get("/v1/kv/long/?recurse").unwrap();
    let answer = read(sidecar);
    assert_eq!(answer.status, 200);
    assert!(answer.body.len() > 24 << 20, "{} bytes", answer.body.len());
    assert_eq!(answer.body, read(&cluster.servers[0]).body);
}

#[test]
fn a_session_outlives_its_leader_while_it_is_renewed_and_ends_when_it_is_not() {
    let mut cluster = Cluster::start(3, 1);
    let session = create_session(&cluster.sidecars[0], &json!({"TTL": "10s", "LockDelay": "0s"}));
    let acquire = format!("/v1/kv/lock?acquire={session}");
    assert_eq!(put(&cluster.sidecars[0], &acquire, "mine").unwrap(), true);

    let leader = cluster.leader();
    cluster.servers[leader].kill();
    let renew = format!("/v1/session/renew/{session}");
    // Renew for longer than the TTL: the new leader has no record of earlier renewals.
    let until = Instant::now() + TTL * 2;
    while Instant::now() < until {
        wait::until("the session is renewed", FAIL_OVER_LIMIT, || put(&cluster.sidecars[0], &renew, ""));
        thread::sleep(TTL / 4);
    }
    assert_eq!(holder(&cluster.sidecars[0], "lock").unwrap(), session);

    let (_, time) = wait::timed("the lock is free after its session has expired", TTL * 2, || {
        let holder = holder(&cluster.sidecars[0], "lock")?;
        wait::ensure(holder.is_null(), || format!("held by {holder}"))
    });
    assert!(time >= TTL - TTL / 4, "not renewed for {time:?} only");
    eprintln!("a session with a TTL of {TTL:?} ended {time:?} after its last renewals");
    assert_eq!(cluster.sidecars[0].http().json(&format!("/v1/session/info/{session}")).unwrap(), json!([]));
}

#[test]
fn the_lock_of_a_host_that_died_is_free_in_time() {
    let mut cluster = Cluster::start(3, 2);
    let session = create_session(&cluster.sidecars[0], &json!({"LockDelay": "0s", "Behavior": "delete"}));
    let other = create_session(&cluster.sidecars[1], &json!({}));
    assert_eq!(put(&cluster.sidecars[0], &format!("/v1/kv/lock?acquire={session}"), "first").unwrap(), true);
    let acquire = format!("/v1/kv/lock?acquire={other}");
    assert_eq!(put(&cluster.sidecars[1], &acquire, "second").unwrap(), false);

    cluster.sidecars[0].kill();
    let (_, time) = wait::timed("the other host has the lock", DETECTION_LIMIT, || {
        let acquired = put(&cluster.sidecars[1], &acquire, "second")?;
        wait::ensure(acquired == true, || "still held".to_owned())
    });
    eprintln!("the lock of a killed host was taken by another after {time:?}");
    assert_eq!(holder(&cluster.sidecars[1], "lock").unwrap(), other);
}

/// A span in which a contender believed that it held the lock, and the indexes it saw.
#[derive(Debug)]
struct Held {
    contender: usize,
    lock_index: u64,
    /// The `ModifyIndex` of the first and last write as the holder.
    first: u64,
    last: u64,
}

/// Repeatedly acquires the lock, works as its holder for a while, and releases it. It considers itself the holder until
/// the cluster confirms the release. Its session lives longer than the test.
struct LockClient<'a> {
    number: usize,
    /// How often each of the two contenders has held the lock.
    turns: &'a [AtomicUsize; 2],
    agent: lictor_tests::http::Client,
    session: String,
    held: Vec<Held>,
}

impl<'a> LockClient<'a> {
    fn new(number: usize, agent: &Agent, turns: &'a [AtomicUsize; 2]) -> Self {
        let session = create_session(agent, &json!({"TTL": "120s", "LockDelay": "0s", "Checks": []}));
        Self { number, turns, agent: agent.http(), session, held: Vec::new() }
    }

    fn run(mut self, stop: &AtomicBool) -> Vec<Held> {
        while !stop.load(Ordering::Relaxed) {
            // Without a response the lock may have been acquired: a read decides.
            let acquired = self.write("acquire");
            if acquired != Some(false) && self.work(acquired.is_some()) {
                wait::until("the lock is released", FAIL_OVER_LIMIT, || {
                    let released = self.write("release");
                    let mine = self.row()?["Session"] == self.session.as_str();
                    wait::ensure(released.is_some() || !mine, || "not known".to_owned())
                });
                thread::sleep(TURN);
            }
        }
        self.held
    }

    /// Whether the write succeeded, or `None` if that is unknown.
    fn write(&self, verb: &str) -> Option<bool> {
        let path = format!("/v1/kv/contended?{verb}={}", self.session);
        // Each write has a different value, and so a new index.
        let value = format!("{:?}", Instant::now());
        let answer = self.agent.send("PUT", &path, &[], value.as_bytes()).ok()?;
        serde_json::from_slice(&answer.body).ok().filter(|_| answer.status == 200)
    }

    /// The row of the lock, or null before the first write.
    fn row(&self) -> Result<Value, String> {
        let answer = self.agent.get("/v1/kv/contended?consistent")?;
        match answer.status {
            200 => Ok(serde_json::from_slice::<Value>(&answer.body).map_err(|error| error.to_string())?[0].clone()),
            404 => Ok(Value::Null),
            status => Err(format!("{status} {}", answer.text())),
        }
    }

    /// Writes to the key as the holder and reads it, for several
    /// rounds. Returns false if the contender does not hold the lock.
    fn work(&mut self, is_certain: bool) -> bool {
        let mut held: Option<Held> = None;
        for _ in 0..5 {
            let row = wait::until("the lock is read", FAIL_OVER_LIMIT, || self.row());
            if row["Session"] != self.session.as_str() {
                assert!(held.is_none() && !is_certain, "{held:?} lost the lock while its session lived: {row}");
                return false;
            }
            let lock_index = row["LockIndex"].as_u64().unwrap();
            let index = row["ModifyIndex"].as_u64().unwrap();
            let held = held.get_or_insert(Held { contender: self.number, lock_index, first: index, last: index });
            assert_eq!(held.lock_index, lock_index, "a lock was acquired again while it was held: {row}");
            held.last = index;
            // Acquiring again as the holder writes the value. Without a response it may have been written.
            assert_ne!(self.write("acquire"), Some(false), "the holder was refused");
        }
        self.held.extend(held);
        self.turns[self.number].fetch_add(1, Ordering::Relaxed);
        true
    }
}

#[test]
fn two_contenders_never_hold_one_lock_while_leaders_are_killed() {
    let mut cluster = Cluster::start(3, 2);
    let turns: [AtomicUsize; 2] = Default::default();
    let contenders: Vec<LockClient<'_>> =
        cluster.sidecars.iter().enumerate().map(|(number, agent)| LockClient::new(number, agent, &turns)).collect();
    let stop = AtomicBool::new(false);
    let mut held: Vec<Held> = thread::scope(|scope| {
        let contenders: Vec<_> = contenders.into_iter().map(|contender| scope.spawn(|| contender.run(&stop))).collect();
        let stop = Stop(&stop);
        for _ in 0..4 {
            let leader = cluster.leader();
            cluster.servers[leader].kill();
            let before = turns.each_ref().map(|turns| turns.load(Ordering::Relaxed));
            wait::until("each has held it once more", 2 * FAIL_OVER_LIMIT, || {
                let after = turns.each_ref().map(|turns| turns.load(Ordering::Relaxed));
                wait::ensure((0..2).all(|number| after[number] > before[number]), || format!("{before:?}, {after:?}"))
            });
            cluster.servers[leader].start();
            cluster.servers[leader].wait_for_http();
        }
        drop(stop);
        contenders.into_iter().flat_map(|contender| contender.join().unwrap()).collect()
    });
    held.sort_by_key(|held| held.first);
    for two in held.windows(2) {
        let [before, after] = two else { panic!("two") };
        assert!(before.last < after.first, "both held it: {before:?} and {after:?}");
        assert!(before.lock_index < after.lock_index, "taken once, held twice: {before:?} and {after:?}");
    }
    let of = |contender| held.iter().filter(|held| held.contender == contender).count();
    eprintln!("the lock was held {} and {} times, never by both", of(0), of(1));
    assert!(of(0) >= 4 && of(1) >= 4, "{held:?}");
}

#[test]
fn a_lock_is_free_in_time_when_its_holder_and_the_leader_are_gone() {
    const LOCK_DELAY: Duration = Duration::from_secs(2);
    let mut cluster = Cluster::start(3, 1);
    let session = create_session(&cluster.sidecars[0], &json!({"TTL": "10s", "LockDelay": "2s", "Checks": []}));
    let other = create_session(&cluster.sidecars[0], &json!({"Checks": []}));
    assert_eq!(put(&cluster.sidecars[0], &format!("/v1/kv/lock?acquire={session}"), "first").unwrap(), true);
    let renewed = Instant::now();
    // Kill the leader late in the session's TTL. The next leader does not know how much has elapsed and restarts it.
    thread::sleep(TTL / 2);
    let leader = cluster.leader();
    cluster.servers[leader].kill();
    let killed = Instant::now();

    let acquire = format!("/v1/kv/lock?acquire={other}");
    let mut expired = None;
    wait::until("the other has the lock", 2 * TTL + LOCK_DELAY + FAIL_OVER_LIMIT, || {
        let acquired = put(&cluster.sidecars[0], &acquire, "second")?;
        if acquired != true && expired.is_none() && holder(&cluster.sidecars[0], "lock")?.is_null() {
            expired = Some(Instant::now());
        }
        wait::ensure(acquired == true, || "held, or held back".to_owned())
    });
    let taken = renewed.elapsed();
    let expired = expired.expect("no session holds the lock during the delay");
    eprintln!("a lock whose holder and leader were gone was taken by another {taken:?} after the last renewal");
    assert!(taken >= TTL + LOCK_DELAY, "too early");
    assert!(killed.elapsed() <= 2 * TTL + LOCK_DELAY, "too late");
    // The lock may have expired slightly before a read showed it as free.
    assert!(
        expired.elapsed() >= LOCK_DELAY - Duration::from_secs(1),
        "the delay was not kept: {:?}",
        expired.elapsed()
    );
}
