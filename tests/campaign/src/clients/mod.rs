//! The clients of a run. Every agent has one thread that reads and one that writes, so that a write that waits for a
//! leader delays no read. Each takes turns among the schedule's workloads. Two more need no turns: one makes the changes
//! that are due, and the other follows their effect.
//!
//! A request is sent once. Workloads record what happened, and judge it in the next calm period.

mod agentless;
mod ages;
mod caller;
mod calls;
mod containers;
mod drains;
mod health;
mod hints;
mod history;
mod key_watches;
mod keys;
mod locks;
mod lookups;
pub mod mesh;
mod mirrored;
mod observers;
mod registrations;
pub mod revocations;
mod secrecy;
mod transactions;

use std::{
    sync::{
        Arc, Mutex, MutexGuard, OnceLock, PoisonError,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::SeqCst},
    },
    thread,
    time::Duration,
};

use clap::ValueEnum;
use lictor_tests::{http, wait};
use rand::seq::IndexedRandom;

use self::caller::{Caller, Demands};
pub use self::registrations::TTL;
use crate::{
    installation::{Installation, LIMIT},
    oracles::{
        Violation,
        truth::{Expected, Share, Truth},
    },
    schedule::{Feature, Schedule},
    timeline::{Span, Timeline, now},
};

/// Requests per second in the whole installation. Debug builds of several installations share a small machine.
const READS_PER_SECOND: f64 = 80.0;
const WRITES_PER_SECOND: f64 = 25.0;
const BUSY_WRITES_PER_SECOND: f64 = 400.0;
/// The pause of the threads that take no turns.
const SHORT_PAUSE: Duration = Duration::from_millis(100);
/// How long `move-role` waits for agents that have a fault.
const MOVE_LIMIT: Duration = Duration::from_secs(3);

/// A kind of client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Kind {
    /// Reads, writes and compare-and-set of a few keys, in every consistency mode
    Keys,
    /// Transactions with new keys, also for other datacenters
    Transactions,
    /// Sessions that compete for a lock
    Locks,
    /// Services and TTL checks at every agent, some with `Tag`
    Registrations,
    /// Lookups by HTTP, DNS and the service proxy
    Lookups,
    /// Reads of what agents report about each other
    Health,
    /// Reads and writes with tokens that have few rights (needs access-control)
    Secrecy,
    /// Blocking reads of a changing, an idle and a private service
    BlockingReads,
    /// The same with `lictor.v1`
    GrpcWatches,
    /// The same with xDS
    XdsStreams,
    /// Keys in the other registry of a mirror (needs mirror)
    Mirrored,
    /// Transactions that read a tree, which the history must show later
    History,
    /// Drains of instances with lookup policies, which `why` must explain
    Drains,
    /// Containers that start, change their health and end on every host
    Containers,
    /// External nodes and the cluster's registrations, with checks that the agents share
    Agentless,
    /// Requests with bodies through the service proxy, to instances on the other hosts
    Calls,
    /// Instances that fail and recover, a role that moves, and the content of their lookups
    Hints,
    /// Numbered writes, and reads whose stated age must account for the missing ones
    Ages,
    /// Transactions and deletions in a folder, and its watchers with `lictor.v1`
    KeyWatches,
    /// Denials, `authorize` and leaves at every agent, and calls with the sidecars as proxies (needs mesh)
    Mesh,
    /// Deletions of tokens and intentions, denials, and their use at every agent (needs access-control or mesh)
    Revocations,
}

impl Kind {
    pub fn fits(self, schedule: &Schedule) -> bool {
        match self {
            Self::Secrecy => schedule.has(Feature::AccessControl),
            Self::Mirrored => schedule.has(Feature::Mirror),
            Self::Mesh => schedule.has(Feature::Mesh),
            Self::Revocations => schedule.has(Feature::AccessControl) || schedule.has(Feature::Mesh),
            _ => true,
        }
    }

