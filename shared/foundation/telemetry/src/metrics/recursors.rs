//! The metrics of the recursors and of their cache.

use super::{Counter, Gauge, Histogram, Series};

/// How a recursor has handled a query.
#[derive(Clone, Copy, Debug)]
pub enum QueryOutcome {
    Answered,
    Error,
    NoResponse,
}

/// The source of a client's answer.
#[derive(Clone, Copy, Debug)]
pub enum CacheUse {
    Hit,
    Miss,
    Stale,
}

static QUERIES: Counter<3> = Counter::labelled(
    "lictor_dns_recursor_queries_total",
    "Queries to recursors by outcome.",
    "outcome",
    ["answered", "error", "no_response"],
);
static CACHE: Counter<3> = Counter::labelled(
    "lictor_dns_cache_lookups_total",
    "Questions for the recursors by the use of their cache.",
    "result",
    ["hit", "miss", "stale"],
);
/// Response times of answered queries.
pub static RESPONSE_SECONDS: Histogram =
    Histogram::new("lictor_dns_recursor_seconds", "Time until a recursor has answered.");
/// The recursors that `lictor doctor` names.
pub static FAILING: Gauge = Gauge::new("lictor_dns_failing_recursors", "Recursors that have failed their last probe.");

impl QueryOutcome {
    /// Counts one query.
    pub fn count(self) {
        QUERIES.count(self as usize);
    }
}

impl CacheUse {
    /// Counts one question.
    pub fn count(self) {
        CACHE.count(self as usize);
    }
}

pub(super) fn read() -> impl Iterator<Item = Series> {
    QUERIES.read().into_iter().chain(CACHE.read()).chain([RESPONSE_SECONDS.read(), FAILING.read()])
}
