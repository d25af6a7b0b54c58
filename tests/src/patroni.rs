//! PostgreSQL servers with Patroni, which elects their leader through an agent. `third-party/patroni.yaml` configures
//! them.

use std::{
    fs,
    os::unix::fs::{PermissionsExt, chown},
    path::{Path, PathBuf},
    process::{Command, Output},
    time::Duration,
};

use rustix::process::{Pid, Signal, geteuid, kill_process};
use tempfile::TempDir;

use crate::{agent::Agent, child, http::Client, installed, ports, process::Process, wait};

const CONFIGURATION: &str = include_str!("../third-party/patroni.yaml");
/// The name of the PostgreSQL cluster.
pub const SCOPE: &str = "orders";
/// The directory in which Debian installs each PostgreSQL version.
const VERSIONS: &str = "/usr/lib/postgresql";
/// The user for PostgreSQL, which refuses to run as root.
const USER: &str = "postgres";
/// Longest time until a PostgreSQL server is ready, as a new one or as a replica, on a busy machine.
pub const START_LIMIT: Duration = Duration::from_secs(120);
/// Longest time until a replica takes over: twice the session's TTL of 10 s (half of Patroni's), and Patroni's own time.
pub const FAIL_OVER_LIMIT: Duration = Duration::from_secs(60);
/// Longest time until Patroni has stopped PostgreSQL.
const STOP_LIMIT: Duration = Duration::from_secs(60);

/// The programs under test, and the directory of their data.
#[derive(Debug)]
pub struct Programs {
    patroni: PathBuf,
    postgresql: PathBuf,
    /// The user and group IDs to switch to if the test runs as root.
    user: Option<(u32, u32)>,
    directory: TempDir,
}

impl Programs {
    /// Finds the programs. Returns `None` if they are not installed.
    ///
    /// # Panics
    /// The installation is incomplete.
    pub fn find() -> Option<Self> {
        let patroni = installed::find("patroni", "patroni python3-consul postgresql")?;
        let versions = fs::read_dir(VERSIONS).into_iter().flatten().filter_map(Result::ok);
        let newest = versions.map(|version| version.path().join("bin")).max();
        let postgresql = newest.unwrap_or_else(|| panic!("there is nothing in {VERSIONS}"));
        let directory = tempfile::Builder::new().prefix("lictor-test-").tempdir();
        let directory = directory.unwrap_or_else(|error| panic!("a temporary directory: {error}"));
        fs::set_permissions(directory.path(), fs::Permissions::from_mode(0o755))
            .unwrap_or_else(|error| panic!("{directory:?}: {error}"));
        Some(Self { patroni, postgresql, user: geteuid().is_root().then(user), directory })
    }

    /// A command that runs as PostgreSQL's user.
    fn command(&self, program: &Path) -> Command {
        let Some((user, group)) = self.user else { return child::command(program) };
        let mut command = child::command("setpriv");
        command.args([format!("--reuid={user}"), format!("--regid={group}"), "--clear-groups".into()]).arg(program);
        command
    }
}

/// The user and group IDs of PostgreSQL's user.
fn user() -> (u32, u32) {
    let known = fs::read_to_string("/etc/passwd").unwrap_or_default();
    let line = known.lines().find(|line| line.starts_with(&format!("{USER}:")));
    let mut numbers = line.into_iter().flat_map(|line| line.split(':').skip(2)).map(str::parse);
    match (numbers.next(), numbers.next()) {
        (Some(Ok(user)), Some(Ok(group))) => (user, group),
        _ => panic!("/etc/passwd has no user {USER}"),
    }
}

/// A PostgreSQL server, as its clients see it.
#[derive(Clone, Copy, Debug)]
pub struct Database<'a> {
    programs: &'a Programs,
    /// Its name in the cluster.
    pub name: &'static str,
    port: u16,
}

impl Database<'_> {
    /// Executes a statement and returns its result.
    ///
    /// # Errors
    /// The message of PostgreSQL, or of `psql`.
    pub fn sql(&self, statement: &str) -> Result<String, String> {
        let mut command = self.programs.command(&self.programs.postgresql.join("psql"));
        command.args(["-h", "127.0.0.1", "-p", &self.port.to_string(), "-U", USER, "-XAtq", "-v", "ON_ERROR_STOP=1"]);
        command.env("PGCONNECT_TIMEOUT", "5").current_dir(self.programs.directory.path()).args(["-c", statement]);
        let Output { status, stdout, stderr } = command.output().map_err(|error| format!("{command:?}: {error}"))?;
        let invoke = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
        if status.success() { Ok(invoke(&stdout)) } else { Err(invoke(&stderr)) }
    }
}

