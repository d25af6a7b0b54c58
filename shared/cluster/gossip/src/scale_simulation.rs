//! Benchmarks of a pool in simulated time: false failures, detection time of a crash, many simultaneous joins,
//! traffic, reports of failed instances, and a node without CPU time.
//!
//! The tests here are small enough for every run. For 1,000 nodes and an hour of simulated time there is a program,
//! which prints a table and fails if a result is out of bounds:
//!
//! ```text
//! cargo run --profile simulation -p lictor-gossip --features simulation --example membership
//! ```

use std::{collections::HashMap, fmt, time::Duration};

use super::{
    member::MemberStatus,
    tags::{self, FAILURES},
    test_network::{Network, SECOND},
};

/// Limit on the 95th percentile of the time until a node knows of a crashed one.
const KNOWN_WITHIN: Duration = Duration::from_secs(15);
/// Limit on the time until all nodes know each other after many simultaneous joins.
const JOINED_WITHIN: Duration = Duration::from_secs(10);
/// Limit on the traffic per node, relative to that in the smallest pool compared.
const MORE_TRAFFIC: f64 = 1.3;
/// Limit on the time until 99 % of many simultaneous reports have arrived.
const REPORTED_WITHIN: Duration = Duration::from_secs(30);
/// Limit on the bytes that a node sends per second meanwhile: 15 full packets of gossip, and 10 for probes.
const MOST_BYTES: u64 = 25 * 1400;

#[derive(Clone, Copy, Debug)]
pub struct SimulationSize {
    /// Seed of all random decisions.
    pub seed: u64,
    /// Number of nodes in the large pool, at least 20.
    pub nodes: u16,
    /// Minutes of simulated time during which packet loss must not cause a failure.
    pub minutes: u32,
}

/// One result.
#[derive(Clone, Debug)]
pub struct Figure {
    /// The scenario.
    pub what: String,
    /// The expected value.
    pub wanted: String,
    /// The measured value.
    pub measured: String,
    /// Whether the measured value is as expected.
    pub holds: bool,
}

impl fmt::Display for Figure {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verdict = if self.holds { "holds" } else { "FAILS" };
        write!(formatter, "| {} | {} | {} | {verdict} |", self.what, self.wanted, self.measured)
    }
}

/// Runs one benchmark.
pub type Measure = fn(&SimulationSize) -> Figure;

/// All benchmarks by name, the slowest ones last.
pub const MEASURES: [(&str, Measure); 6] = [
    ("join", join),
    ("traffic", traffic_of_sizes),
    ("crash", crash),
    ("reports", reports),
    ("starved", starved_node),
    ("loss", loss),
];

fn join(extent: &SimulationSize) -> Figure {
    let newcomers = extent.nodes / 5;
    let time = join_of_many(extent.seed, extent.nodes - newcomers, newcomers);
    Figure {
        what: format!("{newcomers} join {} simultaneously, 10 % loss", extent.nodes - newcomers),
        wanted: format!("all know all within {JOINED_WITHIN:?}"),
        measured: format!("{time:.1?}"),
        holds: time <= JOINED_WITHIN,
    }
}

fn traffic_of_sizes(extent: &SimulationSize) -> Figure {
    let sizes = [extent.nodes / 10, extent.nodes * 3 / 10, extent.nodes];
    let sent = sizes.map(|size| traffic(extent.seed, size, 60 * SECOND));
    let told = sizes
        .iter()
        .zip(sent)
        .map(|(size, (packets, bytes))| format!("{size}: {packets:.1} packets, {bytes:.0} bytes"));
    let (least_packets, least_bytes) = sent[0];
    Figure {
        what: "each node's UDP in a second, by the size of the pool, 10 % loss".into(),
        wanted: format!("no more than {MORE_TRAFFIC} times that of the smallest"),
        measured: told.collect::<Vec<_>>().join("; "),
        holds: sent
            .iter()
            .all(|(packets, bytes)| *packets <= MORE_TRAFFIC * least_packets && *bytes <= MORE_TRAFFIC * least_bytes),
    }
}

fn crash(extent: &SimulationSize) -> Figure {
    let killed = usize::from(extent.nodes / 20);
    let time = crash_known_within(extent.seed, extent.nodes, killed);
    Figure {
        what: format!("{killed} of {} killed simultaneously, 10 % loss", extent.nodes),
        wanted: format!("all others know within {KNOWN_WITHIN:?} (95th percentile)"),
        measured: format!("{time:.1?}"),
        holds: time <= KNOWN_WITHIN,
    }
}

