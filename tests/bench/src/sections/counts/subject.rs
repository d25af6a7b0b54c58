//! The counted cluster: three servers, and a sidecar whose service proxy has one instance of `web`. DNS gets the service `ten`.

use std::{
    io::{self, BufRead, BufReader, Write},
    net::{Ipv4Addr, TcpListener, TcpStream},
    path::Path,
    thread,
    time::Duration,
};

use lictor_tests::{agent::Agent, cluster::Cluster, ports, wait};
use serde_json::json;

use super::operation::{DNS_INSTANCES, Kind, Operation, RESPONSE_LIMIT, Rounds};
use crate::registry;

const SETTINGS: &str = "-hcl=limits { http_max_conns_per_client = 5000 } performance { raft_multiplier = 1 }";
/// Long enough for agents under valgrind.
const START_LIMIT: Duration = Duration::from_secs(300);
/// The time in which the work of the start ends.
const SETTLING: Duration = Duration::from_secs(10);
const RESPONSE_BYTES: usize = 1000;

pub struct Subject {
    cluster: Cluster,
    leader: usize,
    proxy_port: u16,
}

impl Subject {
    pub fn start(program: &Path) -> io::Result<Self> {
        let proxy_port = ports::free();
        let proxy = format!(r#"-hcl=service_proxy {{ enabled = true, address = "127.0.0.1:{proxy_port}" }}"#);
        let servers = [1, 2, 3].map(|number| Agent::server(&format!("server-{number}"), 3));
        let join = servers.each_ref().map(|server| server.ports);
        let configure = |agent: Agent| agent.of_program(program).argument(SETTINGS).joining(&join);

        let mut cluster = Cluster::default();
        cluster.servers.extend(servers.map(configure));
        cluster.sidecars.push(configure(Agent::sidecar("sidecar-1")).argument(proxy));
        cluster.agents_mut().for_each(Agent::start);

        // The limits of `settle` are too short for a whole start under valgrind.
        let sidecar = cluster.sidecars[0].http().with_time_out(RESPONSE_LIMIT);
        wait::until("all agents are in the catalog", START_LIMIT, || {
            let nodes = sidecar.json("/v1/catalog/nodes")?;
            wait::ensure(nodes.as_array().map(Vec::len) == Some(cluster.agents().count()), || nodes.to_string())
        });
        cluster.settle();

        let service = json!({"Service": "web", "Port": start_instance()?});
        registry::register(sidecar, &json!({"Node": "web", "Address": "127.0.0.1", "Service": service}));
        for number in 0..DNS_INSTANCES {
            let node = json!({"Node": format!("ten-{number}"), "Address": format!("10.0.0.{number}"), "Service": {"Service": "ten", "Port": 80}});
            registry::register(sidecar, &node);
        }
        thread::sleep(SETTLING);
        Ok(Self { leader: cluster.leader(), cluster, proxy_port })
    }

    /// The process IDs of the sidecar, the leader and the followers, in this order.
    pub fn pids(&self) -> Vec<u32> {
        let mut pids: Vec<u32> = self.cluster.servers.iter().map(Agent::pid).collect();
        pids.swap(0, self.leader);
        pids.insert(0, self.cluster.sidecars[0].pid());
        pids
    }

    /// Those of [`Subject::pids`] that work for an operation.
    pub fn involved(&self, operation: &Operation) -> Vec<u32> {
        if operation.kind.needs_servers() { self.pids() } else { vec![self.cluster.sidecars[0].pid()] }
    }

    pub fn callers(&self, operation: &Operation) -> io::Result<Rounds> {
        let port = match operation.kind {
            Kind::Proxied => self.proxy_port,
            kind if kind.is_dns() => self.cluster.sidecars[0].ports.dns,
            _ => self.cluster.sidecars[0].ports.http,
        };
        Rounds::warmed_up(operation, port)
    }

    /// Stops the agents.
    ///
    /// # Panics
    /// The leader has changed, so the counts include an election.
    pub fn finish(self) {
        assert_eq!(self.cluster.leader(), self.leader, "the leader has changed during the measurement");
    }
}

/// Serves HTTP until the section ends, and returns the port.
fn start_instance() -> io::Result<u16> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let port = listener.local_addr()?.port();
    thread::spawn(move || {
        for stream in listener.incoming().map_while(Result::ok) {
            thread::spawn(move || respond(&stream));
        }
    });
    Ok(port)
}

fn respond(mut stream: &TcpStream) -> io::Result<()> {
    let response = format!("HTTP/1.1 200 OK\r\nContent-Length: {RESPONSE_BYTES}\r\n\r\n{}", "x".repeat(RESPONSE_BYTES));
    for line in BufReader::new(stream).lines() {
        if line?.is_empty() {
            stream.write_all(response.as_bytes())?;
        }
    }
    Ok(())
}
