//! Probes over TCP, for networks that lose or block UDP packets: a member that answers on a stream is alive.
//!
//! Foca probes with UDP packets, directly and through other members. If the direct response is late, this module also
//! requests the member's description over TCP, in parallel with the indirect probes. If the response comes from the
//! same identity, foca receives it as the response to its probe. This module never declares a member failed.
//! It reports the members whose packets are lost for good.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
};

use foca::{Codec, Header, Message, ProbeNumber};

use super::Protocol;
use crate::{
    identity::{CheckedCodec, Identity},
    wire::{PoolState, Request},
};

/// After this many answers over TCP without any packet from a member, UDP counts as blocked.
const ANSWERS_WITHOUT_UDP: u8 = 3;

/// The current probe.
#[derive(Debug, Default)]
pub(crate) struct TcpProbe {
    /// The member and the probe number, until a packet answers the probe.
    unanswered: Option<(Identity, ProbeNumber)>,
    /// The probe for which a request over TCP is in progress.
    over_tcp: Option<(Identity, ProbeNumber)>,
    probing: bool,
    /// The answers of each member over TCP since its last packet.
    answers_over_tcp: BTreeMap<SocketAddr, u8>,
}

impl TcpProbe {
    /// Records a packet that foca sends. Returns true if it is a probe.
    pub fn sent(&mut self, to: Identity, header: &Header<Identity>) -> bool {
        let Message::Ping(number) = header.message else { return false };
        self.unanswered = Some((to, number));
        self.probing = true;
        true
    }

    /// Records a packet that foca receives.
    pub fn received(&mut self, mut packet: &[u8]) {
        let Ok(header) = CheckedCodec.decode_header(&mut packet) else { return };
        self.answers_over_tcp.remove(&header.src.address);
        let answered = match header.message {
            Message::Ack(number) => Some((header.src, number)),
            Message::ForwardedAck { origin, probe_number } => Some((origin, probe_number)),
            _ => None,
        };
        if answered.is_some() && answered == self.unanswered {
            self.unanswered = None;
        }
    }

    /// Ends the current probe. Returns whether it was answered, or `None` if there was none.
    pub fn end(&mut self) -> Option<bool> {
        let probing = std::mem::take(&mut self.probing);
        probing.then(|| self.unanswered.take().is_none())
    }

    /// Whether the probe of `member` is still unanswered.
    pub fn waits_for(&self, member: Identity) -> bool {
        self.unanswered.is_some_and(|(probed, _)| probed == member)
    }
}

impl Protocol {
    /// Sends a request over TCP because the direct response is late.
    pub(crate) fn probe_over_tcp(&mut self, member: Identity) {
        self.tcp_probe.over_tcp = self.tcp_probe.unanswered;
        self.start_exchange(member.address, Request::Describe);
    }

    /// Handles the response over TCP. It counts if it comes from the probed identity while the probe is still pending.
    pub(crate) fn handle_tcp_answer(&mut self, address: SocketAddr, theirs: &PoolState) {
        let over_tcp = self.tcp_probe.over_tcp.take_if(|(probed, _)| probed.address == address);
        let Some((probed, number)) = over_tcp.filter(|over_tcp| self.tcp_probe.unanswered == Some(*over_tcp)) else {
            return;
        };
        if theirs.records.first().is_none_or(|record| record.identity != probed) {
            return;
        }

        let held = self.foca.iter_membership_state().find(|member| *member.id() == probed);
        let Some(src_incarnation) = held.map(foca::Member::incarnation) else { return };
        let header = Header { src: probed, src_incarnation, dst: *self.foca.identity(), message: Message::Ack(number) };
        let mut packet = Vec::new();
        let handled = CheckedCodec
            .encode_header(&header, &mut packet)
            .map_err(|error| error.to_string())
            .and_then(|()| self.foca.handle_data(&packet, &mut self.foca_output).map_err(|error| error.to_string()));
        self.tcp_probe.unanswered = None;
        if let Err(error) = handled {
            tracing::debug!(%error, "probe response over TCP ignored");
        }

        let answers = self.tcp_probe.answers_over_tcp.entry(address).or_default();
        *answers = answers.saturating_add(1);
        if *answers == ANSWERS_WITHOUT_UDP {
            tracing::warn!(%address, "member answers over TCP, but not over UDP");
        }
    }

    /// Also forgets the members that are no longer alive.
    pub(crate) fn members_without_udp(&mut self) -> Vec<SocketAddr> {
        let answers = &mut self.tcp_probe.answers_over_tcp;
        if !answers.is_empty() {
            let alive: BTreeSet<_> = self.foca.iter_members().map(|member| member.id().address).collect();
            answers.retain(|address, _| alive.contains(address));
        }
        answers.iter().filter(|(_, count)| **count >= ANSWERS_WITHOUT_UDP).map(|(address, _)| *address).collect()
    }
}
