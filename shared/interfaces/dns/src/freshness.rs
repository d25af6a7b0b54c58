//! Whether the view is current enough to answer DNS queries. DNS responses cannot state their age, so data
//! that is too old must not be returned.
//!
//! The view is too old if it lags or has no leader, and its age exceeds `discovery_max_stale` or `dns_config.max_stale`. Queries for our
//! names then get SERVFAIL, as before the first contact. Queries for other names are still sent to the recursors.

use std::time::{Duration, Instant};

use lictor_acl::Rights;
use lictor_config::dns::Settings;
use lictor_reads::{Mode, Reads, ViewFault};
use lictor_registry::state::State;

/// How long a [`CachedFreshness`] is valid. DNS may answer this much longer than HTTP.
const CACHE_TIME: Duration = Duration::from_millis(100);

pub(super) fn check_view(reads: &Reads, view: &State, settings: &Settings) -> Result<(), ViewFault> {
    reads.check_view(view, Mode::Recent)?;
    match settings.max_stale {
        Some(limit) if reads.backend.contact().is_too_old(limit) => Err(ViewFault::TooOld),
        _ => Ok(()),
    }
}

/// Caches the result for a caller that checks often and already knows the time.
#[derive(Debug, Default)]
pub(super) struct CachedFreshness {
    last_check: Option<(Instant, bool)>,
}

impl CachedFreshness {
    /// Whether the view cannot answer or may miss names, as determined at most [`CACHE_TIME`] ago.
    pub fn bypasses_cache(
        &mut self,
        reads: &Reads,
        settings: &Settings,
        rights: Option<&Rights>,
        now: Instant,
    ) -> bool {
        match self.last_check {
            Some((at, bypasses)) if now.saturating_duration_since(at) < CACHE_TIME => bypasses,
            _ => {
                let bypasses =
                    check_view(reads, &reads.reader.load(), settings).is_err() || reads.may_miss_names(rights);
                self.last_check = Some((now, bypasses));
                bypasses
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use lictor_backend::fake::Fake;
    use lictor_registry::command::Command;

    use super::*;

    fn reads(fake: &std::sync::Arc<Fake>, max_stale: Duration) -> std::sync::Arc<Reads> {
        fake.apply(&Command::UpdateCoordinates(Vec::new()));
        let settings = lictor_reads::Settings { max_stale, ..lictor_reads::Settings::new("n", "dc1") };
        Reads::start(
            settings,
            fake.reader(),
            fake.clone(),
            fake.authority(),
            None,
            lictor_reads::Usage::new(false, fake.reader()),
            &lictor_base::tasks::Tasks::new(),
        )
    }

    #[test]
    fn only_a_view_without_a_leader_grows_too_old() {
        let fake = Fake::new();
        let [none, hour] = [Duration::ZERO, Duration::from_secs(3600)];
        let is_too_old = |max_stale| reads(&fake, max_stale).check_view(&fake.reader().load(), Mode::Recent).is_err();
        assert!(!is_too_old(none) && !is_too_old(hour));
        for (last_s, strict, lenient) in [(0, true, false), (3599, true, false), (3600, true, true)] {
            fake.lose_leader(Duration::from_secs(last_s));
            assert_eq!((is_too_old(none), is_too_old(hour)), (strict, lenient), "{last_s}");
        }
    }

    #[test]
    fn the_limit_of_dns_applies_before_that_of_the_agent() {
        let fake = Fake::new();
        let reads = reads(&fake, Duration::from_hours(1));
        let is_too_old = |limit_s: Option<u64>| {
            let settings = Settings { max_stale: limit_s.map(Duration::from_secs), ..Settings::default() };
            check_view(&reads, &fake.reader().load(), &settings).is_err()
        };
        assert!(!is_too_old(Some(0)));
        fake.lose_leader(Duration::from_secs(10));
        assert_eq!([None, Some(60), Some(10), Some(0)].map(is_too_old), [false, false, true, true]);
    }

    #[test]
    fn a_verdict_is_good_for_a_moment() {
        let fake = Fake::new();
        let now = Instant::now();
        let freshness = reads(&fake, Duration::ZERO);
        let mut cached = CachedFreshness::default();
        assert!(!cached.bypasses_cache(&freshness, &Settings::default(), None, now));
        fake.lose_leader(Duration::ZERO);
        for (after, is_too_old) in [(Duration::ZERO, false), (CACHE_TIME / 2, false), (CACHE_TIME, true)] {
            assert_eq!(
                cached.bypasses_cache(&freshness, &Settings::default(), None, now + after),
                is_too_old,
                "{after:?}"
            );
        }
    }
}