    fn workload(self, schedule: &Schedule) -> Box<dyn Workload> {
        match self {
            Self::Keys => Box::<keys::Keys>::default(),
            Self::Transactions => Box::<transactions::Transactions>::default(),
            Self::Locks => Box::<locks::Locks>::default(),
            Self::Registrations => Box::<registrations::Registrations>::default(),
            Self::Lookups => Box::<lookups::Lookups>::default(),
            Self::Health => Box::<health::Health>::default(),
            Self::Secrecy => Box::<secrecy::Secrecy>::default(),
            Self::BlockingReads => Box::new(observers::Observers::of(observers::Interface::Http)),
            Self::GrpcWatches => Box::new(observers::Observers::of(observers::Interface::Grpc)),
            Self::XdsStreams => Box::new(observers::Observers::of(observers::Interface::Xds)),
            Self::Mirrored => Box::<mirrored::Mirrored>::default(),
            Self::History => Box::<history::History>::default(),
            Self::Drains => Box::<drains::Drains>::default(),
            Self::Containers => Box::<containers::Containers>::default(),
            Self::Agentless => Box::new(agentless::Agentless::start()),
            Self::Calls => Box::new(calls::Calls::start()),
            Self::Hints => Box::<hints::Hints>::default(),
            Self::Ages => Box::<ages::Ages>::default(),
            Self::KeyWatches => Box::<key_watches::KeyWatches>::default(),
            Self::Mesh => Box::new(mesh::Mesh::start()),
            Self::Revocations => Box::new(revocations::Revocations::new(schedule)),
        }
    }
}

/// What one kind of client does, and its oracle.
trait Workload: Send + Sync {
    /// Starts what runs at an agent for the rest of the run.
    fn attach(&self, _shared: &Arc<Shared>, _agent: usize) {}

    fn read(&self, _caller: &mut Caller) {}

    fn write(&self, _caller: &mut Caller) {}

    /// Makes the changes that are due. It is called often, and needs no turn.
    fn steer(&self, _caller: &mut Caller) {}

    /// Reads as often, so that an answer that is wrong for a moment is seen.
    fn observe(&self, _caller: &mut Caller) {}

    /// Whether the agent has the role that it should have now.
    fn is_steered(&self, _shared: &Shared, _agent: usize) -> bool {
        true
    }

    /// Checks what must hold once the installation is calm. It is repeated until it succeeds or the time is up.
    /// The first call may be the last, so it must not depend on the requests of an earlier call.
    fn converged(&self, _installation: &Installation) -> Result<(), Violation> {
        Ok(())
    }

    /// Judges the records since the last calm period, and forgets them. Returns how many there were.
    fn judge(&self, _installation: &Installation, _timeline: &Timeline) -> Result<usize, Violation> {
        Ok(0)
    }
}

/// What the clients' threads share with the thread that performs the steps.
pub struct Shared {
    timeline: Mutex<Timeline>,
    workloads: Vec<(Kind, Box<dyn Workload>)>,
    demands: Demands,
    seed: u64,
    datacenters: usize,
    /// Whether the tokens for DNS lack private services. Those of `lictor init` read all.
    restricts_dns: bool,
    /// The pauses of a thread that reads and of one that writes.
    pauses: [Duration; 2],
    mirrored: OnceLock<http::Client>,
    is_paused: AtomicBool,
    busy_threads: AtomicUsize,
    attached_agents: AtomicUsize,
    next_number: AtomicU64,
    /// How often a step has passed the role on.
    role_moves: AtomicUsize,
    share: Mutex<Share>,
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn taken<T: Default>(mutex: &Mutex<T>) -> T {
    std::mem::take(&mut *locked(mutex))
}

impl Shared {
    /// The clients are paused at first.
    pub fn new(schedule: &Schedule) -> Self {
        let agents: usize = schedule.datacenters.iter().map(|size| size.servers + size.sidecars).sum();
        let writes = if schedule.has(Feature::BusyClients) { BUSY_WRITES_PER_SECOND } else { WRITES_PER_SECOND };
        Self {
            timeline: Mutex::new(Timeline::new(schedule.depends_on_primary())),
            workloads: schedule.clients.iter().map(|kind| (*kind, kind.workload(schedule))).collect(),
            demands: Demands::default(),
            seed: schedule.seed,
            datacenters: schedule.datacenters.len(),
            restricts_dns: !schedule.has(Feature::InitFiles),
            pauses: [READS_PER_SECOND, writes].map(|rate| Duration::from_secs_f64(agents as f64 / rate)),
            mirrored: OnceLock::new(),
            is_paused: AtomicBool::new(true),
            busy_threads: AtomicUsize::new(0),
            attached_agents: AtomicUsize::new(0),
            next_number: AtomicU64::new(1),
            role_moves: AtomicUsize::new(0),
            share: Mutex::default(),
        }
    }

    pub fn timeline(&self) -> MutexGuard<'_, Timeline> {
        locked(&self.timeline)
    }

