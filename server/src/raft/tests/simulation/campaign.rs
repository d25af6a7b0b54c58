//! One simulation: servers and clients, a phase with faults, a phase without them, and the verdict.

use std::{
    hash::{DefaultHasher, Hash, Hasher},
    time::Duration,
};

use tokio::time::{Instant, sleep};

use super::{
    clients::{CLIENTS, Client, applied},
    faults::{Faults, LATENCY_MS, Rare},
    oracles, server, shared_state,
};

pub(super) const CLIENT_HOST: &str = "clients";
/// The length of the phase with faults.
const FAULTS: Duration = Duration::from_secs(12);
/// After the last fault, every server must accept a write and all must reach the same index within this time.
pub(super) const RECOVERY: Duration = Duration::from_secs(10);
/// The length of a simulation step.
const TICK: Duration = Duration::from_millis(4);

/// The result of a simulation.
#[derive(Debug)]
pub(super) struct Report {
    /// All events in order.
    pub trace: Vec<String>,
    /// The violated invariants.
    pub violations: Vec<String>,
    /// The number of operations on keys, and how many of them have an unknown outcome.
    pub operations: (usize, usize),
    /// The number of acknowledged registrations.
    pub registrations: usize,
    pub faults: usize,
    pub elections: u64,
    /// Keys for which the linearizability check was inconclusive.
    pub undecided: usize,
}

impl Report {
    /// A hash of the trace.
    pub fn digest(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        self.trace.hash(&mut hasher);
        hasher.finish()
    }
}

/// Runs the simulation of a seed, with all kinds of faults or with one only.
pub(super) fn run(seed: u64, only: Option<Rare>) -> Report {
    let servers = if seed % 5 == 4 { 5 } else { 3 };
    let _ended = shared_state::begin(seed, servers);
    let mut builder = turmoil::Builder::new();
    builder
        .simulation_duration(FAULTS + 10 * RECOVERY)
        .tick_duration(TICK)
        .min_message_latency(Duration::from_millis(1))
        .max_message_latency(Duration::from_millis(LATENCY_MS))
        .fail_rate(0.0)
        .repair_rate(0.05)
        .tcp_capacity(4096)
        .rng_seed(shared_state::random_u64());
    let mut sim = builder.build();
    for number in 0..servers {
        sim.host(server::name(number), move || server::live(number, servers));
    }
    sim.client(CLIENT_HOST, ask(servers));
    let mut faults = Faults::new(servers, only);
    let mut is_over = false;
    while !is_over {
        is_over = match sim.step() {
            Ok(over) => over,
            Err(error) => {
                shared_state::with(|world| world.oracles.record(Err(error.to_string())));
                true
            }
        };
        let (stop, wrong) = shared_state::with(|world| (world.stop, !world.oracles.violations.is_empty()));
        if stop || wrong {
            is_over |= wrong;
        } else if sim.elapsed() < FAULTS {
            faults.step(&mut sim);
        } else {
            faults.heal(&mut sim);
            shared_state::with(|world| world.stop = true);
        }
    }
    drop(sim);
    report(servers, faults.count)
}

/// Runs the clients during the faults. Then every server must accept a write, and the last keys are read everywhere.
async fn ask(servers: usize) -> turmoil::Result {
    let clients: Vec<_> =
        (0..CLIENTS).map(|number| tokio::task::spawn_local(Client::new(number, servers).run())).collect();
    for client in clients {
        client.await?;
    }
    let healed = Instant::now();
    let mut client = Client::new(CLIENTS, servers);
    for server in 0..servers {
        while !client.write_at(server).await {
            if healed.elapsed() > RECOVERY {
                return Err(format!("server {server} does no write within {RECOVERY:?} of the last fault").into());
            }
            sleep(Duration::from_millis(50)).await;
        }
    }
    client.read_all().await;
    loop {
        let mut indexes = Vec::new();
        for server in 0..servers {
            indexes.push(applied(server).await);
        }
        if indexes[0].is_some() && indexes.iter().all(|index| *index == indexes[0]) {
            return Ok(());
        }
        if healed.elapsed() > RECOVERY {
            return Err(format!("the servers are at indexes {indexes:?} {RECOVERY:?} after the last fault").into());
        }
        sleep(Duration::from_millis(50)).await;
    }
}

fn report(servers: usize, faults: usize) -> Report {
    shared_state::with(|world| {
        let (wrong, undecided) = world.oracles.linear.check();
        world.oracles.violations.extend(wrong);
        if world.stop {
            let states: Vec<_> = world.readers.iter().flatten().map(|reader| reader.base_with_keys()).collect();
            let bytes: Vec<_> = states.iter().map(|state| oracles::bytes(state)).collect();
            for server in 0..servers {
                let verdict = world.oracles.lost.check(server, &states[server]);
                world.oracles.record(verdict);
                if states[server].index() == states[0].index() && bytes[server] != bytes[0] {
                    world.oracles.record(Err(format!("servers 0 and {server} do not hold the same")));
                }
            }
        }
        Report {
            trace: std::mem::take(&mut world.trace),
            violations: std::mem::take(&mut world.oracles.violations),
            operations: world.oracles.linear.count(),
            registrations: world.oracles.lost.count(),
            faults,
            elections: world.elections,
            undecided,
        }
    })
}