/// A PostgreSQL server and its Patroni.
#[derive(Debug)]
pub struct Member<'a> {
    programs: &'a Programs,
    /// Its name in the cluster.
    pub name: &'static str,
    directory: PathBuf,
    /// The port of PostgreSQL.
    pub port: u16,
    rest: Client,
    process: Option<Process>,
}

impl<'a> Member<'a> {
    /// Creates its directory. Its Patroni will use this agent.
    ///
    /// # Panics
    /// A file cannot be written.
    pub fn new(programs: &'a Programs, name: &'static str, agent: &Agent) -> Self {
        let directory = programs.directory.path().join(name);
        let port = ports::free();
        let rest = ports::free();
        let filled = [
            ("REST_PORT", rest.to_string()),
            ("PORT", port.to_string()),
            ("SCOPE", SCOPE.into()),
            ("NAME", name.into()),
            ("AGENT", format!("127.0.0.1:{}", agent.ports.http)),
            ("DIRECTORY", directory.display().to_string()),
            ("BINARIES", programs.postgresql.display().to_string()),
        ];
        let configuration =
            filled.iter().fold(CONFIGURATION.to_owned(), |text, (name, value)| text.replace(name, value));
        let written = fs::create_dir(&directory)
            .and_then(|()| fs::write(directory.join("patroni.yaml"), configuration))
            .and_then(|()| programs.user.map_or(Ok(()), |(user, group)| chown(&directory, Some(user), Some(group))));
        written.unwrap_or_else(|error| panic!("{}: {error}", directory.display()));
        Self { programs, name, directory, port, rest: Client::new(rest), process: None }
    }

    /// Starts Patroni, which starts PostgreSQL.
    pub fn start(&mut self) {
        let mut command = self.programs.command(&self.programs.patroni);
        command.arg(self.directory.join("patroni.yaml")).current_dir(&self.directory);
        self.process = Some(Process::start(self.name, &self.directory, &mut command));
    }

    /// Stops Patroni, which stops PostgreSQL.
    ///
    /// # Panics
    /// Patroni does not run, or does not exit in time.
    pub fn stop(&mut self) {
        let Some(mut process) = self.process.take() else { panic!("{} does not run", self.name) };
        process.signal(Signal::TERM);
        process.wait(STOP_LIMIT);
    }

    /// Kills both processes, like a power failure of the host.
    pub fn kill(&mut self) {
        self.process.take();
        self.kill_postgresql();
    }

    fn kill_postgresql(&self) {
        let Ok(file) = fs::read_to_string(self.directory.join("data/postmaster.pid")) else { return };
        let id = file.lines().next().and_then(|line| line.parse().ok()).and_then(Pid::from_raw);
        if let Some(id) = id {
            // The process may have exited already.
            let _ = kill_process(id, Signal::KILL);
        }
    }

    /// Checks that Patroni reports this role.
    ///
    /// # Errors
    /// Patroni does not respond, or reports another role.
    pub fn is(&self, role: &str) -> Result<(), String> {
        let answer = self.rest.get(&format!("/{role}"))?;
        wait::ensure(answer.status == 200, || format!("{} {}", answer.status, answer.text()))
    }

    /// Waits until Patroni reports this role.
    ///
    /// # Panics
    /// It takes too long.
    pub fn wait_until(&self, role: &str, within: Duration) {
        wait::until(&format!("{} is a {role}", self.name), within, || self.is(role));
    }

    /// Its PostgreSQL server, also while it does not run.
    pub fn database(&self) -> Database<'a> {
        Database { programs: self.programs, name: self.name, port: self.port }
    }

    /// See [`Database::sql`].
    ///
    /// # Errors
    /// The same.
    pub fn sql(&self, statement: &str) -> Result<String, String> {
        self.database().sql(statement)
    }

    /// Waits until the table `orders` has these rows, sorted and separated by commas.
    ///
    /// # Panics
    /// It takes too long.
    pub fn wait_for_orders(&self, orders: &str) {
        wait::until(&format!("{} has the orders {orders}", self.name), START_LIMIT, || {
            let found = self.sql("SELECT string_agg(name, ',' ORDER BY name) FROM orders")?;
            wait::ensure(found == orders, || found)
        });
    }
}

impl Drop for Member<'_> {
    fn drop(&mut self) {
        self.kill();
    }
}
