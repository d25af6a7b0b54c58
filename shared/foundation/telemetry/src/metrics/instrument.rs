//! Counters, gauges and histograms based on atomics. Reading several of them does not give a
//! consistent snapshot, as in similar libraries.

use std::{
    sync::atomic::{AtomicI64, AtomicU32, AtomicU64, Ordering::Relaxed},
    time::{Duration, Instant},
};

use super::series::{Distribution, Reading, Series};

/// The upper bounds of the histogram buckets in seconds, from a response from memory to a timeout.
const BOUNDS: [f64; 14] =
    [0.000_025, 0.000_05, 0.000_1, 0.000_25, 0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.1, 0.5, 2.5, 10.0];
/// The number of most recent measurements that a histogram stores. Quantiles and statsd timers use them.
const RECENT: usize = 64;

/// Counts events of `N` kinds.
#[derive(Debug)]
pub struct Counter<const N: usize> {
    name: &'static str,
    help: &'static str,
    label: &'static str,
    values: [&'static str; N],
    counts: [AtomicU64; N],
}

impl<const N: usize> Counter<N> {
    /// Creates a counter with one label, whose values are the kinds.
    pub const fn labelled(
        name: &'static str,
        help: &'static str,
        label: &'static str,
        values: [&'static str; N],
    ) -> Self {
        Self { name, help, label, values, counts: [const { AtomicU64::new(0) }; N] }
    }

    /// Counts one event. `kind` is an index into the label's values; an index out of range counts as the last one.
    pub fn count(&self, kind: usize) {
        self.add(kind, 1);
    }

    /// Counts several events of this kind.
    pub fn add(&self, kind: usize, events: u64) {
        if let Some(count) = self.counts.get(kind.min(N.saturating_sub(1))) {
            count.fetch_add(events, Relaxed);
        }
    }

    /// Returns one series for each kind.
    pub fn read(&self) -> Vec<Series> {
        let series = |(value, count): (&&'static str, &AtomicU64)| {
            let series = Series::counter(self.name, self.help, as_f64(count.load(Relaxed)));
            if self.label.is_empty() { series } else { series.with(self.label, *value) }
        };
        self.values.iter().zip(&self.counts).map(series).collect()
    }
}

impl Counter<1> {
    /// Creates a counter without a label.
    pub const fn new(name: &'static str, help: &'static str) -> Self {
        Self::labelled(name, help, "", [""])
    }

    /// Counts one event.
    pub fn increment(&self) {
        self.count(0);
    }

    /// Counts several events.
    pub fn increase(&self, events: u64) {
        self.add(0, events);
    }
}

impl Counter<2> {
    /// Counts a success as the first kind, and a failure as the second.
    pub fn count_result<T, E>(&self, result: &Result<T, E>) {
        self.count(usize::from(result.is_err()));
    }
}

/// A value that can increase and decrease.
#[derive(Debug)]
pub struct Gauge {
    name: &'static str,
    help: &'static str,
    value: AtomicI64,
}

impl Gauge {
    /// Creates a gauge with the value 0.
    pub const fn new(name: &'static str, help: &'static str) -> Self {
        Self { name, help, value: AtomicI64::new(0) }
    }

    /// Increments the gauge until the returned guard is dropped.
    pub fn hold(&'static self) -> GaugeGuard {
        self.value.fetch_add(1, Relaxed);
        GaugeGuard(self)
    }

    /// Sets the gauge to an index or a term.
    pub fn reach(&self, number: u64) {
        self.value.store(i64::try_from(number).unwrap_or(i64::MAX), Relaxed);
    }

    /// Sets the gauge to a count.
    pub fn set(&self, count: usize) {
        self.value.store(i64::try_from(count).unwrap_or(i64::MAX), Relaxed);
    }

