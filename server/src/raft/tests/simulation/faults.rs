//! Fault injection, driven by the seed. Several faults can be active together; at the end all of them are repaired.
//!
//! | fault | effect |
//! |---|---|
//! | cut off | some servers (usually the leader) are partitioned from the others, but still receive client requests |
//! | one way | messages from one server to another are lost |
//! | frozen | a server is silent, then all its messages arrive together; its disk pauses |
//! | crash | one server or all of them crash and restart after a short or long time |
//! | crash after an acknowledgement | all servers lose power right after a client's write was acknowledged, with slow disks |
//! | crash after an election | most of the voters lose power right after an election and return before the next one |
//! | quick restart | a follower restarts within the lease that it has granted, while the others want a new leader |
//! | torn commit | a server loses power between two writes of a commit |
//! | broken connections | all connections between servers break, and the leader is partitioned from the others soon after |
//! | slow network, lossy network, slow disks | reordering, timeouts and full queues |
//! | slow syncs, narrow links | some servers need two seconds for a commit; requests arrive in parts |
//!
//! The clock of a frozen server continues to run, unlike that of a stopped process: turmoil cannot stop a clock.

use std::{collections::BTreeSet, time::Duration};

use rand::{
    RngExt, SeedableRng,
    rngs::SmallRng,
    seq::{IteratorRandom, SliceRandom},
};
use turmoil::Sim;

use super::{campaign::CLIENT_HOST, server::name, shared_state};

/// Time between the starts of two faults, in milliseconds.
const GAP_MS: std::ops::Range<u64> = 200..3000;
/// The latency of messages without faults, in milliseconds.
pub(super) const LATENCY_MS: u64 = 5;
/// The messages of the clients are small, so a link must be very narrow to delay them.
const NARROW_BYTES_PER_SECOND: u32 = 2000;

/// A kind of fault that is rare in the mix, and therefore has separate runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rare {
    /// [`Faults::restart_quickly`].
    QuickRestarts,
    /// [`Faults::break_connections`].
    BrokenConnections,
}

/// An active fault.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Fault {
    /// These servers are partitioned from the others.
    CutOff(BTreeSet<usize>),
    /// These two servers are partitioned from each other.
    Apart(usize, usize),
    /// Messages from the first server to the second are lost.
    OneWay(usize, usize),
    Frozen(usize),
    /// The server is not running.
    Down(usize),
    SlowNetwork,
    LossyNetwork,
    SlowDisks,
    SlowSyncs(BTreeSet<usize>),
    NarrowLinks,
}

/// A crash that waits for an event.
#[derive(Debug)]
struct Armed {
    moment: Moment,
    victims: BTreeSet<usize>,
    /// The downtime in milliseconds.
    down_ms: u64,
    /// A server that is partitioned from the others at the same moment.
    cut_off: Option<usize>,
}

#[derive(Clone, Copy, Debug)]
enum Moment {
    /// More writes than this have been acknowledged.
    Acknowledged(u64),
    /// More elections than this have taken place.
    Elected(u64),
    /// This much simulated time has passed.
    At(Duration),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Link {
    Healthy,
    Cut,
    Held,
    OneWay(usize, usize),
}

/// Injects and repairs faults.
pub(super) struct Faults {
    random: SmallRng,
    servers: usize,
    /// The active faults and their end.
    active: Vec<(Duration, Fault)>,
    armed: Vec<Armed>,
    next: Duration,
    /// Inject only this kind.
    only: Option<Rare>,
    links: Vec<(usize, usize, Link)>,
    /// The number of injected faults.
    pub count: usize,
}

impl Faults {
    pub fn new(servers: usize, only: Option<Rare>) -> Self {
        let random = SmallRng::seed_from_u64(shared_state::random_u64());
        let pairs = (0..=servers).flat_map(|b| (0..b).map(move |a| (a, b, Link::Healthy)));
        let active = Vec::new();
        let armed = Vec::new();
        let next = Duration::from_secs(1);
        Self { random, servers, active, armed, next, only, links: pairs.collect(), count: 0 }
    }

