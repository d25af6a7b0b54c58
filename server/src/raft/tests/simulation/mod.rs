//! A seeded simulation of the Raft tier: real nodes on a simulated network, simulated disks and simulated time.
//!
//! One seed determines the whole run: which messages are delayed or lost, which servers crash and when, what survives
//! on a disk, how long election timeouts are, and what clients request. A failing seed therefore fails again:
//!
//! ```text
//! LICTOR_SEED=N cargo test -p lictor-server --lib simulation -- --nocapture --skip __
//! ```
//!
//! Most seeds mix all kinds of faults. Two tests repeat kinds that are rare in the mix.
//!
//! Each seed runs in a separate process, because the `select!` of `futures` polls its branches
//! in an order from a generator that is only reset in a new process. Tokio has another one, for
//! its own `select!` and for the order in which watchers wake up, which cannot be seeded in an
//! ordinary build. The simulation therefore orders the wake-ups of openraft's watch channels
//! itself. No effect of the remaining randomness on a trace has been seen, but it is possible.
//!
//! | file | contents |
//! |---|---|
//! | `campaign` | one simulation from start to verdict |
//! | `shared_state` | state shared by the whole simulation: randomness, disks, oracles, trace |
//! | `runtime`, `watch_channel`, `network`, `disk` | replacements for real dependencies (`raft/environment.rs`, `raft/log/simulated.rs`) |
//! | `server`, `clients` | the participants |
//! | `faults` | fault injection |
//! | `fail_over` | measures the replacement of a dead leader, and the return of a follower |
//! | `oracles` | invariants that must hold under every fault |
//!
//! To measure what the simulation finds, these bugs were introduced on purpose and run with the seeds 0 to 7:
//!
//! | bug | seeds that found it | oracle |
//! |---|---|---|
//! | a consistent read without confirmation by a quorum | 3 of 8 | `linearizability` |
//! | an append acknowledged before it is synced | 4 of 8 | `applied` |
//! | a vote that is never persisted | 8 of 8 | `leaders` |
//! | a vote that is persisted, but without waiting for it | 6 of 8 | `leaders` |
//! | the last two entries of a snapshot applied again after a restart | 8 of 8 | `applied`; in one run the server did not start |
//!
//! The counts change slightly with every change to the simulation.
//!
//! Not simulated: TLS, the limits of the RPC port, and the kernel's timeout for unacknowledged data. The clock of a frozen
//! server continues to run.

pub(crate) mod disk;
pub(crate) mod runtime;
pub(crate) mod shared_state;
pub(crate) mod watch_channel;

mod campaign;
mod clients;
mod fail_over;
mod faults;
pub(in crate::raft) mod network;
mod oracles;
mod server;

use std::{
    env,
    ops::Range,
    process::Command,
    sync::{
        Mutex,
        atomic::{AtomicUsize, Ordering},
    },
    thread,
};

use lictor_test_support::tier;

use self::faults::Rare;

/// Runs only this seed.
const SEED: &str = "LICTOR_SEED";
/// Runs this many fixed seeds, for a longer search.
const SEEDS: &str = "LICTOR_SEEDS";
/// Limits the faults to quick restarts.
const QUICK_RESTARTS: &str = "LICTOR_QUICK_RESTARTS";
/// Limits the faults to broken connections.
const BROKEN_CONNECTIONS: &str = "LICTOR_BROKEN_CONNECTIONS";
/// Prints the trace.
const TRACE: &str = "LICTOR_TRACE";
/// Marks the process of one seed.
const CHILD: &str = "LICTOR_SIMULATION_CHILD";
/// The fixed seeds of the tier `quick`, and those of `cluster`.
const FIRST: Range<u64> = 0..1;
const FURTHER: Range<u64> = 1..6;
/// The number of new seeds in the tier `release`.
const NEW: u64 = 8;
/// The number of simulations that run in parallel.
const PROCESSES: usize = 2;
/// The test that a separate process enters to run its seed.
const ONE: &str = "raft::tests::simulation::every_seed_keeps_all_promises";

/// Runs one seed in a separate process with these variables set. Returns whether it passed, and its output.
fn run(seed: u64, variables: &[&str]) -> (bool, String) {
    let mut process = Command::new(env::current_exe().unwrap());
    process.args(["--exact", ONE, "--nocapture", "--test-threads=1"]).env(SEED, seed.to_string());
    process.env(CHILD, "1").envs(variables.iter().map(|name| (name, "1")));
    let output = process.output().unwrap();
    let printed = String::from_utf8_lossy(&output.stderr).into_owned();
    // A program that finds no test succeeds, too.
    (output.status.success() && printed.contains(&format!("seed {seed}: ")), printed)
}

