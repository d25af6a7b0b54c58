//! Metrics, alerts and traces.

pub mod monitoring;
mod telemetry;
mod traces;
