//! The running agents of a schedule, each on its own host. Every start and stop is recorded in the timeline.

pub mod init_files;
mod mirror;
pub mod node;
pub mod settings;
pub mod setup;
pub mod tokens;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    sync::{Arc, MutexGuard},
    time::Duration,
};

use lictor_tests::{
    hanging_syncs::HangingSyncs, http, installed, mocks::engine::MockEngine, namespaces::Network, wait,
};
use rustix::process::Signal;

pub use self::node::{Fault, Node};
use crate::{
    clients::{Kind, Shared},
    oracles::{Oracle, Violation},
    programs::Programs,
    schedule::{Action, Feature, Schedule, Target},
    timeline::{Member, Time, Timeline, Trouble},
};

pub const HTTP_PORT: u16 = 8500;
pub const GRPC_PORT: u16 = 8502;
pub const RPC_PORT: u16 = 8300;
pub const DNS_PORT: u16 = 8600;
pub const PROXY_PORT: u16 = 8580;
pub const FORWARDED_PORT: u16 = 8581;
/// Longest time for an operation, and for the recovery from all faults. Members retry a failed member about every 30 s.
pub const LIMIT: Duration = Duration::from_secs(75);
const RETRY_PAUSE: Duration = Duration::from_millis(400);
/// Timeout of a request to an agent that may be frozen.
const PROBE_LIMIT: Duration = Duration::from_secs(1);

pub struct Installation {
    pub schedule: Schedule,
    pub programs: Programs,
    pub directory: PathBuf,
    pub network: Network,
    /// In the order of the timeline's members.
    pub nodes: Vec<Node>,
    /// The only server of another cluster with the same name and keys, from the first step that needs it.
    pub stranger: Option<Node>,
    pub mirror: Option<mirror::Mirror>,
    /// Set if the schedule lets a disk hang.
    pub hanging_syncs: Option<HangingSyncs>,
    pub shared: Arc<Shared>,
    pub gossip_key: String,
    /// The operator's token, which also works in a rebuilt cluster.
    pub admin_token: &'static str,
    /// How many days all clocks are ahead.
    pub days_passed: u32,
    /// Whether servers may have the tokens of hosts only from a backup.
    pub was_rebuilt: bool,
    /// When the CA was last replaced.
    pub ca_replaced: Time,
    /// The last snapshot of each datacenter, and when it was requested.
    pub backups: BTreeMap<usize, (Vec<u8>, Time)>,
    /// When the data directories of a datacenter's servers were copied, if the copies can still be used.
    pub images: BTreeMap<usize, Time>,
    /// The datacenters in which the operator has finished the upgrade.
    pub finished: BTreeSet<usize>,
    /// The agents whose files or tokens have changed since the last calm period.
    pub suspects: BTreeSet<usize>,
    /// The end of the last calm period. Every server has the writes before it.
    pub calm_since: Time,
}

pub fn datacenter_name(datacenter: usize) -> String {
    format!("dc{}", datacenter + 1)
}

