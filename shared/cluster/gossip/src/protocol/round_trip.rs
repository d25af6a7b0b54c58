//! Measures round trips with a small request and response, which also exchange the network coordinates of both ends.
//!
//! Foca's probes are not suitable: their responses may be relayed by other members and do not identify the sender.

use std::{
    collections::{HashMap, VecDeque},
    net::SocketAddr,
    time::Duration,
};

use lictor_base::coordinate::Coordinate;
use lictor_telemetry::metrics::consul::COORDINATE_ADJUSTMENT;
use rand::RngExt;
use serde::{Deserialize, Serialize};

use super::{Presence, Protocol};
use crate::{
    coordinate::{LATENCY_WINDOW, Vivaldi},
    envelope::MessageKind,
    identity::Identity,
};

/// The fewest and the most probe periods between two measurements.
const MIN_PERIODS: u32 = 2;
const MAX_PERIODS: u32 = 8;
/// The interval grows by a period after this many measurements: a coordinate needs many to find its place, and few to keep it.
const MEASUREMENTS_PER_PERIOD: u32 = 16;
/// Up to this many members, a new one starts that count again.
const SMALL_POOL: usize = 32;

/// A message of this module.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum RoundTrip {
    /// A request, to be answered immediately.
    Question { from: Identity, number: u64, coordinate: Coordinate },
    /// The response, with the number of the request.
    Answer { from: Identity, number: u64, coordinate: Coordinate },
    /// Confirms a request to help with a probe (`health_score`).
    Receipt { from: Identity },
}

/// The known coordinates. Peers without a record in the member table are removed.
#[derive(Debug, Default)]
pub(crate) struct RoundTrips {
    vivaldi: Vivaldi,
    peers: HashMap<SocketAddr, Peer>,
    pending: Option<PendingRequest>,
    measurements: u32,
    pub next_at: Duration,
}

#[derive(Debug, Default)]
struct Peer {
    coordinate: Coordinate,
    latest_s: VecDeque<f64>,
}

#[derive(Debug)]
struct PendingRequest {
    number: u64,
    peer: SocketAddr,
    sent_at: Duration,
}

impl RoundTrips {
    /// This node's coordinate.
    pub fn own(&self) -> Coordinate {
        self.vivaldi.coordinate()
    }

    /// The last coordinate that the peer at this address has sent.
    pub fn of(&self, address: SocketAddr) -> Option<Coordinate> {
        self.peers.get(&address).map(|peer| peer.coordinate)
    }

    /// Removes the peers for which `known` is false.
    pub fn retain(&mut self, known: impl Fn(SocketAddr) -> bool) {
        self.peers.retain(|address, _| known(*address));
    }
}

impl Protocol {
    /// Sends a request to a random alive member if it is time.
    pub(crate) fn start_due_round_trip(&mut self, now: Duration) {
        if self.round_trips.next_at > now {
            return;
        }
        let periods = (MIN_PERIODS + self.round_trips.measurements / MEASUREMENTS_PER_PERIOD).min(MAX_PERIODS);
        // A node in trouble probes so rarely that only these responses tell it from an isolated one.
        let periods = if self.health.points() > 0 { MIN_PERIODS } else { periods };
        self.round_trips.next_at = now + self.jittered(self.timing.probe_period * periods);

        let own = *self.foca.identity();
        // Foca's list is faster to search than the table, and this happens constantly on all members.
        let members = self.foca.num_members();
        if members == 0 {
            return;
        }
        let index = self.random.random_range(0..members);
        let Some(address) = self.foca.iter_members().nth(index).map(|member| member.id().address) else { return };
        let number = self.random.random();
        self.round_trips.pending = Some(PendingRequest { number, peer: address, sent_at: now });
        self.send_trip(address, RoundTrip::Question { from: own, number, coordinate: self.round_trips.own() });
    }

    /// Handles a packet of [`MessageKind::RoundTrip`]. Packets from unknown senders are ignored.
    pub(crate) fn handle_trip(&mut self, now: Duration, payload: &[u8]) {
        let Ok(trip) = postcard::from_bytes::<RoundTrip>(payload) else { return };
        let (from, coordinate) = match trip {
            RoundTrip::Receipt { from } => return self.health.receipt(from.address),
            RoundTrip::Question { from, coordinate, .. } | RoundTrip::Answer { from, coordinate, .. } => {
                (from, coordinate)
            }
        };
        let known = from.is_plausible() && self.table.is_up(from) && from.address != self.foca.identity().address;
        if self.presence != Presence::Present || !known || !coordinate.is_valid() {
            return;
        }
        self.isolation.record_packet(now);
        self.round_trips.peers.entry(from.address).or_default().coordinate = coordinate;
        match trip {
            RoundTrip::Question { number, .. } => {
                let answer =
                    RoundTrip::Answer { from: *self.foca.identity(), number, coordinate: self.round_trips.own() };
                self.send_trip(from.address, answer);
            }
            RoundTrip::Answer { number, .. } => self.handle_trip_answer(now, from.address, number),
            RoundTrip::Receipt { .. } => {}
        }
    }

    fn handle_trip_answer(&mut self, now: Duration, from: SocketAddr, number: u64) {
        let answered = self.round_trips.pending.take_if(|request| request.number == number && request.peer == from);
        let Some(request) = answered else { return };
        let Some(peer) = self.round_trips.peers.get_mut(&from) else { return };

        // A new peer in a small pool may be the first of its network, which moves the coordinate.
        let is_new_network = peer.latest_s.is_empty() && self.foca.num_members() <= SMALL_POOL;
        self.round_trips.measurements =
            if is_new_network { 0 } else { self.round_trips.measurements.saturating_add(1) };

        peer.latest_s.push_back(now.saturating_sub(request.sent_at).as_secs_f64());
        if peer.latest_s.len() > LATENCY_WINDOW {
            peer.latest_s.pop_front();
        }
        let before = self.round_trips.vivaldi.coordinate();
        let random = &mut self.random;
        self.round_trips
            .vivaldi
            .observe(&peer.coordinate, peer.latest_s.make_contiguous(), || random.random_range(-1.0..1.0));
        let moved_s = before.distance_s(&self.round_trips.own());
        COORDINATE_ADJUSTMENT.observe(Duration::try_from_secs_f64(moved_s).unwrap_or_default());
    }

    pub(crate) fn send_trip(&mut self, to: SocketAddr, trip: RoundTrip) {
        let sealed = self.envelope.seal(MessageKind::RoundTrip, &crate::wire::encode(&trip));
        self.output.packets.push((to, sealed));
    }
}
