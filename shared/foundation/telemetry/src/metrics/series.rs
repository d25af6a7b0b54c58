//! The values of the metrics at one point in time.

use std::borrow::Cow;

/// The value of one metric with one set of labels.
#[derive(Clone, Debug, PartialEq)]
pub struct Series {
    pub name: Cow<'static, str>,
    /// A description of the metric.
    pub help: &'static str,
    /// Its labels, by name and value.
    pub labels: Vec<(&'static str, Cow<'static, str>)>,
    pub reading: Reading,
}

/// The value of a metric.
#[derive(Clone, Debug, PartialEq)]
pub enum Reading {
    /// A value that only increases while the process runs.
    Counter(f64),
    /// A value that can increase and decrease.
    Gauge(f64),
    /// A distribution of measurements, in seconds.
    Histogram(Distribution),
    /// A distribution of which Prometheus gets quantiles instead of buckets, in milliseconds.
    Summary(Distribution),
}

/// The measurements since the start of the process.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Distribution {
    /// For each bucket, its upper bound and the number of measurements up to it, in ascending order.
    pub at_most: Vec<(f64, u64)>,
    /// The number of measurements.
    pub count: u64,
    /// Their sum.
    pub sum: f64,
    /// The smallest measurement, or 0.
    pub min: f64,
    /// The largest measurement, or 0.
    pub max: f64,
    /// The sum of their squares.
    pub squares: f64,
    /// The most recent measurements, oldest first.
    pub recent: Vec<f64>,
    /// How many measurements have been in `recent`. Less than `count` if some were recorded together.
    pub recorded: u64,
}

impl Distribution {
    /// The quantile (0 to 1) of the most recent measurements; `None` without any.
    #[allow(clippy::cast_precision_loss, clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a rank")]
    pub fn quantile(&self, quantile: f64) -> Option<f64> {
        let mut sorted = self.recent.clone();
        sorted.sort_by(f64::total_cmp);
        let rank = (quantile * sorted.len() as f64).ceil() as usize;
        sorted.get(rank.saturating_sub(1)).copied()
    }

    /// Converts the distribution to another unit.
    #[must_use]
    pub fn scaled(mut self, factor: f64) -> Self {
        self.at_most.iter_mut().for_each(|(bound, _)| *bound *= factor);
        self.recent.iter_mut().for_each(|value| *value *= factor);
        for value in [&mut self.sum, &mut self.min, &mut self.max] {
            *value *= factor;
        }
        self.squares *= factor * factor;
        self
    }
}

impl Series {
    /// Creates a gauge without labels.
    pub fn gauge(name: impl Into<Cow<'static, str>>, help: &'static str, value: f64) -> Self {
        Self { name: name.into(), help, labels: Vec::new(), reading: Reading::Gauge(value) }
    }

    /// Creates a counter without labels.
    pub fn counter(name: impl Into<Cow<'static, str>>, help: &'static str, value: f64) -> Self {
        Self { name: name.into(), help, labels: Vec::new(), reading: Reading::Counter(value) }
    }

    /// Adds a label.
    #[must_use]
    pub fn with(mut self, label: &'static str, value: impl Into<Cow<'static, str>>) -> Self {
        self.labels.push((label, value.into()));
        self
    }
}
