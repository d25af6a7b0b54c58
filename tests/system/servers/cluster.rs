//! Three servers and two sidecars as real processes: services are visible
//! on other hosts, no acknowledged write is lost, and lookups never fail.

use std::{
    collections::BTreeSet,
    net::{IpAddr, Ipv4Addr},
    sync::{
        Mutex,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    thread,
    time::{Duration, Instant},
};

use lictor_tests::{
    agent::{Agent, texts},
    cluster::Cluster,
    dns, http, tier, wait,
};
use serde_json::json;

/// Longest time until other agents see an acknowledged write.
const SPREAD_LIMIT: Duration = Duration::from_secs(5);
/// Longest time from the kill of the leader until writes succeed, as documented.
const PROMISED_FAIL_OVER_LIMIT: Duration = Duration::from_secs(2);
/// That limit with slack for a busy machine.
const FAIL_OVER_LIMIT: Duration = Duration::from_secs(5);
/// Longest time until an agent has registered a service that it accepted while there was no leader.
const RETRY_LIMIT: Duration = Duration::from_secs(15);
/// Longest time until all writers and lookup threads have done their rounds.
const ROUNDS_LIMIT: Duration = Duration::from_secs(60);

#[test]
fn a_service_registered_at_one_sidecar_is_found_at_every_agent() {
    let cluster = Cluster::start(3, 2);
    let service = json!({"ID": "web-1", "Name": "web", "Port": 8080, "Tags": ["blue"]});
    cluster.sidecars[0].http().put("/v1/agent/service/register", &service).unwrap();
    for agent in cluster.agents() {
        wait::until(&format!("web at {}", agent.name), SPREAD_LIMIT, || {
            let passing = agent.passing("web")?;
            wait::ensure(passing == ["web-1"], || format!("passing: {passing:?}"))?;
            let dns = agent.dns();
            let addresses = dns.addresses("web.service.consul")?;
            wait::ensure(addresses == [IpAddr::V4(Ipv4Addr::LOCALHOST)], || format!("addresses: {addresses:?}"))?;
            let ports = dns.ports("blue.web.service.dc1.consul")?;
            wait::ensure(ports == [8080], || format!("ports: {ports:?}"))
        });
    }

    let output = cluster.sidecars[1].command(&["members"]);
    let table = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success(), "{output:?}");
    for agent in cluster.agents() {
        let row = table.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
        let row = row.into_iter().find(|row| row.first() == Some(&agent.name.as_str()));
        let row = row.unwrap_or_else(|| panic!("{} is not in {table}", agent.name));
        let kind = if agent.name.starts_with("server") { "server" } else { "client" };
        assert_eq!((row[1], row[2], row[3]), (format!("127.0.0.1:{}", agent.ports.serf_lan).as_str(), "alive", kind));
    }

    cluster.sidecars[0].http().put("/v1/agent/service/deregister/web-1", &json!(null)).unwrap();
    for agent in cluster.agents() {
        wait::until(&format!("no web at {}", agent.name), SPREAD_LIMIT, || {
            let found = agent.dns().addresses("web.service.consul")?;
            wait::ensure(found.is_empty(), || format!("addresses: {found:?}"))
        });
    }
}

#[test]
fn wiped_server_replaces_its_former_identity() {
    let mut cluster = Cluster::start(3, 0);
    let leader = cluster.leader();
    let wiped = (leader + 1) % 3;
    let server = &mut cluster.servers[wiped];
    server.kill();
    std::fs::remove_dir_all(server.data_directory()).unwrap();
    server.start();
    server.wait_for_http();
    // The new server has the address and name of the old one. From outside, only the leader's log distinguishes them.
    wait::until("the leader has changed the set of servers", RETRY_LIMIT, || {
        let log = cluster.servers[leader].log();
        wait::ensure(log.contains("changed the set of servers"), || format!("the leader's log: {log}"))
    });
    // Two of three servers remain. The write fails if the wiped server's old identity still counts as a voter.
    cluster.servers[leader].kill();
    let node = json!({"Node": "after", "Address": "127.0.0.1"});
    wait::until("two of three can write", ROUNDS_LIMIT, || {
        cluster.servers[wiped].http().put("/v1/catalog/register", &node)
    });
}

#[test]
fn nothing_acknowledged_is_lost_and_lookups_never_fail() {
    kill_servers_under_load(FAIL_OVER_LIMIT);
}

#[tier(release)]
#[test]
fn writes_resume_in_the_promised_time() {
    kill_servers_under_load(PROMISED_FAIL_OVER_LIMIT);
}