#[allow(clippy::print_stderr, reason = "the process that asked reads it")]
fn run_in_this_process() {
    let seed = env::var(SEED).expect("a seed").parse().expect("a number");
    let rare = [(QUICK_RESTARTS, Rare::QuickRestarts), (BROKEN_CONNECTIONS, Rare::BrokenConnections)];
    let only = rare.into_iter().find(|(name, _)| env::var_os(name).is_some()).map(|(_, only)| only);
    let report = campaign::run(seed, only);
    if env::var_os(TRACE).is_some() {
        report.trace.iter().for_each(|line| eprintln!("{line}"));
    }
    let (operations, unknown) = report.operations;
    let digest = report.digest();
    eprintln!(
        "seed {seed}: {operations} operations ({unknown} unknown), {} registrations, {} faults, {} elections, \
         trace {digest:016x}",
        report.registrations, report.faults, report.elections
    );
    assert!(report.violations.is_empty(), "seed {seed}: {}", report.violations.join("\n    "));
    assert_eq!(report.undecided, 0, "seed {seed}: keys that could not be decided on");
}

/// The seeds selected by the environment, or else `usual`.
fn seeds(usual: Range<u64>) -> Vec<u64> {
    let number = |name: &str| env::var(name).ok().map(|text| text.parse::<u64>().expect("a number"));
    match (number(SEED), number(SEEDS)) {
        (Some(seed), _) => vec![seed],
        (None, Some(count)) => (0..count).collect(),
        (None, None) => usual.collect(),
    }
}

#[test]
fn every_seed_keeps_all_promises() {
    if env::var_os(CHILD).is_some() {
        return run_in_this_process();
    }
    run_all(&seeds(FIRST), &[]);
}

#[tier(cluster)]
#[test]
fn further_seeds_keep_all_promises() {
    for variables in [&[][..], &[QUICK_RESTARTS], &[BROKEN_CONNECTIONS]] {
        run_all(&Vec::from_iter(FURTHER), variables);
    }
}

#[tier(release)]
#[test]
fn new_seeds_keep_all_promises() {
    // The seed of the property tests, which `tests/run release` chooses.
    let first = env::var("PROPTEST_RNG_SEED").unwrap().parse::<u64>().unwrap() * NEW;
    run_all(&Vec::from_iter(first..first + NEW), &[]);
}

/// A follower that restarts may help to elect another leader while the former one still serves.
#[test]
fn a_quick_restart_causes_no_stale_read() {
    run_all(&seeds(FIRST), &[QUICK_RESTARTS]);
}

/// The same if all connections between the servers break.
#[test]
fn a_broken_connection_causes_no_stale_read() {
    run_all(&seeds(FIRST), &[BROKEN_CONNECTIONS]);
}

#[allow(clippy::print_stderr, reason = "what ran is to be seen with the result")]
fn run_all(seeds: &[u64], variables: &[&str]) {
    let next = AtomicUsize::new(0);
    let failed = Mutex::new(Vec::new());
    thread::scope(|scope| {
        for _ in 0..PROCESSES.min(seeds.len()) {
            scope.spawn(|| {
                while let Some(seed) = seeds.get(next.fetch_add(1, Ordering::Relaxed)) {
                    let (kept, printed) = run(*seed, variables);
                    eprint!("{printed}");
                    if !kept {
                        failed.lock().unwrap().push(format!("seed {seed}:\n{printed}"));
                    }
                }
            });
        }
    });
    let failed = failed.into_inner().unwrap();
    assert!(
        failed.is_empty(),
        "{} of {} seeds failed:\n{}\nto run seed N alone: {SEED}=N cargo test -p lictor-server --lib simulation -- --skip __",
        failed.len(),
        seeds.len(),
        failed.join("\n")
    );
}

#[test]
fn a_seed_gives_the_same_trace_again() {
    let (_, first) = run(7, &[TRACE]);
    let (_, second) = run(7, &[TRACE]);
    let differs = first.lines().zip(second.lines()).position(|(one, other)| one != other);
    if let Some(line) = differs {
        panic!("line {line} differs:\n{:?}\n{:?}", first.lines().nth(line), second.lines().nth(line));
    }
    assert!(first == second, "one is longer");
    assert!(first.lines().count() > 300, "{} lines", first.lines().count());
}