    /// Returns the current value.
    #[allow(clippy::cast_precision_loss, reason = "the values are far below 2^52")]
    pub fn read(&self) -> Series {
        Series::gauge(self.name, self.help, self.value.load(Relaxed) as f64)
    }
}

/// Decrements its [`Gauge`] when dropped.
#[derive(Debug)]
#[must_use = "it counts until it is dropped"]
pub struct GaugeGuard(&'static Gauge);

impl Drop for GaugeGuard {
    fn drop(&mut self) {
        self.0.value.fetch_sub(1, Relaxed);
    }
}

/// The distribution of a resource among its holders, with one gauge per order of magnitude. So the number of series
/// does not depend on the number of holders.
#[derive(Debug)]
pub struct Sizes {
    name: &'static str,
    help: &'static str,
    holders: [AtomicI64; MAGNITUDES.len()],
}

/// The label values of [`Sizes`], by the number of decimal digits.
const MAGNITUDES: [&str; 4] = ["1-9", "10-99", "100-999", "1000 and more"];

impl Sizes {
    /// Creates an empty distribution.
    pub const fn new(name: &'static str, help: &'static str) -> Self {
        Self { name, help, holders: [const { AtomicI64::new(0) }; MAGNITUDES.len()] }
    }

    /// Records that a holder's count has changed from `before` to `after`.
    pub fn change(&self, before: usize, after: usize) {
        let magnitude = |count: usize| count.checked_ilog10().map(|digits| (digits as usize).min(MAGNITUDES.len() - 1));
        let before = magnitude(before);
        let after = magnitude(after);
        if before == after {
            return;
        }
        for (magnitude, change) in [(before, -1), (after, 1)] {
            if let Some(holders) = magnitude.and_then(|magnitude| self.holders.get(magnitude)) {
                holders.fetch_add(change, Relaxed);
            }
        }
    }

    /// Returns one series per order of magnitude.
    #[allow(clippy::cast_precision_loss, reason = "the values are far below 2^52")]
    pub fn read(&self) -> Vec<Series> {
        let series = |(holds, holders): (&&'static str, &AtomicI64)| {
            Series::gauge(self.name, self.help, holders.load(Relaxed) as f64).with("holds", *holds)
        };
        MAGNITUDES.iter().zip(&self.holders).map(series).collect()
    }
}

/// A named distribution of durations.
#[derive(Debug)]
pub struct Histogram {
    name: &'static str,
    help: &'static str,
    label: Option<(&'static str, &'static str)>,
    durations: Durations,
}

impl Histogram {
    /// Creates an empty histogram.
    pub const fn new(name: &'static str, help: &'static str) -> Self {
        Self { name, help, label: None, durations: Durations::new() }
    }

    /// Adds a label with a fixed value.
    #[must_use]
    pub const fn with(self, label: &'static str, value: &'static str) -> Self {
        Self { label: Some((label, value)), ..self }
    }

    /// Records one duration.
    pub fn observe(&self, took: Duration) {
        self.durations.observe_many(took, 1);
    }

    /// Records the same duration several times.
    pub fn observe_many(&self, took: Duration, times: u32) {
        self.durations.observe_many(took, times);
    }

    /// Measures the time until the returned timer is dropped.
    pub fn time(&'static self) -> Timer {
        Timer { histogram: self, started: Instant::now() }
    }

    /// Returns the current distribution.
    pub fn read(&self) -> Series {
        let labels = self.label.iter().map(|(label, value)| (*label, (*value).into())).collect();
        let reading = Reading::Histogram(self.durations.read());
        Series { name: self.name.into(), help: self.help, labels, reading }
    }
}

/// A distribution of durations. The empty one consists of zeros, so a large `static` array of them adds nothing to the
/// size of the program.
#[derive(Debug)]
pub struct Durations {
    buckets: [AtomicU64; BOUNDS.len() + 1],
    nanoseconds: AtomicU64,
    /// The complement of the minimum, so that it starts at zero.
    min_complement: AtomicU64,
    max: AtomicU64,
    /// The sum of squares in seconds squared, as the bits of an `f64`.
    squares: AtomicU64,
    /// The most recent measurements in seconds, as the bits of an `f32`. `recorded` determines their order.
    recent: [AtomicU32; RECENT],
    recorded: AtomicU64,
}

impl Durations {
    /// Creates an empty distribution.
    pub const fn new() -> Self {
        Self {
            buckets: [const { AtomicU64::new(0) }; BOUNDS.len() + 1],
            nanoseconds: AtomicU64::new(0),
            min_complement: AtomicU64::new(0),
            max: AtomicU64::new(0),
            squares: AtomicU64::new(0),
            recent: [const { AtomicU32::new(0) }; RECENT],
            recorded: AtomicU64::new(0),
        }
    }

    /// Records the same duration several times.
    #[allow(clippy::cast_possible_truncation, reason = "24 bits are exact enough for a recent measurement")]
    pub fn observe_many(&self, took: Duration, times: u32) {
        if times == 0 {
            return;
        }

        let seconds = took.as_secs_f64();
        let nanoseconds = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX);
        self.buckets[BOUNDS.partition_point(|bound| *bound < seconds)].fetch_add(u64::from(times), Relaxed);
        self.nanoseconds.fetch_add(nanoseconds.saturating_mul(u64::from(times)), Relaxed);
        self.min_complement.fetch_max(!nanoseconds, Relaxed);
        self.max.fetch_max(nanoseconds, Relaxed);

        let add_squares = |bits| Some((f64::from_bits(bits) + seconds * seconds * f64::from(times)).to_bits());
        // Cannot fail, because the closure always returns a value.
        let _ = self.squares.try_update(Relaxed, Relaxed, add_squares);

        let index = self.recorded.fetch_add(1, Relaxed) % RECENT as u64;
        self.recent[index as usize].store((seconds as f32).to_bits(), Relaxed);
    }

    /// Returns the current distribution.
    pub fn read(&self) -> Distribution {
        let mut count = 0;
        let mut at_most = Vec::with_capacity(BOUNDS.len());
        for (index, bucket) in self.buckets.iter().enumerate() {
            count += bucket.load(Relaxed);
            at_most.extend(BOUNDS.get(index).map(|bound| (*bound, count)));
        }

        let seconds = |nanoseconds: u64| Duration::from_nanos(nanoseconds).as_secs_f64();
        let recorded = self.recorded.load(Relaxed);
        let recent = (recorded.saturating_sub(RECENT as u64)..recorded).map(|number| {
            let index = usize::try_from(number % RECENT as u64).unwrap_or_default();
            f64::from(f32::from_bits(self.recent[index].load(Relaxed)))
        });
        Distribution {
            at_most,
            count,
            sum: seconds(self.nanoseconds.load(Relaxed)),
            min: if count == 0 { 0.0 } else { seconds(!self.min_complement.load(Relaxed)) },
            max: seconds(self.max.load(Relaxed)),
            squares: f64::from_bits(self.squares.load(Relaxed)),
            recent: recent.collect(),
            recorded,
        }
    }
}

impl Default for Durations {
    fn default() -> Self {
        Self::new()
    }
}

/// A measurement in progress.
#[derive(Debug)]
#[must_use = "it measures until it is dropped"]
pub struct Timer {
    histogram: &'static Histogram,
    started: Instant,
}

impl Drop for Timer {
    fn drop(&mut self) {
        self.histogram.observe(self.started.elapsed());
    }
}

/// Converts a count for use in a series.
#[allow(clippy::cast_precision_loss, reason = "a count beyond 2^52 may be off by one")]
pub fn as_f64(count: u64) -> f64 {
    count as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_by_kind() {
        let counter = Counter::labelled("c_total", "Help.", "kind", ["a", "b"]);
        counter.count(0);
        counter.count(1);
        counter.add(99, 2);
        let values: Vec<_> = counter.read().into_iter().map(|series| series.reading).collect();
        assert_eq!(values, [Reading::Counter(1.0), Reading::Counter(3.0)]);
    }

    #[test]
    fn a_gauge_falls_when_its_guards_are_dropped() {
        static GAUGE: Gauge = Gauge::new("g", "Help.");
        let held = [GAUGE.hold(), GAUGE.hold()];
        assert_eq!(GAUGE.read().reading, Reading::Gauge(2.0));
        drop(held);
        assert_eq!(GAUGE.read().reading, Reading::Gauge(0.0));
    }

    #[test]
    fn holders_are_counted_by_how_many_they_have() {
        let sizes = Sizes::new("s", "Help.");
        (0..12).for_each(|count| sizes.change(count, count + 1));
        sizes.change(0, 5000);
        sizes.change(0, 1);
        sizes.change(1, 0);
        let values: Vec<_> = sizes.read().into_iter().map(|series| series.reading).collect();
        assert_eq!(values, [0.0, 1.0, 0.0, 1.0].map(Reading::Gauge));
    }

    #[test]
    fn a_histogram_keeps_counts_sums_and_extremes() {
        let histogram = Histogram::new("h_seconds", "Help.");
        let Reading::Histogram(none) = histogram.read().reading else { panic!() };
        assert_eq!((none.count, none.min, none.max), (0, 0.0, 0.0));
        histogram.observe(Duration::from_secs(20));
        histogram.observe_many(Duration::from_millis(1), 2);
        histogram.observe_many(Duration::from_secs(100), 0);
        let Reading::Histogram(all) = histogram.read().reading else { panic!() };
        assert_eq!((all.count, all.min, all.max), (3, 0.001, 20.0));
        let at_most = |bound| all.at_most.iter().find(|(b, _)| *b == bound).map(|(_, count)| *count);
        assert_eq!([at_most(0.000_5), at_most(0.001), at_most(0.002_5), at_most(10.0)], [0, 2, 2, 2].map(Some));
        assert!((all.sum - 20.002).abs() < 1e-9 && (all.squares - 400.000_002).abs() < 1e-6);
    }

    #[test]
    fn recent_measurements_are_in_order() {
        let histogram = Histogram::new("h_seconds", "Help.");
        (0..RECENT as u64 + 3).for_each(|seconds| histogram.observe(Duration::from_secs(seconds)));
        let Reading::Histogram(all) = histogram.read().reading else { panic!() };
        let expected: Vec<f64> = (3..RECENT as u32 + 3).map(f64::from).collect();
        assert_eq!((all.recent, all.recorded), (expected, RECENT as u64 + 3));
    }
}
