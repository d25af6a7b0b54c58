//! Rolling restarts of servers, as in an upgrade, while a sidecar handles lookups and writes.
//!
//! No lookup fails and no acknowledged write is lost. Less than [`LONGEST_STALL`] passes between two acknowledged
//! writes, because a leader transfers its leadership before it exits.

use std::{
    collections::BTreeSet,
    fmt,
    sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    thread,
    time::{Duration, Instant},
};

use serde_json::{Value, json};

use crate::{
    agent::{Agent, texts},
    cluster::Cluster,
    http::Client,
    wait,
};

/// Longest time without an acknowledged write, on an otherwise idle machine.
pub const LONGEST_STALL: Duration = Duration::from_secs(2);
/// Longest time to wait for a condition on a busy machine.
const LIMIT: Duration = Duration::from_secs(30);
/// Timeout of a write. Its outcome is then unknown.
const ANSWER_LIMIT: Duration = Duration::from_secs(5);

/// The result of a run.
#[derive(Debug, Default)]
pub struct Report {
    /// Number of restarts.
    pub restarts: usize,
    /// Number of restarts of the leader.
    pub of_leaders: usize,
    /// Number of leader restarts after which another server was already leading when the process had exited.
    pub handed_over: usize,
    /// Number of successful lookups.
    pub lookups: usize,
    /// Number of acknowledged writes.
    pub writes: usize,
    /// Number of writes with an error or without a response.
    pub unanswered: usize,
    /// The longest time between two acknowledged writes.
    pub stall: Duration,
    /// The problems found.
    pub wrong: Vec<String>,
}

impl fmt::Display for Report {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { restarts, of_leaders, handed_over, lookups, writes, unanswered, stall, wrong } = self;
        write!(
            formatter,
            "{restarts} restarts ({of_leaders} of leaders, {handed_over} handed over): {lookups} lookups, {writes} writes ({unanswered} more \
             without an answer), longest stall {stall:.2?}"
        )?;
        wrong.iter().try_for_each(|wrong| write!(formatter, "\nWRONG: {wrong}"))
    }
}

/// Restarts each of three servers `rounds` times and reports each restart to
/// `told`. A time without acknowledged writes of `stall` or more is a problem.
///
/// # Panics
/// The cluster does not form, or a server does not recover.
#[must_use]
pub fn run(rounds: usize, stall: Duration, told: &dyn Fn(&str)) -> Report {
    let mut cluster = Cluster::start(3, 2);
    register(&cluster.sidecars[0]);
    let (servers, sidecar) = (&mut cluster.servers, &cluster.sidecars[1]);
    let (restarted, mut report) = under_load(sidecar, || restart(servers, rounds, told));
    (report.restarts, report.of_leaders, report.handed_over) = restarted;
    if report.stall >= stall {
        report.wrong.push(format!("writes stood still for {:.2?}", report.stall));
    }
    report
}

/// Registers the instance that [`under_load`] looks up.
///
/// # Panics
/// The agent refuses it.
pub fn register(agent: &Agent) {
    let service = json!({"ID": "web-1", "Name": "web", "Port": 80});
    let registered = agent.http().put("/v1/agent/service/register", &service);
    registered.unwrap_or_else(|error| panic!("web was not registered: {error}"));
}

/// Runs `action` while `agent` answers lookups and writes keys without a pause. The report has no restarts.
///
/// # Panics
/// The agent does not get the instance of [`register`], or `action` panics.
pub fn under_load<T>(agent: &Agent, action: impl FnOnce() -> T) -> (T, Report) {
    wait::until("web is known", LIMIT, || lookup(agent));
    let (done, lookups) = (AtomicBool::new(false), AtomicUsize::new(0));
    thread::scope(|scope| {
        let asker = scope.spawn(|| ask(agent, &done, &lookups));
        let writer = scope.spawn(|| write(&agent.http(), &done));
        let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(action));
        done.store(true, Relaxed);
        let failed = asker.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        let mut report = writer.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        report.wrong.extend(failed);
        report.lookups = lookups.load(Relaxed);
        (result.unwrap_or_else(|panic| std::panic::resume_unwind(panic)), report)
    })
}

