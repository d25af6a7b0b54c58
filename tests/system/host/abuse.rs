//! An agent under attack, and an agent with few file descriptors. The full-size run is `tests/src/bin/abuse.rs`.

use std::{
    fs,
    io::{Read, Write},
    net::{Ipv4Addr, TcpStream},
    time::{Duration, Instant},
};

use lictor_tests::{
    abuse::{Plan, run, source::connect_from},
    agent::Agent,
    wait,
};
use rustix::process::{Pid, Resource, Rlimit, prlimit};

/// Longest time until an agent has recovered.
const LIMIT: Duration = Duration::from_secs(20);
const FEW: u64 = 256;

#[test]
fn abuse_does_not_affect_other_clients() {
    let plan = Plan { names: 40_000, median: Duration::from_millis(100), growth: 50 << 20 };
    let wrong = run(plan, &|line| eprintln!("{line}"));
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// Connects once from each of `count` addresses and returns the accepted connections.
fn crowd(agent: &Agent, count: u8) -> Vec<TcpStream> {
    let target = agent.address(agent.ports.http);
    (0..count).filter_map(|number| connect_from(Ipv4Addr::new(127, 0, 10, number), target).ok()).collect()
}

/// The status of a request on this connection, or `None` without a prompt response.
fn status(stream: &mut TcpStream) -> Option<u16> {
    stream.set_read_timeout(Some(Duration::from_secs(2))).unwrap();
    stream.write_all(b"GET /v1/status/leader HTTP/1.1\r\nHost: x\r\n\r\n").ok()?;
    let mut answer = [0; 12];
    stream.read_exact(&mut answer).ok()?;
    std::str::from_utf8(&answer[9..]).ok()?.parse().ok()
}

fn is_served(agent: &Agent) -> Result<(), String> {
    wait::ensure(agent.http().json("/v1/status/leader")?.is_string(), || "no leader".into())
}

#[test]
fn with_few_descriptors_it_refuses_and_recovers() {
    let agent = Agent::dev("narrow").with_config_directory().with_descriptors(FEW);
    let service = r#"{"service": {"name": "web", "port": 80,
        "check": {"http": "http://127.0.0.1:HTTP/v1/status/leader", "interval": "1s"}}}"#;
    agent.write_file("web.json", &service.replace("HTTP", &agent.ports.http.to_string()));
    let agent = agent.started();
    let mut held = crowd(&agent, 250);
    let statuses: Vec<_> = held.iter_mut().map(status).collect();
    let served = statuses.iter().filter(|status| **status == Some(200)).count();
    assert!((40..200).contains(&served), "{served} are served: {statuses:?}");
    assert!(statuses.contains(&Some(503)), "{statuses:?}");
    assert!(statuses.iter().all(|status| matches!(status, None | Some(200 | 429 | 503))), "{statuses:?}");
    agent.dns().ports("web.service.consul").unwrap();
    let open = agent.descriptors();
    assert!((open as u64) < FEW - 20, "{open} descriptors leave none for the agent itself");
    drop(held);
    wait::until("it serves again", LIMIT, || is_served(&agent));
    wait::until("its check passes", LIMIT, || {
        wait::ensure(agent.passing("web")? == ["web"], || "the check does not pass".into())
    });
}

/// Processor time that the process has used, in seconds.
fn processor_seconds(agent: &Agent) -> f64 {
    let stat = fs::read_to_string(format!("/proc/{}/stat", agent.pid())).unwrap();
    let (_, fields) = stat.rsplit_once(')').unwrap();
    let ticks = fields.split_whitespace().skip(11).take(2).map(|ticks| ticks.parse::<f64>().unwrap());
    ticks.sum::<f64>() / 100.0
}

#[test]
fn without_any_descriptor_it_waits_without_spinning() {
    let agent = Agent::dev("none").started();
    // A leader has no state until it has applied its first entry.
    wait::until("the agent has a state", LIMIT, || agent.dns().ports("web.service.consul"));
    let pid = Pid::from_raw(i32::try_from(agent.pid()).unwrap());
    let usual = prlimit(pid, Resource::Nofile, Rlimit { current: Some(10), maximum: Some(1024) }).unwrap();
    let held: Vec<TcpStream> = [agent.ports.http, agent.ports.grpc, agent.ports.server, agent.ports.dns]
        .iter()
        .flat_map(|port| (0..5).map(|_| connect_from(Ipv4Addr::new(127, 0, 11, 1), agent.address(*port)).unwrap()))
        .collect();
    let began = Instant::now();
    let before = processor_seconds(&agent);
    wait::hold("DNS is answered", Duration::from_secs(3), || agent.dns().ports("web.service.consul").map(drop));
    let busy = (processor_seconds(&agent) - before) / began.elapsed().as_secs_f64();
    assert!(busy < 0.5, "it is busy with nothing: {busy:.2} processors");
    let raised = Rlimit { current: Some(1024), ..usual };
    prlimit(pid, Resource::Nofile, Rlimit { maximum: Some(1024), ..raised }).unwrap();
    drop(held);
    wait::until("it serves again", LIMIT, || is_served(&agent));
}
