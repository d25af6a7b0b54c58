//! Random failures, reboots, deployments and returning servers, with real reports, views and lookups. Only gossip and the servers
//! are simulated: each member knows the whole pool immediately.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use lictor_agent::OwnHealth;
use lictor_gossip::{Member, MemberStatus, tags};
use lictor_reads::{Question, Snapshot};
use lictor_registry::{
    command::Deregistration,
    state::{Hints, Instance, State},
    view::{self, Contact, Reader, Writer},
};
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IteratorRandom};
use tokio::time::Instant;

use super::*;
use crate::hints::{
    TICK,
    hosts::{Hosts, Present, Verdicts},
    outages::Outages,
    report::Report,
};

const SEEDS: u64 = 40;
const STEPS: usize = 30;
const HOSTS: u8 = 5;
/// Longer than all delays of an outage.
const SETTLED: Duration = Duration::from_secs(12);
/// Longer than a recovery.
const RECOVERED: Duration = Duration::from_secs(31);

type Endpoints = BTreeSet<SocketAddr>;

/// A running agent.
struct Process {
    writer: Writer,
    reader: Reader,
    outages: Outages,
    exchange: Option<(Report, Hosts)>,
}

impl Process {
    fn start(copy: &State) -> Self {
        let (mut writer, reader) = view::new();
        writer.replace(copy.clone());
        Self { writer, reader, outages: Outages::default(), exchange: None }
    }

    /// Returns its tag.
    fn tick(&mut self, host: &Host, members: &[Member], has_leader: bool, now: Instant) -> String {
        let copy = self.reader.base();
        let contact = Contact::new(has_leader, Duration::ZERO);
        let Some(phase) = self.outages.observe(contact, copy.index(), members.len(), now) else {
            self.exchange = None;
            self.reader.set_hints(Hints::default());
            return String::new();
        };

        let (report, hosts) =
            self.exchange.get_or_insert_with(|| (Report::new(host.node.clone()), Hosts::new(host.node.name.key())));
        let present = Present { members, recorded: &copy.agent_addresses(), phase, verdicts: Verdicts::All };
        self.reader.set_hints(Hints {
            hosts: hosts.update(&present, now),
            outage_end: phase.outage_end(),
            ..Hints::default()
        });
        report.update(&host.own, &copy, phase)
    }
}

struct Host {
    node: Node,
    own: OwnHealth,
    /// The stored state.
    copy: State,
}

impl Host {
    fn address(&self) -> IpAddr {
        self.node.address.parse().unwrap()
    }

    fn take_instance(&mut self, port: u16) -> Option<Arc<Service>> {
        let OwnHealth { healthy, failing, .. } = &mut self.own;
        [healthy, failing].into_iter().find_map(|list| list.extract_if(.., |own| own.port == port).next())
    }
}

struct World {
    random: StdRng,
    now: Instant,
    hosts: Vec<Host>,
    /// By the number of the host.
    running: BTreeMap<usize, Process>,
    pool: BTreeMap<usize, Member>,
    servers: StateWithKeys,
    has_leader: bool,
    /// Makes IDs, addresses and incarnations unique.
    counter: u16,
}

impl World {
    fn new(seed: u64) -> Self {
        let host = |number| Host {
            node: Node {
                name: format!("host-{number}").into(),
                address: format!("10.0.0.{number}").into(),
                ..Node::default()
            },
            own: OwnHealth { healthy: vec![Arc::new(web("first", 80))], is_whole: true, ..OwnHealth::default() },
            copy: State::default(),
        };
        let mut world = Self {
            random: StdRng::seed_from_u64(seed),
            now: Instant::now(),
            hosts: (0..HOSTS).map(host).collect(),
            running: BTreeMap::new(),
            pool: BTreeMap::new(),
            servers: StateWithKeys::default(),
            has_leader: true,
            counter: 0,
        };
        (0..world.hosts.len()).for_each(|number| world.boot(number));
        world.reconcile();
        (0..world.hosts.len()).for_each(|number| world.send_copy(number));
        world
    }

