//! A seeded simulation of the Raft tier: real nodes on a simulated network, simulated disks and simulated time.
//!
//! One seed determines the whole run: which messages are delayed or lost, which servers crash and when, what survives
//! on a disk, how long election timeouts are, and what clients request. A failing seed therefore fails again:
//!
//! ```text
//! LICTOR_SEED=N cargo test -p lictor-server --lib simulation -- --nocapture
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
//! | `fail_over` | measures the replacement of a dead leader |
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
//! Not simulated: the clock of a frozen server continues to run.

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
    env, iter,
    process::Command,
    sync::{
        Mutex,
        atomic::{AtomicUsize, Ordering},
    },
    thread,
    time::{SystemTime, UNIX_EPOCH},
};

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
/// Runs the longest scenarios of all tests.
const COMPLETE: &str = "LICTOR_TESTS_COMPLETE";
/// The number of fixed seeds in a complete run.
const FIXED: u64 = 6;
/// The number of fixed seeds in other runs.
const FEW: u64 = 1;
/// The number of additional seeds, taken from the clock.
const NEW: u64 = 2;
/// The number of simulations that run in parallel.
const PROCESSES: usize = 2;
/// The test that runs one seed in a separate process.
const ONE: &str = "raft::tests::simulation::one_seed_keeps_all_promises";

/// Runs one seed in a separate process with these variables set. Returns whether it passed, and its output.
fn run(seed: u64, variables: &[&str]) -> (bool, String) {
    let mut process = Command::new(env::current_exe().unwrap());
    process.args(["--exact", ONE, "--ignored", "--nocapture", "--test-threads=1"]).env(SEED, seed.to_string());
    process.envs(variables.iter().map(|name| (name, "1")));
    let output = process.output().unwrap();
    (output.status.success(), String::from_utf8_lossy(&output.stderr).into_owned())
}

#[test]
#[ignore = "every_seed_keeps_all_promises runs it, in a process for each seed"]
#[allow(clippy::print_stderr, reason = "the process that asked reads it")]
fn one_seed_keeps_all_promises() {
    let seed = env::var(SEED).expect("a seed").parse().expect("a number");
    let rare = [(QUICK_RESTARTS, Rare::QuickRestarts), (BROKEN_CONNECTIONS, Rare::BrokenConnections)];
    let only = rare.into_iter().find(|(name, _)| env::var_os(name).is_some()).map(|(_, only)| only);
    let report = campaign::run(seed, only);
    if env::var_os(TRACE).is_some() {
        report.trace.iter().for_each(|line| eprintln!("{line}"));
    }
    let ((operations, unknown), digest) = (report.operations, report.digest());
    eprintln!(
        "seed {seed}: {operations} operations ({unknown} unknown), {} registrations, {} faults, {} elections, \
         trace {digest:016x}",
        report.registrations, report.faults, report.elections
    );
    assert!(report.violations.is_empty(), "seed {seed}: {}", report.violations.join("\n    "));
    assert_eq!(report.undecided, 0, "seed {seed}: keys that could not be decided on");
}

/// The seeds selected by the environment, or the fixed ones and `others`.
fn seeds(others: impl Iterator<Item = u64>) -> Vec<u64> {
    let number = |name: &str| env::var(name).ok().map(|text| text.parse::<u64>().expect("a number"));
    match (number(SEED), number(SEEDS)) {
        (Some(seed), _) => vec![seed],
        (None, Some(count)) => (0..count).collect(),
        (None, None) => {
            let fixed = if env::var_os(COMPLETE).is_some() { FIXED } else { FEW };
            (0..fixed).chain(others).collect()
        }
    }
}

#[test]
fn every_seed_keeps_all_promises() {
    let clock = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_micros() as u64;
    run_all(&seeds((0..NEW).map(|number| clock + number)), &[]);
}

/// A follower that restarts may help to elect another leader while the former one still serves.
#[test]
fn a_quick_restart_causes_no_stale_read() {
    run_all(&seeds(iter::empty()), &[QUICK_RESTARTS]);
}

/// The same if all connections between the servers break.
#[test]
fn a_broken_connection_causes_no_stale_read() {
    run_all(&seeds(iter::empty()), &[BROKEN_CONNECTIONS]);
}

#[allow(clippy::print_stderr, reason = "what ran is to be seen with the result")]
fn run_all(seeds: &[u64], variables: &[&str]) {
    let (next, failed) = (AtomicUsize::new(0), Mutex::new(Vec::new()));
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
        "{} of {} seeds failed:\n{}\nto run seed N alone: {SEED}=N cargo test -p lictor-server --lib simulation",
        failed.len(),
        seeds.len(),
        failed.join("\n")
    );
}

#[test]
fn a_seed_gives_the_same_trace_again() {
    let ((_, first), (_, second)) = (run(7, &[TRACE]), run(7, &[TRACE]));
    let differs = first.lines().zip(second.lines()).position(|(one, other)| one != other);
    if let Some(line) = differs {
        panic!("line {line} differs:\n{:?}\n{:?}", first.lines().nth(line), second.lines().nth(line));
    }
    assert!(first == second, "one is longer");
    assert!(first.lines().count() > 300, "{} lines", first.lines().count());
}