fn reports(extent: &SimulationSize) -> Figure {
    let mut network = lossy(extent.seed, extent.nodes);
    let third = usize::from(extent.nodes / 3);
    for node in 0..third {
        network.call(node, |protocol, now| {
            protocol.report(now, FAILURES, "0123abcd:ASOrzQ".into()).expect("the report is short");
            // A report travels with all tags of its member.
            protocol.set_tags(now, tags::own("dc1", uuid::Uuid::max(), None)).expect("the usual tags fit");
        });
    }

    let arrived = |network: &Network| {
        let records = network.nodes.iter().flat_map(|node| node.protocol.table.all());
        records.filter(|record| record.tags.contains_key(FAILURES)).count()
    };
    let mut time = Duration::ZERO;
    while arrived(&network) * 100 < 99 * third * network.nodes.len() && time <= REPORTED_WITHIN {
        network.pass(SECOND);
        time += SECOND;
    }
    network.pass(REPORTED_WITHIN.saturating_sub(time));

    let bytes = network.nodes.iter().map(|node| node.sent_bytes).max().unwrap_or_default() / network.now.as_secs();
    let failed = failures(&network);
    Figure {
        what: format!("{third} of {} report a failed check simultaneously, 10 % loss", extent.nodes),
        wanted: format!(
            "99 % arrive within {REPORTED_WITHIN:?}; at most {MOST_BYTES} bytes/s of UDP; no false failures"
        ),
        measured: format!("{time:?}; {bytes} bytes/s at the busiest node; {failed} false failures"),
        holds: time <= REPORTED_WITHIN && bytes <= MOST_BYTES && failed == 0,
    }
}

fn starved_node(extent: &SimulationSize) -> Figure {
    let rounds = 15;
    let (of_it, of_others) = starved(extent.seed, extent.nodes, rounds);
    Figure {
        what: format!("1 of {} without a processor for 5 s of 20, {rounds} times, 10 % loss", extent.nodes),
        wanted: "each other node reports it as failed at most once, and it reports none".into(),
        measured: format!("at most {of_it} times; others {of_others} times"),
        holds: of_it <= 1 && of_others == 0,
    }
}

fn loss(extent: &SimulationSize) -> Figure {
    let failed = false_failures(extent.seed, extent.nodes, extent.minutes * 60 * SECOND);
    Figure {
        what: format!("{} nodes for {} min, 10 % loss", extent.nodes, extent.minutes),
        wanted: "no false failures".into(),
        measured: format!("{failed} false failures"),
        holds: failed == 0,
    }
}

/// A pool in which all nodes know each other, with 10 % packet loss.
fn lossy(seed: u64, size: u16) -> Network {
    let mut network = Network::formed(seed, size);
    whole_within(&mut network, 5 * SECOND);
    forget_history(&mut network);
    network.loss = 0.1;
    network
}

/// Returns the time until all nodes show all others as alive.
fn whole_within(network: &mut Network, limit: Duration) -> Duration {
    let from = network.now;
    while !network.is_whole() {
        assert!(network.now < from + limit, "not whole within {limit:?}");
        network.pass(SECOND / 10);
    }
    network.now - from
}

fn forget_history(network: &mut Network) {
    network.nodes.iter_mut().for_each(|node| node.protocol.status_changes.clear());
}

/// How many times a node has reported another one as failed.
fn failures(network: &Network) -> usize {
    let histories = network.nodes.iter().map(|node| &node.protocol.status_changes);
    histories
        .map(|status_changes| status_changes.iter().filter(|(_, status)| *status == MemberStatus::Failed).count())
        .sum()
}

fn false_failures(seed: u64, size: u16, time: Duration) -> usize {
    let mut network = lossy(seed, size);
    network.pass(time);
    failures(&network)
}

