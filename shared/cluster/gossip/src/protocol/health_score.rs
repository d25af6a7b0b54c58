//! Local health awareness: a node that is itself in trouble should not report others as failed (Dadgar,
//! Phillips, Currey: "Lifeguard: Local Health Awareness for More Accurate Failure Detection", section IV A).
//! Pure, except that it sends receipts.
//!
//! The *score* is 0 for a healthy node. It increases with each sign of a local problem: a timer that fired late (the
//! process got no CPU time), helpers of an indirect probe that do not acknowledge the request, a suspicion of
//! this node that it had to refute. Each successful probe decreases it. The probe interval and the probe timeout are
//! multiplied by `1 + score`, so a node in trouble takes longer to suspect others.
//!
//! In the paper, a helper reports "not reached" when the target's timeout expires. Here it sends a *receipt*
//! immediately. That tests the connection to the helper equally well and needs no timer there. If a probe fails
//! although all helpers have sent a receipt, the score does not change.

use std::{net::SocketAddr, time::Duration};

use foca::{Codec, Header, Incarnation, Message};
use lictor_telemetry::metrics::Gauge;

use super::{Protocol, round_trip::RoundTrip};
use crate::identity::{CheckedCodec, Identity};

/// The paper's `S`: the maximum score.
const MAX_SCORE: u32 = 8;

/// The health of this node. See the module documentation.
#[derive(Debug, Default)]
pub(crate) struct Health {
    score: u32,
    /// The gauge that exports the score, if any.
    gauge: Option<&'static Gauge>,
    /// Helpers that have not yet acknowledged the request for the current indirect probe.
    awaited_helpers: Vec<SocketAddr>,
    /// The incarnation in the last packet that this node sent. It increases when the node refutes a suspicion.
    pub incarnation: Incarnation,
}

impl Health {
    /// A healthy node, whose score is exported to `gauge`.
    pub fn with_gauge(gauge: Option<&'static Gauge>) -> Self {
        Self { gauge, ..Self::default() }
    }

    /// The score; 0 is healthy.
    pub fn points(&self) -> u32 {
        self.score
    }

    /// The duration of something that takes `interval` on a healthy node.
    pub fn scaled(&self, interval: Duration) -> Duration {
        interval * (1 + self.score)
    }

    fn worsen(&mut self, points: u32) {
        self.set(self.score.saturating_add(points).min(MAX_SCORE));
    }

    fn set(&mut self, score: u32) {
        self.score = score;
        if let Some(gauge) = self.gauge {
            gauge.reach(score.into());
        }
    }

    /// Handles a timer that fired `late`: the score increases by one for each
    /// `round_trip` of delay. Returns true if it does.
    pub fn record_timer_delay(&mut self, late: Duration, round_trip: Duration) -> bool {
        let points = late.as_micros() / round_trip.as_micros().max(1);
        self.worsen(u32::try_from(points).unwrap_or(MAX_SCORE));
        points > 0
    }

    /// Handles the end of a probe. If it failed, each helper without a receipt increases the score.
    pub fn end_probe(&mut self, answered: bool) {
        if answered {
            self.set(self.score.saturating_sub(1));
        } else {
            self.worsen(u32::try_from(self.awaited_helpers.len()).unwrap_or(MAX_SCORE));
        }
        self.awaited_helpers.clear();
    }

    /// Records a packet that foca sends.
    pub fn sent(&mut self, to: SocketAddr, header: &Header<Identity>) {
        if header.src_incarnation > self.incarnation {
            self.worsen(1);
        }
        self.incarnation = header.src_incarnation;
        if matches!(header.message, Message::PingReq { .. }) {
            self.awaited_helpers.push(to);
        }
    }

    /// Handles a false failure: others declared this node down, and it took a new identity.
    pub fn was_declared_down(&mut self) {
        self.worsen(1);
    }

    /// Records the receipt of a helper.
    pub fn receipt(&mut self, from: SocketAddr) {
        self.awaited_helpers.retain(|helper| *helper != from);
    }
}

impl Protocol {
    /// Sends a receipt for a request to help with a probe.
    pub(crate) fn acknowledge_request(&mut self, mut packet: &[u8]) {
        if let Ok(Header { message: Message::PingReq { .. }, src, .. }) = CheckedCodec.decode_header(&mut packet)
            && self.table.is_up(src)
        {
            self.send_trip(src.address, RoundTrip::Receipt { from: *self.foca.identity() });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROUND_TRIP: Duration = Duration::from_millis(250);

    #[test]
    fn late_timers_raise_the_score_and_answered_probes_lower_it() {
        let mut health = Health::default();
        for (late_ms, late, score) in
            [(0, false, 0), (249, false, 0), (250, true, 1), (600, true, 3), (60_000, true, 8)]
        {
            assert_eq!(health.record_timer_delay(Duration::from_millis(late_ms), ROUND_TRIP), late, "{late_ms}");
            assert_eq!(health.score, score, "{late_ms}");
        }
        assert_eq!(health.scaled(ROUND_TRIP), 9 * ROUND_TRIP);
        for score in (0..8).rev().chain([0]) {
            health.end_probe(true);
            assert_eq!(health.score, score);
        }
        assert_eq!(health.scaled(ROUND_TRIP), ROUND_TRIP);
    }

    #[test]
    fn missing_receipts_raise_the_health_score() {
        let own = Identity { address: SocketAddr::from(([10, 0, 0, 1], 1)), generation: 1, renewal: 0 };
        let request = Message::PingReq { target: own, probe_number: 1 };
        let header = Header { src: own, src_incarnation: 0, dst: own, message: request };
        let helpers: Vec<_> = (2..5).map(|port| SocketAddr::from(([10, 0, 0, 1], port))).collect();
        for (receipts, score) in [(3, 0), (2, 1), (0, 3)] {
            let mut health = Health::default();
            helpers.iter().for_each(|helper| health.sent(*helper, &header));
            helpers[..receipts].iter().for_each(|helper| health.receipt(*helper));
            health.end_probe(false);
            assert_eq!(health.score, score, "{receipts} receipts");
            health.end_probe(false);
            assert_eq!(health.score, score, "they count once");
        }
    }

    #[test]
    fn a_refuted_suspicion_raises_it() {
        let own = Identity { address: SocketAddr::from(([10, 0, 0, 1], 1)), generation: 1, renewal: 0 };
        let mut health = Health::default();
        for (incarnation, score) in [(0, 0), (1, 1), (1, 1), (2, 2), (0, 2)] {
            let header = Header { src: own, src_incarnation: incarnation, dst: own, message: Message::Gossip };
            health.sent(own.address, &header);
            assert_eq!(health.score, score, "incarnation {incarnation}");
        }
    }
}
