//! A few containers of the real Docker Engine. The agent sees only those with this test's label.

use std::{net::IpAddr, process};

use lictor_tests::{
    agent::Agent,
    command::{attempt, succeeded},
    containers::{docker, program_image},
    skips::skip,
    tier, wait,
};

use super::{LIMIT, wait_for_count, wait_for_passing};

const HEALTHCHECK: &str = r#"HEALTHCHECK --interval=500ms CMD ["/program", "health"]"#;

/// An image, a network and a label with the same name, and their containers. All are removed when it is dropped.
struct Project {
    name: String,
}

impl Project {
    /// Returns `None` if this machine cannot run the test.
    fn prepared() -> Option<Self> {
        let name = format!("lictor-labels-{}", process::id());
        let project = program_image(&name, &[HEALTHCHECK]).then(|| Self { name })?;
        let name = project.name.as_str();
        let probe = ["run", "--rm", "--network", name, "-p=127.0.0.1::80", name, "/program", "0"];
        let tried = attempt(docker().args(["network", "create", name])).and_then(|_| attempt(docker().args(probe)));
        if let Err(error) = tried {
            skip("docker-networks", &format!("the Docker Engine here starts no containers with networks: {error}"));
            return None;
        }
        Some(project)
    }

    /// Starts a container and returns its ID. `options` are separated by spaces.
    fn run(&self, options: &str, command: &str) -> String {
        let mut run = docker();
        run.args(["run", "-d", "--label", &self.name]).args(options.split_whitespace());
        succeeded(run.args([&self.name, "/program", command]))
    }
}

impl Drop for Project {
    fn drop(&mut self) {
        let own = attempt(docker().args(["ps", "-aq", &format!("--filter=label={}", self.name)])).unwrap_or_default();
        let containers = ["rm", "-f"].into_iter().chain(own.lines()).collect();
        for arguments in [containers, vec!["network", "rm", &self.name], vec!["rmi", "-f", &self.name]] {
            if let Err(error) = attempt(docker().args(arguments)) {
                eprintln!("not removed: {error}");
            }
        }
    }
}

fn wait_for_dns(agent: &Agent, service: &str, address: IpAddr, port: u16) {
    let name = format!("{service}.service.consul");
    wait::until(&format!("{name} is at {address}, port {port}"), LIMIT, || {
        let found = (agent.dns().addresses(&name)?, agent.dns().ports(&name)?);
        wait::ensure(found == (vec![address], vec![port]), || format!("{found:?}\n{}", agent.log()))
    });
}

#[tier(programs)]
#[test]
fn labelled_containers_are_in_dns_while_they_are_healthy() {
    let Some(project) = Project::prepared() else { return };
    let command = |arguments: &[&str]| succeeded(docker().args(arguments));
    let settings = format!("-hcl=docker {{ enabled = true required_labels = [{:?}] }}", project.name);
    let agent = Agent::dev("host").argument(settings).started();
    let node = agent.address(0).ip();
    let none = &[""; 0];

    let labels = "-l lictor.service=web -l lictor.check.http=/ -l lictor.check.interval=100ms";
    let web = project.run(&format!("--network={} -p=127.0.0.1::80 {labels}", project.name), "serve");
    let published = || command(&["port", &web, "80"]).rsplit(':').next().unwrap().parse().unwrap();
    wait_for_count(&agent, "web", 1);
    assert!(agent.passing("web").unwrap().is_empty());
    command(&["exec", &web, "/program", "heal"]);
    wait_for_dns(&agent, "web", node, published());

    // The others have no health check, because the engine hangs if one starts while its container is being paused.
    let labels = "-l lictor.service=guest -l lictor.port=81";
    let guest = project.run(&format!("--no-healthcheck --network=container:{web} {labels}"), "wait");
    let address = command(&["inspect", "--format={{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}", &web]);
    wait_for_dns(&agent, "guest", address.parse().unwrap(), 81);
    command(&["rm", "-f", &guest]);
    wait_for_count(&agent, "guest", 0);

    let legacy = project.run("--no-healthcheck --network=host --expose=82 -e SERVICE_NAME=legacy", "wait");
    wait_for_dns(&agent, "legacy", node, 82);
    command(&["pause", &legacy]);
    wait_for_passing(&agent, "legacy", none);
    command(&["unpause", &legacy]);
    let name = format!("{}-renamed", project.name);
    command(&["rename", &legacy, &name]);
    wait_for_passing(&agent, "legacy", &[format!("host:{name}:82")]);

    command(&["kill", &web]);
    wait_for_count(&agent, "web", 0);
    command(&["start", &web]);
    wait_for_dns(&agent, "web", node, published());
}