/// Kills several nodes simultaneously. Returns the 95th percentile of the time until a
/// running node knows of a killed one.
fn crash_known_within(seed: u64, size: u16, killed: usize) -> Duration {
    let mut network = lossy(seed, size);
    let names: Vec<String> = network.nodes[1..=killed].iter().map(|node| node.protocol.name.clone()).collect();
    network.nodes[1..=killed].iter_mut().for_each(|node| node.running = false);
    let living: Vec<usize> = (0..network.nodes.len()).filter(|node| network.nodes[*node].running).collect();
    let from = network.now;
    let expected = living.len() * killed;
    let mut known: HashMap<(usize, String), Duration> = HashMap::new();
    while known.len() < expected && network.now < from + 2 * KNOWN_WITHIN {
        network.pass(SECOND / 10);
        let after = network.now - from;
        for node in &living {
            for (name, status) in std::mem::take(&mut network.nodes[*node].protocol.status_changes) {
                if status == MemberStatus::Failed {
                    assert!(names.contains(&name), "{name} lives");
                    known.entry((*node, name)).or_insert(after);
                }
            }
        }
    }
    let mut times: Vec<_> = known.into_values().collect();
    times.resize(expected, Duration::MAX);
    times.sort_unstable();
    times[expected * 95 / 100]
}

/// Stalls a node for 5 s of every 20 s. Returns how often the other nodes report it
/// as failed, as the maximum over them.
fn starved(seed: u64, size: u16, rounds: usize) -> (usize, usize) {
    let mut network = lossy(seed, size);
    let name = network.nodes[7].protocol.name.clone();
    for _ in 0..rounds {
        network.nodes[7].stalled_until = network.now + 5 * SECOND;
        network.pass(20 * SECOND);
    }
    let count = |of_it: bool| {
        let told = network.nodes.iter().enumerate().filter(|(node, _)| *node != 7).map(|(_, node)| {
            let status_changes = node.protocol.status_changes.iter();
            status_changes
                .filter(|(named, status)| *status == MemberStatus::Failed && (*named == name) == of_it)
                .count()
        });
        told.max().unwrap_or_default()
    };
    (count(true), count(false))
}

fn join_of_many(seed: u64, size: u16, newcomers: u16) -> Duration {
    let mut network = lossy(seed, size);
    for index in 0..newcomers {
        let node = network.start(&format!("new-{index:03}"), 10_000 + index);
        network.join(node, usize::from(index) % usize::from(size));
    }
    whole_within(&mut network, 6 * JOINED_WITHIN)
}

/// Packets and bytes that a node sends per second in an idle pool, on average.
fn traffic(seed: u64, size: u16, time: Duration) -> (f64, f64) {
    let mut network = lossy(seed, size);
    // By then, the news of the joins has spread.
    network.pass(30 * SECOND);
    let before: Vec<_> = network.nodes.iter().map(|node| (node.sent_packets, node.sent_bytes)).collect();
    network.pass(time);
    let mut sums = (0, 0);
    for (node, (packets, bytes)) in network.nodes.iter().zip(before) {
        sums = (sums.0 + node.sent_packets - packets, sums.1 + node.sent_bytes - bytes);
    }
    #[expect(clippy::cast_precision_loss)]
    let each = |sum: u64| sum as f64 / f64::from(size) / time.as_secs_f64();
    (each(sums.0), each(sums.1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packet_loss_fails_no_member() {
        assert_eq!(false_failures(1, 60, 40 * SECOND), 0);
    }

    #[test]
    fn a_crash_of_many_is_known_soon() {
        let time = crash_known_within(2, 60, 5);
        assert!(time <= KNOWN_WITHIN, "{time:?}");
    }

    #[test]
    fn a_starved_node_is_seldom_failed_and_fails_nobody() {
        let (of_it, of_others) = starved(3, 60, 2);
        assert!(of_it <= 1 && of_others == 0, "{of_it} {of_others}");
    }

    #[test]
    fn many_reports_spread_with_bounded_traffic() {
        let figure = reports(&SimulationSize { seed: 6, nodes: 60, minutes: 0 });
        assert!(figure.holds, "{figure}");
    }

    #[test]
    fn many_join_at_once() {
        let time = join_of_many(4, 40, 30);
        assert!(time <= JOINED_WITHIN, "{time:?}");
    }

    #[test]
    fn traffic_does_not_grow_with_the_pool() {
        let small = traffic(5, 20, 20 * SECOND);
        let large = traffic(5, 80, 20 * SECOND);
        assert!(large.0 <= MORE_TRAFFIC * small.0 && large.1 <= MORE_TRAFFIC * small.1, "{small:?} {large:?}");
    }
}