    /// Ends expired faults and starts new ones. Call this after each simulation step.
    pub fn step(&mut self, sim: &mut Sim<'_>) {
        let now = sim.elapsed();
        for server in 0..self.servers {
            if shared_state::disk_of(server).is_off() && !self.is_down(server) {
                let down_ms = self.random.random_range(50..1500);
                self.crash(sim, server, down_ms);
            }
        }
        self.fire(sim);
        let over: Vec<Fault> =
            self.active.iter().filter(|(until, _)| *until <= now).map(|(_, fault)| fault.clone()).collect();
        self.active.retain(|(until, _)| *until > now);
        for fault in over {
            self.end(sim, &fault);
        }
        if now >= self.next {
            self.begin(sim);
            self.next = now + Duration::from_millis(self.random.random_range(GAP_MS));
        }
        self.apply(sim);
    }

    /// Ends all faults.
    pub fn heal(&mut self, sim: &mut Sim<'_>) {
        self.armed.clear();
        shared_state::with(|world| world.read_only = false);
        for (_, fault) in std::mem::take(&mut self.active) {
            self.end(sim, &fault);
        }
        for server in 0..self.servers {
            if shared_state::disk_of(server).is_off() {
                self.crash(sim, server, 0);
                self.active.clear();
                self.end(sim, &Fault::Down(server));
            }
            shared_state::disk_of(server).cut_after(u64::MAX);
        }
        self.apply(sim);
        shared_state::note(|| "all is well".into());
    }

    fn is_down(&self, server: usize) -> bool {
        self.active.iter().any(|(_, fault)| *fault == Fault::Down(server))
    }

    fn any(&mut self) -> usize {
        self.random.random_range(0..self.servers)
    }

    /// The leader in most cases, otherwise a random server.
    fn important(&mut self) -> usize {
        let leader = shared_state::with(|world| world.oracles.leaders.leader());
        leader.filter(|_| self.random.random_bool(0.75)).unwrap_or_else(|| self.any())
    }

    fn some(&mut self, count: usize) -> BTreeSet<usize> {
        (0..self.servers).sample(&mut self.random, count).into_iter().collect()
    }

    fn begin(&mut self, sim: &mut Sim<'_>) {
        self.count += 1;
        if let Some(only) = self.only {
            match only {
                _ if !self.active.is_empty() => {}
                Rare::QuickRestarts => self.restart_quickly(sim),
                Rare::BrokenConnections => self.break_connections(sim),
            }
            return;
        }
        let for_ms = self.random.random_range(300..4000);
        let majority = self.servers / 2 + 1;
        let fault = match self.random.random_range(0..24) {
            0..4 => Fault::CutOff([self.important()].into()),
            4 => {
                let count = self.random.random_range(1..self.servers);
                Fault::CutOff(self.some(count))
            }
            5 => {
                let from = self.important();
                let to = self.any();
                if from == to {
                    return;
                }
                Fault::OneWay(from, to)
            }
            6..8 => Fault::Frozen(self.important()),
            8..10 => {
                let server = self.important();
                let down_ms = self.random.random_range(50..3000);
                return self.crash(sim, server, down_ms);
            }
            10 => {
                let down_ms = self.random.random_range(50..1000);
                return (0..self.servers).for_each(|server| self.crash(sim, server, down_ms));
            }
            11..14 => return self.arm_for_acknowledgement(sim),
            14..16 => {
                let moment = Moment::Elected(shared_state::with(|world| world.elections));
                let victims = self.some(majority);
                let down_ms = self.random.random_range(20..300);
                let server = self.important();
                self.crash(sim, server, for_ms);
                return self.armed.push(Armed { moment, victims, down_ms, cut_off: None });
            }
            16 => {
                let operations = self.random.random_range(0..30);
                return shared_state::disk_of(self.any()).cut_after(operations);
            }
            17 => Fault::SlowNetwork,
            18 => Fault::LossyNetwork,
            19 => return self.restart_quickly(sim),
            20 => return self.break_connections(sim),
            21 => Fault::SlowSyncs(self.some(majority)),
            22 => Fault::NarrowLinks,
            _ => Fault::SlowDisks,
        };
        self.add(sim, fault, for_ms);
    }

