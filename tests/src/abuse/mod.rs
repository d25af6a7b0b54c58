//! Abuse test: slow connections, oversized bodies and heads, deep nesting,
//! self-referencing DNS packets, and hundreds of thousands of unknown names.
//! During the attacks a normal client must get normal responses. Afterwards
//! the agent's memory, descriptors and responses must be as before.
//!
//! [`run`] runs all attacks against one agent: `attacks` defines them, `normal_client` is
//! the normal client, and `source` gives both different loopback addresses.
//! Attackers keep to their own addresses because the agent's limits are per address.

mod attacks;
mod names;
mod normal_client;
pub mod source;

use std::{
    thread,
    time::{Duration, Instant},
};

use rustix::process::Signal;

use self::normal_client::NormalClient;
use crate::{agent::Agent, process::Memory, wait};

/// The size of a run.
#[derive(Clone, Copy, Debug)]
pub struct Plan {
    /// Number of unknown names to query over DNS, and again over HTTP.
    pub names: u32,
    /// Upper limit of the normal client's median response time.
    pub median: Duration,
    /// Allowed memory growth during the attacks, in bytes.
    pub growth: u64,
}

/// Longest time until all of the attackers' connections are closed.
const RECOVERY_LIMIT: Duration = Duration::from_secs(30);
/// Allowed memory growth after the attacks, in bytes: full caches, and memory that the allocator retains.
const KEPT_BYTES: u64 = 40 << 20;

/// Runs all attacks, reports progress to `say`, and returns the problems found.
///
/// # Panics
/// The agent cannot be started.
pub fn run(plan: Plan, say: &(dyn Fn(String) + Sync)) -> Vec<String> {
    let agent = Agent::dev("abused").with_config_directory();
    agent.write_file(
        "web.json",
        r#"{"service": {"name": "web", "port": 80, "check": {"ttl": "1h", "status": "passing"}}}"#,
    );
    let mut agent = agent.started();
    wait::until("the service is known", RECOVERY_LIMIT, || {
        wait::ensure(agent.passing("web")? == ["web"], || "no web".into())
    });
    let before = Held::by(&agent);
    let mut wrong = Vec::new();
    let normal_client = NormalClient::start(&agent);
    let found: Vec<Vec<String>> = thread::scope(|scope| {
        let agent = &agent;
        let attacks: Vec<_> = attacks::ALL
            .iter()
            .map(|(name, attack)| {
                scope.spawn(move || {
                    let began = Instant::now();
                    let found = attack(agent);
                    say(format!("{name}: {:.1?}", began.elapsed()));
                    found.into_iter().map(|problem| format!("{name}: {problem}")).collect()
                })
            })
            .collect();
        let names = scope.spawn(move || names::ask(agent, plan.names, say));
        let attacks = attacks.into_iter().map(|attack| attack.join().expect("an attack does not panic"));
        attacks.chain([names.join().expect("asking does not panic")]).collect()
    });
    wrong.extend(found.into_iter().flatten());
    let peak = Held::by(&agent).peak;
    let answers = normal_client.finish();
    say(format!("the other client: {answers}"));
    wrong.extend(answers.problems(plan.median));

    let after = wait::attempt(RECOVERY_LIMIT, || {
        let now = Held::by(&agent);
        // Allows for descriptors that the agent's metrics use, and for a snapshot file or two.
        if now.descriptors <= before.descriptors + 8 { Ok(now) } else { Err(now) }
    });
    let after = after.unwrap_or_else(|held| {
        wrong.push(format!("{} descriptors are left, {} there were", held.descriptors, before.descriptors));
        held
    });
    let grown = peak.saturating_sub(before.resident);
    say(format!(
        "memory: {} KiB before, {} KiB at most, {} KiB after; descriptors: {} before, {} after",
        before.resident >> 10,
        peak >> 10,
        after.resident >> 10,
        before.descriptors,
        after.descriptors
    ));
    if grown > plan.growth {
        wrong.push(format!("memory grew by {} KiB, more than {} KiB", grown >> 10, plan.growth >> 10));
    }
    if after.resident > before.resident + KEPT_BYTES {
        wrong.push(format!("{} KiB of memory are kept", after.resident.saturating_sub(before.resident) >> 10));
    }
    if agent.passing("web") != Ok(vec!["web".to_owned()]) {
        wrong.push(format!("it does not answer as before: {:?}", agent.passing("web")));
    }
    let log = agent.log();
    wrong.extend(log.lines().filter(|line| line.contains("panicked")).map(str::to_owned));
    agent.signal(Signal::TERM);
    if !agent.ends_within(RECOVERY_LIMIT) {
        wrong.push("it does not end".into());
    }
    wrong
}

/// Resources that a process uses.
#[derive(Clone, Copy, Debug)]
struct Held {
    resident: u64,
    peak: u64,
    descriptors: usize,
}

impl Held {
    fn by(agent: &Agent) -> Self {
        let Memory { resident, peak } = agent.memory();
        Self { resident, peak, descriptors: agent.descriptors() }
    }
}
