//! Partitions of the network. Clients always reach their agents.

use std::time::{Duration, Instant};

use lictor_tests::namespaces::Packets;

use super::{Outcome, Performed, one_server, one_target};
use crate::{
    installation::{Installation, RPC_PORT},
    schedule::{Action, Step},
    timeline::{Trouble, now},
};

/// Packets are lost for this long, and then arrive for this long.
const BURST: Duration = Duration::from_millis(250);

/// Blocks the packets from each of `senders` to each of `receivers`.
fn block(installation: &Installation, senders: &[usize], receivers: &[usize], port: Option<u16>, packets: Packets) {
    let pairs = senders.iter().flat_map(|from| receivers.iter().map(move |to| (*from, *to)));
    for (from, to) in pairs.filter(|(from, to)| from != to) {
        if !installation.timeline().is_lasting(Trouble::Cut(from, to)) {
            installation.timeline().begin(Trouble::Cut(from, to));
        }
        installation.network.block(installation.nodes[from].place, installation.nodes[to].place, port, packets);
    }
}

fn separate(installation: &Installation, one: &[usize], other: &[usize]) -> Performed {
    block(installation, one, other, None, Packets::Dropped);
    block(installation, other, one, None, Packets::Dropped);
    Ok(Outcome::Done)
}

pub fn isolate(installation: &Installation, step: Step) -> Performed {
    for at in installation.resolve(step.datacenter, step.target) {
        installation.timeline().begin(Trouble::Isolated(at));
        installation.network.cut_off(installation.nodes[at].place);
    }
    Ok(Outcome::Done)
}

pub fn cut_from_servers(installation: &Installation, step: Step) -> Performed {
    let target = [one_target(installation, step)];
    let servers = installation.servers(step.datacenter);
    if step.action == Action::CutFromServers {
        return separate(installation, &target, &servers);
    }
    // The target's packets arrive, so that a server responds and gets its reset.
    block(installation, &servers, &target, None, Packets::Rejected);
    Ok(Outcome::Done)
}

pub fn cut_pair(installation: &Installation, step: Step) -> Performed {
    let target = one_target(installation, step);
    let mut partners = installation.leader(step.datacenter).into_iter().chain(installation.servers(step.datacenter));
    let Some(partner) = partners.find(|&server| server != target) else {
        return Ok(Outcome::Skipped("there is no other server"));
    };
    if step.action == Action::CutPair {
        return separate(installation, &[target], &[partner]);
    }
    block(installation, &[target], &[partner], None, Packets::Dropped);
    Ok(Outcome::Done)
}

pub fn split(installation: &Installation, step: Step) -> Performed {
    let target = one_target(installation, step);
    let others: Vec<usize> = installation.agents(step.datacenter).into_iter().filter(|&at| at != target).collect();
    let every_second = |first: usize| others.iter().copied().skip(first).step_by(2);
    separate(installation, &every_second(1).chain([target]).collect::<Vec<_>>(), &every_second(0).collect::<Vec<_>>())
}

/// If the target is a sidecar, only that is refused, by the leader.
pub fn close_port(installation: &Installation, step: Step) -> Performed {
    let target = one_target(installation, step);
    let (callers, server) = if installation.nodes[target].is_server {
        (installation.select(|_| true), target)
    } else {
        (vec![target], installation.leader(step.datacenter).unwrap_or_else(|| one_server(installation, step)))
    };
    block(installation, &callers, &[server], Some(RPC_PORT), Packets::Rejected);
    Ok(Outcome::Done)
}

pub fn cut_datacenter(installation: &Installation, step: Step) -> Performed {
    let others = installation.select(|node| node.is_server && node.datacenter != step.datacenter);
    separate(installation, &installation.servers(step.datacenter), &others)
}

pub fn lose_packets(installation: &Installation, step: Step) -> Performed {
    let target = one_target(installation, step);
    let start = now();
    installation.network.lose(installation.nodes[target].place, BURST, 2 * BURST, Instant::now() + step.pause);
    installation.timeline().record(Trouble::Lossy(target), start);
    Ok(Outcome::Done)
}
