//! The resolved settings by subject: their types, defaults and validation.

pub mod acl;
pub mod agentless;
pub mod audit;
pub mod autopilot;
pub mod backup;
pub mod catalog_copy;
pub mod definitions;
pub mod dns;
pub mod docker;
pub mod enrollment;
pub mod gossip;
pub mod http;
pub mod limits;
pub mod listen;
pub mod mesh;
pub mod networks;
pub mod providers;
mod recursors;
pub mod service_proxy;
pub mod syslog;
pub mod telemetry;
pub mod tls;
pub mod traces;
