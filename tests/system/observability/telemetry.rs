//! Metrics under Consul's names, as statsd, DogStatsD, Prometheus and clients of the JSON receive them, and the log in
//! syslog. The servers are mocks on loopback and in the test's directory.

use std::{
    collections::BTreeSet,
    io::{BufRead, BufReader},
    net::{TcpListener, UdpSocket},
    os::unix::net::UnixDatagram,
    time::Duration,
};

use lictor_tests::{agent::Agent, wait};
use serde_json::{Value, json};

/// Longest time until a metric is sent, on a busy machine.
const LIMIT: Duration = Duration::from_secs(60);
const PAGE: &str = include_str!("../../../docs/src/reference/metrics.md");
/// The queries of Grafana's dashboard 13396 ("Consul Server Monitoring") for metrics that a single server has.
const DASHBOARD: [&str; 10] = [
    "consul_raft_commitTime{",
    "consul_raft_apply ",
    "consul_raft_state_candidate ",
    "consul_raft_state_leader ",
    "consul_autopilot_healthy 1",
    "consul_dns_domain_query_count ",
    "consul_dns_ptr_query_count ",
    "consul_kvs_apply{",
    "consul_txn_apply_count ",
    "consul_catalog_register{",
];

/// Receives lines until all of them have been seen. Each is the start of a line.
fn receive(socket: &UdpSocket, expected: &[&str]) {
    socket.set_read_timeout(Some(LIMIT)).unwrap();
    let mut missing = BTreeSet::from_iter(expected);
    let mut seen = BTreeSet::new();
    let mut buffer = [0; 65536];
    while !missing.is_empty() {
        let received = socket.recv(&mut buffer);
        let length = received.unwrap_or_else(|error| panic!("{error}: no {missing:?} in {seen:#?}"));
        assert!(length <= 1432, "{length} bytes");
        for line in String::from_utf8_lossy(&buffer[..length]).lines() {
            missing.retain(|start| !line.starts_with(**start));
            seen.insert(line.to_owned());
        }
    }
}

#[test]
fn metrics_reach_every_sink_and_dashboard() {
    let statsd = UdpSocket::bind("127.0.0.1:0").unwrap();
    let dogstatsd = UdpSocket::bind("127.0.0.1:0").unwrap();
    let statsite = TcpListener::bind("127.0.0.1:0").unwrap();
    let agent = Agent::dev("telemetry").with_config_directory();
    let telemetry = json!({"telemetry": {
        "statsd_address": statsd.local_addr().unwrap().to_string(),
        "statsite_address": statsite.local_addr().unwrap().to_string(),
        "dogstatsd_addr": dogstatsd.local_addr().unwrap().to_string(),
        "dogstatsd_tags": ["env:test"],
        "prometheus_retention_time": "1h",
        "disable_hostname": true,
        "prefix_filter": ["-consul.memberlist"],
        "circonus_api_app": "x"
    }});
    agent.write_file("telemetry.json", &telemetry.to_string());
    let agent = agent.started();
    agent.http().put("/v1/kv/a", &json!(1)).unwrap();
    let registration = json!({"Node": "n", "Address": "127.0.0.1", "Service": {"Service": "web"}});
    agent.http().put("/v1/catalog/register", &registration).unwrap();

    receive(
        &statsd,
        &[
            "consul.raft.apply:",
            "consul.raft.commitTime:",
            "consul.kvs.apply:",
            "consul.catalog.register:",
            "consul.http.PUT.v1.kv._:",
            "consul.api.http.PUT.v1.kv._:",
            "consul.state.nodes:2|g",
            "consul.autopilot.healthy:1|g",
        ],
    );
    receive(&dogstatsd, &["consul.runtime.alloc_bytes:", "consul.members.servers:1|g|#env:test"]);
    let mut lines = BufReader::new(statsite.accept().unwrap().0).lines();
    assert!(lines.any(|line| line.unwrap().starts_with("consul.raft.applied_index:")));

    let json = agent.http().json("/v1/agent/metrics").unwrap();
    let names = ["Gauges", "Counters", "Samples"].iter().flat_map(|kind| json[kind].as_array().unwrap());
    let names: BTreeSet<&str> = names.filter_map(|row| row["Name"].as_str()).collect();
    assert!(names.contains("consul.server.isLeader") && names.contains("consul.kvs.apply"), "{names:?}");
    assert!(!names.iter().any(|name| name.starts_with("consul.memberlist")), "{names:?}");
    let is_described = |name: &&str| {
        let last = name.rsplit('.').next().unwrap_or_default();
        name.starts_with("consul.http.") || PAGE.contains(&format!("`{name}`")) || PAGE.contains(&format!("`.{last}`"))
    };
    let unknown: Vec<_> = names.iter().filter(|name| name.starts_with("consul.") && !is_described(name)).collect();
    assert!(unknown.is_empty(), "docs/src/reference/metrics.md does not name {unknown:?}");

    wait::until("the dashboard's metrics", LIMIT, || {
        let text = agent.http().get("/v1/agent/metrics?format=prometheus")?.text();
        let missing = DASHBOARD.iter().find(|start| !text.lines().any(|line| line.starts_with(**start)));
        missing.map_or(Ok(()), |missing| Err(format!("no {missing} in {text}")))
    });
    assert!(agent.log().contains("telemetry.circonus_api_app"), "{}", agent.log());
}

#[test]
fn an_unavailable_statsd_delays_no_request() {
    // The port is closed: the socket is dropped.
    let closed = UdpSocket::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let agent = Agent::dev("telemetry-lost").with_config_directory();
    agent.write_file("telemetry.json", &json!({"telemetry": {"statsd_address": closed.to_string()}}).to_string());
    let agent = agent.started();
    let lost = || {
        let metrics = agent.http().json("/v1/agent/metrics")?;
        let is_lost = |row: &Value| row["Name"] == "lictor_unreachable_metric_sinks" && row["Value"] == 1;
        let found = metrics["Gauges"].as_array().is_some_and(|rows| rows.iter().any(is_lost));
        if found { Ok(()) } else { Err("no outage is shown".to_owned()) }
    };
    wait::until("the metric", LIMIT, lost);
    agent.http().get("/v1/catalog/nodes").unwrap();
    assert_eq!(agent.log().matches("cannot send metrics").count(), 1, "{}", agent.log());
}

#[test]
fn syslog_receives_the_log() {
    let mut agent = Agent::dev("syslog").with_config_directory();
    let path = agent.directory().join("log.sock");
    let settings = json!({"enable_syslog": true, "syslog_facility": "DAEMON", "syslog_socket": path});
    agent.write_file("syslog.json", &settings.to_string());
    let without = Agent::dev("syslog-missing").with_config_directory();
    without.write_file("syslog.json", &settings.to_string());
    let log = without.started().log();
    let warning = log.lines().find(|line| line.contains("syslog is not available"));
    assert!(warning.is_some_and(|line| line.contains(&path.display().to_string())), "{log}");

    let syslog = UnixDatagram::bind(&path).unwrap();
    syslog.set_read_timeout(Some(LIMIT)).unwrap();
    // Read while the agent starts: the socket holds only a few datagrams.
    agent.start();
    let mut buffer = [0; 8192];
    let line = loop {
        let length = syslog.recv(&mut buffer).unwrap();
        let line = String::from_utf8_lossy(&buffer[..length]).into_owned();
        if line.contains("Consul agent running!") {
            break line;
        }
    };
    assert!(line.starts_with("<29>") && line.contains(&format!(" consul[{}]: [INFO]", agent.pid())), "{line}");
}
