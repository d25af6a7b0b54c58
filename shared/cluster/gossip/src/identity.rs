//! The identity of a member for the failure detector: an address and one run of the process behind it.
//!
//! Identities do not contain names and tags, because foca copies them into every packet; they need about twenty bytes.
//! See [`super::member`] for names and tags, and [`super::protocol`] for how identities and updates are sent.

use std::{net::SocketAddr, time::Duration};

use bytes::{Buf, BufMut};
use foca::{Codec, Header, Message};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::wire;

/// The largest accepted generation: 48 bits of milliseconds, the year 10889. A peer that sends a larger one is broken,
/// and following it would leave no room for the next generation.
pub(super) const MAX_GENERATION: u64 = (1 << 48) - 1;

/// One run of a process at one address.
///
/// `generation` is the wall clock in milliseconds when the process started its pool, so a restarted node supersedes its
/// previous run without persistent state. `renewal` increases when a running process learns that it was declared down.
/// In SWIM "down" is final (section 4.2 of the paper), so the process needs a new identity to come back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct Identity {
    pub address: SocketAddr,
    pub generation: u64,
    pub renewal: u32,
}

impl Identity {
    /// The order of identities with the same address: the later generation wins, then the later renewal.
    pub fn order(&self) -> (u64, u32) {
        (self.generation, self.renewal)
    }

    /// How far the clock of this host is behind that of `other`, at `now` after this process started. A generation in
    /// the future proves the difference. Returns `None` if it is small or cannot be detected, because the other process
    /// started long ago or its own clock is behind.
    pub fn clock_behind(&self, now: Duration, other: Self) -> Option<Duration> {
        let here = Duration::from_millis(self.generation) + now;
        let ahead = Duration::from_millis(other.generation).checked_sub(here)?;
        (ahead >= TOLERATED_CLOCK_DIFFERENCE).then_some(ahead)
    }

    /// Whether the address is valid and the generation leaves room for the next one.
    pub fn is_plausible(&self) -> bool {
        self.generation <= MAX_GENERATION && is_reachable(self.address)
    }
}

/// Smaller clock differences are not reported.
const TOLERATED_CLOCK_DIFFERENCE: Duration = Duration::from_mins(1);

/// Whether a member can have this address: it has a port and is neither unspecified nor multicast.
pub(super) fn is_reachable(address: SocketAddr) -> bool {
    !address.ip().is_unspecified() && !address.ip().is_multicast() && address.port() != 0
}

/// An address with a fast comparison. For each update, foca compares the address with those of all members. This
/// compares integers, while the standard library compares byte by byte.
#[derive(Clone, Copy, Debug)]
pub(super) struct Endpoint(SocketAddr);

impl PartialEq for Endpoint {
    fn eq(&self, other: &Self) -> bool {
        match (self.0, other.0) {
            (SocketAddr::V4(one), SocketAddr::V4(other)) => {
                one.port() == other.port() && one.ip().to_bits() == other.ip().to_bits()
            }
            (one, other) => one == other,
        }
    }
}

impl foca::Identity for Identity {
    type Addr = Endpoint;

    fn renew(&self) -> Option<Self> {
        Some(Self { renewal: self.renewal.checked_add(1)?, ..*self })
    }

    fn addr(&self) -> Endpoint {
        Endpoint(self.address)
    }

    fn win_addr_conflict(&self, adversary: &Self) -> bool {
        self.order() > adversary.order()
    }
}

/// Encodes foca's packets with postcard, and rejects invalid identities before they reach the member list.
#[derive(Debug)]
pub(super) struct CheckedCodec;

/// Why a packet's header or update was rejected, or not written.
#[derive(Debug, thiserror::Error)]
pub(super) enum CodecError {
    #[error("not a member update: {0}")]
    Format(#[from] wire::FormatError),
    #[error("invalid member address {0}")]
    Implausible(SocketAddr),
    #[error("the packet is full")]
    Full,
}

fn plausible(identity: &Identity) -> Result<(), CodecError> {
    if identity.is_plausible() { Ok(()) } else { Err(CodecError::Implausible(identity.address)) }
}

fn put(value: &impl Serialize, mut packet: impl BufMut) -> Result<(), CodecError> {
    let bytes = wire::encode(value);
    if bytes.len() > packet.remaining_mut() {
        return Err(CodecError::Full);
    }
    packet.put_slice(&bytes);
    Ok(())
}

/// Foca passes a packet in one chunk.
fn take<T: DeserializeOwned>(mut packet: impl Buf) -> Result<T, CodecError> {
    let (value, rest) = postcard::take_from_bytes(packet.chunk())?;
    packet.advance(packet.chunk().len() - rest.len());
    Ok(value)
}

impl Codec<Identity> for CheckedCodec {
    type Error = CodecError;

