//! The benchmark's sections, one per file in folders by subject, each with its own cluster. The budgets are next to the measurements.

mod changes;
mod consul;
mod counts;
mod hosts;
mod init;
mod lookups;
mod servers;

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use lictor_tests::{agent::Agent, binary, cluster::Cluster};

use self::{
    changes::{churn, discovery, fanout, key_watches, kubernetes, mixed, propagation, streams},
    hosts::{agentless, bystanders, checks, copies, fleet, memory, outage, overload},
    lookups::{acl, dns, encrypted_dns, health, keys, mesh, proxy, usage},
    servers::{failover, million, stalls, stores, ten_million, writes},
};
use crate::{
    figure::Figure,
    floor::Running,
    load::wrk::{self, Requests},
    processor::{Processes, Work},
};

/// A section of the benchmark.
#[derive(Clone, Copy, Debug)]
pub struct Section {
    /// Its name on the command line.
    pub name: &'static str,
    /// Its description.
    pub about: &'static str,
    /// What a reader of the results must know about the method; may be empty.
    pub method: &'static str,
    /// Programs it needs besides Lictor's.
    pub programs: &'static [&'static str],
    /// Whether it needs the sidecar of the profile `slim`.
    pub needs_slim: bool,
    /// Whether a quick run skips it, unless it is selected by name.
    pub is_slow: bool,
    /// Ends a section that hangs.
    pub limit: Duration,
    /// Runs the section and returns each figure as soon as it is available.
    pub run: fn(Effort, &mut dyn FnMut(Figure)),
}

const fn section(
    name: &'static str,
    about: &'static str,
    programs: &'static [&'static str],
    run: fn(Effort, &mut dyn FnMut(Figure)),
) -> Section {
    Section {
        name,
        about,
        method: "",
        programs,
        needs_slim: false,
        is_slow: false,
        limit: Duration::from_secs(900),
        run,
    }
}

/// The section that needs `--consul`.
pub const BESIDE_CONSUL: &str = "consul";
/// The section whose budgets decide the exit status. It runs the release build, whatever the benchmark's own profile is.
pub const COUNTS: &str = "counts";

