//! What every crate of a node uses: text formats, durable files, tasks and child processes. It knows nothing about the
//! registry.

pub mod backoff;
pub mod boolean;
pub mod cluster;
pub mod consul_version;
pub mod coordinate;
pub mod durable_files;
pub mod duration;
pub mod error_phrases;
pub mod file_stamp;
pub mod hcl;
pub mod network;
pub mod path_names;
pub mod process;
pub mod query;
pub mod reason;
pub mod suggestion;
pub mod tasks;
pub mod text;
pub mod threads;
pub mod ticks;
pub mod time;
