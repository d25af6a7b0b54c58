//! What a node reports about itself: metrics and the sinks that receive them, traces, and its log as a stream.

pub mod log_interval;
pub mod metrics;
pub mod monitor;
pub mod refusals;
pub mod sinks;
mod text;
pub mod traces;
