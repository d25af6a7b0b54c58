//! The application `hello-client` calls every passing `hello` instance throughout failures.

use std::time::Duration;

use lictor_tests::{agent::Agent, binary, child, cluster::Cluster, ports, process::Process, wait};
use rustix::process::Signal;
use serde_json::json;

/// Longest time until the client sees a change. The slowest is the detection of a killed sidecar (15 s).
const SEEN_LIMIT: Duration = Duration::from_secs(25);

#[test]
fn a_client_survives_the_loss_of_the_leader_and_of_sidecars() {
    let mut cluster = Cluster::start(3, 2);
    let mut instances = [Instance::start(&cluster.sidecars[0], 1), Instance::start(&cluster.sidecars[1], 2)];
    let mut client = Client(Process::start(
        "hello-client",
        cluster.sidecars[1].directory(),
        child::command(binary::path("hello-client"))
            .arg(format!("--agent=127.0.0.1:{}", cluster.sidecars[1].ports.http))
            .args(["--service=hello", "--interval=20ms", "--verbose"]),
    ));
    client.wait_for_hosts(&instances, &[true, true]);

    // An instance exits and starts again.
    instances[0].process.kill();
    client.wait_for_hosts(&instances, &[false, true]);
    instances[0] = Instance::run(&cluster.sidecars[0], 1, instances[0].port);
    client.wait_for_hosts(&instances, &[true, true]);

    // Killing the leader removes no host, and calls continue until a new leader is elected.
    let leader = cluster.leader();
    let before = client.changes();
    cluster.servers[leader].kill();
    let _new_leader = cluster.leader();
    client.wait_for_calls(50);
    assert_eq!(client.changes(), before, "the loss of the leader changed the hosts");
    cluster.servers[leader].start();
    cluster.settle();

    // Killing the sidecar of the first instance removes the host, whose health is then unknown.
    cluster.sidecars[0].kill();
    client.wait_for_hosts(&instances, &[false, true]);
    cluster.sidecars[0].start();
    client.wait_for_hosts(&instances, &[true, true]);

    // When its own sidecar is killed, the client keeps its hosts and
    // continues to call them. It receives updates again after the restart.
    cluster.sidecars[1].kill();
    client.wait_for_calls(50);
    cluster.sidecars[1].start();
    cluster.settle();
    client.wait_for_hosts(&instances, &[true, true]);
    instances[0].process.kill();
    client.wait_for_hosts(&instances, &[false, true]);

    client.0.signal(Signal::TERM);
    let status = client.0.wait(SEEN_LIMIT);
    assert!(status.success(), "{status}");
    let output = client.0.output();
    let counts = output.lines().last().unwrap_or_default();
    assert!(counts.starts_with("calls ") && counts.ends_with(" failed 0"), "{counts}");
}

/// One `hello` process and its registration.
struct Instance {
    process: Process,
    port: u16,
}

impl Instance {
    /// Starts the process and registers it with its host's agent.
    fn start(agent: &Agent, number: usize) -> Self {
        let port = ports::free();
        let check = json!({"TCP": format!("127.0.0.1:{port}"), "Interval": "500ms", "Timeout": "1s"});
        let service = json!({"ID": format!("hello-{number}"), "Name": "hello", "Port": port, "Check": check});
        agent.http().put("/v1/agent/service/register", &service).unwrap();
        Self::run(agent, number, port)
    }

    fn run(agent: &Agent, number: usize, port: u16) -> Self {
        let name = format!("hello-{number}");
        let mut command = child::command(binary::path("hello"));
        command.arg(format!("--listen=127.0.0.1:{port}")).arg(format!("--name={name}"));
        Self { process: Process::start(&name, agent.directory(), &mut command), port }
    }
}

struct Client(Process);

impl Client {
    /// The printed lines that report an added or deleted host.
    fn changes(&self) -> Vec<String> {
        let output = self.0.output();
        let lines = output.lines().filter(|line| line.starts_with("add host ") || line.starts_with("delete host "));
        lines.map(str::to_owned).collect()
    }

    fn answers(&self) -> usize {
        self.0.output().lines().filter(|line| line.contains(" hello from ")).count()
    }

    /// Waits until the last printed change of each instance is the wanted one: added or deleted.
    fn wait_for_hosts(&self, instances: &[Instance; 2], wanted: &[bool; 2]) {
        wait::until(&format!("the client's hosts are {wanted:?}"), SEEN_LIMIT, || {
            let changes = self.changes();
            let is_host = |port: u16| {
                let last = changes.iter().rfind(|line| line.ends_with(&format!(":{port}")));
                last.is_some_and(|line| line.starts_with("add "))
            };
            let hosts = [is_host(instances[0].port), is_host(instances[1].port)];
            wait::ensure(hosts == *wanted, || format!("{hosts:?}: {changes:?}"))
        });
    }

    /// Waits until `count` more calls have succeeded.
    fn wait_for_calls(&self, count: usize) {
        let before = self.answers();
        wait::until("calls are answered", SEEN_LIMIT, || {
            let more = self.answers() - before;
            wait::ensure(more >= count, || format!("{more} of {count}"))
        });
    }
}
