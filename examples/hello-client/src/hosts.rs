//! The set of hosts to call, its changes, and round-robin selection. No I/O and no clock.
//!
//! Only the registry adds and deletes hosts: a host that refuses calls stays in the set until the registry removes it.
//! `watch.rs` provides the set, `call.rs` makes the calls.

use std::{
    collections::BTreeSet,
    net::SocketAddr,
    ops::Bound::{Excluded, Unbounded},
};

/// Maximum number of hosts, each with a connection. Further hosts, in the order of addresses, are ignored.
pub const HOSTS_MAX: usize = 1000;

/// The hosts in the order of their addresses, and the last one called.
#[derive(Clone, Debug, Default)]
pub struct Hosts {
    hosts: BTreeSet<SocketAddr>,
    last_tried: Option<SocketAddr>,
}

/// The changes made by [`Hosts::replace`], in the order of addresses.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Difference {
    /// New hosts.
    pub added: Vec<SocketAddr>,
    /// Removed hosts.
    pub deleted: Vec<SocketAddr>,
}

impl Hosts {
    /// Replaces the set and returns the changes. Duplicates are removed, and at most [`HOSTS_MAX`] hosts are kept.
    /// Selection continues after the last called host, even if that one was removed.
    pub fn replace(&mut self, hosts: impl IntoIterator<Item = SocketAddr>) -> Difference {
        let mut hosts: BTreeSet<_> = hosts.into_iter().collect();
        if let Some(first_left_out) = hosts.iter().nth(HOSTS_MAX).copied() {
            hosts.split_off(&first_left_out);
        }
        let difference = Difference {
            added: hosts.difference(&self.hosts).copied().collect(),
            deleted: self.hosts.difference(&hosts).copied().collect(),
        };
        self.hosts = hosts;
        difference
    }

    /// The next host in round-robin order, or `None` if the set is empty.
    pub fn next_turn(&mut self) -> Option<SocketAddr> {
        let after_last = self.last_tried.and_then(|last| self.hosts.range((Excluded(last), Unbounded)).next());
        let turn = after_last.or_else(|| self.hosts.first()).copied();
        self.last_tried = turn.or(self.last_tried);
        turn
    }

    /// The number of hosts.
    pub fn len(&self) -> usize {
        self.hosts.len()
    }

    /// Whether the set is empty.
    pub fn is_empty(&self) -> bool {
        self.hosts.is_empty()
    }

    /// Whether `host` is in the set.
    pub fn contains(&self, host: SocketAddr) -> bool {
        self.hosts.contains(&host)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One host for each letter, with the letter's code as its port.
    fn hosts(letters: &str) -> Vec<SocketAddr> {
        letters.bytes().map(|letter| SocketAddr::from(([127, 0, 0, 1], letter.into()))).collect()
    }

    #[test]
    fn differences() {
        for (before, after, added, deleted) in [
            ("", "", "", ""),
            ("", "ab", "ab", ""),
            ("", "baab", "ab", ""),
            ("ab", "ab", "", ""),
            ("ab", "ba", "", ""),
            ("ab", "bc", "c", "a"),
            ("ab", "", "", "ab"),
            ("b", "cab", "ac", ""),
        ] {
            let mut set = Hosts::default();
            set.replace(hosts(before));
            let difference = set.replace(hosts(after));
            assert_eq!(difference, Difference { added: hosts(added), deleted: hosts(deleted) }, "{before} -> {after}");
            assert_eq!(set.len(), hosts(after).iter().collect::<BTreeSet<_>>().len());
        }
    }

    #[test]
    fn rounds_go_on_after_the_host_tried_last() {
        // Capital letters replace the set with those hosts, a dot
        // selects the next host. The selected hosts are on the right.
        for (steps, turns) in [
            (vec!["ABC", "....."], "abcab"),
            (vec!["A", "..."], "aaa"),
            (vec!["", "..", "B", ".."], "bb"),
            (vec!["ABC", ".", "BC", "..."], "abcb"),
            (vec!["ABC", ".", "AC", "..."], "acac"),
            (vec!["AC", ".", "ABC", "..."], "abca"),
            (vec!["ABC", "...", "AB", ".."], "abcab"),
            (vec!["AB", ".", "", ".", "AB", "."], "ab"),
        ] {
            let mut set = Hosts::default();
            let mut taken = Vec::new();
            for step in &steps {
                if step.starts_with('.') {
                    taken.extend(step.chars().filter_map(|_| set.next_turn()));
                } else {
                    set.replace(hosts(&step.to_lowercase()));
                }
            }
            assert_eq!(taken, hosts(turns), "{steps:?}");
        }
    }

    #[test]
    fn a_set_above_the_limit_is_cut_to_the_first_addresses() {
        let mut set = Hosts::default();
        let many = |ports: std::ops::Range<u16>| ports.map(|port| SocketAddr::from(([127, 0, 0, 1], port)));
        let difference = set.replace(many(1..2000).rev());
        assert_eq!(difference.added, many(1..1001).collect::<Vec<_>>());
        assert_eq!(set.len(), HOSTS_MAX);
    }
}
