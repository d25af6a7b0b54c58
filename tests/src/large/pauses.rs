//! Write latencies: overall, and inside or outside given spans of time.

use std::{
    fmt,
    time::{Duration, Instant},
};

use super::load::Written;

/// The start and end of an event.
pub type Span = (Instant, Instant);

/// Latencies of acknowledged writes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Pauses {
    /// Number of writes.
    pub writes: usize,
    /// The longest time without an acknowledgement at any one writer.
    pub longest: Duration,
    /// The 99th percentile of the latencies.
    pub p99: Duration,
}

impl Pauses {
    /// Statistics of the writes that overlap one of the spans.
    pub fn within(written: &[Written], spans: &[Span]) -> Self {
        Self::of(written, |from, to| spans.iter().any(|span| from <= span.1 && span.0 <= to))
    }

    /// Statistics of the writes that overlap none of the spans.
    pub fn outside(written: &[Written], spans: &[Span]) -> Self {
        Self::of(written, |from, to| !spans.iter().any(|span| from <= span.1 && span.0 <= to))
    }

    fn of(written: &[Written], counts: impl Fn(Instant, Instant) -> bool) -> Self {
        let mut longest = Duration::ZERO;
        let mut times = Vec::new();
        for writer in written {
            let mut before = None;
            for &(sent, answered) in &writer.acknowledged {
                // Failed writes do not end a pause.
                let since = before.unwrap_or(sent);
                if counts(since, answered) {
                    longest = longest.max(answered - since);
                    times.push(answered - sent);
                }
                before = Some(answered);
            }
        }
        times.sort_unstable();
        let p99 = times.get((times.len() * 99 / 100).min(times.len().saturating_sub(1)));
        Self { writes: times.len(), longest, p99: p99.copied().unwrap_or_default() }
    }
}

impl fmt::Display for Pauses {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ms = |time: Duration| time.as_secs_f64() * 1000.0;
        write!(f, "{:>7} writes, p99 {:>6.1} ms, longest {:>7.1} ms", self.writes, ms(self.p99), ms(self.longest))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_write_lengthens_the_pause_and_spans_tell_apart() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let acknowledged = vec![(at(0), at(1)), (at(2), at(4)), (at(300), at(304)), (at(305), at(306))];
        let written = [Written { acknowledged, ..Written::default() }];
        let spans = [(at(100), at(200))];
        let ms = Duration::from_millis;
        assert_eq!(Pauses::within(&written, &spans), Pauses { writes: 1, longest: ms(300), p99: ms(4) });
        assert_eq!(Pauses::outside(&written, &spans), Pauses { writes: 3, longest: ms(3), p99: ms(2) });
        assert_eq!(Pauses::within(&written, &[]), Pauses::default());
    }
}
