//! The cost of many hosts, instances and checks.

pub mod agentless;
pub mod bystanders;
pub mod checks;
pub mod copies;
pub mod fleet;
pub mod memory;
pub mod outage;
pub mod overload;
