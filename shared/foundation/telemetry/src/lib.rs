//! What a node reports about itself: metrics, traces, and its log as a stream.

pub mod log_interval;
pub mod log_queue;
pub mod metrics;
pub mod monitor;
pub mod refusals;
mod text;
pub mod traces;
