//! Two registries with `lictor mirror` between them. A Lictor server plays Consul: both speak the same API, and only that
//! is used.

use std::{fs, path::PathBuf, process::Output, time::Duration};

use serde_json::Value;
use tempfile::TempDir;

use crate::{agent::Agent, binary, child, http, process::Process, wait};

/// Longest time until a new mirror has copied a small registry, on a busy machine.
const FIRST_COPY_LIMIT: Duration = Duration::from_secs(30);

/// The registries, and the directory of the mirror.
#[derive(Debug)]
pub struct Mirrored {
    /// Plays Consul.
    pub consul: Agent,
    /// This cluster.
    pub lictor: Agent,
    mirror: Option<Process>,
    directory: TempDir,
}

impl Mirrored {
    /// Starts both registries, with one server each and no mirror.
    ///
    /// # Panics
    /// A server does not start.
    pub fn start() -> Self {
        Self::start_with(|server| server)
    }

    /// The same, with further settings for both servers.
    ///
    /// # Panics
    /// A server does not start.
    pub fn start_with(configure: impl Fn(Agent) -> Agent) -> Self {
        Self::between(
            configure(Agent::server("consul-1", 1)).started(),
            configure(Agent::server("lictor-1", 1)).started(),
        )
    }

    /// Uses two running servers.
    ///
    /// # Panics
    /// The mirror's directory cannot be created.
    pub fn between(consul: Agent, lictor: Agent) -> Self {
        let directory = tempfile::Builder::new().prefix("lictor-test-").tempdir();
        Self {
            consul,
            lictor,
            mirror: None,
            directory: directory.unwrap_or_else(|error| panic!("a temporary directory: {error}")),
        }
    }

    /// Clients of both registries, Consul first.
    pub fn clients(&self) -> [http::Client; 2] {
        [self.consul.http(), self.lictor.http()]
    }

    /// The directory of the mirror's memory.
    pub fn state(&self) -> PathBuf {
        self.directory.path().join("state")
    }

    fn from(&self) -> String {
        format!("-from={}", self.consul.address(self.consul.ports.http))
    }

    /// Starts the mirror and waits for its first pass.
    ///
    /// # Panics
    /// As [`Mirrored::wait_until_in_step`].
    pub fn mirror(&mut self, flags: &[&str]) {
        self.start_mirror(flags);
        self.wait_until_in_step();
    }

    /// Starts the mirror. It uses this cluster's server, unless the flags have `-http-addr`.
    pub fn start_mirror(&mut self, flags: &[&str]) {
        let mut command = child::command(binary::path("lictor"));
        command.arg("mirror").arg(self.from()).arg(format!("-state-dir={}", self.state().display())).args(flags);
        if !flags.iter().any(|flag| flag.starts_with("-http-addr")) {
            command.arg(format!("-http-addr={}", self.lictor.address(self.lictor.ports.http)));
        }
        let log = self.directory.path().join("mirror.log");
        // Each mirror has its own log.
        fs::remove_file(log).unwrap_or_default();
        self.mirror = Some(Process::start("mirror", self.directory.path(), &mut command));
    }

    /// Waits for the first pass of the mirror.
    ///
    /// # Panics
    /// The mirror does not become equal in time, or ends.
    pub fn wait_until_in_step(&mut self) {
        let mirror = self.running();
        wait::until("a mirror that is in step", FIRST_COPY_LIMIT, || {
            assert!(mirror.exit_status().is_none(), "the mirror has ended: {}", mirror.log());
            wait::ensure(mirror.log().matches("in step").count() >= 3, || mirror.log())
        });
    }

    /// The messages of the mirror since its start.
    ///
    /// # Panics
    /// It was not started.
    pub fn messages(&mut self) -> String {
        self.running().log()
    }

    fn running(&mut self) -> &mut Process {
        self.mirror.as_mut().unwrap_or_else(|| panic!("no mirror runs"))
    }

