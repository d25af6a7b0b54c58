//! What a node reports about itself: metrics and the sinks that receive them, traces, its log as a stream, and statistics of its host.

pub mod host;
pub mod log_interval;
pub mod metrics;
pub mod monitor;
pub mod refusals;
pub mod sinks;
mod text;
pub mod traces;