fn restart(servers: &mut [Agent], rounds: usize, told: &dyn Fn(&str)) -> (usize, usize, usize) {
    let (mut of_leaders, mut handed_over) = (0, 0);
    for round in 1..=rounds {
        for at in 0..servers.len() {
            let other = &servers[(at + 1) % servers.len()];
            let leader = wait::until("a leader", LIMIT, || other.http().json("/v1/status/leader"));
            let leads = leader == servers[at].address(servers[at].ports.server).to_string();
            of_leaders += usize::from(leads);
            let started = Instant::now();
            let ended = servers[at].terminate();
            assert!(ended.success(), "{}: {ended}", servers[at].name);
            let down = started.elapsed();
            let next = servers[(at + 1) % servers.len()].http().json("/v1/status/leader").unwrap_or_default();
            let another = next.as_str().is_some_and(|next| !next.is_empty()) && next != leader;
            handed_over += usize::from(leads && another);
            servers[at].start();
            servers[at].wait_for_http();
            // An operator waits for the same before the next restart: all servers are voters and healthy.
            wait::until("all servers are healthy", LIMIT, || {
                let health = servers[at].http().json("/v1/operator/autopilot/health")?;
                let healthy = health["Healthy"] == true && health["FailureTolerance"] == 1;
                wait::ensure(healthy, || health.to_string())
            });
            let role = if leads { "leader" } else { "follower" };
            let took = started.elapsed();
            told(&format!(
                "round {round}: {} ({role}) ended in {down:.2?}, all well after {took:.2?}",
                servers[at].name
            ));
        }
    }
    (rounds * servers.len(), of_leaders, handed_over)
}

/// Looks up the service over HTTP and DNS.
fn lookup(agent: &Agent) -> Result<(), String> {
    let (passing, addresses) = (agent.passing("web")?, agent.dns().addresses("web.service.consul")?);
    let found = passing == ["web-1"] && addresses.len() == 1;
    wait::ensure(found, || format!("web by HTTP {passing:?}, by DNS {addresses:?}"))
}

fn ask(agent: &Agent, done: &AtomicBool, lookups: &AtomicUsize) -> Vec<String> {
    let mut failed = Vec::new();
    while !done.load(Relaxed) && failed.len() < 10 {
        match lookup(agent) {
            Ok(()) => drop(lookups.fetch_add(1, Relaxed)),
            Err(error) => failed.push(format!("a lookup failed: {error}")),
        }
    }
    failed
}

/// Writes one key after the other until `done`, then checks that all acknowledged keys are present.
fn write(client: &Client, done: &AtomicBool) -> Report {
    let client = client.with_time_out(ANSWER_LIMIT);
    let (mut report, mut acknowledged) = (Report::default(), BTreeSet::new());
    let mut last = Instant::now();
    for number in 0_u64.. {
        if done.load(Relaxed) {
            break;
        }
        let key = format!("rolling/{number}");
        match client.put(&format!("/v1/kv/{key}"), &Value::from(number)) {
            Ok(_) => {
                report.stall = report.stall.max(last.elapsed());
                last = Instant::now();
                acknowledged.insert(key);
            }
            Err(_) => report.unanswered += 1,
        }
    }
    report.stall = report.stall.max(last.elapsed());
    report.writes = acknowledged.len();
    let held = wait::until("the keys are read", LIMIT, || client.json("/v1/kv/rolling/?recurse&consistent"));
    let held: BTreeSet<String> = texts(&held, "/Key").into_iter().collect();
    let lost: Vec<_> = acknowledged.difference(&held).take(10).collect();
    if !lost.is_empty() {
        report.wrong.push(format!("acknowledged and not there: {lost:?}"));
    }
    report
}
