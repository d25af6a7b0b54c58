//! Rate limiting with token buckets, in a table of fixed size.
//!
//! A bucket is one number: the time at which it will be full again (generic cell rate algorithm). A full bucket equals
//! a new one, so it can be dropped. The table consists of sets of [`WAYS`] buckets, selected by a keyed hash. If a set
//! is full, the bucket that will be full first is replaced; usually it already is full. So a client with very many
//! addresses can evict the bucket of another client, which then starts with a full one. This weakens the limit for that
//! client but never rejects its requests. Keys are not stored, only 64 bits of their hash.

use std::{
    hash::{BuildHasher, Hash, RandomState},
    sync::OnceLock,
    time::{Duration, Instant},
};

use parking_lot::Mutex;

use super::Rate;

/// Number of buckets in a set.
const WAYS: usize = 8;
/// Number of sets: 65,536 buckets of 16 bytes.
const SETS: usize = 8192;

/// A table of token buckets. See the module documentation.
#[derive(Debug)]
pub struct Buckets {
    rate: BucketRate,
    hasher: RandomState,
    /// Allocated at the first use: most nodes never need this megabyte.
    sets: OnceLock<Box<[Mutex<Set>]>>,
}

/// A single token bucket, shared by all callers.
#[derive(Debug)]
pub struct RateLimiter {
    rate: BucketRate,
    bucket: Mutex<Bucket>,
}

/// A rate in the form needed for calculations.
#[derive(Debug)]
struct BucketRate {
    created: Instant,
    /// Time per token, in nanoseconds.
    interval: u64,
    /// Maximum time between now and the moment a bucket is full, in nanoseconds.
    tolerance: u64,
}

type Set = [Bucket; WAYS];

#[derive(Clone, Copy, Debug, Default)]
struct Bucket {
    key: u64,
    /// The time at which the bucket is full, in nanoseconds since the table was created.
    full_at: u64,
}

impl Buckets {
    /// Creates a table in which all buckets are full.
    pub fn new(rate: Rate) -> Self {
        Self { rate: BucketRate::new(rate), hasher: RandomState::new(), sets: OnceLock::new() }
    }

    /// Takes a token from the bucket of `key`.
    ///
    /// # Errors
    /// The bucket is empty. Returns the time until the next token.
    pub fn take(&self, key: &impl Hash, now: Instant) -> Result<(), Duration> {
        let hash = self.hasher.hash_one(key);
        let sets = self.sets.get_or_init(|| (0..SETS).map(|_| Mutex::default()).collect());
        let index = usize::try_from(hash % SETS as u64).unwrap_or(0);
        let mut set = sets[index].lock();

        let found = set.iter().position(|bucket| bucket.key == hash);
        let bucket = match found {
            Some(index) => &mut set[index],
            None => {
                let Some(first) = set.iter_mut().min_by_key(|bucket| bucket.full_at) else { return Ok(()) };
                *first = Bucket { key: hash, full_at: 0 };
                first
            }
        };
        self.rate.take(bucket, now)
    }
}

impl RateLimiter {
    /// Creates a full bucket.
    pub fn new(rate: Rate) -> Self {
        Self { rate: BucketRate::new(rate), bucket: Mutex::default() }
    }

    /// Takes a token.
    ///
    /// # Errors
    /// The bucket is empty. Returns the time until the next token.
    pub fn take(&self, now: Instant) -> Result<(), Duration> {
        self.rate.take(&mut self.bucket.lock(), now)
    }
}

impl BucketRate {
    fn new(rate: Rate) -> Self {
        let interval = nanoseconds(rate.interval).max(1);
        let tolerance = interval.saturating_mul(u64::from(rate.burst.max(1)));
        Self { created: Instant::now(), interval, tolerance }
    }

    fn take(&self, bucket: &mut Bucket, now: Instant) -> Result<(), Duration> {
        let now = nanoseconds(now.saturating_duration_since(self.created));
        let full_at = bucket.full_at.max(now).saturating_add(self.interval);
        let ahead = full_at - now;
        if ahead > self.tolerance {
            return Err(Duration::from_nanos(ahead - self.tolerance));
        }
        bucket.full_at = full_at;
        Ok(())
    }
}

fn nanoseconds(span: Duration) -> u64 {
    u64::try_from(span.as_nanos()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn buckets(per_second: f64, burst: u32) -> (Buckets, Instant) {
        let buckets = Buckets::new(Rate::per_second(per_second, burst).unwrap());
        let created = buckets.rate.created;
        (buckets, created)
    }

    #[test]
    fn a_burst_and_then_the_rate() {
        let (buckets, created) = buckets(10.0, 5);
        let after = |ms| created + Duration::from_millis(ms);
        for _ in 0..5 {
            buckets.take(&"a", created).unwrap();
        }
        assert_eq!(buckets.take(&"a", created), Err(Duration::from_millis(100)));
        assert_eq!(buckets.take(&"a", after(40)), Err(Duration::from_millis(60)));
        buckets.take(&"b", created).unwrap();
        buckets.take(&"a", after(100)).unwrap();
        assert!(buckets.take(&"a", after(150)).is_err(), "what was refused costs nothing and brings nothing");
        for _ in 0..5 {
            buckets.take(&"a", after(60_000)).unwrap();
        }
        assert!(buckets.take(&"a", after(60_000)).is_err(), "no more than a burst is saved up");
    }

    #[test]
    fn bucket_eviction_does_not_refill_an_empty_bucket() {
        let (buckets, created) = buckets(0.001, 10);
        for _ in 0..10 {
            buckets.take(&"greedy", created).unwrap();
        }
        for other in 0..20_000 {
            buckets.take(&other, created).unwrap();
            assert!(buckets.take(&"greedy", created).is_err(), "after {other} others");
        }
    }

    #[test]
    fn any_rate_and_any_time_is_calculated_with() {
        let (buckets, created) = buckets(f64::MIN_POSITIVE, u32::MAX);
        assert_eq!(buckets.take(&1, created), Ok(()));
        assert!(buckets.take(&1, created + Duration::from_secs(1 << 40)).is_ok());
    }
}