    fn encode_header(&mut self, header: &Header<Identity>, buf: impl BufMut) -> Result<(), CodecError> {
        put(header, buf)
    }

    fn decode_header(&mut self, buf: impl Buf) -> Result<Header<Identity>, CodecError> {
        let header: Header<Identity> = take(buf)?;
        plausible(&header.src)?;
        match &header.message {
            Message::PingReq { target: other, .. }
            | Message::IndirectPing { origin: other, .. }
            | Message::IndirectAck { target: other, .. }
            | Message::ForwardedAck { origin: other, .. } => plausible(other)?,
            Message::Ping(_)
            | Message::Ack(_)
            | Message::Announce
            | Message::Feed
            | Message::Gossip
            | Message::Broadcast
            | Message::TurnUndead => {}
        }
        Ok(header)
    }

    fn encode_member(&mut self, member: &foca::Member<Identity>, buf: impl BufMut) -> Result<(), CodecError> {
        put(member, buf)
    }

    fn decode_member(&mut self, buf: impl Buf) -> Result<foca::Member<Identity>, CodecError> {
        let member: foca::Member<Identity> = take(buf)?;
        plausible(member.id())?;
        Ok(member)
    }
}

/// The addresses in a foca packet: the sender's and those of its updates. Returns `None` if the packet is malformed.
pub(super) fn addresses_of(mut packet: &[u8]) -> Option<Vec<SocketAddr>> {
    let header = CheckedCodec.decode_header(&mut packet).ok()?;
    let mut addresses = vec![header.src.address];
    if header.message != Message::Broadcast && packet.len() >= 2 {
        for _ in 0..packet.get_u16() {
            addresses.push(CheckedCodec.decode_member(&mut packet).ok()?.id().address);
        }
    }
    Some(addresses)
}

#[cfg(test)]
mod tests {
    use foca::Identity as _;

    use super::*;

    #[test]
    fn a_later_life_and_a_renewal_win_the_address() {
        let first = Identity { address: "127.0.0.1:8301".parse().unwrap(), generation: 10, renewal: 7 };
        let renewed = first.renew().unwrap();
        let restarted = Identity { generation: 11, renewal: 0, ..first };
        assert!(renewed.win_addr_conflict(&first));
        assert!(restarted.win_addr_conflict(&renewed));
        assert!(!first.win_addr_conflict(&restarted));
    }

    #[test]
    fn future_generation_reveals_clock_skew() {
        let own = Identity { address: "127.0.0.1:8301".parse().unwrap(), generation: 1_000_000, renewal: 0 };
        let began = |generation| Identity { generation, ..own };
        let minute = Duration::from_secs(60);
        for (now_s, generation, behind_s) in [
            (0, 1_000_000, None),
            (0, 1_059_999, None),
            (0, 1_060_000, Some(60)),
            (60, 1_060_000, None),
            (60, 8_260_000, Some(7200 - 60 + 60)),
            (60, 1, None),
        ] {
            let behind = own.clock_behind(Duration::from_secs(now_s), began(generation));
            assert_eq!(behind, behind_s.map(Duration::from_secs), "{generation} after {now_s} s");
        }
        assert!(own.clock_behind(minute, own).is_none());
    }

    #[test]
    fn unassigned_addresses_are_rejected() {
        for (address, plausible) in
            [("127.0.0.1:8301", true), ("127.0.0.1:0", false), ("0.0.0.0:8301", false), ("224.0.0.1:8301", false)]
        {
            let identity = Identity { address: address.parse().unwrap(), generation: 1, renewal: 0 };
            let mut bytes = Vec::new();
            CheckedCodec.encode_member(&foca::Member::alive(identity), &mut bytes).unwrap();
            assert_eq!(CheckedCodec.decode_member(&bytes[..]).is_ok(), plausible, "{address}");
        }
    }
}