/// All sections, in the order in which they run.
pub const SECTIONS: &[Section] = &[
    Section {
        is_slow: true,
        limit: Duration::from_secs(1800),
        method: "The release build on two processors, without TLS and access control. The reference is the recorded count. \
                 callgrind counts instructions in user mode, with slowed clocks. perf counts system calls, without those of \
                 idle time. Callers work in rounds: all send, then all receive.",
        ..section(
            COUNTS,
            "what one operation costs three servers and a sidecar",
            &["valgrind", "perf", "cc", "taskset"],
            counts::run,
        )
    },
    Section {
        is_slow: true,
        method: "Three servers, two hosts and 1,000 instances, without TLS and access control. The CPU time of all agents \
                 counts. Consul has its fastest settings: `raft_multiplier = 1` and `dns_config.use_cache`.",
        ..section(
            BESIDE_CONSUL,
            "the same work by turns with Consul, which is the reference",
            &["wrk", "dnsperf"],
            consul::run,
        )
    },
    Section {
        is_slow: true,
        method: "Three servers and an invited host, whose callers have the token of `admin.env`. The reference is a cluster \
                 without TLS and access control, by turns.",
        ..section("init", "reads and writes with the unchanged files of `lictor init`", &["wrk"], init::run)
    },
    section("dns", "DNS answers of a sidecar", &["dnsperf", "unbound"], dns::run),
    section("encrypted-dns", "DNS over TLS at a sidecar", &["dnsperf"], encrypted_dns::run),
    section("health", "`/v1/health/service/NAME?passing` of a sidecar", &["wrk"], health::run),
    Section {
        is_slow: true,
        method: "Runs by turns, with 32 callers and responses of 1,000 bytes. Only the proxy's CPU time counts.",
        ..section(
            "proxy",
            "requests through the service proxy, HAProxy and Traefik (`traefik` in PATH)",
            &["wrk", "haproxy"],
            proxy::run,
        )
    },
    Section {
        is_slow: true,
        method: "Runs by turns. The CPU time of both proxies and of their agent counts. Connections have 16 callers and one small \
                 response each; bytes have 4 callers and responses of 1 MiB. Lictor and HAProxy may resume TLS sessions. \
                 HAProxy checks no intention.",
        ..section(
            "mesh",
            "calls through two proxies with mutual TLS: `connect proxy`, HAProxy, and Consul's proxy with `--consul`",
            &["wrk", "haproxy"],
            mesh::run,
        )
    },
    section("propagation", "PUT at a server until another host's DNS shows it", &[], propagation::run),
    section("fanout", "one change to callers blocked at a sidecar", &[], fanout::run),
    section("streams", "one change to 1,000 sidecars at one server", &[], streams::run),
    Section {
        is_slow: true,
        limit: Duration::from_secs(1800),
        method: "The reference is Consul. A measurement begins half a minute after the last host has registered.",
        ..section("fleet", "three servers and real idle hosts", &[], fleet::run)
    },
    Section {
        is_slow: true,
        method: "The reference is a cluster with one host, by turns. The CPU time of all agents counts until two seconds \
                 after the last write, less that of an equally long idle time.",
        ..section("bystanders", "key writes of one caller beside real hosts that read no key", &[], bystanders::run)
    },
    Section {
        is_slow: true,
        method: "A real API server, and the files of `init`. Half of the endpoints belong to one Service, the others to \
                 Services with ten each. A delay lasts from the request to Kubernetes until DNS at a host has the change.",
        ..section(
            "kubernetes",
            "the sync with 1,000 and 10,000 endpoints",
            &lictor_tests::kubernetes::PROGRAMS,
            kubernetes::run,
        )
    },
    Section {
        is_slow: true,
        method: "For a minute, signals stop the three servers for 190 of every 200 ms.",
        ..section(
            "overload",
            "200 invited hosts behind one address, and servers with a tenth of a core",
            &[],
            overload::run,
        )
    },
    Section {
        is_slow: true,
        method: "A time is the longest of three, until the DNS of every host is right. Signals stop the vanishing hosts.",
        ..section("outage", "100 invited hosts whose three servers are killed, and return", &[], outage::run)
    },
    section("discovery", "one change to 100 proxies that follow 1,000 services at one sidecar", &[], discovery::run),
    Section {
        needs_slim: true,
        method: "The slim sidecar is that of the profile `slim`.",
        ..section("memory", "memory and size", &["strip"], memory::run)
    },
    section("churn", "100 changes a second, 1,000 services, 200 watchers at one sidecar", &[], churn::run),
    Section {
        is_slow: true,
        method: "Three servers from `init` and an invited host, with 10,000 instances, keys, tokens and sessions, and 160 watchers \
                 of data that does not change. The reference has a tenth of each, and runs by turns. An event has two or three \
                 requests, each on a new connection. The CPU time of all agents counts.",
        ..section(
            "mixed",
            "deployments, logins, locks, deletions and watchers, at ten times the usual size",
            &[],
            mixed::run,
        )
    },
    Section {
        is_slow: true,
        limit: Duration::from_secs(1800),
        method: "Each size has its own three servers and a sidecar, at which each watcher has its own connection. The reference \
                 is etcd's watch at a follower of three servers, by turns. A turn has 500 writes of 100 bytes at the leader, and \
                 each reaches all watchers before the next. The CPU time of all agents counts, and the TCP payload that they send.",
        ..section(
            "key-watches",
            "one change in a folder to 100 watchers of `WatchKeys`",
            &["etcd", "ss"],
            key_watches::run,
        )
    },
    section("writes", "writes through a sidecar, 3 servers, durable", &["wrk"], writes::run),
    section("million", "servers with 1,000,000 keys of 100 bytes", &["wrk"], million::run),
    Section {
        is_slow: true,
        ..section(
            "zookeeper",
            "writes next to 1,000,000 keys, and ZooKeeper's",
            &["wrk", "zkServer.sh"],
            stores::zookeeper,
        )
    },
    Section {
        is_slow: true,
        method: "etcd gets its writes by gRPC. That client needs more CPU time than wrk, which only `/CPU-s` leaves out.",
        ..section("etcd", "writes next to 1,000,000 keys, and etcd's", &["wrk", "etcd"], stores::etcd)
    },
    Section {
        is_slow: true,
        limit: Duration::from_secs(1800),
        ..section("ten-million", "servers with 10,000,000 keys of 100 bytes", &[], ten_million::run)
    },
    Section {
        is_slow: true,
        needs_slim: true,
        ..section("copies", "sidecars that copy what their hosts use, 1,000,000 instances", &[], copies::run)
    },
    section("keys", "one key of 100 bytes is read", &["wrk"], keys::run),
    Section { is_slow: true, ..section("checks", "1,000 checks of one sidecar, each every 10 s", &[], checks::run) },
    Section {
        is_slow: true,
        ..section("agentless", "external HTTP checks on three servers, each every 10 s", &[], agentless::run)
    },
    section("acl", "cost of access control: results with and without it", &["wrk", "dnsperf"], acl::run),
    Section {
        is_slow: true,
        ..section(
            "usage",
            "cost of counting: results with and without it, and reports",
            &["wrk", "dnsperf"],
            usage::run,
        )
    },
    section("failover", "the leader is killed", &[], failover::run),
    section("stalls", "the longest time without a write at a sidecar, 300,000 keys", &[], stalls::run),
];