    /// Schedules a power loss of all servers right after one of the next acknowledgements.
    fn arm_for_acknowledgement(&mut self, sim: &mut Sim<'_>) {
        self.add(sim, Fault::SlowDisks, 2000);
        let more = self.random.random_range(0..4);
        let moment = Moment::Acknowledged(shared_state::with(|world| world.acknowledged) + more);
        let victims = (0..self.servers).collect();
        let down_ms = self.random.random_range(50..600);
        self.armed.push(Armed { moment, victims, down_ms, cut_off: None });
    }

    /// Leaves the leader with a bare majority for longer than a lease. Then one follower of that majority
    /// restarts quickly, and the leader is partitioned from all servers, but not from clients. For a short
    /// time its lease is still valid, while a new leader needs only the vote of the restarted follower.
    fn restart_quickly(&mut self, sim: &Sim<'_>) {
        let Some(leader) = shared_state::with(|world| world.oracles.leaders.leader()) else { return };
        let mut others: Vec<usize> = (0..self.servers).filter(|server| *server != leader).collect();
        others.shuffle(&mut self.random);
        let apart_ms = self.random.random_range(1700..2600);
        let (followers, lost) = others.split_at(self.servers / 2);
        for server in lost {
            self.add(sim, Fault::Apart(leader, *server), apart_ms);
        }
        // Without writes, the partitioned servers miss nothing and can be elected. Otherwise
        // only the restarted one can.
        let is_read_only = self.random.random_bool(0.7);
        shared_state::with(|world| world.read_only = is_read_only);
        let moment = Moment::At(sim.elapsed() + Duration::from_millis(apart_ms));
        let victims = [followers[0]].into();
        let down_ms = self.random.random_range(1..60);
        self.armed.push(Armed { moment, victims, down_ms, cut_off: Some(leader) });
    }

    /// Breaks the connections between the servers. Shortly after, the leader is partitioned from the others, but not
    /// from clients, while its lease is still valid.
    fn break_connections(&mut self, sim: &Sim<'_>) {
        shared_state::note(|| "all connections break".into());
        shared_state::with(|world| world.broken_connections += 1);
        let leader = shared_state::with(|world| world.oracles.leaders.leader());
        let moment = Moment::At(sim.elapsed() + Duration::from_millis(self.random.random_range(20..200)));
        self.armed.push(Armed { moment, victims: BTreeSet::new(), down_ms: 0, cut_off: leader });
    }

    fn fire(&mut self, sim: &mut Sim<'_>) {
        let (acknowledged, elections) = shared_state::with(|world| (world.acknowledged, world.elections));
        let now = sim.elapsed();
        let is_due = |armed: &mut Armed| match armed.moment {
            Moment::Acknowledged(count) => acknowledged > count,
            Moment::Elected(count) => elections > count,
            Moment::At(moment) => now >= moment,
        };
        for armed in self.armed.extract_if(.., is_due).collect::<Vec<_>>() {
            if let Some(server) = armed.cut_off {
                shared_state::with(|world| world.read_only = false);
                self.add(sim, Fault::CutOff([server].into()), 1500);
            }
            for server in armed.victims {
                self.crash(sim, server, armed.down_ms);
            }
        }
    }

