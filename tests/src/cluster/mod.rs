//! A cluster of servers and sidecars. New tests use [`Cluster::init`], unless their subject is another configuration.

pub mod fleet;
pub mod init;

use std::{net::SocketAddr, path::Path, time::Duration};

use rustix::process::Signal;

use crate::{
    agent::{Agent, texts},
    barrier, binary,
    cluster::init::InitFiles,
    namespaces::Host,
    wait,
};

/// Longest time until a new cluster is complete.
const FORMATION_LIMIT: Duration = Duration::from_secs(40);

/// A running cluster. Dropping it stops every process.
#[derive(Debug, Default)]
pub struct Cluster {
    /// `server-1`, `server-2`, ...
    pub servers: Vec<Agent>,
    /// `sidecar-1`, `sidecar-2`, ...; those with an even number run the slim binary.
    pub sidecars: Vec<Agent>,
    files: Option<InitFiles>,
}

impl Cluster {
    /// Starts a cluster as users do, with `lictor init` and `lictor invite`, and waits until it has settled. The agents get
    /// no further token or setting. The test's own HTTP requests have the token of `admin.env`.
    ///
    /// # Panics
    /// A command fails, or the cluster does not settle in time.
    pub fn init(servers: usize, sidecars: usize) -> Self {
        Self::init_with(&binary::path("lictor"), servers, sidecars, |agent| agent)
    }

    /// Like [`Cluster::init`], with the files that `program` writes, and with `configure` applied to every agent before its start.
    ///
    /// # Panics
    /// As [`Cluster::init`].
    pub fn init_with(program: &Path, servers: usize, sidecars: usize, configure: impl Fn(Agent) -> Agent) -> Self {
        Self::of_files(InitFiles::write(program, servers, &[]), sidecars, configure)
    }

    /// Like [`Cluster::init_with`], with the files of `lictor init -mesh`. It does not wait for the first root.
    ///
    /// # Panics
    /// As [`Cluster::init`].
    pub fn init_mesh(servers: usize, sidecars: usize, configure: impl Fn(Agent) -> Agent) -> Self {
        Self::of_files(InitFiles::write(&binary::path("lictor"), servers, &["-mesh".into()]), sidecars, configure)
    }

    /// Starts a further datacenter with `lictor init -primary`, and waits until it has settled.
    ///
    /// # Panics
    /// As [`Cluster::init`] and [`Cluster::files`].
    pub fn add_datacenter(&self, name: &str, servers: usize, sidecars: usize) -> Self {
        self.add_datacenter_with(name, servers, sidecars, |agent| agent)
    }

    /// Like [`Cluster::add_datacenter`], with `configure` applied to every agent before its start.
    ///
    /// # Panics
    /// As [`Cluster::add_datacenter`].
    pub fn add_datacenter_with(
        &self,
        name: &str,
        servers: usize,
        sidecars: usize,
        configure: impl Fn(Agent) -> Agent,
    ) -> Self {
        let flags = [format!("-datacenter={name}"), format!("-primary={}", self.files().directory().display())];
        Self::of_files(InitFiles::write(&binary::path("lictor"), servers, &flags), sidecars, configure)
    }

    /// Starts a further server with `lictor init -add-server`, and waits until the cluster has settled.
    ///
    /// # Panics
    /// As [`Cluster::init`] and [`Cluster::files`].
    pub fn add_server(&mut self) {
        let mut server = self.further_server();
        server.start();
        self.servers.push(server);
        self.settle();
    }

    /// Runs `lictor init -add-server`. The server has not been started.
    ///
    /// # Panics
    /// As [`Cluster::files`].
    pub fn further_server(&mut self) -> Agent {
        self.files.as_mut().expect("only `Cluster::init` writes files").add_server()
    }

    fn of_files(files: InitFiles, sidecars: usize, configure: impl Fn(Agent) -> Agent) -> Self {
        let servers = files.servers().into_iter().map(&configure).collect();
        let mut cluster = Self { servers, sidecars: Vec::new(), files: Some(files) };
        cluster.servers.iter_mut().for_each(Agent::start);
        cluster.settle();

        cluster.sidecars =
            (1..=sidecars).map(|number| sidecar(number, |name| cluster.files().invite(name))).map(configure).collect();
        cluster.sidecars.iter_mut().for_each(Agent::start);
        cluster.settle();
        cluster
    }

    /// The files of [`Cluster::init`], for an operator's commands and further invitations.
    ///
    /// # Panics
    /// The cluster was started in another way.
    pub fn files(&self) -> &InitFiles {
        self.files.as_ref().expect("only `Cluster::init` writes files")
    }

    /// Starts a cluster without TLS and access control, and waits until it has settled.
    ///
    /// # Panics
    /// The cluster is not complete in time.
    pub fn start(servers: usize, sidecars: usize) -> Self {
        Self::start_with(servers, sidecars, |agent| agent)
    }

