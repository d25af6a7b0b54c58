//! The server tier: Raft consensus, the watch fan-out, the leader's tasks, and archives of the registry.

pub mod backend;
pub mod backups;
pub mod consensus;
mod disk_symptom;
mod enrollment;
pub mod execute;
pub mod fanout;
pub mod grpc;
mod last_management;
mod last_seen;
pub mod leader;
mod mesh;
pub mod raft;
pub mod remote_client;
mod remote_lookups;
mod request_limits;
mod role;
mod screening;
mod state_age;
mod trust;

pub use role::ServerRole;
