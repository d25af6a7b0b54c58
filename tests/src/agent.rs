//! One `lictor agent` process: its flags, directory and ports, and how to start and stop it.

use std::{
    fs,
    net::{Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
    process::{ExitStatus, Output},
    thread,
    time::Duration,
};

use rustix::process::Signal;
use serde_json::Value;
use tempfile::TempDir;

use crate::{
    barrier, binary, child, dns, http,
    namespaces::Host,
    ports::Ports,
    process::{Memory, Process},
    wait,
};

/// Longest time that a graceful shutdown may take.
const END_LIMIT: Duration = Duration::from_secs(15);
/// Longest time from an agent's start until its HTTP API responds.
const START_LIMIT: Duration = Duration::from_secs(20);

/// An agent that can be started, stopped, and started again with the same command line, ports and data directory.
#[derive(Debug)]
pub struct Agent {
    /// Its node name.
    pub name: String,
    /// Its ports.
    pub ports: Ports,
    // Declared before the directory, so that the process ends before its files are removed.
    process: Option<Process>,
    directory: TempDir,
    binary: &'static str,
    program: Option<PathBuf>,
    arguments: Vec<String>,
    environment: Vec<(String, String)>,
    address: Ipv4Addr,
    namespace: Option<String>,
    token: Option<&'static str>,
    descriptors: Option<u64>,
}

impl Agent {
    /// A single server without a data directory.
    pub fn dev(name: &str) -> Self {
        Self::new(name).argument("-dev")
    }

    /// A server that forms a cluster with `expect` servers in all.
    pub fn server(name: &str, expect: usize) -> Self {
        Self::new(name).with_data_directory().argument("-server").argument(format!("-bootstrap-expect={expect}"))
    }

    /// A sidecar.
    pub fn sidecar(name: &str) -> Self {
        Self::new(name).with_data_directory()
    }

    /// A sidecar that runs the slim `lictor-sidecar` binary.
    pub fn slim_sidecar(name: &str) -> Self {
        Self::sidecar(name).slim()
    }

    /// Lets a sidecar run the slim `lictor-sidecar` binary.
    #[must_use]
    pub fn slim(mut self) -> Self {
        self.binary = "lictor-sidecar";
        self.arguments.remove(0);
        self
    }

    /// Whether it runs the slim binary.
    pub fn is_slim(&self) -> bool {
        self.binary != "lictor"
    }

    /// An agent whose only argument is `-data-dir`. Further ones must give it this name and address.
    pub fn with_default_ports(name: &str, address: Ipv4Addr) -> Self {
        let mut agent = Self::new(name);
        agent.arguments.truncate(1);
        agent.address = address;
        agent.ports = Ports::DEFAULT;
        agent.with_data_directory()
    }

    /// An agent configured by files alone, including its ports: its only argument is `-config-dir`.
    pub fn of_files(name: &str) -> Self {
        let mut agent = Self::new(name);
        agent.arguments.truncate(1);
        agent.with_config_directory()
    }

    fn new(name: &str) -> Self {
        let directory = tempfile::Builder::new().prefix("lictor-test-").tempdir();
        let directory = directory.unwrap_or_else(|error| panic!("a temporary directory: {error}"));
        let ports = Ports::free();
        let mut arguments =
            vec!["agent".into(), format!("-node={name}"), "-bind=127.0.0.1".into(), "-log-level=info".into()];
        arguments.extend(ports.flags());
        let environment = Vec::new();
        let address = Ipv4Addr::LOCALHOST;
        let namespace = None;
        let descriptors = None;
        let name = name.into();
        let binary = "lictor";
        let token = None;
        Self {
            name,
            ports,
            process: None,
            directory,
            binary,
            program: None,
            arguments,
            environment,
            address,
            namespace,
            token,
            descriptors,
        }
    }

    /// Runs another program with the same command line, such as a Consul whose answers are recorded.
    #[must_use]
    pub fn of_program(mut self, path: &Path) -> Self {
        self.program = Some(path.into());
        self
    }

    /// Undoes [`Agent::of_program`], from the next start on.
    pub fn upgrade(&mut self) {
        self.program = None;
    }

    /// Runs an earlier release, from the next start on.
    pub fn roll_back(&mut self, program: &Path) {
        self.program = Some(program.into());
    }

    /// Runs the agent on `host`, with all its interfaces at that host's address.
    #[must_use]
    pub fn on(mut self, host: &Host) -> Self {
        let loopback = format!("-bind={}", self.address);
        self.arguments.retain(|argument| *argument != loopback);
        self.address = host.address;
        self.namespace = Some(host.namespace.clone());
        self.argument(format!("-bind={}", host.address)).argument(format!("-client={}", host.address))
    }

    /// Sets environment variables, from the next start on.
    pub fn set_environment(&mut self, variables: &[(&str, String)]) {
        self.environment = variables.iter().map(|(name, value)| ((*name).to_owned(), value.clone())).collect();
    }

    /// Changes the node name, from the next start on.
    pub fn rename(&mut self, name: &str) {
        self.change_flag("-node", name);
        self.name = name.into();
    }

    /// Gives a flag that the agent has another value, from its next start on.
    pub fn change_flag(&mut self, flag: &str, value: &str) {
        let prefix = format!("{flag}=");
        for argument in self.arguments.iter_mut().filter(|argument| argument.starts_with(&prefix)) {
            *argument = format!("{prefix}{value}");
        }
    }

    /// Removes a flag with its value, from the next start on.
    pub fn remove_flag(&mut self, flag: &str) {
        self.arguments.retain(|argument| argument.split('=').next() != Some(flag));
    }

    /// The agent's address with this port.
    pub fn address(&self, port: u16) -> SocketAddr {
        (self.address, port).into()
    }

    fn with_data_directory(self) -> Self {
        let directory = self.data_directory();
        self.argument(format!("-data-dir={}", directory.display()))
    }

    /// Adds a command-line argument.
    #[must_use]
    pub fn argument(mut self, argument: impl Into<String>) -> Self {
        self.arguments.push(argument.into());
        self
    }

    /// The token of the test's own requests.
    pub fn token(&self) -> Option<&'static str> {
        self.token
    }

    /// Sends this token with the test's own requests to the agent.
    #[must_use]
    pub fn with_token(mut self, token: &'static str) -> Self {
        self.token = Some(token);
        self
    }

    /// Serves DNS on this port instead of a free one.
    #[must_use]
    pub fn with_dns_port(mut self, port: u16) -> Self {
        let free = format!("-dns-port={}", self.ports.dns);
        self.arguments.retain(|argument| *argument != free);
        self.ports.dns = port;
        self.argument(format!("-dns-port={port}"))
    }

    /// Serves HTTP on this port instead of a free one.
    #[must_use]
    pub fn with_http_port(mut self, port: u16) -> Self {
        let free = format!("-http-port={}", self.ports.http);
        self.arguments.retain(|argument| *argument != free);
        self.ports.http = port;
        self.argument(format!("-http-port={port}"))
    }

    /// Expects servers at this port, which matters for a sidecar that has not joined yet.
    #[must_use]
    pub fn with_server_port(mut self, port: u16) -> Self {
        let free = format!("-server-port={}", self.ports.server);
        self.arguments.retain(|argument| *argument != free);
        self.ports.server = port;
        self.argument(format!("-server-port={port}"))
    }

    /// Limits the number of open file descriptors.
    #[must_use]
    pub fn with_descriptors(mut self, descriptors: u64) -> Self {
        self.descriptors = Some(descriptors);
        self
    }

    /// Disables the HTTP API.
    #[must_use]
    pub fn without_http(mut self) -> Self {
        let free = format!("-http-port={}", self.ports.http);
        self.arguments.retain(|argument| *argument != free);
        self.argument("-http-port=-1")
    }

    /// Adds a `-retry-join` for each of `agents`.
    #[must_use]
    pub fn joining<'a>(self, agents: impl IntoIterator<Item = &'a Ports>) -> Self {
        self.joining_at(agents.into_iter().map(|ports| (Ipv4Addr::LOCALHOST, ports.serf_lan).into()))
    }

    /// Adds a `-retry-join` for each of these gossip addresses.
    #[must_use]
    pub fn joining_at(mut self, addresses: impl IntoIterator<Item = SocketAddr>) -> Self {
        self.arguments.push("-retry-interval=1s".into());
        self.arguments.extend(addresses.into_iter().map(|address| format!("-retry-join={address}")));
        self
    }

    /// Adds a `-config-dir` for this agent, empty until [`Agent::write_file`].
    ///
    /// # Panics
    /// The directory cannot be created.
    #[must_use]
    pub fn with_config_directory(self) -> Self {
        let directory = self.config_directory();
        fs::create_dir_all(&directory).unwrap_or_else(|error| panic!("{}: {error}", directory.display()));
        self.argument(format!("-config-dir={}", directory.display()))
    }

    /// The path of the configuration directory. It may not exist.
    pub fn config_directory(&self) -> PathBuf {
        self.directory.path().join("config")
    }

    /// The path of the data directory. It may not exist.
    pub fn data_directory(&self) -> PathBuf {
        self.directory.path().join("data")
    }

    /// A temporary directory for the test's files, removed with the agent.
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Writes a file to the configuration directory. It takes effect at the next start or reload.
    ///
    /// # Panics
    /// The file cannot be written.
    pub fn write_file(&self, name: &str, text: &str) {
        let path = self.config_directory().join(name);
        fs::write(&path, text).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    }

    /// Removes a file from the configuration directory.
    ///
    /// # Panics
    /// The file cannot be removed.
    pub fn remove_file(&self, name: &str) {
        let path = self.config_directory().join(name);
        fs::remove_file(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    }

    /// Starts the process without waiting until it is ready.
    ///
    /// # Panics
    /// The agent is already running, or cannot be started.
    pub fn start(&mut self) {
        assert!(self.process.is_none(), "{} runs already", self.name);
        let binary = self.program.clone().unwrap_or_else(|| binary::path(self.binary));
        // Every wrapper replaces itself with the agent (`exec`), so
        // signals sent to the child's process ID reach the agent.
        let mut command = match (&self.namespace, self.descriptors) {
            (None, None) => child::command(binary),
            (None, Some(descriptors)) => {
                let mut command = child::command("sh");
                command.arg("-c").arg(format!("ulimit -n {descriptors} && exec \"$@\"")).arg("sh").arg(binary);
                command
            }
            (Some(namespace), _) => {
                let mut command = child::command("nsenter");
                command.arg(format!("--net={namespace}")).arg("--").arg(binary);
                command
            }
        };
        // An earlier release has only the full program.
        if self.is_slim() && self.program.as_ref().is_some_and(|program| !program.ends_with(self.binary)) {
            command.arg("agent");
        }
        command.args(&self.arguments).envs(self.environment.iter().map(|(name, value)| (name, value)));
        self.process = Some(Process::start(&self.name, self.directory.path(), &mut command));
    }

    /// Starts the agent and waits until it has passed the [`barrier`].
    ///
    /// # Panics
    /// As [`Agent::start`], and if the agent exits or does not settle in time.
    #[must_use]
    pub fn started(self) -> Self {
        let agent = self.started_unsettled();
        barrier::settle(&[&agent]);
        agent
    }

    /// Starts an agent that cannot settle, or that the test has no token for, and waits until it reports a leader.
    ///
    /// # Panics
    /// As [`Agent::start`], and if the agent exits or does not respond in time.
    #[must_use]
    pub fn started_unsettled(mut self) -> Self {
        self.start();
        self.wait_for_http();
        self
    }

    /// Waits until the HTTP API responds and reports a leader.
    ///
    /// # Panics
    /// This takes too long, or the agent has exited.
    pub fn wait_for_http(&mut self) {
        let client = self.http();
        let name = &self.name;
        let process = self.process.as_mut();
        let Some(process) = process else { panic!("{name} is not running") };
        wait::until(&format!("{name} answers and knows a leader"), START_LIMIT, || {
            if let Some(status) = process.exit_status() {
                panic!("{name} ended: {status}");
            }
            let leader = client.json("/v1/status/leader")?;
            wait::ensure(leader.as_str().is_some_and(|leader| !leader.is_empty()), || format!("leader {leader}"))
        });
    }

    /// Whether the agent was started and not yet stopped by the test. Does not notice a crash.
    pub fn is_running(&self) -> bool {
        self.process.is_some()
    }

    /// The process ID.
    ///
    /// # Panics
    /// The agent is not running.
    pub fn pid(&self) -> u32 {
        self.running().id()
    }

    /// Sends a signal without waiting for its effect.
    ///
    /// # Panics
    /// The agent is not running.
    pub fn signal(&mut self, signal: Signal) {
        let Some(process) = self.process.as_mut() else { panic!("{} is not running", self.name) };
        process.signal(signal);
    }

    /// The process's memory.
    ///
    /// # Panics
    /// The agent is not running.
    pub fn memory(&self) -> Memory {
        self.running().memory()
    }

    /// The number of open file descriptors.
    ///
    /// # Panics
    /// The agent is not running.
    pub fn descriptors(&self) -> usize {
        self.running().descriptors()
    }

    fn running(&self) -> &Process {
        self.process.as_ref().unwrap_or_else(|| panic!("{} is not running", self.name))
    }

    /// Pauses the process (SIGSTOP) until SIGCONT. Its sockets stay open but it sends nothing.
    ///
    /// # Panics
    /// The process does not stop in time.
    pub fn freeze(&mut self) {
        self.signal(Signal::STOP);
        let threads = format!("/proc/{}/task", self.pid());
        // Threads stop some time after the signal was sent, each when it is next scheduled.
        wait::until("every thread has stopped", Duration::from_secs(10), || {
            let stopped = |thread: &Path| {
                let stat = fs::read_to_string(thread.join("stat")).unwrap_or_default();
                stat.rsplit_once(") ").is_some_and(|(_, rest)| rest.starts_with('T'))
            };
            let threads = fs::read_dir(&threads).map_err(|error| error.to_string())?;
            let running = threads.flatten().filter(|thread| !stopped(&thread.path())).count();
            wait::ensure(running == 0, || format!("{running} run"))
        });
    }

    /// Sends SIGKILL and waits until the process has exited.
    pub fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            process.kill();
        }
    }

    /// Sends SIGTERM and waits until the process has exited.
    ///
    /// # Panics
    /// The agent is not running, or does not exit in time.
    pub fn terminate(&mut self) -> ExitStatus {
        self.signal(Signal::TERM);
        self.wait_for_end()
    }

    /// Whether the process exits within `limit`, for any reason.
    ///
    /// # Panics
    /// The agent is not running.
    pub fn ends_within(&mut self, limit: Duration) -> bool {
        let Some(process) = self.process.as_mut() else { panic!("{} is not running", self.name) };
        wait::attempt(limit, || process.exit_status().ok_or("still running")).is_ok()
    }

    /// Waits for an exit with another cause than [`Agent::terminate`].
    ///
    /// # Panics
    /// The agent is not running, or does not exit in time.
    pub fn wait_for_end(&mut self) -> ExitStatus {
        let Some(process) = self.process.as_mut() else { panic!("{} is not running", self.name) };
        let status = process.wait(END_LIMIT);
        self.process = None;
        status
    }

    /// The stderr and stdout of the running process, and of those before it.
    pub fn log(&self) -> String {
        self.process.as_ref().map(|process| process.log() + &process.output()).unwrap_or_default()
    }

    /// Waits until [`Agent::log`] contains the text.
    ///
    /// # Panics
    /// If that takes longer than `limit`.
    pub fn wait_for_log(&self, text: &str, limit: Duration) {
        let has_text = || wait::ensure(self.log().contains(text), || self.log());
        wait::until(&format!("{} logs {text:?}", self.name), limit, has_text);
    }

    /// Runs `lictor` with these arguments and this agent's `-http-addr`.
    ///
    /// # Panics
    /// The command cannot be started.
    pub fn command(&self, arguments: &[&str]) -> Output {
        let address = format!("-http-addr={}", self.address(self.ports.http));
        let mut command = child::command(binary::path("lictor"));
        command.args(arguments).arg(address);
        command.output().unwrap_or_else(|error| panic!("{command:?}: {error}"))
    }

    /// A client of the agent's HTTP API.
    pub fn http(&self) -> http::Client {
        http::Client::at(self.address(self.ports.http)).showing(self.token)
    }

    /// A client of the agent's DNS server.
    pub fn dns(&self) -> dns::Client {
        dns::Client::at(self.address(self.ports.dns))
    }

    /// The IDs of the passing instances of `service` according to the HTTP API, sorted.
    ///
    /// # Errors
    /// The request fails, or its status is not 200.
    pub fn passing(&self, service: &str) -> Result<Vec<String>, String> {
        let entries = self.http().json(&format!("/v1/health/service/{service}?passing"))?;
        Ok(texts(&entries, "/Service/ID"))
    }

    /// The ID of the cluster that the agent's view is from.
    ///
    /// # Errors
    /// The request fails, or the cluster has no ID yet.
    pub fn cluster_id(&self) -> Result<String, String> {
        let cluster = self.http().json("/v1/status/cluster")?;
        cluster["ClusterID"].as_str().map(str::to_owned).ok_or_else(|| cluster.to_string())
    }

    /// Checks the number of instances in the agent's view. Unlike a lookup, this makes no copy.
    ///
    /// # Errors
    /// The agent does not answer, or has another number.
    pub fn has_instances(&self, count: usize) -> Result<(), String> {
        self.has_gauge(r#"lictor_view_rows{kind="instances"}"#, count as u64)
    }

    /// Checks the value of an [`Agent::gauge`].
    ///
    /// # Errors
    /// The agent does not answer, lacks the metric, or has another value.
    pub fn has_gauge(&self, name: &str, expected: u64) -> Result<(), String> {
        let value = self.gauge(name)?;
        wait::ensure(value == expected, || format!("{name} is {value}, not {expected}"))
    }

    /// The value of a metric with whole numbers. `name` includes its labels.
    ///
    /// # Errors
    /// The agent does not answer, or lacks the metric.
    pub fn gauge(&self, name: &str) -> Result<u64, String> {
        let metrics = self.http().require("GET", "/v1/agent/metrics?format=prometheus", b"")?.text();
        let value = metrics.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok());
        value.ok_or_else(|| format!("there is no metric {name}"))
    }

    /// The status of a check of `node`, or `None` if the node or check does not exist.
    ///
    /// # Errors
    /// The request fails, or its status is not 200.
    pub fn check_status(&self, node: &str, check: &str) -> Result<Option<String>, String> {
        let checks = self.http().json(&format!("/v1/health/node/{node}"))?;
        let found = checks.as_array().into_iter().flatten().find(|row| row["CheckID"] == check);
        Ok(found.and_then(|row| row["Status"].as_str()).map(str::to_owned))
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        if thread::panicking() {
            self.directory.disable_cleanup(true);
            eprintln!("--- {} was: {} {}", self.name, self.binary, self.arguments.join(" "));
        }
    }
}

/// The strings at `pointer` (RFC 6901) in each row of a JSON list, sorted.
pub fn texts(rows: &Value, pointer: &str) -> Vec<String> {
    let rows = rows.as_array().into_iter().flatten();
    let mut texts: Vec<String> = rows.filter_map(|row| row.pointer(pointer)?.as_str()).map(str::to_owned).collect();
    texts.sort_unstable();
    texts
}
