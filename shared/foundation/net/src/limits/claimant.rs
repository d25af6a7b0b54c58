//! The party for which a resource is counted.

use std::{
    hash::{BuildHasher, Hash, RandomState},
    net::IpAddr,
    sync::LazyLock,
};

/// Set in the numbers of all claimants without a duty.
const NO_DUTY: u64 = 1 << 63;

/// Work that the cluster does for itself. Each kind has a reserve that clients cannot take. Nodes exchange these numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Duty {
    /// Copies access control from the primary datacenter.
    Replication = 1,
    /// Asks whether known tokens are still valid.
    Tokens = 2,
    /// Renews certificates.
    Renewals = 3,
    /// Finds and reports the health of nodes.
    Health = 4,
}

impl Duty {
    pub(super) const ALL: [Self; 4] = [Self::Replication, Self::Tokens, Self::Renewals, Self::Health];
}

/// A client, a client behind another node, or this agent, which is the default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Claimant {
    pub(super) address: Option<IpAddr>,
    /// Separates the claimants with the same address.
    key: u64,
    pub(super) duty: Option<Duty>,
}

impl Claimant {
    /// This agent, for work that its clients share.
    pub const AGENT: Self = Self { address: None, key: 0, duty: None };

    /// The client at an address. All callers without one, as on unix sockets, are one client.
    pub fn client(address: impl Into<Option<IpAddr>>) -> Self {
        Self { address: address.into().map(super::client), key: 1, duty: None }
    }

    /// The node at an address. Unlike clients, the nodes of one IPv6 network are counted apart.
    pub fn node(address: IpAddr) -> Self {
        Self { address: Some(address.to_canonical()), ..Self::client(None) }
    }

    /// A part of this claimant with its own share.
    #[must_use]
    pub fn part(self, name: impl Hash) -> Self {
        Self { key: digest((self.key, name)), ..self }
    }

    /// This claimant while it works for the cluster, with the reserve of `duty`.
    #[must_use]
    pub fn on(self, duty: Duty) -> Self {
        Self { duty: Some(duty), ..self }
    }

    /// Identifies the claimant in a request to another node, without revealing its address.
    #[must_use]
    pub fn number(self) -> u64 {
        self.duty.map_or_else(|| digest(self) | NO_DUTY, |duty| duty as u64)
    }

    /// The claimant with this [`number`](Self::number) at the node `self`.
    #[must_use]
    pub fn behind(self, number: u64) -> Self {
        match Duty::ALL.into_iter().find(|duty| *duty as u64 == number) {
            Some(duty) => self.on(duty),
            None => self.part(number),
        }
    }
}

/// A hash that a peer cannot predict.
pub(crate) fn digest(value: impl Hash) -> u64 {
    static HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::new);
    HASHER.hash_one(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ipv6_network_is_one_client_but_several_nodes() {
        let [one, other] = ["2001:db8::1", "2001:db8::2"].map(|text| text.parse::<IpAddr>().unwrap());
        assert_eq!(Claimant::client(one), Claimant::client(other));
        assert_ne!(Claimant::node(one), Claimant::node(other));
    }

    #[test]
    fn claimants_stay_apart_behind_another_node() {
        let [node, one, other] = [1, 2, 3].map(|last| Claimant::client(IpAddr::from([10, 0, 0, last])));
        assert_eq!(node.behind(one.number()), node.behind(one.number()));
        for different in [other, Claimant::AGENT, Claimant::client(None)] {
            assert_ne!(node.behind(one.number()), node.behind(different.number()));
        }
        for duty in Duty::ALL {
            assert_eq!(node.behind(Claimant::AGENT.on(duty).number()), node.on(duty));
        }
    }
}
