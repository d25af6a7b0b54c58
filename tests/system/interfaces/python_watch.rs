//! The Python example watches a real sidecar through all changes of a service and through the loss of the sidecar.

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
    let packages = python::packages("examples/watch-python");
    let mut cluster = Cluster::start(1, 2);
    // The example uses one sidecar, the slim one, and the services change at the other.
    let watched = &cluster.sidecars[0];
    let asked = &cluster.sidecars[1];
    let mut command = child::command("python3");
    command.arg(example().join("watch.py")).arg("hello").arg(format!("--agent=127.0.0.1:{}", asked.ports.grpc));
    command.env("PYTHONPATH", packages).env("PYTHONDONTWRITEBYTECODE", "1");
    let mut watch = Watch { process: Process::start("watch", asked.directory(), &mut command), seen: 0 };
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
