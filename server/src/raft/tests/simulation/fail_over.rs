//! How soon a dead leader is replaced and a follower catches up, also with slow disks and narrow links.

use std::time::Duration;

use lictor_registry::command::{Command, KeyCommand, KeyEntry};
use turmoil::{Sim, net::TcpStream};

use super::{
    faults::LATENCY_MS,
    server::{self, Answer, Ask},
    shared_state::{self, SLOW_SYNC},
};

/// The lease that every server has granted when the leader dies.
const LEASE: Duration = Duration::from_millis(800);
const LIMIT: Duration = Duration::from_mins(1);
const VALUE_BYTES: u32 = 60_000;

fn start(seed: u64, servers: usize, tick_ms: u64) -> Sim<'static> {
    let mut sim = turmoil::Builder::new()
        .simulation_duration(10 * LIMIT)
        .tick_duration(Duration::from_millis(tick_ms))
        .min_message_latency(Duration::from_millis(1))
        .max_message_latency(Duration::from_millis(LATENCY_MS))
        .tcp_capacity(4096)
        .rng_seed(seed)
        .build();
    for number in 0..servers {
        sim.host(server::name(number), move || server::live(number, servers));
    }
    sim
}

/// Returns how long the condition took.
fn run_until(sim: &mut Sim<'_>, condition: impl Fn(Duration) -> bool) -> Duration {
    let began = sim.elapsed();
    while !condition(sim.elapsed() - began) {
        sim.step().unwrap();
        assert!(sim.elapsed() - began < LIMIT, "{:#?}", shared_state::with(|world| world.trace.clone()));
    }
    sim.elapsed() - began
}

fn leader() -> Option<usize> {
    shared_state::with(|world| world.oracles.leaders.leader())
}

/// A leader that every follower has acknowledged, and that therefore has its lease.
fn settled_leader(sim: &mut Sim<'_>) -> usize {
    run_until(sim, |_| leader().is_some());
    run_until(sim, |elapsed| elapsed > 3 * LEASE);
    leader().unwrap()
}

fn applied(server: usize) -> u64 {
    shared_state::with(|world| world.readers[server].as_ref().unwrap().load().index().0)
}

fn replacements() -> u32 {
    shared_state::with(|world| world.replacements)
}

/// Returns the time until another server leads.
fn replace(sim: &mut Sim<'_>, former: usize) -> Duration {
    sim.crash(server::name(former));
    shared_state::with(|world| world.oracles.leaders.seen(former, None));
    run_until(sim, |_| leader().is_some_and(|leader| leader != former))
}

/// Waits for the answer without a time limit.
async fn ask(server: usize, request: &Ask) -> Answer {
    let mut stream = TcpStream::connect(server::client_address(&server::name(server))).await.unwrap();
    server::send(&mut stream, request).await.unwrap();
    server::receive(&mut stream).await.unwrap()
}

async fn try_write(leader: usize, key: &str, bytes: u32) -> Answer {
    let entry = KeyEntry { key: key.into(), value: vec![7; bytes as usize].into(), flags: 0 };
    let command = lictor_proto::encode_command(&Command::Key(KeyCommand::Set(entry)));
    ask(leader, &Ask::Write(command.to_vec())).await
}

async fn write(leader: usize, key: &str, bytes: u32) {
    let answer = try_write(leader, key, bytes).await;
    assert!(matches!(answer, Answer::Written { done: true, .. }), "{key}: {answer:?}");
}

fn start_writes(sim: &mut Sim<'_>, leader: usize, count: u64) {
    sim.client("writer", async move {
        for number in 0..count {
            write(leader, &number.to_string(), VALUE_BYTES).await;
        }
        Ok(())
    });
}

/// Stops a follower during these writes, and starts it again.
fn follower_that_missed(sim: &mut Sim<'_>, leader: usize, writes: u64) -> usize {
    let follower = (leader + 1) % 3;
    sim.crash(server::name(follower));
    start_writes(sim, leader, writes);
    sim.run().unwrap();

    shared_state::lose_power(follower);
    sim.bounce(server::name(follower));
    follower
}

/// Runs until an operator's request has succeeded.
fn operate(sim: &mut Sim<'_>, leader: usize, request: Ask) {
    sim.client(format!("operator-{}", sim.elapsed().as_millis()), async move {
        match ask(leader, &request).await {
            Answer::Changed(Ok(())) => Ok(()),
            other => Err(format!("{other:?}").into()),
        }
    });
    sim.run().unwrap();
}

#[test]
fn a_transfer_succeeds_on_slow_disks() {
    let _ended = shared_state::begin(1, 3);
    shared_state::with(|world| world.slow_syncs.extend(0..3));
    let mut sim = start(1, 3, 4);
    // In a tie, the Raft IDs decide, so several servers take turns.
    for _ in 0..4 {
        let former = settled_leader(&mut sim);
        run_until(&mut sim, |elapsed| elapsed > 2 * SLOW_SYNC);
        operate(&mut sim, former, Ask::Transfer);
        assert_ne!(settled_leader(&mut sim), former);
    }
}

