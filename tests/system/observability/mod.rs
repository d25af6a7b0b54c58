//! Metrics, alerts and traces.

mod monitoring;
mod telemetry;
mod traces;