    fn add(&mut self, sim: &Sim<'_>, fault: Fault, for_ms: u64) {
        shared_state::note(|| format!("{fault:?} for {for_ms} ms"));
        match &fault {
            Fault::Frozen(server) => drop(shared_state::with(|world| world.frozen.insert(*server))),
            Fault::SlowNetwork => sim.set_max_message_latency(Duration::from_millis(200)),
            Fault::SlowDisks => shared_state::with(|world| world.slow_disks = true),
            Fault::SlowSyncs(servers) => shared_state::with(|world| world.slow_syncs.clone_from(servers)),
            Fault::NarrowLinks => shared_state::with(|world| world.link_rate = Some(NARROW_BYTES_PER_SECOND)),
            _ => {}
        }
        self.active.push((sim.elapsed() + Duration::from_millis(for_ms), fault));
    }

    fn end(&mut self, sim: &mut Sim<'_>, fault: &Fault) {
        if self.active.iter().any(|(_, active)| active == fault) {
            return;
        }
        shared_state::note(|| format!("{fault:?} is over"));
        match fault {
            Fault::Frozen(server) => drop(shared_state::with(|world| world.frozen.remove(server))),
            Fault::SlowNetwork => sim.set_max_message_latency(Duration::from_millis(LATENCY_MS)),
            Fault::SlowDisks => shared_state::with(|world| world.slow_disks = false),
            Fault::SlowSyncs(_) => shared_state::with(|world| world.slow_syncs.clear()),
            Fault::NarrowLinks => shared_state::with(|world| world.link_rate = None),
            Fault::Down(server) => sim.bounce(name(*server)),
            Fault::LossyNetwork => {
                // turmoil may have cut links, and would repair them at some later message. Mark
                // them as cut, so that `apply` does.
                self.links.iter_mut().for_each(|(_, _, link)| *link = Link::Cut);
            }
            Fault::CutOff(_) | Fault::Apart(..) | Fault::OneWay(..) => {}
        }
        let lossy = self.active.iter().any(|(_, active)| *active == Fault::LossyNetwork);
        sim.set_fail_rate(if lossy { 0.02 } else { 0.0 });
    }

    fn crash(&mut self, sim: &mut Sim<'_>, server: usize, down_ms: u64) {
        if self.is_down(server) {
            return;
        }
        // Stop the disk first: the dying process must not write any more.
        shared_state::lose_power(server);
        sim.crash(name(server));
        shared_state::with(|world| world.oracles.leaders.seen(server, None));
        self.add(sim, Fault::Down(server), down_ms);
    }

    /// Makes the links match the active faults.
    fn apply(&mut self, sim: &mut Sim<'_>) {
        let lossy = self.active.iter().any(|(_, active)| *active == Fault::LossyNetwork);
        sim.set_fail_rate(if lossy { 0.02 } else { 0.0 });
        let mut links = std::mem::take(&mut self.links);
        for (a, b, link) in &mut links {
            let wanted = self.wanted(*a, *b);
            if *link == wanted {
                continue;
            }
            let one = self.host(*a);
            let other = self.host(*b);
            sim.release(one.as_str(), other.as_str());
            match wanted {
                Link::Healthy => {}
                Link::Cut => sim.partition(one, other),
                Link::Held => sim.hold(one, other),
                Link::OneWay(from, to) => sim.partition_oneway(self.host(from), self.host(to)),
            }
            *link = wanted;
        }
        self.links = links;
    }

    fn wanted(&self, a: usize, b: usize) -> Link {
        let mut wanted = Link::Healthy;
        for (_, fault) in &self.active {
            match fault {
                Fault::Frozen(server) if *server == a || *server == b => return Link::Held,
                Fault::CutOff(set) if b < self.servers && set.contains(&a) != set.contains(&b) => wanted = Link::Cut,
                Fault::Apart(one, other) if [(a, b), (b, a)].contains(&(*one, *other)) => wanted = Link::Cut,
                Fault::OneWay(from, to) if wanted == Link::Healthy && [(a, b), (b, a)].contains(&(*from, *to)) => {
                    wanted = Link::OneWay(*from, *to);
                }
                _ => {}
            }
        }
        wanted
    }

    /// The name of a server, or of the clients' host for the next number.
    fn host(&self, number: usize) -> String {
        if number == self.servers { CLIENT_HOST.to_owned() } else { name(number) }
    }
}
