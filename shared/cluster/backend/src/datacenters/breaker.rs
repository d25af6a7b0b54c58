//! A circuit breaker for requests to a datacenter. Pure: the caller passes the time.
//!
//! After [`FAILURES`] consecutive requests without a response from any of its servers, the breaker *opens*,
//! and no further requests are sent until a probe finds a server that answers. Requests in flight continue,
//! but do not affect the open breaker.

use std::time::{Duration, Instant};

/// Number of consecutive failures that open the breaker.
pub(super) const FAILURES: u32 = 3;

#[derive(Debug, Default)]
pub(super) struct Breaker {
    failures: u32,
    open: Option<Open>,
}

#[derive(Debug)]
struct Open {
    since: Instant,
    reason: String,
}

impl Breaker {
    /// The reason for rejecting requests; `None` while the breaker is closed.
    pub fn refusal(&self, now: Instant) -> Option<String> {
        let open = self.open.as_ref()?;
        let since_s = now.saturating_duration_since(open.since).as_secs();
        Some(format!("none of its servers has responded for {since_s} s: {}", open.reason))
    }

    /// Records a successful request.
    pub fn succeeded(&mut self) {
        self.failures = 0;
    }

    /// Records a failed request. Returns whether it has opened the breaker.
    pub fn failed(&mut self, reason: &str, now: Instant) -> bool {
        self.failures = self.failures.saturating_add(1);
        let opens = self.open.is_none() && self.failures >= FAILURES;
        if opens {
            self.open = Some(Open { since: now, reason: reason.to_owned() });
        }
        opens
    }

    /// Closes the breaker after a successful probe. Returns how long it was open, if it was.
    pub fn close(&mut self, now: Instant) -> Option<Duration> {
        self.failures = 0;
        Some(now.saturating_duration_since(self.open.take()?.since))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_opens_after_failures_in_a_row_and_stays_so_until_it_is_closed() {
        let mut breaker = Breaker::default();
        let now = Instant::now();
        let fails = |breaker: &mut Breaker, times| (0..times).filter(|_| breaker.failed("refused", now)).count();
        assert_eq!(fails(&mut breaker, FAILURES - 1), 0);
        breaker.succeeded();
        assert_eq!(fails(&mut breaker, FAILURES - 1), 0, "a success in between");
        assert_eq!(breaker.refusal(now), None);
        assert_eq!(fails(&mut breaker, 100), 1, "it opens once");
        let later = now + Duration::from_secs(7);
        assert_eq!(breaker.refusal(later).unwrap(), "none of its servers has responded for 7 s: refused");
        breaker.succeeded();
        assert!(breaker.refusal(later).is_some(), "a late response does not close the breaker");
        assert_eq!(breaker.close(later), Some(Duration::from_secs(7)));
        assert_eq!((breaker.refusal(later), breaker.close(later)), (None, None));
    }
}