    /// Like [`Cluster::start`], with `configure` applied to every agent before its start.
    ///
    /// # Panics
    /// As [`Cluster::start`].
    pub fn start_with(servers: usize, sidecars: usize, configure: impl Fn(Agent) -> Agent) -> Self {
        Self::start_on(&[], servers, sidecars, configure)
    }

    /// Like [`Cluster::start_with`], on these hosts: one for each
    /// agent, servers first. Without hosts all agents run on loopback.
    ///
    /// # Panics
    /// As [`Cluster::start`], and if there are too few hosts.
    pub fn start_on(hosts: &[Host], servers: usize, sidecars: usize, configure: impl Fn(Agent) -> Agent) -> Self {
        let place = |agent: Agent, number: usize| if hosts.is_empty() { agent } else { agent.on(&hosts[number]) };
        let mut tier: Vec<Agent> =
            (1..=servers).map(|number| Agent::server(&format!("server-{number}"), servers)).collect();
        tier = tier.into_iter().enumerate().map(|(number, agent)| place(agent, number)).collect();
        let join: Vec<SocketAddr> = tier.iter().map(|agent| agent.address(agent.ports.serf_lan)).collect();
        tier = tier.into_iter().map(|agent| configure(agent.joining_at(join.clone()))).collect();
        let sidecars = (1..=sidecars).map(|number| {
            let agent = place(sidecar(number, Agent::sidecar), servers + number - 1);
            configure(agent.joining_at(join.clone()))
        });
        let sidecars = sidecars.collect();
        let mut cluster = Self { servers: tier, sidecars, files: None };
        for agent in cluster.agents_mut() {
            agent.start();
        }
        cluster.settle();
        cluster
    }

    /// All agents, servers first.
    pub fn agents(&self) -> impl Iterator<Item = &Agent> {
        self.servers.iter().chain(&self.sidecars)
    }

    /// All agents, servers first.
    pub fn agents_mut(&mut self) -> impl Iterator<Item = &mut Agent> {
        self.servers.iter_mut().chain(&mut self.sidecars)
    }

    /// Waits until every agent reports exactly the cluster's nodes as passing, every server votes, the cluster has its
    /// ID, and all have passed the [`barrier`].
    ///
    /// # Panics
    /// This takes too long, or an agent has exited.
    pub fn settle(&mut self) {
        let mut names: Vec<String> = self.agents().map(|agent| agent.name.clone()).collect();
        names.sort_unstable();
        for agent in self.agents_mut() {
            agent.wait_for_http();
            wait::until(&format!("{} knows every node as passing", agent.name), FORMATION_LIMIT, || {
                let checks = agent.http().json("/v1/health/state/passing?filter=CheckID==serfHealth")?;
                let passing = texts(&checks, "/Node");
                wait::ensure(passing == names, || format!("it knows {passing:?}"))
            });
        }

        for agent in self.agents() {
            wait::until(&format!("{} knows all voters", agent.name), FORMATION_LIMIT, || {
                let voters = texts(&agent.http().json("/v1/status/peers")?, "");
                wait::ensure(voters.len() == self.servers.len(), || format!("it knows {voters:?}"))
            });
        }
        self.wait_for_id();
        barrier::settle(&self.agents().collect::<Vec<_>>());
    }

    /// An agent repeats a write after a change of the leader only if it knows the cluster's ID.
    fn wait_for_id(&self) {
        for server in &self.servers {
            wait::until(&format!("{} knows the cluster's ID", server.name), FORMATION_LIMIT, || server.cluster_id());
        }
        // A sidecar would pass that request on to a server.
        for sidecar in &self.sidecars {
            let file = sidecar.data_directory().join("cluster-id");
            wait::until(&format!("{} has stored the cluster's ID", sidecar.name), FORMATION_LIMIT, || file.metadata());
        }
    }

    /// The number of the leader in `servers`, according to a running agent.
    ///
    /// # Panics
    /// No leader is elected in time.
    pub fn leader(&self) -> usize {
        wait::until("a leader", FORMATION_LIMIT, || {
            let asked = self.agents().find(|agent| agent.is_running()).ok_or("no agent is running")?;
            let leader = asked.http().json("/v1/status/leader")?;
            self.servers
                .iter()
                .position(|server| leader == server.address(server.ports.server).to_string())
                .filter(|&server| self.servers[server].is_running())
                .ok_or(format!("{} says {leader}", asked.name))
        })
    }

    /// Sends SIGKILL to every server, then waits for them to exit.
    pub fn kill_servers(&mut self) {
        for server in &mut self.servers {
            server.signal(Signal::KILL);
        }
        for server in &mut self.servers {
            server.kill();
        }
    }
}

/// The sidecar with this number, which `make` creates from its name.
fn sidecar(number: usize, make: impl Fn(&str) -> Agent) -> Agent {
    let agent = make(&format!("sidecar-{number}"));
    if number.is_multiple_of(2) { agent.slim() } else { agent }
}
