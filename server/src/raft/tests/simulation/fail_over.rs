//! How soon a leader is replaced whose process has ended.

use std::time::Duration;

use super::{faults::LATENCY_MS, server, shared_state};

const SERVERS: usize = 3;
/// The lease that every server has granted when the leader dies.
const LEASE: Duration = Duration::from_millis(800);
/// The time limit of the first election, and a pause after it.
const START: Duration = Duration::from_secs(10);

/// Waits until a server leads that is not `other`, and returns it with the time that this took.
fn wait_for_leader(sim: &mut turmoil::Sim<'_>, other: Option<usize>) -> (usize, Duration) {
    let began = sim.elapsed();
    loop {
        sim.step().unwrap();
        let leader = shared_state::with(|world| world.oracles.leaders.leader());
        if let Some(leader) = leader.filter(|leader| Some(*leader) != other) {
            return (leader, sim.elapsed() - began);
        }
        assert!(sim.elapsed() - began < START, "no leader");
    }
}

#[test]
fn a_dead_leader_is_replaced_before_its_lease_ends() {
    let _ended = shared_state::begin(1, SERVERS);
    let mut sim = turmoil::Builder::new()
        .simulation_duration(5 * START)
        .min_message_latency(Duration::from_millis(1))
        .max_message_latency(Duration::from_millis(LATENCY_MS))
        .rng_seed(1)
        .build();
    for number in 0..SERVERS {
        sim.host(server::name(number), move || server::live(number, SERVERS));
    }
    let mut took = Vec::new();
    for _ in 0..3 {
        let (leader, _) = wait_for_leader(&mut sim, None);
        // Every follower has acknowledged the leader, which therefore has its lease.
        let settled = sim.elapsed() + START / 5;
        while sim.elapsed() < settled {
            sim.step().unwrap();
        }
        sim.crash(server::name(leader));
        shared_state::with(|world| world.oracles.leaders.seen(leader, None));
        took.push(wait_for_leader(&mut sim, Some(leader)).1);
        shared_state::lose_power(leader);
        sim.bounce(server::name(leader));
    }
    assert!(took.iter().all(|took| *took < LEASE / 2), "{took:?}");
}