fn kill_servers_under_load(fail_over_limit: Duration) {
    let mut cluster = Cluster::start(3, 2);
    let steady = json!({"ID": "steady-1", "Name": "steady", "Port": 7000});
    cluster.sidecars[0].http().put("/v1/agent/service/register", &steady).unwrap();
    for sidecar in &cluster.sidecars {
        wait::until("the steady service is found", SPREAD_LIMIT, || LookupClient::new(sidecar).look());
    }

    let lookers: Vec<LookupClient> = cluster.sidecars.iter().map(LookupClient::new).collect();
    let leader = cluster.leader();
    let writers = [
        Writer::of_catalog("one", cluster.sidecars[0].http()),
        Writer::of_catalog("two", cluster.sidecars[1].http()),
        Writer::of_catalog("three", cluster.servers[(leader + 1) % 3].http()),
        Writer::of_agent("four", cluster.sidecars[0].http()),
    ];
    let stop = Stop::default();
    thread::scope(|scope| {
        let _stopped_even_by_a_panic = stop.guard();
        lookers.iter().for_each(|looker| drop(scope.spawn(|| looker.look_until(&stop))));
        writers.iter().for_each(|writer| drop(scope.spawn(|| writer.write_until(&stop))));
        wait_for_rounds(&writers, 50);
        cluster.servers[leader].kill();
        let killed = Instant::now();
        let returned = wait::until("writes work again", ROUNDS_LIMIT, || {
            let catalog = writers.iter().filter(|writer| !writer.by_agent);
            let first = catalog.map(|writer| writer.first_sent_after(killed));
            first.collect::<Option<Vec<Instant>>>().ok_or("not all writers have written")
        });
        let returned: Vec<Duration> = returned.iter().map(|&instant| instant - killed).collect();
        eprintln!("leader killed: writes worked again after {returned:?} (one figure for each writer)");
        assert!(returned.iter().all(|&time| time < fail_over_limit), "{returned:?}");
        wait_for_rounds(&writers, 50);
    });
    lookers.iter().for_each(LookupClient::verify);
    for agent in cluster.agents().filter(|agent| agent.is_running()) {
        writers.iter().for_each(|writer| writer.verify(agent));
    }

    // The old leader restarts and catches up. Then all servers are killed at the same time.
    cluster.servers[leader].start();
    cluster.settle();
    writers.iter().for_each(|writer| writer.verify(&cluster.servers[leader]));
    let stop = Stop::default();
    thread::scope(|scope| {
        let _stopped_even_by_a_panic = stop.guard();
        lookers.iter().for_each(|looker| drop(scope.spawn(|| looker.look_until(&stop))));
        cluster.kill_servers();
        let before: Vec<usize> = lookers.iter().map(LookupClient::count).collect();
        wait::until("lookups without any server", ROUNDS_LIMIT, || {
            let rounds = lookers.iter().zip(&before).map(|(looker, before)| looker.count() - before);
            rounds.min().filter(|&least| least >= 100).ok_or("fewer than 100 rounds")
        });
        cluster.servers.iter_mut().for_each(Agent::start);
        cluster.settle();
    });
    lookers.iter().for_each(LookupClient::verify);
    for agent in cluster.agents() {
        writers.iter().for_each(|writer| writer.verify(agent));
    }
    wait::until("writes work again", FAIL_OVER_LIMIT, || writers[0].write(usize::from(u16::MAX)));
}

/// Stops the threads of a scope when dropped. Without it, a
/// panic in the main part would leave the scope waiting forever.
#[derive(Default)]
struct Stop(AtomicBool);

impl Stop {
    fn is_set(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }

    fn guard(&self) -> impl Drop {
        struct Guard<'a>(&'a Stop);
        impl Drop for Guard<'_> {
            fn drop(&mut self) {
                self.0.0.store(true, Ordering::Relaxed);
            }
        }
        Guard(self)
    }
}

/// Looks up the steady service at one sidecar, repeatedly and in every way.
struct LookupClient {
    name: String,
    http: http::Client,
    dns: dns::Client,
    rounds: AtomicUsize,
    /// The slowest lookup by DNS, by `?stale`, and by default reads.
    slowest: Mutex<[Duration; 3]>,
    failures: Mutex<Vec<String>>,
}

impl LookupClient {
    fn new(sidecar: &Agent) -> Self {
        Self {
            name: sidecar.name.clone(),
            http: sidecar.http(),
            dns: sidecar.dns(),
            rounds: AtomicUsize::new(0),
            slowest: Mutex::default(),
            failures: Mutex::default(),
        }
    }

    fn look(&self) -> Result<(), String> {
        (0..3).try_for_each(|way| self.look_by(way))
    }

    fn look_by(&self, way: usize) -> Result<(), String> {
        if way == 0 {
            let addresses = self.dns.addresses("steady.service.consul")?;
            wait::ensure(addresses == [IpAddr::V4(Ipv4Addr::LOCALHOST)], || format!("A: {addresses:?}"))?;
            let ports = self.dns.ports("steady.service.consul")?;
            return wait::ensure(ports == [7000], || format!("SRV: {ports:?}"));
        }
        let query = ["?passing&stale", "?passing"][way - 1];
        let entries = self.http.json(&format!("/v1/health/service/steady{query}"))?;
        let found = texts(&entries, "/Service/ID");
        wait::ensure(found == ["steady-1"], || format!("{query}: {found:?}"))
    }

    fn look_until(&self, stop: &Stop) {
        while !stop.is_set() {
            for way in 0..3 {
                let start = Instant::now();
                if let Err(error) = self.look_by(way) {
                    self.failures.lock().unwrap().push(error);
                }
                let slowest = &mut self.slowest.lock().unwrap()[way];
                *slowest = start.elapsed().max(*slowest);
            }
            self.rounds.fetch_add(1, Ordering::Relaxed);
        }
    }

