//! Checks that run inside containers, against the real Docker
//! Engine. The test skips itself if no engine starts containers.
//!
//! The image contains one static program, so nothing is downloaded. Image and containers are removed at the end.

use std::{process, time::Duration};

use lictor_tests::{
    agent::Agent,
    command::{attempt, succeeded},
    containers::{docker, program_image},
    tier, wait,
};
use serde_json::{Value, json};

/// Longest time until a check that runs every 200 ms reports its result, with an engine on a busy machine.
const CHECK_LIMIT: Duration = Duration::from_secs(30);

/// An image with the program, and its containers.
struct Docker {
    name: String,
}

impl Docker {
    /// Builds the image. Returns `None` if no engine can start a container.
    fn prepared() -> Option<Self> {
        let name = format!("lictor-test-{}", process::id());
        program_image(&name, &[]).then(|| Self { name })
    }

    fn run(&self, arguments: &[&str]) -> String {
        succeeded(docker().args(arguments))
    }

    /// The name of the second container.
    fn other(&self) -> String {
        format!("{}-other", self.name)
    }

    fn start_container(&self, container: &str) -> String {
        self.run(&["run", "-d", "--network=none", "--name", container, &self.name, "/program", "wait"])
    }
}

impl Drop for Docker {
    fn drop(&mut self) {
        for arguments in [["rm", "-f", &self.name], ["rm", "-f", &self.other()], ["rmi", "-f", &self.name]] {
            if let Err(error) = attempt(docker().args(arguments)) {
                eprintln!("not removed: {error}");
            }
        }
    }
}

/// Waits until the check has this status and its output contains all of `words`.
fn wait_for(agent: &Agent, check: &str, status: &str, words: &[&str]) -> String {
    wait::until(&format!("{check} is {status} and says {words:?}"), CHECK_LIMIT, || {
        let checks = agent.http().json("/v1/agent/checks")?;
        let found = &checks[check]["Status"];
        let output = checks[check]["Output"].as_str().unwrap_or_default();
        let as_wanted = found == status && words.iter().all(|word| output.contains(word));
        wait::ensure(as_wanted, || format!("{found}: {}", output.chars().take(300).collect::<String>()))?;
        Ok::<_, String>(output.to_owned())
    })
}

#[tier(programs)]
#[test]
fn checks_inside_a_container() {
    let Some(docker) = Docker::prepared() else { return };
    let id = docker.start_container(&docker.name);
    let agent = Agent::dev("node-a").argument("-enable-script-checks").started();
    let register_with = |check: &str, container: &str, command: &[&str], interval: &str, timeout: &str| {
        let body = json!({"ID": check, "Name": check, "DockerContainerID": container, "Args": command,
            "Interval": interval, "Timeout": timeout});
        agent.http().put("/v1/agent/check/register", &body).unwrap();
    };
    let register = |check: &str, container: &str, command: &[&str]| {
        register_with(check, container, command, "200ms", "10s");
    };
    let deregister = |check: &str| {
        agent.http().put(&format!("/v1/agent/check/deregister/{check}"), &Value::Null).unwrap();
    };
    register("passes", &docker.name, &["/program", "0"]);
    register("by-id", &id, &["/program", "0"]);
    register("warns", &docker.name, &["/program", "1"]);
    register("fails", &docker.name, &["/program", "7"]);
    register("says-much", &docker.name, &["/program", "much"]);
    register("no-program", &docker.name, &["/no/such/program"]);
    register("no-container", "lictor-test-nobody", &["/program", "0"]);

    wait_for(&agent, "passes", "passing", &["out 0\n", "err 0\n"]);
    wait_for(&agent, "by-id", "passing", &["out 0\n"]);
    wait_for(&agent, "warns", "warning", &["out 1\n", "err 1\n"]);
    wait_for(&agent, "fails", "critical", &["out 7\n"]);
    let much = wait_for(&agent, "says-much", "passing", &["the end"]);
    assert!(much.len() < 5_000, "{} bytes of output", much.len());
    // Registered last, because it reports its timeout only until four of its commands hang.
    register_with("hangs", &docker.name, &["/program", "wait"], "200ms", "2s");
    wait_for(&agent, "hangs", "critical", &["Timed out (2s) running check"]);
    wait_for(&agent, "hangs", "critical", &["4 timed-out commands are still running"]);
    deregister("hangs");
    wait_for(&agent, "no-program", "critical", &["/no/such/program"]);
    // While the engine handles the end of a command whose output stays open, it reports no other command of the same
    // container. That can happen with a command that does not start, and always does with one that leaves a child.
    deregister("no-program");
    wait_for(&agent, "no-container", "critical", &["404", "No such container: lictor-test-nobody"]);

    // No check may start in this container before it is paused: a
    // starting one would make runc, and then the engine, wait forever.
    let other = docker.other();
    docker.start_container(&other);
    docker.run(&["pause", &other]);
    register("in-other", &other, &["/program", "0"]);
    wait_for(&agent, "in-other", "critical", &["409", "is paused"]);
    docker.run(&["unpause", &other]);
    wait_for(&agent, "in-other", "passing", &["out 0\n"]);

    docker.run(&["stop", "--time=0", &docker.name]);
    wait_for(&agent, "passes", "critical", &["409", "is not running"]);
    docker.run(&["start", &docker.name]);
    wait_for(&agent, "passes", "passing", &["out 0\n"]);
    // A new container with the same name.
    docker.run(&["rm", "-f", &docker.name]);
    wait_for(&agent, "passes", "critical", &["404", "No such container"]);
    docker.start_container(&docker.name);
    wait_for(&agent, "passes", "passing", &["out 0\n"]);
    wait_for(&agent, "by-id", "critical", &["404"]);
    register_with("leaves-a-child", &docker.name, &["/program", "child"], "5s", "10s");
    wait_for(&agent, "leaves-a-child", "passing", &["a child waits"]);
}