#[test]
fn a_leader_stays_while_slow_disks_store_a_level() {
    let _ended = shared_state::begin(1, 3);
    let mut sim = start(1, 3, 4);
    let elected = settled_leader(&mut sim);
    let elections = shared_state::with(|world| world.elections);
    shared_state::with(|world| world.work_delay = 2 * SLOW_SYNC);

    operate(&mut sim, elected, Ask::RaiseLevel);
    assert_eq!(settled_leader(&mut sim), elected);
    assert_eq!(shared_state::with(|world| world.elections), elections);
}

#[test]
fn a_leader_stays_while_a_large_write_is_on_its_way() {
    let _ended = shared_state::begin(1, 3);
    let mut sim = start(1, 3, 4);
    let elected = settled_leader(&mut sim);
    let before = applied(elected);
    shared_state::with(|world| world.link_rate = Some(VALUE_BYTES / 5));
    sim.client("writer", async move {
        // It takes longer than a server lets its caller wait.
        assert!(matches!(try_write(elected, "large", VALUE_BYTES).await, Answer::Unknown));
        Ok(())
    });

    let took = run_until(&mut sim, |_| applied(elected) > before || leader() != Some(elected));
    assert!(took > 4 * LEASE && leader() == Some(elected), "{took:?}");
}

#[test]
fn a_dead_leader_is_replaced_before_its_lease_ends() {
    let _ended = shared_state::begin(1, 3);
    let mut sim = start(1, 3, 1);
    for _ in 0..3 {
        let leader = settled_leader(&mut sim);
        let took = replace(&mut sim, leader);
        assert!(took < LEASE / 2, "{took:?}");
        shared_state::lose_power(leader);
        sim.bounce(server::name(leader));
    }
}

#[test]
fn slow_disks_elect_a_leader_that_stays() {
    for (seed, (servers, slow_servers)) in (0..).step_by(2).zip([(3, 3), (3, 1), (5, 5), (5, 3), (5, 2), (3, 3)]) {
        let _ended = shared_state::begin(seed, servers);
        let mut sim = start(seed, servers, 4);
        let former = settled_leader(&mut sim);
        shared_state::with(|world| world.slow_syncs.extend((1..=slow_servers).map(|next| (former + next) % servers)));
        if seed % 4 == 0 {
            // Its host vanishes, so only the timeouts tell.
            let others = (0..servers).filter(|other| *other != former);
            others.for_each(|other| sim.partition(server::name(former), server::name(other)));
        }

        let took = replace(&mut sim, former);
        assert!(took < 10 * SLOW_SYNC, "seed {seed}: {took:?}");
        let elected = leader().unwrap();
        run_until(&mut sim, |_| applied(elected) > applied(former));
        run_until(&mut sim, |elapsed| elapsed > 5 * SLOW_SYNC);
        assert_eq!(leader(), Some(elected), "seed {seed}");
    }
}

#[test]
fn a_follower_catches_up_over_a_narrow_link() {
    // The larger numbers of writes need a snapshot. At the lowest rate, its first attempt fails.
    for (writes, bytes_per_second) in [(15, 250_000), (15, 40_000), (50, 250_000), (70, 125_000)] {
        let _ended = shared_state::begin(1, 3);
        let mut sim = start(1, 3, 4);
        let leader = settled_leader(&mut sim);
        let follower = follower_that_missed(&mut sim, leader, writes);
        shared_state::with(|world| world.link_rate = Some(bytes_per_second));

        let took = run_until(&mut sim, |_| applied(follower) == applied(leader));
        let needed = Duration::from_secs(writes) * VALUE_BYTES / bytes_per_second;
        assert!(needed / 2 < took && took < 2 * needed, "{writes} writes: {took:?} instead of {needed:?}");
    }
}

#[test]
fn one_snapshot_is_enough_while_the_writes_continue() {
    let _ended = shared_state::begin(1, 3);
    let mut sim = start(1, 3, 4);
    let leader = settled_leader(&mut sim);
    let follower = follower_that_missed(&mut sim, leader, 30);
    shared_state::with(|world| world.link_rate = Some(3 * VALUE_BYTES));
    let before = applied(leader);
    sim.client("traffic", async move {
        loop {
            write(leader, "traffic", 1).await;
        }
    });

    // Count only after the follower has loaded its stored state.
    run_until(&mut sim, |elapsed| elapsed > LEASE);
    let replaced = replacements();
    run_until(&mut sim, |_| applied(follower) + 1 >= applied(leader));
    assert_eq!(replacements(), replaced + 1);
    assert!(applied(leader) > before + 3 * server::SNAPSHOT_ENTRIES, "too few writes for a purge");
}

#[test]
fn a_slow_follower_gets_a_snapshot_when_the_log_is_full() {
    let _ended = shared_state::begin(1, 3);
    let mut sim = start(1, 3, 4);
    let leader = settled_leader(&mut sim);
    let follower = (leader + 1) % 3;
    shared_state::with(|world| world.slow_syncs.insert(follower));
    let replaced = replacements();
    sim.client("traffic", async move {
        // More than the 32 MiB that the log may have.
        for _ in 0..80 {
            write(leader, "traffic", 500_000).await;
        }
        Ok(())
    });
    sim.run().unwrap();

    run_until(&mut sim, |_| applied(follower) == applied(leader));
    assert_eq!(replacements(), replaced + 1);
}
