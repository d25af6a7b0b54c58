//! Notices when this node is cut off, frozen or alone. Its table then has members as alive that have failed, and the reverse.

use std::{net::IpAddr, time::Duration};

use foca::Codec;

use super::Protocol;
use crate::identity::CheckedCodec;

/// A node without any packet for so long is isolated. A member usually gets three in a second.
const SILENCE: Duration = Duration::from_secs(4);
/// The time that the table needs to become right again, in addition to one probe of each member.
const REPAIR: Duration = Duration::from_mins(1);

#[derive(Debug, Default)]
pub(crate) struct Isolation {
    last_packet: Option<Duration>,
    last_end: Option<Duration>,
    /// Whether a member has reached the advertised address since the start.
    was_reached: bool,
}

impl Isolation {
    pub fn record_packet(&mut self, now: Duration) {
        if self.is_ongoing(now) {
            self.last_end = Some(now);
        }
        self.last_packet = Some(now);
    }

    fn is_ongoing(&self, now: Duration) -> bool {
        self.last_packet.is_some_and(|at| now >= at + SILENCE)
    }
}

impl Protocol {
    /// Whether a member has reached the advertised address since the start. Requests of this node succeed with any address.
    pub fn was_reached(&self) -> bool {
        self.isolation.was_reached
    }

    /// After a restart with another address, packets for the former one still arrive.
    pub(super) fn record_addressee(&mut self, mut packet: &[u8]) {
        if !self.isolation.was_reached {
            let own = self.foca.identity().address;
            self.isolation.was_reached =
                CheckedCodec.decode_header(&mut packet).is_ok_and(|header| header.dst.address == own);
        }
    }

    /// Records a member's request that has arrived over TCP at this local address. Some networks block UDP.
    pub fn record_connection(&mut self, local: IpAddr) {
        self.isolation.was_reached |= local.to_canonical() == self.foca.identity().address.ip();
    }

    /// Whether this node is isolated, or its table may still show the effects.
    pub fn was_isolated(&self, now: Duration) -> bool {
        let round = self.timing.probe_period * u32::try_from(self.foca.num_members()).unwrap_or(u32::MAX);
        self.isolation.is_ongoing(now) || self.isolation.last_end.is_some_and(|end| now < end + REPAIR + round)
    }
}

#[cfg(test)]
mod tests {
    use crate::test_network::{Network, SECOND};

    #[test]
    fn only_nodes_that_were_cut_off_or_frozen_doubt_their_tables() {
        let mut network = Network::formed(1, 5);
        let isolated_after = |network: &mut Network, seconds| {
            network.pass(SECOND * seconds);
            (0..4).filter(|node| network.call(*node, |protocol, now| protocol.was_isolated(now))).collect::<Vec<_>>()
        };
        assert!(isolated_after(&mut network, 5).is_empty());

        network.nodes[0].side = 1;
        network.nodes[1].stalled_until = network.now + 10 * SECOND;
        network.nodes[4].running = false;
        assert_eq!(isolated_after(&mut network, 20), [0, 1]);
        network.nodes[0].side = 0;
        assert!(isolated_after(&mut network, 300).is_empty());
    }

    #[test]
    fn one_of_the_last_two_members_is_not_isolated() {
        for seed in 0..50 {
            let mut network = Network::formed(seed, 6);
            network.pass(SECOND);
            // Both probe more slowly: one has been frozen, and the other's helpers fail.
            network.nodes[5].stalled_until = network.now + 11 * SECOND;
            network.pass(SECOND * 9);
            for (node, pause) in [(1, 0), (2, 2), (4, 12), (0, 28)] {
                network.nodes[node].running = false;
                network.pass(SECOND * pause);
            }
            assert!(!network.call(3, |protocol, now| protocol.was_isolated(now)), "seed {seed}");
        }
    }
}