    fn boot(&mut self, number: usize) {
        let host = &self.hosts[number];
        let member = Member {
            name: host.node.name.to_string(),
            address: SocketAddr::new(host.address(), 8301),
            tags: BTreeMap::new(),
            status: MemberStatus::Alive,
            incarnation: self.counter.into(),
        };
        self.pool.insert(number, member);
        self.running.insert(number, Process::start(&host.copy));
    }

    fn stop(&mut self, number: usize, status: MemberStatus) {
        if self.running.remove(&number).is_some() {
            self.pool.get_mut(&number).unwrap().status = status;
        }
        if self.running.is_empty() && !self.has_leader {
            self.pool.clear();
        }
    }

    /// Lets the leader record the present.
    fn reconcile(&mut self) {
        for (number, Host { node, own, .. }) in self.hosts.iter().enumerate() {
            let recorded = self.servers.node(&node.name).map(|recorded| Node::clone(recorded));
            if !self.running.contains_key(&number) {
                register(&mut self.servers, &recorded.unwrap(), None, false);
                continue;
            }

            apply(&mut self.servers, &Command::Deregister(Deregistration::Node(node.name.clone())));
            register(&mut self.servers, node, None, true);
            own.healthy.iter().for_each(|service| register(&mut self.servers, node, Some(service), true));
            own.failing.iter().for_each(|service| register(&mut self.servers, node, Some(service), false));
        }
    }

    fn send_copy(&mut self, number: usize) {
        if let Some(process) = self.running.get_mut(&number) {
            self.hosts[number].copy = self.servers.without_keys();
            process.writer.replace(self.servers.without_keys());
        }
    }

    fn step(&mut self) {
        self.counter += 1;
        let number = self.random.random_range(0..self.hosts.len());
        let is_running = self.running.contains_key(&number);
        match self.random.random_range(0..12) {
            0..4 if is_running => self.deploy(number),
            4 => self.stop(number, MemberStatus::Failed),
            5 => self.stop(number, MemberStatus::Left),
            6 => self.has_leader = !self.has_leader,
            7 => self.lose_power(),
            8 if !is_running => {
                self.hosts[number].node.address = format!("10.0.1.{}", self.counter).into();
                self.boot(number);
            }
            // A server answers, with or without a quorum.
            9 => (0..self.hosts.len()).for_each(|number| self.send_copy(number)),
            _ => self.boot(number),
        }

        if self.has_leader {
            self.reconcile();
            // The other hosts have older copies if an outage follows.
            for number in (0..self.hosts.len()).sample(&mut self.random, 3) {
                self.send_copy(number);
            }
        }
        let pause = TICK * self.random.random_range(0..8);
        self.pass(pause);
    }

    /// Changes the instance at one of two ports.
    fn deploy(&mut self, number: usize) {
        let port = self.random.random_range(80..82);
        let host = &mut self.hosts[number];
        let former = host.take_instance(port);
        let new = Arc::new(web(&format!("web-{}", self.counter), port));
        match self.random.random_range(0..6) {
            0 => host.own.healthy.extend(former),
            1 => host.own.failing.extend(former),
            2 => host.own.healthy.push(new),
            3 => host.own.failing.push(new),
            4 => {
                host.own.failing.extend(former);
                host.own.healthy.push(new);
            }
            _ => {}
        }
    }

    /// All hosts fail, and some return.
    fn lose_power(&mut self) {
        (0..self.hosts.len()).for_each(|number| self.stop(number, MemberStatus::Failed));
        if self.has_leader && self.random.random() {
            self.reconcile();
        }
        self.has_leader = false;
        self.pool.clear();
        for number in 0..self.hosts.len() {
            if self.random.random_bool(0.7) {
                self.boot(number);
            }
        }
    }