    /// Sends SIGKILL to the mirror.
    ///
    /// # Panics
    /// It does not run.
    pub fn kill_mirror(&mut self) {
        self.mirror.take().unwrap_or_else(|| panic!("no mirror runs")).kill();
    }

    /// Runs `lictor mirror` with a subcommand.
    ///
    /// # Panics
    /// The command cannot be started.
    pub fn command(&self, arguments: &[&str]) -> Output {
        let from = self.from();
        let mut all = vec!["mirror"];
        all.extend(arguments);
        if arguments.first() != Some(&"status") {
            all.push(&from);
        }
        self.lictor.command(&all)
    }

    /// Starts the sidecar of a host that is still in Consul.
    ///
    /// # Panics
    /// It does not start.
    pub fn host(&self, name: &str) -> Agent {
        Agent::sidecar(name).joining([&self.consul.ports]).started()
    }

    /// Changes a host over: stops its sidecar and starts one of this cluster, at the same address for the host's programs.
    ///
    /// # Panics
    /// A sidecar does not stop or start.
    pub fn change_over(&self, host: &mut Agent) {
        let agent = Agent::sidecar(&host.name).with_http_port(host.ports.http).joining([&self.lictor.ports]);
        host.terminate();
        *host = agent.started();
    }

    /// Compares the keys and the external nodes of both registries.
    ///
    /// # Errors
    /// The differences, or a failed request.
    pub fn are_equal(&self) -> Result<(), String> {
        let [consul, lictor] = self.clients();
        let consul = content(&consul)?;
        let lictor = content(&lictor)?;
        wait::ensure(consul == lictor, || difference(&consul, &lictor))
    }
}

/// The keys, and the registrations on nodes without an agent, as sorted lines.
fn content(registry: &http::Client) -> Result<Vec<String>, String> {
    let keys = registry.get("/v1/kv/?recurse&consistent")?;
    let keys: Value = if keys.status == 404 { Value::Null } else { parse(&keys.body)? };
    let keys = keys
        .as_array()
        .into_iter()
        .flatten()
        .filter(|row| !row["Key"].as_str().is_some_and(|key| key.starts_with("lictor/mirror/")));
    let mut lines: Vec<String> = keys.map(|row| format!("{} {} {}", row["Key"], row["Flags"], row["Value"])).collect();
    let nodes = registry.json("/v1/internal/ui/nodes?consistent")?;
    let has_agent = |node: &Value| {
        let checks = node["Checks"].as_array().into_iter().flatten();
        checks.filter_map(|check| check["CheckID"].as_str()).any(|id| id.ends_with("serfHealth"))
    };
    let nodes = nodes.as_array().into_iter().flatten();
    for node in nodes.filter(|node| node["Node"] != "lictor-mirror" && !has_agent(node)) {
        lines.push(format!("{} {}", node["Node"], node["Address"]));
        for service in node["Services"].as_array().into_iter().flatten() {
            lines.push(format!("{} {} {} {}", node["Node"], service["ID"], service["Port"], service["Tags"]));
        }
        for check in node["Checks"].as_array().into_iter().flatten() {
            lines.push(format!("{} {} {}", node["Node"], check["CheckID"], check["Status"]));
        }
    }
    lines.sort_unstable();
    Ok(lines)
}

fn parse(body: &[u8]) -> Result<Value, String> {
    serde_json::from_slice(body).map_err(|error| error.to_string())
}

fn difference(consul: &[String], lictor: &[String]) -> String {
    let only = |these: &[String], those: &[String]| {
        these.iter().filter(|line| !those.contains(line)).take(5).cloned().collect::<Vec<_>>()
    };
    format!(
        "{} and {} lines; only in Consul {:?}, only in Lictor {:?}",
        consul.len(),
        lictor.len(),
        only(consul, lictor),
        only(lictor, consul)
    )
}
