//! Whether the view is current enough to answer DNS queries. DNS responses cannot state their age, so data
//! that is too old must not be returned.
//!
//! The view is too old if it lags or has no leader, and its age exceeds `discovery_max_stale`. Queries for our names then get SERVFAIL,
//! as before the first contact. Queries for other names are still sent to the recursors. The settings `allow_stale` and `max_stale`
//! of `dns_config` concern reads from the leader, which this DNS interface never does.

use std::time::{Duration, Instant};

use lictor_acl::Rights;
use lictor_reads::Reads;

/// How long a [`CachedFreshness`] is valid. DNS may answer this much longer than HTTP.
const CACHE_TIME: Duration = Duration::from_millis(100);

/// Whether a name that DNS does not find may exist all the same. Without a leader, that has two causes:
///
/// - DNS may read nothing. The agent has then lost its tokens or its enrollment, or applies `down_policy`.
/// - The end of a server's log may have the registration.
pub(super) fn may_miss_names(reads: &Reads) -> bool {
    let contact = reads.backend.contact();
    if contact.known_leader {
        return false;
    }
    let sees_nothing = |rights: &Rights| !rights.sees_any_node() && !rights.sees_any_service();
    let is_locked_out =
        reads.authority.is_enabled() && reads.authority.dns_caller().is_some_and(|caller| sees_nothing(&caller.rights));
    is_locked_out || contact.has_undecided_writes
}

/// Caches the result for a caller that checks often and already knows the time.
#[derive(Debug, Default)]
pub(super) struct CachedFreshness {
    last_check: Option<(Instant, bool)>,
}

impl CachedFreshness {
    /// Whether the view is too old or may miss names, as determined at most [`CACHE_TIME`] ago.
    pub fn bypasses_cache(&mut self, reads: &Reads, now: Instant) -> bool {
        match self.last_check {
            Some((at, bypasses)) if now.saturating_duration_since(at) < CACHE_TIME => bypasses,
            _ => {
                let bypasses = reads.is_too_old() || may_miss_names(reads);
                self.last_check = Some((now, bypasses));
                bypasses
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use lictor_backend::fake::Fake;

    use super::*;

    fn reads(fake: &std::sync::Arc<Fake>, max_stale: Duration) -> std::sync::Arc<Reads> {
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
        let freshness = |max_stale| reads(&fake, max_stale);
        assert!(!freshness(none).is_too_old() && !freshness(hour).is_too_old());
        for (last_s, strict, lenient) in [(0, true, false), (3599, true, false), (3600, true, true)] {
            fake.lose_leader(Duration::from_secs(last_s));
            assert_eq!((freshness(none).is_too_old(), freshness(hour).is_too_old()), (strict, lenient), "{last_s}");
        }
    }

    #[test]
    fn a_verdict_is_good_for_a_moment() {
        let fake = Fake::new();
        let now = Instant::now();
        let freshness = reads(&fake, Duration::ZERO);
        let mut cached = CachedFreshness::default();
        assert!(!cached.bypasses_cache(&freshness, now));
        fake.lose_leader(Duration::ZERO);
        for (after, is_too_old) in [(Duration::ZERO, false), (CACHE_TIME / 2, false), (CACHE_TIME, true)] {
            assert_eq!(cached.bypasses_cache(&freshness, now + after), is_too_old, "{after:?}");
        }
    }
}
