//! The metrics of this process: counters, gauges and histograms, available at `/v1/agent/metrics`.
//!
//! `table` defines all of them. `instrument` implements them with atomics, so that counting never blocks.
//! `series` is the result of reading them, and `prometheus` formats it (`lictor-http` has Consul's format).
//! Names follow Prometheus' conventions: the prefix `lictor_`, base units, the suffix `_total`. `consul` has the same
//! metrics under Consul's names.
//!
//! Label values come from fixed lists or, in `proxy`, from the catalog, so clients cannot increase the number of series.

pub mod consul;
mod exceeded_limit;
mod instrument;
mod labels;
mod prometheus;
pub mod proxy;
pub mod recursors;
mod series;
mod table;

pub use self::{
    exceeded_limit::ExceededLimit,
    instrument::{Counter, Durations, Gauge, GaugeGuard, Histogram, Sizes, Timer, as_f64},
    labels::*,
    prometheus::{CONTENT_TYPE, exposition},
    series::{Distribution, Reading, Series},
    table::*,
};
