//! Tells when a message was sent. On a narrow link, or in a paused process, a confirmation waits for seconds before it is read.
//!
//! Each message has a reading of the sender's monotonic clock. Only differences of readings count, so the clocks need not agree.
//! The quickest message so far is taken to have arrived at once.

use std::time::Duration;

use tokio::time::Instant;

/// The sender's clock may be slower than this node's by one part in this many.
const DRIFT_PARTS: u32 = 100;

/// The clock of one process.
#[derive(Debug, Default)]
pub struct SenderClock {
    /// The highest reading so far, and this node's time of it.
    latest: Option<(Duration, Instant)>,
}

impl SenderClock {
    /// This node's time at which the sender's clock had this reading.
    pub fn sent_at(&mut self, reading_ms: u64, arrival: Instant) -> Instant {
        let reading = Duration::from_millis(reading_ms);
        let (former_reading, former_at) = self.latest.unwrap_or((reading, arrival));
        let Some(elapsed) = reading.checked_sub(former_reading) else {
            // A later message has overtaken this one.
            return former_at.checked_sub(former_reading - reading).unwrap_or(former_at);
        };

        let expected = former_at.checked_add(elapsed + elapsed / DRIFT_PARTS);
        let at = expected.map_or(arrival, |expected| expected.min(arrival));
        self.latest = Some((reading, at));
        at
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_delay_shows_against_the_quickest_message() {
        let start = Instant::now();
        let mut clock = SenderClock::default();
        for (case, reading_ms, arrival_ms, sent_ms) in [
            ("the first", 70_000, 300, 300),
            ("a quicker one", 71_000, 1000, 1000),
            ("a delayed one", 72_000, 6000, 2010),
            ("an overtaken one", 71_500, 6000, 1510),
            ("from a slow clock", 172_000, 103_000, 103_000),
            ("an absurd reading", u64::MAX, 105_000, 105_000),
        ] {
            let sent = clock.sent_at(reading_ms, start + Duration::from_millis(arrival_ms));
            assert_eq!((sent - start).as_millis(), sent_ms, "{case}");
        }
    }
}