    fn count(&self) -> usize {
        self.rounds.load(Ordering::Relaxed)
    }

    fn verify(&self) {
        let slowest = self.slowest.lock().unwrap();
        let failures = self.failures.lock().unwrap();
        let [dns, stale, default] = *slowest;
        let rounds = self.count();
        eprintln!("{}: {rounds} rounds; the slowest: DNS {dns:?}, stale {stale:?}, default {default:?}", self.name);
        assert!(failures.is_empty(), "{}: {} failed, first {}", self.name, failures.len(), failures[0]);
    }
}

/// Registers instances at one agent, and records when each was sent and acknowledged.
struct Writer {
    service: String,
    http: http::Client,
    by_agent: bool,
    acknowledged: Mutex<Vec<(String, Instant, Instant)>>,
}

impl Writer {
    fn of_catalog(service: &str, http: http::Client) -> Self {
        let http = http.with_time_out(Duration::from_secs(20));
        Self { service: service.into(), http, by_agent: false, acknowledged: Mutex::default() }
    }

    fn of_agent(service: &str, http: http::Client) -> Self {
        Self { by_agent: true, ..Self::of_catalog(service, http) }
    }

    fn write(&self, number: usize) -> Result<String, String> {
        let id = format!("{}-{number}", self.service);
        let node = format!("node-{}", self.service);
        if self.by_agent {
            let service = json!({"ID": id, "Name": self.service, "Port": number});
            self.http.put("/v1/agent/service/register", &service)?;
        } else {
            let service = json!({"ID": id, "Service": self.service, "Port": number});
            let body = json!({"Node": node, "Address": "10.0.0.1", "Service": service});
            self.http.put("/v1/catalog/register", &body)?;
        }
        Ok(id)
    }

    fn write_until(&self, stop: &Stop) {
        for number in 0.. {
            if stop.is_set() {
                return;
            }
            let sent = Instant::now();
            // Refused writes are not recorded. The next number is a new instance.
            if let Ok(id) = self.write(number) {
                self.acknowledged.lock().unwrap().push((id, sent, Instant::now()));
            }
        }
    }

    fn count(&self) -> usize {
        self.acknowledged.lock().unwrap().len()
    }

    /// When the first write sent after `instant` was acknowledged.
    fn first_sent_after(&self, instant: Instant) -> Option<Instant> {
        self.acknowledged.lock().unwrap().iter().find(|(_, sent, _)| *sent >= instant).map(|(_, _, done)| *done)
    }

    /// Checks that a default read at `agent` returns every acknowledged instance. The agent acknowledges its own
    /// instances when it has stored them locally, so they may reach the catalog only with its next attempt.
    fn verify(&self, agent: &Agent) {
        let wanted: BTreeSet<String> = self.acknowledged.lock().unwrap().iter().map(|(id, _, _)| id.clone()).collect();
        let within = if self.by_agent { RETRY_LIMIT } else { Duration::ZERO };
        let path = format!("/v1/catalog/service/{}", self.service);
        // Without a leader, default reads return the agent's local copy. Wait until consistent reads succeed.
        wait::until(&format!("{} reads with a quorum", agent.name), RETRY_LIMIT, || {
            agent.http().json(&format!("{path}?consistent")).map(drop)
        });
        wait::until(&format!("what {} wrote is at {}", self.service, agent.name), within, || {
            let rows = agent.http().json(&path)?;
            let found: BTreeSet<String> = texts(&rows, "/ServiceID").into_iter().collect();
            let lost: Vec<&String> = wanted.difference(&found).collect();
            wait::ensure(lost.is_empty(), || format!("{} of {} are lost: {lost:?}", lost.len(), wanted.len()))
        });
    }
}

fn wait_for_rounds(writers: &[Writer], rounds: usize) {
    let before: Vec<usize> = writers.iter().map(Writer::count).collect();
    wait::until("registrations", ROUNDS_LIMIT, || {
        let done = writers.iter().zip(&before).map(|(writer, before)| writer.count() - before);
        let done: Vec<usize> = done.collect();
        wait::ensure(done.iter().all(|&done| done >= rounds), || format!("so many of {rounds} each: {done:?}"))
    });
}

#[test]
fn the_time_between_heartbeats_makes_no_server_unhealthy() {
    // The interval is then half a second, far above the threshold of autopilot.
    let cluster = Cluster::start_with(3, 0, |agent| agent.argument("-hcl=performance { raft_multiplier = 5 }"));
    let is_healthy = |_: &usize| {
        thread::sleep(Duration::from_millis(50));
        cluster.servers[0].http().json("/v1/operator/autopilot/health").is_ok()
    };
    wait::until("autopilot calls the servers healthy for most of two seconds", Duration::from_secs(30), || {
        let healthy = (0..40).filter(is_healthy).count();
        wait::ensure(healthy > 30, || format!("only {healthy} of 40 times"))
    });
}
