//! Restarts a sidecar with the packaged unit under a real systemd, while clients use it and another host watches its services.

use std::{
    net::{Ipv4Addr, TcpStream},
    sync::mpsc,
    thread,
    time::{Duration, Instant},
};

use lictor_tests::{
    agent::Agent,
    binary,
    cluster::Cluster,
    debian::{Debian, SHARED},
    dns, http,
    ports::{self, Ports},
    tier, wait,
};
use serde_json::{Value, json};

const LIMIT: Duration = Duration::from_secs(20);
const UNIT: &str = include_str!("../../../examples/deploy/lictor.service");
const RESTARTS: usize = 20;
/// The time between two DNS queries by UDP.
const QUERY_SPACING: Duration = Duration::from_millis(5);
const NAME: &str = "web.service.consul";
const HEALTH: &str = "/v1/health/service/web?passing";
/// The ports of the instance from a file, and of the one that is registered by HTTP.
const INSTANCES: [u16; 2] = [80, 81];

/// A sidecar that systemd runs.
struct Host {
    debian: Debian,
    ports: Ports,
}

#[tier(release)]
#[test]
fn restarts_are_invisible_and_a_stop_leaves() {
    let Some(debian) = Debian::started_in_this_network(&binary::directory()) else { return };
    let cluster = Cluster::start(1, 1);
    let mut host = Host::install(debian, &cluster.servers[0]);
    let watcher = &cluster.sidecars[0];
    wait::until("both instances pass", LIMIT, || has_instances(&watcher.http(), INSTANCES.len()));
    let index = || watcher.http().get(HEALTH).unwrap().header("x-consul-index").unwrap().to_owned();
    let before = index();

    host.restart_under_load();
    host.a_former_port_is_closed();
    host.add_socket_unit();
    host.restart_under_load();
    assert_eq!(index(), before, "a watcher has seen a change: {}", host.log());

    host.run("systemctl stop lictor.socket lictor.service");
    wait::until("the host has left", LIMIT, || has_instances(&watcher.http(), 0));
    assert!(!is_open(host.ports.http) && !is_open(host.ports.grpc));
    host.a_failed_restart_refuses_clients();
}

impl Host {
    fn install(debian: Debian, server: &Agent) -> Self {
        let host = Self { debian, ports: Ports::free() };
        host.run(&format!("useradd --system lictor && mkdir /etc/lictor.d && ln -s {SHARED}/lictor /usr/bin"));
        host.write("/etc/systemd/system/lictor.service", UNIT);
        let check = json!({"tcp": server.address(server.ports.http), "interval": "1s", "status": "critical"});
        let settings = json!({
            "node_name": "restarted", "data_dir": "/var/lib/lictor", "bind_addr": "127.0.0.1",
            "retry_join": [server.address(server.ports.serf_lan)],
            "service": {"id": "from-file", "name": "web", "port": INSTANCES[0], "check": check},
        });
        host.write("/etc/lictor.d/lictor.json", &settings.to_string());
        host.write_ports();
        host.run("systemctl start lictor");
        let client = http::Client::new(host.ports.http);
        let service = json!({"Name": "web", "Port": INSTANCES[1], "Check": {"TTL": "5m"}});
        client.put("/v1/agent/service/register", &service).unwrap();
        client.put("/v1/agent/check/pass/service:web", &Value::Null).unwrap();
        host
    }

    fn run(&self, script: &str) {
        let output = self.debian.run(script);
        assert!(output.status.success(), "{script}: {output:?}\n{}", self.log());
    }

    fn write(&self, path: &str, text: &str) {
        self.run(&format!("cat >{path} <<'END'\n{text}\nEND"));
    }

    fn write_ports(&self) {
        let Ports { http, dns, grpc, serf_lan, .. } = self.ports;
        let ports = json!({"ports": {"http": http, "dns": dns, "grpc": grpc, "serf_lan": serf_lan}});
        self.write("/etc/lictor.d/ports.json", &ports.to_string());
    }

    fn log(&self) -> String {
        self.debian.printed("journalctl --unit=lictor --lines=60 --output=cat --no-pager")
    }

    fn restart(&self) {
        // systemd limits the rate of starts.
        self.run("systemctl reset-failed lictor; systemctl restart lictor");
    }

    /// Every tenth query is accompanied by one over TCP and by an HTTP request. No client waits for another, or asks twice.
    fn restart_under_load(&self) {
        let by_dns = dns::Client::new(self.ports.dns);
        let by_http = http::Client::new(self.ports.http);
        let resolves = |client: dns::Client| {
            let ports = client.ports(NAME)?;
            wait::ensure(ports == INSTANCES, || format!("{client:?}: {ports:?}"))
        };
        wait::until("the host knows its instances", LIMIT, || resolves(by_dns));
        let (results, received) = mpsc::channel();
        thread::scope(|scope| {
            let restarts = scope.spawn(|| (0..RESTARTS).for_each(|_| self.restart()));
            let began = Instant::now();
            for number in (0_u32..).take_while(|_| !restarts.is_finished()) {
                thread::sleep((QUERY_SPACING * number).saturating_sub(began.elapsed()));
                scope.spawn(|| results.send(resolves(by_dns)));
                if number.is_multiple_of(10) {
                    scope.spawn(|| results.send(resolves(by_dns.over_tcp())));
                    scope.spawn(|| results.send(has_instances(&by_http, INSTANCES.len())));
                }
            }
        });
        let (answered, failed): (Vec<_>, Vec<_>) = received.try_iter().partition(Result::is_ok);
        assert!(failed.is_empty(), "{} failed, first {:?}\n{}", failed.len(), failed.first(), self.log());
        assert!(answered.len() > RESTARTS);
    }

    fn a_former_port_is_closed(&mut self) {
        let former = std::mem::replace(&mut self.ports.http, ports::free());
        self.write_ports();
        self.restart();
        has_instances(&http::Client::new(self.ports.http), INSTANCES.len()).unwrap();
        wait::until("the former port is closed", LIMIT, || wait::ensure(!is_open(former), || self.log()));
    }

    /// Moves HTTP and DNS to the ports of a socket unit. The agent still opens the port of gRPC.
    fn add_socket_unit(&mut self) {
        let http = ports::free();
        let dns = ports::free();
        self.ports.http = http;
        self.ports.dns = dns;
        self.write_ports();
        let unit = format!(
            "[Socket]\nListenStream=127.0.0.1:{http}\nListenStream=127.0.0.1:{dns}\nListenDatagram=127.0.0.1:{dns}"
        );
        self.write("/etc/systemd/system/lictor.socket", &unit);
        // systemd starts no socket unit while its service runs.
        self.run("systemctl kill --kill-who=main --signal=USR2 lictor");
        wait::until("the socket unit starts", LIMIT, || {
            let started = self.debian.run("systemctl daemon-reload && systemctl start lictor.socket");
            wait::ensure(started.status.success(), || format!("{started:?}"))
        });
    }

    fn a_failed_restart_refuses_clients(&self) {
        self.restart();
        self.write("/etc/lictor.d/invalid.hcl", "{");
        assert!(!self.debian.run("systemctl restart lictor").status.success());
        wait::until("the port is closed", LIMIT, || wait::ensure(!is_open(self.ports.grpc), || self.log()));
    }
}

fn has_instances(client: &http::Client, count: usize) -> Result<(), String> {
    let instances = client.json(HEALTH)?;
    wait::ensure(instances.as_array().is_some_and(|all| all.len() == count), || instances.to_string())
}

fn is_open(port: u16) -> bool {
    TcpStream::connect((Ipv4Addr::LOCALHOST, port)).is_ok()
}