    pub fn set_mirrored(&self, registry: http::Client) {
        self.mirrored.get_or_init(|| registry);
    }

    /// Lets the clients run, and starts those of new agents. Their threads end with the process.
    pub fn resume(self: &Arc<Self>) {
        self.is_paused.store(false, SeqCst);
        let agents = self.timeline().members.len();
        for agent in self.attached_agents.swap(agents, SeqCst)..agents {
            self.workloads.iter().for_each(|(_, workload)| workload.attach(self, agent));
            for writes in [false, true] {
                let caller = Caller::new(self.clone(), agent, writes);
                thread::spawn(move || take_turns(caller, writes));
                let caller = Caller::new(self.clone(), agent, writes);
                thread::spawn(move || repeat(caller, writes));
            }
        }
    }

    /// Passes the role of the client `hints` to the next host, and returns as soon as the running agents have acknowledged that.
    pub fn move_role(&self) {
        self.role_moves.fetch_add(1, SeqCst);
        let timeline = self.timeline().clone();
        let running = (0..timeline.members.len()).filter(|agent| timeline.has_run(*agent, Span::since(now())));
        let running: Vec<usize> = running.collect();
        let is_steered = |agent: &usize| self.workloads.iter().all(|(_, workload)| workload.is_steered(self, *agent));

        let end = now() + MOVE_LIMIT;
        while !running.iter().all(is_steered) && now() < end {
            thread::sleep(Duration::from_millis(1));
        }
    }

    /// Counts an answer with these verdicts, if it was given under faults.
    fn count(&self, truth: &Truth<'_>, span: Span, verdicts: impl Iterator<Item = Expected> + Clone) {
        if truth.is_under_faults(span) {
            *locked(&self.share) += Share::of(verdicts);
        }
    }

    /// The share of the judged answers in the whole run.
    pub fn share(&self) -> Share {
        *locked(&self.share)
    }

    /// Calls `work` unless the clients pause or must not use the caller's agent. Returns whether it did.
    fn unless_paused(&self, caller: &mut Caller, work: impl FnOnce(&mut Caller)) -> bool {
        self.busy_threads.fetch_add(1, SeqCst);
        let is_active = !self.is_paused.load(SeqCst) && caller.find_agent();
        if is_active {
            work(caller);
        }
        self.busy_threads.fetch_sub(1, SeqCst);
        is_active
    }

    /// Waits for the requests that are on their way. Observers stay connected.
    pub fn pause(&self) {
        self.is_paused.store(true, SeqCst);
        wait::until("the clients pause", LIMIT, || wait::ensure(self.busy_threads.load(SeqCst) == 0, String::new));
    }

    pub fn converged(&self, installation: &Installation) -> impl Iterator<Item = Violation> {
        self.workloads.iter().filter_map(|(_, workload)| workload.converged(installation).err())
    }

    /// Judges the records of all workloads. Returns the violations, and a line about the amount of records.
    pub fn judge(&self, installation: &Installation) -> (Vec<Violation>, String) {
        let timeline = self.timeline().clone();
        let (mut summary, violation) = self.demands.judge(&timeline);
        let mut violations = Vec::from_iter(violation);
        for (kind, workload) in &self.workloads {
            match workload.judge(installation, &timeline) {
                Ok(0) => {}
                Ok(records) => summary += &format!(", {} {records}", crate::schedule::name(kind)),
                Err(violation) => violations.push(violation),
            }
        }
        (violations, summary)
    }
}

fn take_turns(mut caller: Caller, writes: bool) {
    let shared = caller.shared.clone();
    while let Some((_, workload)) = shared.workloads.choose(&mut caller.random) {
        let sent = caller.sent;
        let is_active = shared
            .unless_paused(&mut caller, |caller| if writes { workload.write(caller) } else { workload.read(caller) });
        // Many workloads only read or only write. Their turn takes little time.
        let pause = shared.pauses[usize::from(writes)];
        thread::sleep(if is_active && caller.sent == sent { pause / 8 } else { pause });
    }
}

fn repeat(mut caller: Caller, writes: bool) {
    let shared = caller.shared.clone();
    loop {
        for (_, workload) in &shared.workloads {
            shared.unless_paused(
                &mut caller,
                |caller| if writes { workload.steer(caller) } else { workload.observe(caller) },
            );
        }
        thread::sleep(SHORT_PAUSE);
    }
}