/// The section with this name.
///
/// # Errors
/// The name is unknown. The message lists the known ones.
pub fn named(name: &str) -> Result<&'static Section, String> {
    let known: Vec<&str> = SECTIONS.iter().map(|section| section.name).collect();
    let found = SECTIONS.iter().find(|section| section.name == name);
    found.ok_or_else(|| format!("there are {}", known.join(", ")))
}

/// The number of measurements for each figure.
#[derive(Clone, Copy, Debug)]
pub struct Effort {
    /// Quick run, with few measurements, for use during development.
    pub is_quick: bool,
    /// A Consul program that is measured, too.
    pub consul: Option<&'static Path>,
    /// The program that replaces the release build in the section [`COUNTS`].
    pub counted: Option<&'static Path>,
}

impl Effort {
    /// Selects the value for a quick or a full run.
    pub fn choose<T>(self, quick: T, whole: T) -> T {
        if self.is_quick { quick } else { whole }
    }

    /// The number of throughput measurements for each figure, which is their median.
    pub fn runs(self) -> usize {
        self.choose(1, 3)
    }
}

/// Long enough for the resolution of CPU times (10 ms), short enough to repeat.
const RUN_SECONDS: u64 = 1;
/// A single measurement.
const ONCE: Effort = Effort { is_quick: true, consul: None, counted: None };

/// Starts three servers, a sidecar with the `lictor` binary and one with the slim binary.
fn cluster() -> Cluster {
    Cluster::start(3, 2)
}

/// The slim sidecar as it is shipped.
fn slim_program() -> PathBuf {
    binary::optimized("slim", "lictor-sidecar")
}

/// Lets a slim sidecar run [`slim_program`], instead of the one in the benchmark's profile.
fn as_shipped(agent: Agent) -> Agent {
    if agent.is_slim() { agent.of_program(&slim_program()) } else { agent }
}

/// The measured sidecar. It runs the slim binary, like most hosts.
fn asked(cluster: &Cluster) -> &Agent {
    &cluster.sidecars[1]
}

/// A directory for the load generators' files, removed with the cluster.
fn files(cluster: &Cluster) -> PathBuf {
    asked(cluster).directory().to_owned()
}

/// The median of several runs of wrk against the agent at `port`, and a remark.
fn throughput(
    effort: Effort,
    processes: &Processes,
    port: u16,
    requests: Requests<'_>,
    seconds: u64,
    directory: &Path,
) -> (Work, String) {
    processes.rest();
    let mut latency = Vec::new();
    let runs = (0..effort.runs()).map(|_| {
        processes.during(|| {
            let answers = wrk::run(port, requests, seconds, directory);
            latency.push((answers.p50_ms, answers.p99_ms));
            answers.count
        })
    });
    let work = Work::median(runs.collect());
    let (p50, p99) = latency[latency.len() / 2];
    let note = format!("{:.0}/s; p50 {p50:.2} ms, p99 {p99:.2} ms; {}", work.per_second(), work.shares());
    (work, note)
}

/// Measures two things alternately (`measure(true)` first), because other load on the machine changes over time. Returns
/// the pair with the median ratio, and the remark about the first.
fn in_turn(pairs: usize, mut measure: impl FnMut(bool) -> (Work, String)) -> (Work, Work, String) {
    let pairs = (0..pairs).map(|_| {
        let (first, note) = measure(true);
        let (second, _) = measure(false);
        (first, second, note)
    });
    let mut pairs: Vec<_> = pairs.collect();
    let ratio = |(first, second, _): &(Work, Work, String)| first.per_cpu_second() / second.per_cpu_second();
    pairs.sort_by(|left, right| ratio(left).total_cmp(&ratio(right)));
    pairs.swap_remove(pairs.len() / 2)
}

/// Measures an agent with `measure` by turns with the floor, which receives the same requests. Returns the agent's result,
/// the floor's responses per CPU-second, and the remark about the agent.
fn beside_floor(
    effort: Effort,
    floor: &Running,
    requests: Requests<'_>,
    directory: &Path,
    measure: impl Fn(Effort) -> (Work, String),
) -> (Work, f64, String) {
    let (work, limit, note) = in_turn(effort.choose(1, 5), |is_lictor| match is_lictor {
        true => measure(ONCE),
        false => throughput(ONCE, &floor.processes(), floor.port, requests, RUN_SECONDS, directory),
    });
    (work, limit.per_cpu_second(), note)
}
