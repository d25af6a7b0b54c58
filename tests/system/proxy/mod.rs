//! The service proxy.

mod choice;
mod clients;
mod diagnosis;
mod messages;
mod tunnels;
mod vanishing;
mod wire;

use std::{collections::BTreeMap, time::Duration};

use lictor_tests::{agent::Agent, binary, cluster::Cluster, command::succeeded, ports, tier, wait};
use serde_json::{Value, json};

use self::wire::{Instance, Peer};
use crate::access::rules::put;

const LIMIT: Duration = Duration::from_secs(30);

/// The port of an agent's proxy.
#[derive(Clone, Copy)]
struct Proxy(u16);

impl Proxy {
    fn add_to(self, agent: Agent) -> Agent {
        let agent = agent.with_config_directory();
        agent.write_file(
            "proxy.hcl",
            &format!(r#"service_proxy {{ enabled = true address = "127.0.0.1:{}" }}"#, self.0),
        );
        agent
    }

    fn of_dev_agent() -> (Self, Agent) {
        let proxy = Self(ports::free());
        (proxy, proxy.add_to(Agent::dev("host")).started())
    }

    /// A cluster from `init`, whose only sidecar has the proxy and these arguments.
    fn of_cluster(servers: usize, arguments: &[&str]) -> (Self, Cluster) {
        let proxy = Self(ports::free());
        let configure = |agent: Agent| match agent.name.starts_with("server") {
            true => agent,
            false => arguments.iter().copied().fold(proxy.add_to(agent), Agent::argument),
        };
        (proxy, Cluster::init_with(&binary::path("lictor"), servers, 1, configure))
    }

    /// Returns the response.
    fn send(self, request: &str) -> String {
        Peer::connect(self.0).send(request).message().unwrap()
    }

    fn get(self, host: &str) -> String {
        self.send(&format!("GET / HTTP/1.1\nHost: {host}\n\n"))
    }

    /// How often each first line of a body occurs among the responses to this many requests.
    fn answers(self, host: &str, requests: usize) -> BTreeMap<String, usize> {
        let mut counts = BTreeMap::new();
        for response in (0..requests).map(|_| self.get(host)) {
            let (_, body) = response.split_once("\n\n").unwrap();
            *counts.entry(body.lines().next().unwrap().to_owned()).or_default() += 1;
        }
        counts
    }

    /// The instances that answer for a name.
    fn reached(self, host: &str) -> String {
        Vec::from_iter(self.answers(host, 12).into_keys()).join(" ")
    }

    fn wait_for(self, host: &str, text: &str) {
        wait::until(text, LIMIT, || {
            let response = self.get(host);
            wait::ensure(response.contains(text), || response)
        });
    }
}

/// Registers an instance with the ID `SERVICE-PORT` and further fields.
fn register(agent: &Agent, service: &str, port: u16, fields: Value) {
    let mut body = json!({"ID": format!("{service}-{port}"), "Name": service, "Address": "127.0.0.1", "Port": port});
    body.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    put(agent, "/v1/agent/service/register", &body);
}

#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    assert!(parts.iter().all(|part| text.contains(part)), "{parts:?} in {text}");
}
