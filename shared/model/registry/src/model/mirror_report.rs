//! The names under which `lictor mirror` reports its progress in the catalog. Agents export the lag as a metric.

/// The node that the mirror registers for itself. It is not mirrored.
pub const NODE: &str = "lictor-mirror";
/// The node's metadata with the age of the oldest change that may not be copied yet.
pub const LAG_MS: &str = "lag-ms";
/// The node's metadata with the time of the report, since 1970.
pub const REPORTED_MS: &str = "reported-ms";
