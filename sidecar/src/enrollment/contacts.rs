//! A node's way back into the gossip pool: the addresses that it records while it is there, and the keys that a server gives it.

use std::net::SocketAddr;

use lictor_gossip::{Member, MemberStatus, Pool, tags};
use lictor_proto::internal::GossipAccess;
use rand::seq::IteratorRandom;

use super::stored::Enrolled;

/// How many other sidecars a node remembers.
const NEIGHBORS: usize = 3;

/// Records the present members. Returns whether that is a change.
pub(super) fn record_members(enrolled: &mut Enrolled, pool: &Pool, datacenter: &str) -> bool {
    let before = enrolled.clone();
    let Some(settings) = &mut enrolled.settings else { return false };
    let members = pool.members();
    let is_present = |member: &&Member| matches!(member.status, MemberStatus::Alive | MemberStatus::Failed);
    let (servers, sidecars): (Vec<_>, Vec<_>) =
        members.iter().filter(is_present).partition(|member| tags::is_server(member));
    if servers.is_empty() {
        return false;
    }
    settings["retry_join"] = servers.iter().map(|server| server.address.to_string()).collect();
    enrolled.servers = servers.iter().filter_map(|server| tags::server_address(server, datacenter)).collect();

    let own = pool.own().address;
    let alive = sidecars.iter().filter(|member| member.status == MemberStatus::Alive && member.address != own);
    enrolled.neighbors = neighbors(&before.neighbors, &alive.map(|member| member.address).collect::<Vec<_>>());
    *enrolled != before
}

/// Replaces as few as possible, because each change is written to the disk.
fn neighbors(known: &[SocketAddr], alive: &[SocketAddr]) -> Vec<SocketAddr> {
    let (kept, gone): (Vec<_>, Vec<_>) = known.iter().partition(|address| alive.contains(address));
    let new = alive.iter().filter(|address| !known.contains(address)).sample(&mut rand::rng(), NEIGHBORS);
    let mut chosen: Vec<_> = kept.into_iter().chain(new).chain(gone).take(NEIGHBORS).copied().collect();
    chosen.sort();
    chosen
}

/// Keeps the issued `encrypt` equal to the pool's key, as an operator does with files. Returns whether that is a change.
pub(super) fn record_key(enrolled: &mut Enrolled, pool: &Pool) -> bool {
    let (Some(settings), Some(key)) = (&mut enrolled.settings, pool.encryption_key()) else { return false };
    std::mem::replace(&mut settings["encrypt"], key.as_str().into()) != key
}

/// Gives the pool the servers' keys.
pub(super) fn install_keys(pool: &Pool, access: &GossipAccess) {
    let keyring = pool.own_keyring();
    if keyring.reveal() == access.keys {
        return;
    }
    match keyring.replace(&access.keys) {
        Ok(()) => tracing::info!("took the servers' gossip keys"),
        Err(error) => tracing::warn!(%error, "cannot take the servers' gossip keys"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_neighbor_is_forgotten_only_for_one_that_is_alive() {
        let at = |ports: &[u16]| ports.iter().map(|port| ([127, 0, 0, 1], *port).into()).collect::<Vec<SocketAddr>>();
        let cases: [[&[u16]; 3]; 4] = [
            [&[], &[2, 1], &[1, 2]],
            [&[1, 2, 3], &[1, 2, 3, 4], &[1, 2, 3]],
            [&[1, 2, 3], &[2, 3, 4], &[2, 3, 4]],
            [&[1, 2, 3], &[], &[1, 2, 3]],
        ];
        for [known, alive, expected] in cases {
            assert_eq!(neighbors(&at(known), &at(alive)), at(expected));
        }
    }
}
