//! Every partition of three servers and a sidecar in which the sidecar reaches a member of a working majority. Writes
//! and fresh lookups at the sidecar succeed within 5 s on an idle machine, and within 20 s beside other tests.

use std::time::{Duration, Instant};

use lictor_tests::{
    agent::texts,
    cluster::Cluster,
    namespaces::{Network, Packets},
    tier, wait,
};
use serde_json::json;

use self::Role::{FollowerA, FollowerB, Leader, Sidecar};
use super::{SERVERS, SIDECAR_HOST, on_separate_hosts, settled_leader};

const STRICT_LIMIT: Duration = Duration::from_secs(5);
const GENEROUS_LIMIT: Duration = Duration::from_secs(20);

/// The role of a host before the cut.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    Leader,
    FollowerA,
    FollowerB,
    Sidecar,
}

impl Role {
    fn host(self, leader: usize) -> usize {
        match self {
            Leader => leader,
            FollowerA => (leader + 1) % SERVERS,
            FollowerB => (leader + 2) % SERVERS,
            Sidecar => SIDECAR_HOST,
        }
    }

    fn with_followers_swapped(self) -> Self {
        match self {
            FollowerA => FollowerB,
            FollowerB => FollowerA,
            Leader | Sidecar => self,
        }
    }
}

const LINKS: [(Role, Role); 6] = [
    (Leader, FollowerA),
    (Leader, FollowerB),
    (FollowerA, FollowerB),
    (Sidecar, Leader),
    (Sidecar, FollowerA),
    (Sidecar, FollowerB),
];

/// The links that are cut in both directions.
#[derive(Debug)]
struct Partition(Vec<(Role, Role)>);

impl Partition {
    fn connects(&self, one: Role, other: Role) -> bool {
        !self.0.contains(&(one, other)) && !self.0.contains(&(other, one))
    }

    /// A leader and the servers that it reaches, or no server. The old leader stays while it reaches a follower.
    fn working_majority(&self) -> Vec<Role> {
        match (self.connects(Leader, FollowerA), self.connects(Leader, FollowerB)) {
            (true, true) => vec![Leader, FollowerA, FollowerB],
            (true, false) => vec![Leader, FollowerA],
            (false, true) => vec![Leader, FollowerB],
            (false, false) if self.connects(FollowerA, FollowerB) => vec![FollowerA, FollowerB],
            (false, false) => Vec::new(),
        }
    }

    fn mirrors(&self, other: &Self) -> bool {
        LINKS.iter().all(|&(from, to)| {
            self.connects(from, to) == other.connects(from.with_followers_swapped(), to.with_followers_swapped())
        })
    }
}

/// The partitions in which the sidecar reaches a working majority, without those that only swap the followers.
fn partitions() -> Vec<Partition> {
    let mut partitions: Vec<Partition> = Vec::new();
    for bits in 1..(1_u32 << LINKS.len()) {
        let cut = (0..LINKS.len()).filter(|&link| bits & (1 << link) != 0);
        let partition = Partition(cut.map(|link| LINKS[link]).collect());
        let is_served = partition.working_majority().into_iter().any(|member| partition.connects(Sidecar, member));
        if is_served && !partitions.iter().any(|known| known.mirrors(&partition)) {
            partitions.push(partition);
        }
    }
    partitions
}

/// Writes at the sidecar, registers `service` at the server `member`, and finds it at the sidecar. Returns the times.
fn write_and_look_up(cluster: &Cluster, member: usize, service: &str, limit: Duration) -> Result<String, String> {
    let start = Instant::now();
    let remaining = || limit.saturating_sub(start.elapsed());
    let sidecar = cluster.sidecars[0].http().with_time_out(limit);
    let mut attempts = 0;
    wait::attempt(limit, || {
        attempts += 1;
        sidecar.put("/v1/kv/partition", &json!(service))
    })?;
    let written = start.elapsed();

    let server = cluster.servers[member].http().with_time_out(limit);
    let instance = json!({"Node": "external", "Address": "192.0.2.1", "Service": {"ID": service, "Service": service}});
    wait::attempt(remaining(), || server.put("/v1/catalog/register", &instance))?;
    for mode in ["", "?consistent"] {
        let path = format!("/v1/health/service/{service}{mode}");
        wait::attempt(remaining(), || {
            let found = texts(&sidecar.json(&path)?, "/Service/ID");
            wait::ensure(found == [service], || format!("{path} at the sidecar returns {found:?}"))
        })?;
    }
    let found = start.elapsed();
    let times = format!("written after {written:.2?} (attempt {attempts}), found after {found:.2?}");
    if found <= limit { Ok(times) } else { Err(times) }
}

fn run_rows(cluster: &mut Cluster, network: &Network, limit: Duration) {
    let mut failures = Vec::new();
    for (number, partition) in partitions().iter().enumerate() {
        for packets in [Packets::Dropped, Packets::Rejected] {
            let leader = settled_leader(cluster);
            for (one, other) in &partition.0 {
                network.block(one.host(leader), other.host(leader), None, packets);
                network.block(other.host(leader), one.host(leader), None, packets);
            }
            let member = partition.working_majority()[0].host(leader);
            let service = format!("{packets:?}-{number}").to_lowercase();
            let outcome = write_and_look_up(cluster, member, &service, limit);
            network.heal();
            let row = format!("{packets:?} {:?}: {outcome:?}", partition.0);
            eprintln!("{row}");
            if outcome.is_err() {
                failures.push(row);
            }
        }
    }
    assert!(failures.is_empty(), "not within {limit:?}:\n{}", failures.join("\n"));
}

#[test]
fn a_sidecar_that_reaches_a_majority_writes_and_sees_changes() {
    assert_eq!(partitions().len(), 25);
    on_separate_hosts(|cluster, network| run_rows(cluster, network, GENEROUS_LIMIT));
}

#[tier(release)]
#[test]
fn a_sidecar_recovers_from_every_partition_in_the_promised_time() {
    on_separate_hosts(|cluster, network| run_rows(cluster, network, STRICT_LIMIT));
}

/// Rejected packets look like the end of the leader's process, so each follower gives up its lease in turn.
#[test]
fn a_leader_stays_if_each_follower_has_taken_it_for_dead_at_another_time() {
    on_separate_hosts(|cluster, network| {
        let leader = settled_leader(cluster);
        for follower in [FollowerA, FollowerB].map(|role| role.host(leader)) {
            // The follower gets a reset only if it answers a heartbeat, so those must still arrive.
            network.block(follower, leader, None, Packets::Rejected);
            cluster.servers[follower].wait_for_log("the leader's process has ended", GENEROUS_LIMIT);
            network.block(leader, follower, None, Packets::Rejected);
            wait::hold("the leader stays", Duration::from_secs(1), || {
                cluster.servers[leader].http().put("/v1/kv/stays", &json!(follower)).map(drop)
            });
            network.heal();
            assert_eq!(settled_leader(cluster), leader);
        }
    });
}
