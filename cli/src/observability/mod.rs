//! The agent's CPU profiler and trace exporter.
//!
//! They are in this crate, and not in `lictor-node`, so that the slim sidecar does not link their dependencies.

pub mod cpu_profiler;
mod pprof_format;
pub mod trace_exporter;