impl Installation {
    pub fn timeline(&self) -> MutexGuard<'_, Timeline> {
        self.shared.timeline()
    }

    pub fn datacenters(&self) -> std::ops::Range<usize> {
        0..self.schedule.datacenters.len()
    }

    /// The numbers of the agents that have not left and for which `selected` is true.
    pub fn select(&self, selected: impl Fn(&Node) -> bool) -> Vec<usize> {
        (0..self.nodes.len()).filter(|&at| !self.nodes[at].has_left && selected(&self.nodes[at])).collect()
    }

    pub fn agents(&self, datacenter: usize) -> Vec<usize> {
        self.select(|node| node.datacenter == datacenter)
    }

    /// The servers that run the previous release.
    pub fn older_servers(&self, datacenter: usize) -> Vec<usize> {
        self.select(|node| node.datacenter == datacenter && node.is_server && node.runs_previous_release)
    }

    pub fn servers(&self, datacenter: usize) -> Vec<usize> {
        self.select(|node| node.datacenter == datacenter && node.is_server)
    }

    /// A client of the datacenter's first server, with the management token.
    pub fn operator(&self, datacenter: usize) -> http::Client {
        self.nodes[self.servers(datacenter)[0]].http()
    }

    /// The leader that most servers without a fault name.
    pub fn leader(&self, datacenter: usize) -> Option<usize> {
        let servers = self.servers(datacenter);
        let asked = servers.iter().map(|&at| &self.nodes[at]).filter(|server| server.fault.is_none());
        // TCP repeats a lost SYN after a second, and again after two more.
        let limit = if self.schedule.has(Feature::SlowLines) { 4 * PROBE_LIMIT } else { PROBE_LIMIT };
        let named: Vec<_> =
            asked.filter_map(|server| server.http().with_time_out(limit).json("/v1/status/leader").ok()).collect();
        let votes = |at: &usize| {
            let address = format!("{}:{RPC_PORT}", self.nodes[*at].address());
            named.iter().filter(|leader| **leader == address).count()
        };
        servers.into_iter().filter(|at| votes(at) > 0).max_by_key(votes)
    }

    /// The agents of a target, in the order of an upgrade: the leader is the last of the servers.
    pub fn resolve(&self, datacenter: usize, target: Target) -> Vec<usize> {
        let mut servers = self.servers(datacenter);
        let sidecars = self.select(|node| node.datacenter == datacenter && !node.is_server);
        let nth = |agents: &[usize], number| {
            agents.iter().copied().cycle().skip(number % agents.len().max(1)).take(1).collect()
        };
        match target {
            Target::Server(number) => return nth(&servers, number),
            Target::Sidecar(number) => return nth(&sidecars, number),
            _ => {}
        }
        let leader = self.leader(datacenter);
        servers.sort_by_key(|&server| Some(server) == leader);
        match target {
            Target::Leader => servers.split_off(servers.len() - 1),
            Target::Servers => servers,
            Target::Agents => [servers, sidecars].concat(),
            _ => nth(&servers, 0),
        }
    }

    /// Whether the server's data directory has all writes before the last calm period.
    pub fn has_data_of_last_calm(&self, server: usize) -> bool {
        let timeline = self.timeline();
        timeline.members[server].is_established && timeline.times(Trouble::Replaced(server)) == 0
    }

    /// A host on which nothing runs.
    pub fn free_place(&self) -> Option<usize> {
        let others = self.stranger.iter().chain(self.mirror.iter().map(|mirror| &mirror.registry));
        let used: Vec<usize> =
            self.nodes.iter().filter(|node| !node.has_left).chain(others).map(|node| node.place).collect();
        (0..self.network.hosts.len()).find(|place| !used.contains(place))
    }

    /// Prepares an agent on a free host. It is not a part of the installation yet.
    pub fn new_node(&self, name: String, datacenter: usize, number: usize, is_server: bool) -> Result<Node, String> {
        let place = self.free_place().ok_or("no host is free")?;
        let node = Node {
            directory: self.directory.join(&name),
            name,
            datacenter,
            number,
            is_server,
            place,
            host: self.network.hosts[place].clone(),
            bootstrap_expect: None,
            runs_previous_release: false,
            has_left: false,
            fault: None,
            process: None,
            engine: self.schedule.clients.contains(&Kind::Containers).then(|| Arc::new(MockEngine::start())),
            invitation: None,
            admin_token: self.admin_token,
            next_flags: Vec::new(),
            disk_bytes: if self.schedule.has(Feature::SmallDisks) { node::SMALL_DISK_BYTES } else { node::DISK_BYTES },
        };
        node.mount_disk()?;
        node.write_local_names()?;
        node::write(&node.directory.join("clock"), "+0")?;
        Ok(node)
    }

    /// Adds an agent that does not run yet, and returns its number.
    pub fn add(&mut self, datacenter: usize, is_server: bool) -> Result<usize, String> {
        let number =
            self.nodes.iter().filter(|node| (node.datacenter, node.is_server) == (datacenter, is_server)).count();
        let name =
            format!("{}-{}-{}", datacenter_name(datacenter), if is_server { "server" } else { "sidecar" }, number + 1);
        let at = self.nodes.len();
        self.nodes.push(self.new_node(name.clone(), datacenter, number, is_server)?);
        self.timeline().add(Member {
            name,
            datacenter,
            is_server,
            address: None,
            is_retired: false,
            is_established: false,
            engine: self.nodes[at].engine.as_ref().map(Arc::downgrade).unwrap_or_default(),
        });
        Ok(at)
    }

    pub fn start(&mut self, at: usize) -> Result<(), String> {
        self.start_with(at, Vec::new())
    }

    /// Starts an agent with further environment variables. It does not wait for the agent.
    pub fn start_with(&mut self, at: usize, mut environment: Vec<(&str, String)>) -> Result<(), String> {
        let node = &self.nodes[at];
        node.write_settings(&self.settings(node))?;
        environment.extend(self.clock_of(node)?);
        for (name, value) in self.hanging_syncs.iter().flat_map(|disks| disks.environment(&node.name)) {
            // The clock has a library to preload, too.
            match environment.iter_mut().rfind(|(other, _)| *other == name) {
                Some((_, list)) => *list += &format!(":{value}"),
                None => environment.push((name, value)),
            }
        }
        let command = self.command(node)?;
        self.timeline().members[at].address = (node.fault != Some(Fault::ForeignDisk)).then(|| node.address());
        self.nodes[at].start(&command, &environment);
        self.timeline().end(|trouble| [Trouble::Down(at), Trouble::Frozen(at)].contains(&trouble));
        Ok(())
    }

    /// The program of an agent, and its first arguments.
    pub fn command(&self, node: &Node) -> Result<Vec<PathBuf>, String> {
        let mut command = self.programs.agent(node)?;
        command.extend(self.folder(node).into_iter().flat_map(|folder| ["-config-dir".into(), folder]));
        Ok(command)
    }

    /// The environment that gives an agent the time of the installation.
    pub fn clock_of(&self, node: &Node) -> Result<Vec<(&'static str, String)>, String> {
        let mut environment = Vec::new();
        if self.schedule.has(Feature::FakeClocks) {
            let offset = ("FAKETIME_TIMESTAMP_FILE", node.directory.join("clock").display().to_string());
            environment.extend(installed::fake_clock(offset)?);
        }
        if self.days_passed > 0 {
            environment.extend(installed::fake_clock(("FAKETIME", format!("+{}d", self.days_passed)))?);
        }
        Ok(environment)
    }

    /// Kills the agents at the same time.
    pub fn kill(&mut self, agents: &[usize]) {
        for &at in agents {
            self.timeline().begin(Trouble::Down(at));
            self.nodes[at].signal(Signal::KILL);
        }
        agents.iter().for_each(|&at| self.nodes[at].process = None);
    }

    /// An agent handles signals from the time when it answers.
    pub fn wait_for_http(&mut self, at: usize) -> Result<(), Violation> {
        self.retry(|installation| Ok(installation.nodes[at].http().get("/v1/agent/version").map(drop)?))
    }

    /// Waits for the end of an agent that has been asked to stop.
    pub fn wait_for_exit(&mut self, at: usize) -> Result<(), Violation> {
        let node = &mut self.nodes[at];
        match wait::attempt(LIMIT, || node.exit_status().ok_or("it still runs".to_owned())) {
            Ok(status) if status.success() => node.process = None,
            Ok(status) => return Err(Oracle::Processes.violated(format!("{} stopped with {status}", node.name))),
            Err(error) => {
                return Err(Oracle::Processes.violated(format!("{} was asked to stop, but {error}", node.name)));
            }
        }
        Ok(())
    }

    /// Repeats `attempt` until it succeeds, at most for [`LIMIT`]. It gives up immediately if an agent ends without a reason.
    pub fn retry<T>(&mut self, mut attempt: impl FnMut(&Self) -> Result<T, Violation>) -> Result<T, Violation> {
        let result = wait::attempt(LIMIT, || match crate::oracles::resources::processes(self) {
            Ok(()) => attempt(self).map(Ok).inspect_err(|_| std::thread::sleep(RETRY_PAUSE)),
            Err(ended) => Ok(Err(ended)),
        });
        result?
    }

    /// Whether an agent has restarted on its own disk, and may have found no journal with all registrations and their tokens.
    pub fn may_have_lost_journal(&self, timeline: &Timeline, at: usize) -> bool {
        let may_lack_journal = self.schedule.steps.iter().any(|step| step.action == Action::FillDisk);
        may_lack_journal && timeline.times(Trouble::Down(at)) > 0
    }
}
