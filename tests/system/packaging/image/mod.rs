//! The container image works with the command lines of Consul's image: the usual tutorial with three servers and a
//! client. Needs a Docker Engine that starts containers; without one the test is skipped.
//!
//! The image is built from the binaries under test without a download. The test removes its containers, network and
//! image.

mod contents;

use std::{fs, net::SocketAddr, path::Path, process, time::Duration};

use lictor_tests::{
    command::{attempt, succeeded},
    containers::{docker, image_context},
    dns, http, installed,
    skips::skip,
    tier, wait,
};
use tempfile::TempDir;

/// Time limit for each condition.
const LIMIT: Duration = Duration::from_secs(60);
/// Environment of the containers.
const INTERFACE: &str = "CONSUL_BIND_INTERFACE=eth0";
const SETTINGS: &str = r#"CONSUL_LOCAL_CONFIG={"datacenter": "us_west"}"#;

/// An image, a network of the same name, and containers whose names begin with it.
struct Engine {
    name: String,
    containers: Vec<String>,
}

impl Engine {
    /// Builds the image and creates the network. `None` if the engine cannot run the test.
    fn prepared(test: &str, directory: &Path) -> Option<Self> {
        if let Err(error) = attempt(docker().args(["version", "--format", "{{.Server.Version}}"])) {
            skip("docker", &format!("no Docker Engine answers: {error}"));
            return None;
        }
        installed::find("busybox", "busybox-static")?;
        image_context(directory, &["lictor"]);
        let engine = Self { name: format!("lictor-{test}-{}", process::id()), containers: Vec::new() };
        let name = engine.name.as_str();
        let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples/multi-dc/Dockerfile");
        let tried = attempt(docker().args(["build", "-q", "-t", name, "-f"]).arg(file).arg(directory))
            .and_then(|_| attempt(docker().args(["network", "create", name])))
            .and_then(|_| attempt(docker().args(["run", "--rm", "--network", name, name, "consul", "version"])));
        match tried {
            Ok(printed) => assert!(printed.contains("Consul"), "{printed}"),
            Err(error) => {
                skip("docker-networks", &format!("the Docker Engine here starts no containers with networks: {error}"));
                return None;
            }
        }
        Some(engine)
    }

    /// Starts a container in the test's network and returns its name.
    fn start(&mut self, name: &str, options: &[&str], command: &str) -> String {
        self.start_with_arguments(name, options, &command.split(' ').collect::<Vec<_>>())
    }

    fn start_with_arguments(&mut self, name: &str, options: &[&str], arguments: &[&str]) -> String {
        let container = format!("{}-{name}", self.name);
        self.containers.push(container.clone());
        let named = ["run", "-d", "--name", &container, "--network", &self.name];
        succeeded(docker().args(named).args(options).arg(&self.name).args(arguments));
        container
    }

    /// The address on this host at which a container's port is published.
    fn port(container: &str, port: &str) -> SocketAddr {
        succeeded(docker().args(["port", container, port])).lines().next().unwrap().parse().unwrap()
    }
}

impl Drop for Engine {
    fn drop(&mut self) {
        let name = self.name.as_str();
        let removals = self.containers.iter().map(|container| vec!["rm", "-f", "-v", container.as_str()]);
        for arguments in removals.chain([vec!["network", "rm", name], vec!["rmi", "-f", name]]) {
            if let Err(error) = attempt(docker().args(arguments)) {
                eprintln!("not removed: {error}");
            }
        }
    }
}

/// Waits until `consul members` in a container lists `count` members that are alive.
fn wait_for_members(container: &str, count: usize) {
    wait::until(&format!("{container} has {count} members"), LIMIT, || {
        let printed = attempt(docker().args(["exec", container, "consul", "members"]))?;
        wait::ensure(printed.matches("alive").count() == count, || printed)
    });
}

#[tier(programs)]
#[test]
fn tutorial_with_three_servers_and_a_client() {
    let directory = TempDir::new().unwrap();
    let Some(mut engine) = Engine::prepared("tutorial", directory.path()) else { return };
    let ports = ["-p=127.0.0.1::8500", "-p=127.0.0.1::8600/udp"];
    let all = ["-e", INTERFACE, "-e", SETTINGS];

    let first = engine.start(
        "1",
        &[&all[..], &ports[..]].concat(),
        "agent --server=true --bootstrap-expect=3 --client=0.0.0.0 -ui",
    );
    wait_for_members(&first, 1);
    let inspected = "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}";
    let address = succeeded(docker().args(["inspect", "-f", inspected, &first]));
    for name in ["2", "3"] {
        engine.start(name, &all, &format!("agent --server=true --client=0.0.0.0 --join {address}"));
    }
    let client = engine.start("4", &all, &format!("agent --server=false --client=0.0.0.0 --join {address}"));
    wait_for_members(&client, 4);

    fs::write(directory.path().join("hello.json"), r#"{"service": {"name": "hello", "port": 9000}}"#).unwrap();
    let place = format!("{client}:/consul/config/");
    succeeded(docker().current_dir(directory.path()).args(["cp", "hello.json", &place]));
    succeeded(docker().args(["exec", &client, "consul", "reload"]));

    let own = succeeded(docker().args(["inspect", "-f", inspected, &client]));
    let http = http::Client::at(Engine::port(&first, "8500/tcp"));
    wait::until("the service is found by HTTP", LIMIT, || {
        let found = http.json("/v1/health/service/hello?passing")?;
        wait::ensure(found[0]["Node"]["Address"] == own.as_str(), || found.to_string())
    });
    let dns = dns::Client::at(Engine::port(&first, "8600/udp"));
    wait::until("the service is found by DNS", LIMIT, || {
        let found = dns.addresses("hello.service.us_west.consul")?;
        wait::ensure(found == [own.parse::<std::net::IpAddr>().unwrap()], || format!("{found:?}"))
    });
    assert_eq!(http.json("/v1/catalog/datacenters").unwrap(), serde_json::json!(["us_west"]));
    let processes = succeeded(docker().args(["top", &first, "-o", "pid,uid"]));
    let users: Vec<&str> = processes.lines().filter_map(|line| line.split_whitespace().nth(1)).collect();
    assert_eq!(users, ["UID", "65532"], "the agent runs unprivileged");
    let settings = succeeded(docker().args(["exec", &first, "stat", "-c", "%u %a", "/consul/config/local.json"]));
    assert_eq!(settings, "65532 600");
}

#[tier(programs)]
#[test]
fn image_runs_as_any_user() {
    let directory = TempDir::new().unwrap();
    let Some(mut engine) = Engine::prepared("any-user", directory.path()) else { return };
    let options = ["--user=1234:1234", "-v", "/consul/data", "-e", SETTINGS];
    let container = engine.start("alone", &options, "agent -server -bootstrap-expect=1 -data-dir=/consul/data");
    wait_for_members(&container, 1);
    wait::until("a key is written to its log", LIMIT, || {
        attempt(docker().args(["exec", &container, "consul", "kv", "put", "a", "b"]))
    });
}
