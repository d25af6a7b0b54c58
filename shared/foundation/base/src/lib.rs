//! What every crate of a node uses: text formats, tasks and timers. It knows nothing about the registry or the operating system.

pub mod backoff;
pub mod blocked_endpoints;
pub mod boolean;
pub mod cluster;
pub mod consul_version;
pub mod coordinate;
pub mod duration;
pub mod error_phrases;
pub mod hcl;
pub mod network;
pub mod path_names;
pub mod query;
pub mod reason;
pub mod secrets;
pub mod suggestion;
pub mod tasks;
pub mod tenancy;
pub mod text;
pub mod text_file;
pub mod threads;
pub mod ticks;
pub mod time;
