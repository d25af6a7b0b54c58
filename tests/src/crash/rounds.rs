//! Rounds of load, crash, restart and audit, driven by one seed.

use std::{sync::atomic::AtomicBool, thread, time::Duration};

use rand::{Rng, SeedableRng, rngs::SmallRng, seq::SliceRandom};
use rustix::process::Signal;
use serde_json::json;

use super::{load::Account, registry_dump};
use crate::{agent::Agent, cluster::Cluster, http::Client, stop::Stop, wait};

const SERVERS: usize = 3;
/// Rounds per cluster. The next cluster uses the next snapshot settings.
const ROUNDS_PER_CLUSTER: usize = 10;
/// Snapshot threshold and trailing log entries for each cluster. `None` uses the defaults.
const SNAPSHOTS: [Option<(u64, u64)>; 3] = [Some((40, 0)), Some((300, 50)), None];
/// Duration of the load before a kill, in milliseconds.
const LOAD_MS: std::ops::Range<u64> = 100..2500;
/// Longest time until all servers hold the same state after the load has stopped.
const AGREEMENT_LIMIT: Duration = Duration::from_secs(30);
/// Longest time to wait for a server to reach its fail point.
const FAIL_POINT_LIMIT: Duration = Duration::from_secs(5);
/// Points at which a server of a debug build can be made to exit: `server/src/raft/fail_point.rs`.
const FAIL_POINTS: [&str; 3] = ["log-appended", "state-written", "state-committed"];
/// For each fail point, the maximum number of times to pass it before exiting.
const PASSED_BEFORE: [u64; 3] = [100, 5, 5];

/// Runs this many rounds and reports each in one sentence. Returns the number of acknowledged writes.
///
/// # Errors
/// Writes that are lost or applied twice, or servers that differ.
///
/// # Panics
/// A cluster does not form, or does not recover.
pub fn run(rounds: usize, seed: u64, tell: &dyn Fn(&str)) -> Result<usize, String> {
    let mut random = SmallRng::seed_from_u64(seed);
    let mut acknowledged = 0;
    for first in (0..rounds).step_by(ROUNDS_PER_CLUSTER) {
        let snapshots = SNAPSHOTS[first / ROUNDS_PER_CLUSTER % SNAPSHOTS.len()];
        tell(&format!("a cluster; snapshots after, and entries kept: {snapshots:?}"));
        let mut cluster = Cluster::start_with(SERVERS, 0, |agent| match snapshots {
            None => agent,
            Some((after, kept)) => {
                agent.argument(format!("-hcl=raft_snapshot_threshold = {after} raft_trailing_logs = {kept}"))
            }
        });
        let account = Account::default();
        for round in first..rounds.min(first + ROUNDS_PER_CLUSTER) {
            let before = account.acknowledged();
            let crash = Crash::choose(&mut random, snapshots.is_some());
            let happened = if crash.happen(&mut cluster, &account) { "" } else { " (not come by, killed)" };
            cluster.wait_until_complete();
            create_session(&cluster.servers[round % SERVERS], round);
            let audited = account.audit(&cluster.servers[round % SERVERS].http()).and_then(|()| agree(&cluster));
            audited.map_err(|wrong| format!("round {}, after {crash:?}: {wrong}", round + 1))?;
            let written = account.acknowledged() - before;
            tell(&format!("round {}: {crash:?}{happened}: {written} writes acknowledged", round + 1));
        }
        acknowledged += account.acknowledged();
    }
    Ok(acknowledged)
}

/// How servers are stopped.
#[derive(Debug)]
enum Crash {
    /// SIGKILL to all of these, after this time.
    Kill { servers: Vec<usize>, after: Duration },
    /// One server exits at a fail point, after passing it this many times.
    FailPoint { server: usize, point: &'static str, passed: u64 },
}

impl Crash {
    fn choose(random: &mut SmallRng, has_snapshots: bool) -> Self {
        let mut servers: Vec<usize> = (0..SERVERS).collect();
        servers.shuffle(random);
        // Only debug builds have fail points, and the servers are built with this program's profile.
        if cfg!(debug_assertions) && random.random_bool(0.5) {
            let point = random.random_range(0..if has_snapshots { FAIL_POINTS.len() } else { 1 });
            let passed = random.random_range(0..=PASSED_BEFORE[point]);
            return Self::FailPoint { server: servers[0], point: FAIL_POINTS[point], passed };
        }
        servers.truncate(random.random_range(1..=SERVERS));
        Self::Kill { servers, after: Duration::from_millis(random.random_range(LOAD_MS)) }
    }

    /// Causes the crash under load, then restarts the servers. Returns false if no server reached its fail point.
    fn happen(&self, cluster: &mut Cluster, account: &Account) -> bool {
        if let Self::FailPoint { server, point, passed } = self {
            let server = &mut cluster.servers[*server];
            let _ended = server.terminate();
            server.set_environment(&[("LICTOR_FAIL_POINT", format!("{point}:{passed}"))]);
            server.start();
            server.set_environment(&[]);
        }
        let clients: Vec<Client> = cluster.servers.iter().map(Agent::http).collect();
        let stop = AtomicBool::new(false);
        thread::scope(|scope| {
            scope.spawn(|| account.load(&clients, &stop));
            let _stopped = Stop(&stop);
            match self {
                Self::Kill { servers, after } => {
                    thread::sleep(*after);
                    for &server in servers {
                        cluster.servers[server].signal(Signal::KILL);
                    }
                    for &server in servers {
                        cluster.servers[server].kill();
                        cluster.servers[server].start();
                    }
                    true
                }
                Self::FailPoint { server, .. } => {
                    let server = &mut cluster.servers[*server];
                    let came_by = server.ends_within(FAIL_POINT_LIMIT);
                    server.kill();
                    server.start();
                    came_by
                }
            }
        })
    }
}

fn create_session(server: &Agent, round: usize) {
    let session = json!({"Name": format!("round-{round}"), "Checks": []});
    wait::until("a session", AGREEMENT_LIMIT, || server.http().put("/v1/session/create", &session));
}

/// Waits until every server holds the same state, byte for byte.
fn agree(cluster: &Cluster) -> Result<(), String> {
    let same = || {
        let pictures = cluster.servers.iter().map(registry_dump::of).collect::<Result<Vec<_>, String>>()?;
        pictures.windows(2).try_for_each(|two| registry_dump::compare(&two[0], &two[1]))
    };
    wait::attempt(AGREEMENT_LIMIT, same)
        .map_err(|differs| format!("servers differ, after {AGREEMENT_LIMIT:?}: {differs}"))
}
