//! The Python example watches a real sidecar through all changes of a service and through the loss of the sidecar.
//! It also watches keys, another datacenter and a prepared query.

use std::{
    env,
    path::{Path, PathBuf},
    time::Duration,
};

use lictor_tests::{agent::Agent, child, cluster::Cluster, process::Process, python, tier, wait};
use rustix::process::Signal;
use serde_json::{Value, json};

/// Longest time until a change is printed.
const SEEN_LIMIT: Duration = Duration::from_secs(30);

/// The directory of the example.
fn example() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples/watch-python")
}

#[tier(programs)]
#[test]
fn the_python_example_prints_what_comes_goes_and_fails() {
    let mut cluster = Cluster::start(1, 2);
    // The example uses one sidecar, the slim one, and the services change at the other.
    let watched = &cluster.sidecars[0];
    let asked = &cluster.sidecars[1];
    let mut watch = Watch::start("watch", asked, &["hello"]);
    watch.expect("= UNKNOWN");
    // Instances are added.
    register(watched, "hello-1", 81);
    watch.expect("+ sidecar-1/hello-1 127.0.0.1:81");
    watch.expect("= AVAILABLE");
    register(watched, "hello-2", 82);
    watch.expect("+ sidecar-1/hello-2 127.0.0.1:82");
    // Instances fail and recover.
    put(watched, "/v1/agent/check/fail/hello-1");
    watch.expect("- sidecar-1/hello-1");
    put(watched, "/v1/agent/check/fail/hello-2");
    watch.expect("- sidecar-1/hello-2");
    watch.expect("= NONE_HEALTHY");
    put(watched, "/v1/agent/check/pass/hello-1");
    watch.expect("+ sidecar-1/hello-1 127.0.0.1:81");
    watch.expect("= AVAILABLE");
    // Instances are removed.
    put(watched, "/v1/agent/service/deregister/hello-1");
    watch.expect("- sidecar-1/hello-1");
    put(watched, "/v1/agent/service/deregister/hello-2");
    watch.expect("= UNKNOWN");
    register(watched, "hello-3", 83);
    watch.expect("+ sidecar-1/hello-3 127.0.0.1:83");
    // The example ignores the loss of every server. It reports the loss of its own agent, and recovers with it.
    cluster.kill_servers();
    cluster.sidecars[1].kill();
    watch.expect("! UNAVAILABLE");
    cluster.servers[0].start();
    cluster.sidecars[1].start();
    cluster.settle();
    register(&cluster.sidecars[0], "hello-4", 84);
    watch.expect("+ sidecar-1/hello-4 127.0.0.1:84");

    assert_eq!(watch.process.exit_status(), None, "it watches on");
    watch.process.signal(Signal::INT);
    let status = watch.process.wait(SEEN_LIMIT);
    assert!(status.success(), "{status}");
}

#[tier(programs)]
#[test]
fn the_python_example_prints_the_steps_of_keys() {
    let cluster = Cluster::init(1, 1);
    let server = cluster.servers[0].http();
    server.put("/v1/kv/app/a", &json!(1)).unwrap();
    let backup = server.require("GET", "/v1/snapshot", b"").unwrap().body;
    let mut folder = Watch::start("folder", &cluster.sidecars[0], &["--prefix=app/"]);
    let mut key = Watch::start("key", &cluster.sidecars[0], &["--key=app/b"]);
    folder.expect_next(&["* BEGIN", "+ app/a '1'", "= 1 in total"]);
    key.expect_next(&["* BEGIN", "= 0 in total"]);

    let operation = |verb, key| json!({"KV": {"Verb": verb, "Key": key, "Value": "Mg=="}});
    let transaction = json!([operation("delete", "app/a"), operation("set", "app/b"), operation("set", "app/bc")]);
    server.put("/v1/txn", &transaction).unwrap();
    folder.expect_next(&["- app/a", "+ app/b '2'", "+ app/bc '2'", "= 2 in total"]);
    key.expect_next(&["+ app/b '2'", "= 1 in total"]);

    server.require("PUT", "/v1/snapshot", &backup).unwrap();
    folder.expect("* BEGIN");
    folder.expect_next(&["- app/b", "- app/bc", "+ app/a '1'", "= 1 in total"]);
}

#[tier(programs)]
#[test]
fn the_python_example_follows_another_datacenter_and_a_query() {
    let first = Cluster::init(1, 0);
    let second = first.add_datacenter("dc2", 1, 0);
    let agent = &first.servers[0];
    register(agent, "near", 81);
    register(&second.servers[0], "far", 82);
    let query = json!({"Name": "any", "Service": {"Service": "hello", "Failover": {"Datacenters": ["dc2"]}}});
    agent.http().require("POST", "/v1/query", query.to_string().as_bytes()).unwrap();
    let near = format!("+ {}/near 127.0.0.1:81", agent.name);
    let far = format!("+ {}/far 127.0.0.1:82", second.servers[0].name);

    let mut remote = Watch::start("remote", agent, &["hello", "--datacenter=dc2"]);
    let mut queried = Watch::start("queried", agent, &["--query=any"]);
    remote.expect(&far);
    queried.expect_next(&["@ dc1", &near]);

    put(agent, "/v1/agent/check/fail/near");
    queried.expect("@ dc2");
    queried.expect(&far);
    assert!(!remote.process.output().contains("/near"), "{}", remote.process.output());
}

fn register(agent: &Agent, id: &str, port: u16) {
    let check = json!({"CheckID": id, "TTL": "10m", "Status": "passing"});
    let service = json!({"ID": id, "Name": "hello", "Address": "127.0.0.1", "Port": port, "Check": check});
    agent.http().put("/v1/agent/service/register", &service).unwrap();
}

fn put(agent: &Agent, path: &str) {
    agent.http().put(path, &Value::Null).unwrap();
}

/// The example's process, and the number of output lines already checked.
struct Watch {
    process: Process,
    seen: usize,
}

impl Watch {
    /// Starts the example with the agent's address and token.
    fn start(name: &str, agent: &Agent, arguments: &[&str]) -> Self {
        let mut command = child::command("python3");
        command.arg(example().join("watch.py")).args(arguments);
        command.arg(format!("--agent={}", agent.address(agent.ports.grpc)));
        command.env("PYTHONPATH", python::packages("examples/watch-python")).env("PYTHONDONTWRITEBYTECODE", "1");
        command.envs(agent.token().map(|token| ("CONSUL_HTTP_TOKEN", token)));
        Self { process: Process::start(name, agent.directory(), &mut command), seen: 0 }
    }

    /// Waits until exactly these lines follow those already checked.
    fn expect_next(&mut self, lines: &[&str]) {
        wait::until(&format!("the lines {lines:?}"), SEEN_LIMIT, || {
            let output = self.process.output();
            let next: Vec<&str> = output.lines().skip(self.seen).take(lines.len()).collect();
            wait::ensure(next == lines, || format!("it has printed {output:?} and {:?}", self.process.log()))
        });
        self.seen += lines.len();
    }

    /// Waits for a line with this prefix, after the lines already checked.
    fn expect(&mut self, line: &str) {
        let seen = self.seen;
        self.seen = wait::until(&format!("the line {line:?}"), SEEN_LIMIT, || {
            let output = self.process.output();
            let found = output.lines().enumerate().skip(seen).find(|(_, found)| found.starts_with(line));
            found.map(|(number, _)| number + 1).ok_or_else(|| format!("it has printed {output:?}"))
        });
    }
}