    fn pass(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            self.now += TICK;
            let members: Vec<Member> = self.pool.values().cloned().collect();
            for (number, process) in &mut self.running {
                let tag = process.tick(&self.hosts[*number], &members, self.has_leader, self.now);
                let tags = &mut self.pool.get_mut(number).unwrap().tags;
                *tags = (!tag.is_empty()).then(|| (tags::FAILURES.into(), tag)).into_iter().collect();
            }
        }
    }

    /// The running host at which an instance of a copy is.
    fn host_of(&self, instance: &Instance) -> Option<&Host> {
        let mut running = self.running.keys().map(|number| &self.hosts[*number]);
        running.find(|host| host.node.name == instance.node.name && host.node.address == instance.node.address)
    }

    fn is_healthy(&self, instance: &Instance) -> bool {
        self.host_of(instance).is_some_and(|host| host.own.healthy.iter().any(|own| own.port == instance.service.port))
    }

    /// Whether the pool can tell another host that an instance is not healthy.
    fn is_known_as_failed(&self, instance: &Instance) -> bool {
        let Some(host) = self.host_of(instance) else { return true };
        let in_its_copy = host.copy.instances("web").any(|own| endpoint(own) == endpoint(instance));
        !self.is_healthy(instance)
            && (in_its_copy || host.own.failing.iter().any(|own| own.port == instance.service.port))
    }

    /// Returns the number of answers that differ from the frozen copy.
    fn check_outage(&mut self, context: &str) -> usize {
        self.pass(SETTLED);
        let members: Vec<Member> = self.pool.values().cloned().collect();
        let mut corrected = 0;
        for (number, process) in &self.running {
            let host = &self.hosts[*number];
            let (answer, is_doubted) = look_up(&process.reader.load());
            let (frozen, _) = look_up(&host.copy);
            corrected += usize::from(answer != frozen);
            let context = format!("{context}, {} answers {answer:?}", host.node.name);

            let is_passing =
                |row: &&Arc<Instance>| row.checks.iter().all(|own| own.is_liveness() || own.status == Status::Passing);
            let passing = || host.copy.instances("web").filter(is_passing);
            let healthy: Endpoints = passing().filter(|row| self.is_healthy(row)).map(|row| endpoint(row)).collect();
            assert!(answer.is_superset(&healthy), "{context}, but these are healthy: {healthy:?}");
            assert!(answer.is_subset(&passing().map(|row| endpoint(row)).collect()), "{context}: gossip has added one");
            assert!(frozen.is_empty() || !answer.is_empty(), "{context}");
            // A host that is alone keeps what it knows.
            if self.running.len() == 1 {
                continue;
            }

            // The model lacks the pending commands, by which a host sees its own failures.
            let mut failed = passing().filter(|row| row.node.name != host.node.name && self.is_known_as_failed(row));
            assert!(is_doubted || failed.all(|row| !answer.contains(&endpoint(row))), "{context}: one has failed");

            let mut restarted = Process::start(&host.copy);
            for time in [Duration::ZERO, SETTLED, 2 * SETTLED] {
                restarted.tick(host, &members, false, self.now + time);
            }
            assert_eq!(look_up(&restarted.reader.load()).0, answer, "{context}, but not after a restart");
        }
        corrected
    }
}

fn endpoint(instance: &Instance) -> SocketAddr {
    SocketAddr::new(instance.address().parse().unwrap(), instance.service.port)
}

/// The served endpoints, and whether they are all doubted.
fn look_up(state: &State) -> (Endpoints, bool) {
    let snapshot = Snapshot { state, host: &lictor_reads::Host::default(), rights: None, may_miss_names: false };
    let known = snapshot.select(&Question::service("web")).unwrap();
    (known.served().map(|candidate| endpoint(&candidate.instance)).collect(), known.is_doubted)
}

#[test]
fn without_a_leader_an_answer_depends_on_the_present_alone() {
    let mut corrected = 0;
    for seed in 0..SEEDS {
        let mut world = World::new(seed);
        for step in 0..STEPS {
            world.step();
            if !world.has_leader && world.random.random_bool(0.3) {
                corrected += world.check_outage(&format!("seed {seed}, step {step}"));
            }
        }

        world.has_leader = true;
        world.pass(RECOVERED);
        for (number, process) in &world.running {
            assert!(world.pool[number].tags.is_empty() && process.reader.hints() == Hints::default(), "seed {seed}");
        }
    }
    assert!(corrected > 200, "hints have changed only {corrected} answers");
}
